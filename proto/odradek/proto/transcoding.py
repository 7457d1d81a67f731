"""Converts between the records of the gRPC API (`odradek/v1/record.proto`) and the records of a Kafka batch.

The protobuf library parses and validates whatever comes from the network. The functions here read only what it has
encoded again without unknown fields, so a field is a varint or bytes with a length. They still check every length.
The functions marked `twin` are also in `transcoding.c`, where no message, key or value of the node becomes an object.
Source: protobuf.dev/programming-guides/encoding.
"""

from __future__ import annotations

import struct
from collections import defaultdict
from collections.abc import Iterator
from typing import Any, Final, NamedTuple, TypeVar

from odradek.common.native import COMPILED, twin
from odradek.common.slices import Steps
from odradek.proto import queue_headers
from odradek.proto.kafka.partitioner import murmur2
from odradek.proto.kafka.record_batch import NO_TIMESTAMP
from odradek.proto.kafka.records import SCAN_RECORDS, Record, encode_records, read_record, wrap
from odradek.proto.kafka.schema import Buffer

NO_PARTITION: Final = 1 << 31
"""Stands for the partition of a record that names none. No int32 has this value."""
STEP_BYTES: Final = 128 * 1024 if COMPILED else 4 * 1024
"""How much of a request is scanned between two yields to the event loop."""

# A tag is the number of a field and its wire type: 0 for a varint, 2 for bytes with a length.
_PUBLISHED: Final = 2 << 3 | 2  # `records` of PublishRequest, PublishStreamRequest and Output
_KEY, _VALUE, _HEADER, _TIMESTAMP, _PARTITION = 1 << 3 | 2, 2 << 3 | 2, 3 << 3 | 2, 4 << 3, 5 << 3
_QUEUE_HEADERS: Final = dict(enumerate(queue_headers.NAMES, 6))
"""The header that each further field of a Record becomes, by the field's number."""
_ROW: Final = struct.Struct("5q")

T = TypeVar("T", bound=tuple[Any, ...])


class PublishedRow(NamedTuple):
    """What `scan_published` notes of one record, as five int64."""

    start: int
    """The position from which the record is the next one in the encoded request."""
    size: int
    """An upper bound of the bytes that the record takes in a batch.

    It decides where batches end. A named producer may repeat a request at a node of another release, which must make
    the same batches, so the formula must not change."""
    timestamp: int
    partition: int
    hash: int
    """The 31 bits of the key's hash that choose a partition; -1 without a key."""


class PublishedRecords(NamedTuple):
    """The records of a request to publish: the encoded request, and a packed `PublishedRow` for each record."""

    data: Buffer
    rows: bytes
    has_negative: bool
    """Whether a timestamp or a partition is negative."""
    has_queue_fields: bool
    """Whether a record had a field for queues, such as `delay_ms`."""

    @classmethod
    def scan(cls, request: Any, now_ms: int, *, is_large: bool = False) -> Steps[PublishedRecords]:
        """Find the records of a PublishRequest, PublishStreamRequest or Output. `now_ms` is their default timestamp.

        A large request is encoded record by record, which is slower but does not block the event loop.
        Fields for queues become headers, also in `request`.
        """
        records = yield from cls._scan(request, now_ms, is_large)
        if not records.has_queue_fields:
            return records
        del records
        for record in request.records:
            for field, value in record.ListFields():
                if field.number in _QUEUE_HEADERS:
                    record.headers.add(key=_QUEUE_HEADERS[field.number], value=str(value).encode())
                    record.ClearField(field.name)
            yield
        return (yield from cls._scan(request, now_ms, is_large))._replace(has_queue_fields=True)

    @classmethod
    def _scan(cls, request: Any, now_ms: int, is_large: bool) -> Steps[PublishedRecords]:
        data = bytearray() if is_large else encode_known(request)
        for record in request.records if is_large else ():
            data += _field(_PUBLISHED >> 3, encode_known(record))
            yield
        parts, has_negative, has_more, pos = [], False, False, 0
        while pos < len(data):
            rows, found_negative, found_more, pos = scan_published(data, pos, pos + STEP_BYTES, now_ms)
            parts.append(rows)
            has_negative |= found_negative
            has_more |= found_more
            yield
        return cls(data, b"".join(parts), has_negative, has_more)

    @property
    def record_count(self) -> int:
        return len(self.rows) // _ROW.size

    def row(self, index: int) -> PublishedRow:
        return PublishedRow(*_ROW.unpack_from(self.rows, index * _ROW.size))

    def as_sent(self, index: int) -> Record:
        """Return one record as its client gave it: the timestamp is -1 if it has none."""
        return _record_at(self.data, self.row(index).start)

    def size_of(self, indexes: list[int]) -> int:
        sizes = memoryview(self.rows).cast("q")[1 :: len(PublishedRow._fields)]
        return sum(map(sizes.__getitem__, indexes))

    def encode(self, indexes: list[int]) -> Steps[tuple[list[bytes], int, int]]:
        """Encode these records for one batch. Returns the pieces, the base timestamp and the greatest timestamp."""
        base = newest = self.row(indexes[0]).timestamp
        pieces = []
        for first in range(0, len(indexes), SCAN_RECORDS):
            piece, latest = encode_published(
                self.data, self.rows, indexes[first : first + SCAN_RECORDS], base, first
            )
            pieces.append(piece)
            newest = max(newest, latest)
            yield
        return pieces, base, newest


