"""Decodes, encodes and checks the records inside a record batch (magic 2, KIP-98).

A record: length varint | attributes i8 | timestamp delta varlong | offset delta varint | key length varint, key | value
length varint, value | header count varint | (key length varint, key, value length varint, value)*. All varints are
zigzag; length -1 is null. Varints have at most 5 bytes and varlongs 10.

Every length is compared with the remaining bytes, and nothing is allocated from a declared count. The functions marked
`twin` are also in `records.c`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from odradek.common.native import COMPILED, twin
from odradek.common.slices import Steps
from odradek.proto.kafka.schema import Buffer

RUN_RECORDS: Final = 256
"""How many records are decoded or encoded between two yields to the event loop."""

SCAN_RECORDS: Final = 16384 if COMPILED else RUN_RECORDS
"""How many records are checked between two yields to the event loop."""

_INT64_MIN: Final = -(2**63)
_INT64_MAX: Final = 2**63 - 1

Header = tuple[str, bytes | None]
"""A record header. A key that is not UTF-8 keeps its bytes as surrogate escapes, so it is written as it was read."""


Entry = tuple[int, bytes | None, bytes | None, Sequence[Header]]
"""A record without an offset, as a producer has it: timestamp in ms, key, value, headers."""


class RecordError(ValueError):
    """The records of a batch are malformed: a length points past their end, or the fields do not fill a record."""


class Record(NamedTuple):
    """One record as consumers see it. `offset` is absolute, `timestamp` is in ms (-1: none)."""

    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: Sequence[Header] = ()


class Scan(NamedTuple):
    """The summary of a check of all records of a batch."""

    min_timestamp_delta: int
    max_timestamp_delta: int
    is_sequential: bool
    """Whether the offset deltas are 0, 1, 2 and so on."""
    has_null_key: bool
    largest_record_bytes: int


def wrap(number: int) -> int:
    """Wrap a sum or difference of timestamps or offsets into an int64, as Kafka's arithmetic does."""
    return (number - _INT64_MIN) % 2**64 + _INT64_MIN


def read_varint(data: Buffer, pos: int, end: int, bits: int = 32) -> tuple[int, int]:
    """Read the zigzag varint at `pos`, and return it with the position after it. Raises RecordError."""
    if pos < end and (raw := data[pos]) < 0x80:
        return (raw >> 1) ^ -(raw & 1), pos + 1
    raw = shift = 0
    at = pos
    while at < end and shift < bits:
        byte = data[at]
        raw |= (byte & 0x7F) << shift
        at += 1
        if byte < 0x80:
            if raw >> bits:
                break
            return (raw >> 1) ^ -(raw & 1), at
        shift += 7
    raise RecordError(f"varint at {pos} is cut off or has more than {bits} bits")


def append_varint(out: bytearray, value: int) -> None:
    """Append `value` as zigzag varint (int32 or int64: the encoding is the same)."""
    raw = (value << 1) ^ (value >> 63)
    while raw > 0x7F:
        out.append((raw & 0x7F) | 0x80)
        raw >>= 7
    out.append(raw)


def _read_field(data: Buffer, pos: int, end: int) -> tuple[bytes | None, int]:
    length, pos = read_varint(data, pos, end)
    if length == -1:
        return None, pos
    if not 0 <= length <= end - pos:
        raise RecordError(f"length {length} before {pos} with {end - pos} bytes left")
    return bytes(data[pos : pos + length]), pos + length


def read_record(
    data: Buffer, start: int
) -> tuple[int, int, bytes | None, bytes | None, Sequence[Header], int]:
    """Decode the record at `start`, and check every field. Raises RecordError.

    Returns offset delta, timestamp delta, key, value, headers, and the position after the record.
    """
    length, pos = read_varint(data, start, len(data))
    end = pos + length
    if length < 0 or end > len(data):
        raise RecordError(f"record length {length} at {start} with {len(data) - pos} bytes left")
    timestamp_delta, pos = read_varint(data, pos + 1, end, 64)  # after the attributes, which are unused
    offset_delta, pos = read_varint(data, pos, end)
    key, pos = _read_field(data, pos, end)
    value, pos = _read_field(data, pos, end)
    count, pos = read_varint(data, pos, end)
    if count < 0:
        raise RecordError(f"header count {count} before {pos}")
    headers: list[Header] = []
    for _ in range(count):
        name, pos = _read_field(data, pos, end)
        if name is None:
            raise RecordError(f"null header key before {pos}")
        content, pos = _read_field(data, pos, end)
        headers.append((name.decode("utf-8", "surrogateescape"), content))
    if pos != end:
        raise RecordError(f"record at {start} ends at {pos} instead of {end}")
    return offset_delta, timestamp_delta, key, value, headers or (), end


