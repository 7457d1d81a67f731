"""Encodes an integer as a self-verifying record, whose key, value and headers identify it and its partition.

`decode` detects a flipped bit, a record in the wrong partition, and parts swapped between records, except for one
chance in 2**32.

The value is the integer (8 bytes), a CRC-32 of integer and partition (4 bytes), and the "topic/partition"; the key is
the integer in decimal digits; the headers are "at" (the "topic/partition") and "crc" (the same 4 bytes).
"""

from __future__ import annotations

from collections.abc import Iterable
from struct import Struct
from zlib import crc32

_HEAD = Struct(">QI")
_CRC = Struct(">I")

Headers = list[tuple[str, bytes]]


class Corrupt(Exception):
    """A record differs from any that was sent. `reason` says how."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


def encode(value: int, key: str) -> tuple[bytes, bytes, Headers]:
    """Return the record key, value and headers for the integer `value` (0 to 2**64 - 1) in the partition `key`."""
    place = key.encode()
    name = b"%d" % value
    crc = crc32(name, crc32(place))
    return name, _HEAD.pack(value, crc) + place, [("at", place), ("crc", _CRC.pack(crc))]


def decode(
    record_key: bytes | None,
    value: bytes | None,
    headers: Iterable[tuple[str, bytes | str | None]] | None,
    key: str | None = None,
) -> int:
    """Verify a record and return its integer. With `key`, also verify its "topic/partition". Raises Corrupt."""
    if value is None or len(value) < _HEAD.size:
        raise Corrupt(f"the value is {value!r}")
    head: tuple[int, int] = _HEAD.unpack_from(value)
    number, crc = head
    place = value[_HEAD.size :]
    name = b"%d" % number
    if crc != crc32(name, crc32(place)):
        raise Corrupt(f"the checksum of value {value!r} is wrong")
    if record_key != name:
        raise Corrupt(f"the key {record_key!r} is not that of value {number}")
    if key is not None and place != key.encode():
        raise Corrupt(f"value {number} was sent to {place.decode(errors='replace')}, and is in {key}")
    if tuple(headers or ()) != (("at", place), ("crc", _CRC.pack(crc))):
        raise Corrupt(f"the headers {headers!r} are not those of value {number}")
    return number