def encode_known(message: Any) -> bytes:
    """Drop the unknown fields of a message, and encode the rest."""
    message.DiscardUnknownFields()
    data: bytes = message.SerializeToString()
    return data


def field_head(number: int, size: int) -> bytes:
    """Return the tag and the length that precede `size` bytes in a protobuf field."""
    return varint(number << 3 | 2) + varint(size)


def _field(number: int, content: bytes | None) -> bytes:
    return b"" if content is None else field_head(number, len(content)) + content


def varint(value: int) -> bytes:
    """Encode an integer as protobuf does: a negative one as 64 bits."""
    encoded = bytearray()
    value %= 2**64
    while value > 0x7F:
        encoded.append(value & 0x7F | 0x80)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)


def _read_unsigned(data: Buffer, pos: int, bits: int) -> tuple[int, int]:
    value = shift = 0
    while pos < len(data) and shift < bits:
        value |= (data[pos] & 0x7F) << shift
        pos, shift = pos + 1, shift + 7
        if data[pos - 1] < 0x80:
            if value >> bits:
                break
            return value, pos
    raise ValueError(f"the varint before {pos} is cut off or has more than {bits} bits")


def _fields(data: Buffer, pos: int = 0) -> Iterator[tuple[int, Any, int]]:
    """Yield the tag of each field, its int64 or its bytes, and the position after it. Raises ValueError."""
    while pos < len(data):
        tag, pos = _read_unsigned(data, pos, 32)
        value, pos = _read_unsigned(data, pos, 64)
        if tag & 7 == 0:
            yield tag, wrap(value), pos
        elif tag & 7 == 2 and value <= len(data) - pos:
            pos += value
            yield tag, data[pos - value : pos], pos
        else:
            raise ValueError(f"malformed protobuf field before {pos}")


def _published(data: Buffer, pos: int) -> Iterator[tuple[dict[int, Any], list[tuple[bytes, Any]], int]]:
    """Yield each record from `pos` on as its fields by tag, its headers, and the position after it."""
    for tag, record, end in _fields(data, pos):
        if tag == _PUBLISHED:
            fields, headers = {}, []
            for inner, value, _ in _fields(record):
                fields[inner] = value
                if inner == _HEADER:
                    header = {key: content for key, content, _ in _fields(value)}
                    headers.append((bytes(header.get(_KEY, b"")), header.get(_VALUE)))
            yield fields, headers, end


def _record_at(data: Buffer, pos: int) -> Record:
    """Return the next record from `pos` on, with the offset 0. Raises ValueError."""
    found = next(_published(data, pos), None)
    if found is None:
        raise ValueError(f"no record from the position {pos} on")
    fields, encoded_headers, _ = found
    headers = [(name.decode("utf-8", "surrogateescape"), value) for name, value in encoded_headers]
    timestamp = fields.get(_TIMESTAMP, NO_TIMESTAMP)
    return Record(0, timestamp, fields.get(_KEY), fields.get(_VALUE), headers)


@twin
def scan_published(data: Buffer, pos: int, stop: int, now_ms: int, /) -> tuple[bytes, bool, bool, int]:
    """Scan the records from `pos` on until `stop` is passed. Raises ValueError.

    Returns their rows, whether one has a negative timestamp or partition, whether one has a field with a
    higher number than those, and the position after them.
    """
    rows, has_negative, has_more, records = bytearray(), False, False, _published(data, pos)
    while pos < stop:
        if (found := next(records, None)) is None:
            return bytes(rows), has_negative, has_more, len(data)
        fields, headers, end = found
        key, timestamp, partition = (
            fields.get(_KEY),
            fields.get(_TIMESTAMP, now_ms),
            fields.get(_PARTITION, NO_PARTITION),
        )
        size = 21 + len(key or b"") + len(fields.get(_VALUE, b""))
        for name, value in headers:
            size += (
                10 + 4 * sum(byte & 0xC0 != 0x80 for byte in name) + len(value or b"")
            )  # 4 for a character
        rows += _ROW.pack(pos, size, timestamp, partition, -1 if key is None else murmur2(key) & 0x7FFFFFFF)
        has_negative, pos = has_negative or timestamp < 0 or partition < 0, end
        has_more |= max(fields, default=0) >> 3 > _PARTITION >> 3
    return bytes(rows), has_negative, has_more, pos


