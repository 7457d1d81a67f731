"""The per-record work of compaction: reading keys, finding the latest record of each key, and copying records.

Each record has a one-byte *mark*: drop, value or tombstone. Its offset is never decoded. There is no I/O.
`tests/bench/compaction.py` measures this module.
"""

from __future__ import annotations

from hashlib import sha384
from typing import Final

from odradek.common.slices import Steps
from odradek.proto.kafka.records import RecordError, append_varint, read_varint

DROP: Final = 0
VALUE: Final = 1
TOMBSTONE: Final = 2

KEY_BYTES: Final = 176
"""The most memory that one key takes in the key map: the key, its record's index, and its share of the dict."""
_DIGEST_BYTES: Final = 48
"""A key of this length or more is replaced by its SHA-384, which no shorter key can equal."""
_SHARDS: Final = 256
"""The number of dicts in the key map. A single dict would stop the event loop for 20 ms when it grows."""
_VALUES: Final = bytes([VALUE])
_SHORT_KEYS: Final = [byte >> 1 if byte < 2 * _DIGEST_BYTES and not byte & 1 else 0 for byte in range(256)]
"""The length of a key by its first varint byte; 0 for a key that is empty, null or long."""
_TWO_BYTES: Final = [(high << 6) - 62 for high in range(128)]
"""A table for two-byte varints: a record's size is the entry for the second byte plus half of the first."""


def read_keys(data: bytes, pos: int, count: int, keys: list[bytes | None], marks: bytearray) -> int:
    """Decode `count` records at `pos`, and return their end position. Raises RecordError.

    Each record's key is appended to `keys`, and its kind (DROP, VALUE or TOMBSTONE) to `marks`.
    """
    marks += _VALUES * count
    try:
        for _ in range(count):
            size = data[pos]
            if size < 128:
                at = pos + 3
                pos += 1 + (size >> 1)
            elif (high := data[pos + 1]) < 128:
                at = pos + 4
                pos += _TWO_BYTES[high] + (size >> 1)
            else:
                size, pos = read_varint(data, pos, len(data))
                at, pos = pos + 2, pos + max(size, 0)
            while data[at - 1] > 127:  # the timestamp delta
                at += 1
            while data[at] > 127:  # the offset delta
                at += 1
            at += 2
            size = _SHORT_KEYS[data[at - 1]]
            if size:
                key: bytes | None = data[at : (at := at + size)]
            else:
                size, at = read_varint(data, at - 1, len(data))
                if size < 0:
                    key, marks[len(keys)] = None, DROP
                else:
                    key = data[at : (at := at + size)]
                    key = key if size < _DIGEST_BYTES else sha384(key).digest()
            if data[at] == 1 and key is not None:
                marks[len(keys)] = TOMBSTONE
            keys.append(key)
    except IndexError:
        raise RecordError("the records end before the last one") from None
    return pos


class KeyMap:
    """The cleaner's map from each key to its latest record, like Kafka's OffsetMap. It also notes replaced records."""

    __slots__ = ("_buffer_bytes", "_count_at", "_shards", "marks")

    def __init__(self, buffer_bytes: int) -> None:
        self._buffer_bytes = buffer_bytes
        self._shards: list[dict[bytes | None, int]] = [{} for _ in range(_SHARDS)]
        self._count_at = 1
        self.marks = bytearray()

    def add(self, keys: list[bytes | None], marks: bytearray) -> None:
        """Add the keys of the next dirty records, and mark any earlier record with the same key to be dropped."""
        shards, all_marks, mask = self._shards, self.marks, _SHARDS - 1
        first = len(all_marks)
        all_marks += marks
        for number, key in enumerate(keys, first):
            shard = shards[hash(key) & mask]
            if (earlier := shard.setdefault(key, number)) is not number:
                all_marks[earlier] = DROP
                shard[key] = number

    @property
    def is_full(self) -> bool:
        """Whether the map has used up its buffer. An empty map is never full."""
        records = len(self.marks)
        if records >= self._count_at:
            free_bytes = self._buffer_bytes - records - KEY_BYTES * sum(map(len, self._shards))
            self._count_at = records + free_bytes // (KEY_BYTES + 1)
        return records >= self._count_at

    def drop_replaced(self, keys: list[bytes | None], marks: bytearray, first: int) -> None:
        """Set `marks` to DROP, from index `first` on, for already compacted records whose key is in this map."""
        shards, mask = self._shards, _SHARDS - 1
        for index, key in enumerate(keys, first):
            if key in shards[hash(key) & mask]:
                marks[index] = DROP

    def release(self) -> Steps[None]:
        """Empty the map piece by piece, yielding to the event loop, because freeing a million keys takes 50 ms."""
        for shard in filter(None, self._shards):
            is_large = len(shard) > 100
            shard.clear()
            if is_large:
                yield


def copy_records(
    data: bytes, pos: int, marks: bytearray, shift_ms: int, out: bytearray, deltas: list[int]
) -> int:
    """Append the records that are not dropped to `out`, and return where the records end.

    They must be well-formed. `shift_ms` is added to their timestamp deltas, and the old ones are appended to `deltas`.
    """
    for mark in marks:
        start, size = pos, data[pos]
        if size < 128:
            body = pos + 1
            pos = body + (size >> 1)
        elif (high := data[pos + 1]) < 128:
            body = pos + 2
            pos += _TWO_BYTES[high] + (size >> 1)
        else:
            size, body = read_varint(data, pos, len(data))
            pos = body + size
        if mark:
            delta = data[body + 1]
            if delta < 128:
                delta, rest = (delta >> 1) ^ -(delta & 1), body + 2
            else:
                delta, rest = read_varint(data, body + 1, pos, 64)
            deltas.append(delta)
            if shift_ms:
                head = bytearray(data[body : body + 1])
                append_varint(head, (delta + shift_ms + 2**63) % 2**64 - 2**63)
                append_varint(out, len(head) + pos - rest)
                out += head
                start = rest
            out += data[start:pos]
    return pos
