"""The per-record work of compaction: reading keys, finding the latest record of each key, and copying records.

Each record has a one-byte *mark*: drop, value or tombstone. There is no I/O. What is marked `twin` is also in `loop.c`.

Kafka keeps an MD5 of each key, so two keys with the same MD5 delete each other. Here the key map holds a short key
whole, and a long key as its SHA-384. Its slots come from Python's hash, whose secret a producer does not know.
"""

from __future__ import annotations

from hashlib import sha384
from typing import Final

from odradek.common.native import COMPILED, twin
from odradek.proto.kafka.records import append_varint, read_record, read_varint, wrap
from odradek.proto.kafka.schema import Buffer

DROP: Final = 0
VALUE: Final = 1
TOMBSTONE: Final = 2

KEY_BYTES: Final = 72 if COMPILED else 176
"""The most memory that one key takes in the key map: the key, its record's index, and its share of the table."""
_DIGEST_BYTES: Final = 48
_SHARDS: Final = 256
"""The number of dicts in the twin's key map. A single dict would stop the event loop for 20 ms when it grows."""


def digest(key: bytes) -> bytes:
    """Return what stands for a key of `_DIGEST_BYTES` or more: its SHA-384, which no shorter key can equal."""
    return sha384(key).digest()


@twin
def read_keys(data: Buffer, pos: int, count: int, /) -> tuple[list[bytes | None], bytes, int]:
    """Check `count` records at `pos`. Return their keys, their marks, and the position after them. Raises RecordError.

    A long key is replaced by its `digest`. A record without a key has the mark DROP.
    """
    keys, marks = [], bytearray()
    for _ in range(count):
        _, _, key, value, _, pos = read_record(data, pos)
        keys.append(key if key is None or len(key) < _DIGEST_BYTES else digest(key))
        marks.append(DROP if key is None else TOMBSTONE if value is None else VALUE)
    return keys, bytes(marks), pos


@twin
class KeyMap:
    """The cleaner's map from each key to the index of its latest record, like Kafka's OffsetMap.

    Keys come from `read_keys`, and are compared whole. They are placed by Python's hash of bytes, whose secret differs
    in each process, so a producer cannot choose keys that collide. C has a table of `buckets` chains that never grows.
    """

    def __init__(self, buckets: int, /) -> None:
        self._shards: list[dict[bytes, int]] = [{} for _ in range(_SHARDS)]
        self._size = 0

    def add(self, keys: list[bytes | None], marks: bytearray, first: int, /) -> int:
        """Add the keys of the records `first` and so on, and set the marks of the records that they replace to DROP.

        Returns the number of keys in the map."""
        for index, key in enumerate(keys, first):
            if key is not None:
                shard = self._shards[hash(key) % _SHARDS]
                if key in shard:
                    marks[shard[key]] = DROP
                else:
                    self._size += 1
                shard[key] = index
        return self._size

    def drop_replaced(self, keys: list[bytes | None], marks: bytearray, first: int, /) -> None:
        """Set `marks` to DROP, from index `first` on, for already compacted records whose key is in this map."""
        for index, key in enumerate(keys, first):
            if key in self._shards[hash(key) % _SHARDS]:
                marks[index] = DROP

    def release(self, count: int, /) -> int:
        """Free `count` keys, and return how many are left. Afterwards the map is of no use."""
        self._size = max(0, self._size - count)
        while sum(map(len, self._shards)) > self._size:
            self._shards.pop()
        return self._size


@twin
def copy_records(data: Buffer, pos: int, marks: Buffer, shift_ms: int, /) -> tuple[bytes, int, int]:
    """Copy the records at `pos` that `marks` does not drop, and add `shift_ms` to their timestamp deltas.

    Returns the copies, the greatest of their old deltas, and the position after the records. Raises RecordError, but
    checks only the length and the timestamp of a record.
    """
    out, newest = bytearray(), -(2**63)
    for mark in marks:
        start = pos
        size, body = read_varint(data, start, len(data))
        pos = body + size
        if not body <= pos <= len(data):
            read_record(data, start)  # raises
        if mark == DROP:
            continue
        delta, rest = read_varint(data, body + 1, pos, 64)
        newest = max(newest, delta)
        if shift_ms:
            head = bytearray(data[body : body + 1])
            append_varint(head, wrap(delta + shift_ms))
            append_varint(out, len(head) + pos - rest)
            out += head
            start = rest
        out += data[start:pos]
    return bytes(out), newest, pos
