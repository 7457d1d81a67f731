"""Encodes and decodes the entries of a coordinator shard's Raft log. A snapshot is one entry.

An entry is a sequence of records that commit together, of one command or of several:

    int8 layout (0), then per record: int16 type, int16 version, int32 size, body

The type is the `key` of the record's class. The body is written by the same codec as Kafka's messages, so a new field
needs a new version or a tag. A new type or version is written only at a level of a feature that every node supports
(`metadata/data_levels`).
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from typing import Final, TypeVar

from odradek.common.slices import Steps
from odradek.proto.kafka.codec import decode, decode_steps, decoder_of, encode_onto, encode_steps
from odradek.proto.kafka.schema import Buffer, Message
from odradek.raft.ports import LaterReleaseError

LAYOUT: Final = 0
_START: Final = bytes((LAYOUT,))
_STEP_BYTES: Final = 4096
"""Replay yields after so many bytes of small records."""
_HEADER: Final = struct.Struct(">hhi")

M = TypeVar("M", bound=Message)
RecordTypes = Mapping[int, type[Message]]


class CorruptEntryError(Exception):
    """An entry or snapshot of a coordinator shard is malformed, so the node must stop."""


def record_types(classes: Iterable[type[Message]]) -> RecordTypes:
    """Index record classes by their type number. Raises ValueError if a number is missing or used twice."""
    types: dict[int, type[Message]] = {}
    for cls in classes:
        if (number := cls.INFO.key) is None or number in types:
            raise ValueError(f"{cls.__name__} needs a key of its own, not {number}")
        types[number] = cls
    return types


def encode_entry(records: Iterable[Message]) -> bytes:
    """Encode an entry at once, which costs less than `encode_entry_steps` for a small one."""
    parts: list[Buffer] = [_START]
    for record in records:
        version = record.INFO.versions.last
        body = b"".join(encode_onto(record, version, bytearray()))
        parts += _HEADER.pack(record.INFO.key, version, len(body)), body
    return b"".join(parts)


def encode_entry_steps(records: Iterable[Message]) -> Steps[bytes]:
    parts: list[Buffer] = [_START]
    for record in records:
        version = record.INFO.versions.last
        body = yield from encode_steps(record, version)
        parts.append(_HEADER.pack(record.INFO.key, version, sum(map(len, body))))
        parts.extend(body)
    return b"".join(parts)


def join_entries(entries: Iterable[bytes]) -> bytes:
    """Return one entry with the records of several, in their order."""
    return _START + b"".join([entry[1:] for entry in entries])


def encode_pieces(records: Iterable[Message]) -> Iterator[bytes]:
    """Encode records for a snapshot, one chunk each, without a header. Empty chunks let the event loop run."""
    for record in records:
        steps = encode_entry_steps((record,))
        try:
            while True:
                next(steps)
                yield b""
        except StopIteration as end:
            entry = end.value
        yield entry[1:]


def has_record(data: bytes, numbers: Container[int | None]) -> bool:
    """Whether a well-formed entry has a record of one of these types. No record is decoded."""
    position = 1
    while position < len(data):
        number, _, size = _HEADER.unpack_from(data, position)
        if number in numbers:
            return True
        position += _HEADER.size + size
    return False


def first_record(data: bytes, cls: type[M], bytes_max: int) -> M | None:
    """Decode the first record of an entry, if it has the type of `cls` and ends within the first `bytes_max` bytes."""
    start = 1 + _HEADER.size
    number, version, size = _HEADER.unpack_from(data, 1) if len(data) >= start else (None, 0, 0)
    is_wanted = number == cls.INFO.key and start + size <= bytes_max
    return decode(cls, version, data[start : start + size]) if is_wanted else None


def replay_entry(
    data: bytes, types: RecordTypes, apply: Callable[[Message], Steps[None] | None]
) -> Steps[None]:
    """Decode a log entry and `apply` each record. Raises LaterReleaseError, CorruptEntryError or DecodeError."""
    if not data:
        raise CorruptEntryError("entry without a byte")
    if data[0] != LAYOUT:
        raise LaterReleaseError(f"layout {data[0]} of the groups' records")
    position = step_start = 1
    end = len(data)
    last_number = last_version = None
    while position < end:
        if position - step_start >= _STEP_BYTES:
            step_start = position
            yield
        start = position + _HEADER.size
        if start > end:
            raise CorruptEntryError(f"entry of {end} bytes ends inside a record header at {position}")
        number, version, size = _HEADER.unpack_from(data, position)
        if number != last_number or version != last_version:  # most records are like the one before
            cls = types.get(number)
            if cls is None or not cls.INFO.versions.first <= version <= cls.INFO.versions.last:
                raise LaterReleaseError(f"records of groups of type {number}, version {version}")
            decode_record = decoder_of(cls, version)
            last_number = number
            last_version = version
        position = start + size
        if size < 0 or position > end:
            raise CorruptEntryError(f"record of {size} bytes at {start} does not fit {end} bytes")
        if size < _STEP_BYTES:
            record, _ = decode_record(data[start:position], 0)
        else:
            record = yield from decode_steps(types[number], version, memoryview(data)[start:position])
        if (steps := apply(record)) is not None:
            yield from steps