@twin
def read_run(
    data: Buffer, pos: int, count: int, base_offset: int, base_timestamp: int, /
) -> tuple[list[Record], int]:
    """Decode `count` records from `pos` on, and return them with the position after them. Raises RecordError."""
    records = []
    for _ in range(count):
        offset, timestamp, key, value, headers, pos = read_record(data, pos)
        records.append(
            Record(wrap(base_offset + offset), wrap(base_timestamp + timestamp), key, value, headers)
        )
    return records, pos


@twin
def scan_run(data: Buffer, pos: int, first: int, until: int, /) -> tuple[int, int, bool, bool, int, int]:
    """Check the records `first` to `until` of a batch, which start at `pos`. Raises RecordError.

    Returns the fields of a `Scan`, and the position after the records.
    """
    low, high, is_sequential, has_null_key, largest = _INT64_MAX, _INT64_MIN, True, False, 0
    for index in range(first, until):
        largest = max(largest, read_varint(data, pos, len(data))[0])
        offset_delta, timestamp_delta, key, _, _, pos = read_record(data, pos)
        low, high = min(low, timestamp_delta), max(high, timestamp_delta)
        is_sequential &= offset_delta == index
        has_null_key |= key is None
    return low, high, is_sequential, has_null_key, largest, pos


@twin
def encode_entries(entries: Iterable[Entry], base_timestamp: int, first: int, /) -> tuple[bytes, int]:
    """Encode a producer's records, with offset deltas from `first` on. Return the bytes and the greatest timestamp."""
    records = [Record(index, *entry) for index, entry in enumerate(entries, first)]
    newest = max([base_timestamp, *(record.timestamp for record in records)])
    return bytes(encode_records(records, 0, base_timestamp)), newest


def read_records(
    data: Buffer, count: int, base_offset: int, base_timestamp: int, fixed_timestamp: int | None = None
) -> list[Record]:
    """Decode the `count` records of an uncompressed batch, which must fill `data` exactly. Raises RecordError. A
    `fixed_timestamp` replaces the timestamp of every record (LogAppendTime)."""
    return next(read_runs(data, count, base_offset, base_timestamp, fixed_timestamp, max(count, 1)))


def read_runs(
    data: Buffer,
    count: int,
    base_offset: int,
    base_timestamp: int,
    fixed_timestamp: int | None = None,
    most: int = RUN_RECORDS,
) -> Iterator[list[Record]]:
    """Yield the records of an uncompressed batch lazily, in lists of up to `most`."""
    pos = 0
    for first in range(0, max(count, 1), most):
        records, pos = read_run(data, pos, min(most, count - first), base_offset, base_timestamp)
        if first + most >= count:
            _check_end(data, pos, count)
        if fixed_timestamp is not None:
            records = [record._replace(timestamp=fixed_timestamp) for record in records]
        yield records


def scan_steps(data: Buffer, count: int) -> Steps[Scan]:
    """Check every field of all `count` records, which must fill `data` exactly. Raises RecordError."""
    low, high, is_sequential, has_null_key, largest, pos = scan_run(data, 0, 0, min(count, SCAN_RECORDS))
    for first in range(SCAN_RECORDS, count, SCAN_RECORDS):
        yield None
        run = scan_run(data, pos, first, min(count, first + SCAN_RECORDS))
        low, high, largest, pos = min(low, run[0]), max(high, run[1]), max(largest, run[4]), run[5]
        is_sequential &= run[2]
        has_null_key |= run[3]
    _check_end(data, pos, count)
    return Scan(low, high, is_sequential, has_null_key, largest)


def _check_end(data: Buffer, pos: int, count: int) -> None:
    if pos != len(data):
        raise RecordError(f"{len(data) - pos} bytes after the last of {count} records")


def encode_records(records: Iterable[Record], base_offset: int, base_timestamp: int) -> bytearray:
    """Encode records, uncompressed, with their offsets and timestamps as deltas from the batch's base values."""
    out = bytearray()
    for offset, timestamp, key, value, headers in records:
        body = bytearray(1)  # attributes: unused
        append_varint(body, wrap(timestamp - base_timestamp))
        append_varint(body, offset - base_offset)
        _append_field(body, key)
        _append_field(body, value)
        append_varint(body, len(headers))
        for name, content in headers:
            _append_field(body, name.encode("utf-8", "surrogateescape"))
            _append_field(body, content)
        _append_field(out, body)
    return out


def _append_field(out: bytearray, field: Buffer | None) -> None:
    append_varint(out, -1 if field is None else len(field))
    out += field or b""