@twin
def plan_published(
    rows: Buffer, count: int, without_key: int, limit: int, /
) -> tuple[list[int], list[tuple[int, list[int]]]]:
    """Divide records among `count` partitions, and into batches of at most `limit` bytes or of one record.

    Returns the partition of each record, and the partition and the record indexes of each batch.
    Raises IndexError if a record names a partition that does not exist.
    """
    chosen, batches, sizes = [], [], defaultdict[int, int](int)
    last: dict[int, list[int]] = {}
    for index, (_, size, _, asked, hashed) in enumerate(_ROW.iter_unpack(rows)):
        partition = asked if asked != NO_PARTITION else without_key if hashed < 0 else hashed % count
        if not 0 <= partition < count:
            raise IndexError(f"no partition {partition}")
        sizes[partition] += size
        if partition not in last or sizes[partition] > limit:
            last[partition], sizes[partition] = [], size
            batches.append((partition, last[partition]))
        last[partition].append(index)
        chosen.append(partition)
    return chosen, batches


@twin
def encode_published(
    data: Buffer, rows: Buffer, indexes: list[int], base_timestamp: int, first: int, /
) -> tuple[bytes, int]:
    """Encode records for a batch, with offset deltas from `first` on. Return the bytes and the greatest timestamp."""
    records = []
    for delta, index in enumerate(indexes, first):
        start, _, timestamp, _, _ = _ROW.unpack_from(rows, index * _ROW.size)
        records.append(_record_at(data, start)._replace(offset=delta, timestamp=timestamp))
    newest = max([base_timestamp, *(record.timestamp for record in records)])
    return bytes(encode_records(records, 0, base_timestamp)), newest


@twin
def encode_consumed(
    data: Buffer,
    pos: int,
    count: int,
    base_offset: int,
    base_timestamp: int,
    has_deltas: bool,
    position: int,
    least: int,
    most: int,
    room: int,
    /,
) -> tuple[bytes, int, int, int, int]:
    """Encode some of the `count` records at `pos` of a batch as the field `records` of PartitionRecords.

    It passes offsets below `position`, and takes at most `most` records in `room` bytes. The first `least` may exceed
    the room. Without `has_deltas` all get `base_timestamp`. Bytes of a header key that are not UTF-8 become U+FFFD.
    Returns the bytes, the number and the last offset of the records in them, the number of records that are taken or
    passed, and the position after those. Raises RecordError.
    """
    out, taken, last, read = bytearray(), 0, -1, 0
    while read < count:
        offset_delta, timestamp_delta, key, value, headers, end = read_record(data, pos)
        if (offset := wrap(base_offset + offset_delta)) >= position:
            timestamp = base_timestamp + (timestamp_delta if has_deltas else 0)
            parts = [b"\x08", varint(offset), b"\x10", varint(timestamp)]
            parts += _field(3, key), _field(4, value)
            for name, content in headers:
                text = name.encode("utf-8", "surrogateescape").decode("utf-8", "replace")
                parts.append(_field(5, _field(1, text.encode()) + _field(2, content)))
            record = _field(4, b"".join(parts))
            if taken >= most or (len(out) + len(record) > room and taken >= least):
                break
            out += record
            taken, last = taken + 1, offset
        read, pos = read + 1, end
    return bytes(out), taken, last, read, pos


@twin
def decode_consumed(message: Any, record_type: type[T], topic: str, partition: int, /) -> list[T]:
    """Convert the records of a PartitionRecords to named tuples of `record_type`.

    Their fields are topic, partition, offset, timestamp, key, value and headers.
    """
    records = []
    for one in message.records:
        # HasField is needed only to tell an empty key or value from a null one.
        key = one.key or (b"" if one.HasField("key") else None)
        value = one.value or (b"" if one.HasField("value") else None)
        headers: tuple[Any, ...] = ()
        if pairs := one.headers:
            headers = tuple((pair.key, pair.value if pair.HasField("value") else None) for pair in pairs)
        fields = topic, partition, one.offset, one.timestamp_ms, key, value, headers
        records.append(tuple.__new__(record_type, fields))
    return records
