"""Decodes, encodes and checks the records inside a record batch (magic 2, KIP-98).

All per-record work of a request is here, as plain loops with typed locals, so that mypyc can compile this one file.
`COMPILED` says whether it did; `storage/validation` chooses by that how much of a batch to check.

Every length is compared with the remaining bytes, and nothing is allocated from a declared count. Varints have at most
5 bytes and varlongs 10. A header count is at most half of the remaining bytes, since a header takes at least 2.

A record: length varint | attributes i8 | timestamp delta varlong | offset delta varint | key length varint, key | value
length varint, value | header count varint | (key length varint, key, value length varint, value)*. All varints are
zigzag; length -1 is null.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from typing import Final, NamedTuple

from odradek.common.slices import Steps

COMPILED: Final = not __file__.endswith(".py")

_SMALL: Final = 8192

RUN_RECORDS: Final = 256
"""How many records are processed between two yields to the event loop."""

MIN_RECORD_SIZE: Final = 7
"""Bytes of the smallest record: one byte for its length and six for its fields."""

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


def read_varint(data: bytes, pos: int, end: int) -> tuple[int, int]:
    """The zigzag int32 at `pos` and the position after it. RecordError when it runs past `end` or 5 bytes."""
    if pos < end:
        byte = data[pos]
        if byte < 0x80:
            return (byte >> 1) ^ -(byte & 1), pos + 1
    return _read_long_form(data, pos, end, 5)


def read_varlong(data: bytes, pos: int, end: int) -> tuple[int, int]:
    """Read the zigzag int64 at `pos`, and return it with the position after it."""
    return _read_long_form(data, pos, end, 10)


def _read_long_form(data: bytes, pos: int, end: int, most: int) -> tuple[int, int]:
    raw = 0
    shift = 0
    for i in range(pos, min(end, pos + most)):
        byte = data[i]
        raw |= (byte & 0x7F) << shift
        if byte < 0x80:
            if raw >> (32 if most == 5 else 64):
                raise RecordError(f"varint at {pos} does not fit its type")
            return (raw >> 1) ^ -(raw & 1), i + 1
        shift += 7
    raise RecordError(f"varint at {pos} is cut off or longer than {most} bytes")


def append_varint(out: bytearray, value: int) -> None:
    """Append `value` as zigzag varint (int32 or int64: the encoding is the same)."""
    raw = (value << 1) ^ (value >> 63)
    while raw > 0x7F:
        out.append((raw & 0x7F) | 0x80)
        raw >>= 7
    out.append(raw)


def _read_bytes(data: bytes, pos: int, end: int) -> tuple[bytes | None, int]:
    length, pos = read_varint(data, pos, end)
    if length < 0:
        if length != -1:
            raise RecordError(f"length {length} before {pos}")
        return None, pos
    if length > end - pos:
        raise RecordError(f"length {length} before {pos} with {end - pos} bytes left")
    return data[pos : pos + length], pos + length


def _read_headers(data: bytes, pos: int, end: int) -> tuple[Sequence[Header], int]:
    count, pos = read_varint(data, pos, end)
    if count == 0:
        return (), pos
    if count < 0 or count > (end - pos) // 2:
        raise RecordError(f"header count {count} before {pos} with {end - pos} bytes left")
    headers: list[Header] = []
    for _ in range(count):
        key, pos = _read_bytes(data, pos, end)
        if key is None:
            raise RecordError(f"null header key before {pos}")
        value, pos = _read_bytes(data, pos, end)
        headers.append((key.decode("utf-8", "surrogateescape"), value))
    return headers, pos


def read_records(
    data: bytes, count: int, base_offset: int, base_timestamp: int, fixed_timestamp: int | None = None
) -> list[Record]:
    """Decode the `count` records of an uncompressed batch, which must fill `data` exactly. Raises RecordError. A
    `fixed_timestamp` replaces the timestamp of every record (LogAppendTime)."""
    return next(read_runs(data, count, base_offset, base_timestamp, fixed_timestamp, max(count, 1)))


def read_runs(
    data: bytes,
    count: int,
    base_offset: int,
    base_timestamp: int,
    fixed_timestamp: int | None = None,
    most: int = RUN_RECORDS,
) -> Iterator[list[Record]]:
    """Yield the records of an uncompressed batch lazily, in lists of up to `most`."""
    pos = 0
    for first in range(0, max(count, 1), most):
        records, pos = _read_run(data, pos, min(most, count - first), base_offset, base_timestamp)
        if first + most >= count:
            _check_end(data, pos, count)
        if fixed_timestamp is not None:
            records = [record._replace(timestamp=fixed_timestamp) for record in records]
        yield records


def _check_end(data: bytes, pos: int, count: int) -> None:
    if pos != len(data):
        raise RecordError(f"{len(data) - pos} bytes after the last of {count} records")


def _read_run(
    data: bytes, pos: int, count: int, base_offset: int, base_timestamp: int
) -> tuple[list[Record], int]:
    """Decode `count` records from `pos` on, and return them with the position after them."""
    records: list[Record] = []
    end, new = len(data), tuple.__new__
    key: bytes | None
    content: bytes | None
    try:
        for _ in range(count):
            start = pos
            value = data[pos]
            pos += 1
            if value > 0x7F:
                value, pos = _read_raw(data, value, pos, end, 5)
            stop = pos + (value >> 1)
            if value & 1 or stop > end:
                raise RecordError(f"record length at {start} with {end - pos} bytes left")
            pos += 1  # attributes: unused
            value = data[pos]
            pos += 1
            if value > 0x7F:
                value, pos = _read_raw(data, value, pos, end, 10)
            timestamp = base_timestamp + ((value >> 1) ^ -(value & 1))
            value = data[pos]
            pos += 1
            if value > 0x7F:
                value, pos = _read_raw(data, value, pos, end, 5)
            offset = base_offset + ((value >> 1) ^ -(value & 1))
            value = data[pos]
            pos += 1
            if value == 1:
                key = None
            else:
                if value > 0x7F:
                    value, pos = _read_raw(data, value, pos, end, 5)
                if value & 1:
                    raise RecordError(f"negative key length before {pos}")
                start_of = pos
                pos += value >> 1
                key = data[start_of:pos]
            value = data[pos]
            pos += 1
            if value == 1:
                content = None
            else:
                if value > 0x7F:
                    value, pos = _read_raw(data, value, pos, end, 5)
                if value & 1:
                    raise RecordError(f"negative value length before {pos}")
                start_of = pos
                pos += value >> 1
                content = data[start_of:pos]
            value = data[pos]
            pos += 1
            headers, pos = _read_headers(data, pos - 1, stop) if value else ((), pos)
            if pos != stop:
                raise RecordError(f"record at {start} ends at {pos} instead of {stop}")
            records.append(new(Record, (offset, timestamp, key, content, headers)))
    except IndexError as error:
        raise RecordError("the records end before the last one") from error
    return records, pos


def skip_records(data: bytes, count: int, end: int, most: int, pos: int = 0) -> int:
    """Check only the length prefixes of the first `most` of a batch's `count` records, starting at `pos`.

    This is the cheapest check of a batch. Its records take `end` bytes, and `data` may be just the beginning of those.
    Returns the position after the last record if all `count` were checked, else -1. Raises RecordError if a length
    points past `end`, or the remaining bytes are too few for the remaining records.
    """
    size = len(data)
    for index in range(min(count, most)):
        if pos >= size:
            if pos >= end:
                raise RecordError(f"records end at {pos}, after {index} of {count}")
            return -1
        low = data[pos]
        if low < 0x80:
            start = pos + 1
            length = (low >> 1) ^ -(low & 1)
        elif pos + 1 < size and data[pos + 1] < 0x80:
            start = pos + 2
            raw = (low & 0x7F) | (data[pos + 1] << 7)
            length = (raw >> 1) ^ -(raw & 1)
        elif size - pos < 5 and size < end:
            return -1
        else:
            length, start = read_varint(data, pos, size)
        if length < MIN_RECORD_SIZE - 1 or length > end - start:
            raise RecordError(f"record length {length} at {pos} with {end - start} bytes left")
        pos = start + length
    left = count - most
    if left > 0:
        if left * MIN_RECORD_SIZE > end - pos:
            raise RecordError(f"{end - pos} bytes left at {pos} for {left} records")
        return -1
    return pos


class Scan(NamedTuple):
    """The summary of a check of all records of a batch. The timestamp deltas are 0 if it has no records."""

    min_timestamp_delta: int
    max_timestamp_delta: int
    is_sequential: bool
    """Whether the offset deltas are 0, 1, 2 and so on."""
    has_null_key: bool


_NO_RECORDS: Final = Scan(0, 0, True, False)


def scan_records(data: bytes, count: int) -> Scan:
    """Validate every field of all `count` records, which must fill `data` exactly. Raises RecordError."""
    scan, pos = _scan_run(data, 0, 0, count, _NO_RECORDS)
    _check_end(data, pos, count)
    return scan


def scan_steps(data: bytes, count: int) -> Steps[Scan]:
    """Validate every field of all `count` records, as a generator that yields to the event loop. Raises RecordError."""
    scan, pos = _NO_RECORDS, 0
    for first in range(0, count, RUN_RECORDS):
        scan, pos = _scan_run(data, pos, first, min(count, first + RUN_RECORDS), scan)
        yield None
    _check_end(data, pos, count)
    return scan


def skip_steps(data: bytes, count: int) -> Steps[None]:
    """Check that the length prefixes of `count` records add up to exactly `data`, yielding to the event loop."""
    pos = 0
    for first in range(0, count, RUN_RECORDS):
        pos = skip_records(data, min(RUN_RECORDS, count - first), len(data), RUN_RECORDS, pos)
        yield None
    _check_end(data, pos, count)


def _scan_run(data: bytes, pos: int, first: int, until: int, before: Scan) -> tuple[Scan, int]:
    """Validate records `first` to `until`, which start at `pos`. Return the updated summary and the next position.

    Varints of one or two bytes, which are nearly all, are read inline: calls would double the cost. A field that
    overruns its record is noticed only at the record's end, which suffices because the position never moves back.
    """
    end = len(data)
    low, high, sequential, null_key = before
    try:
        for index in range(first, until):
            start = pos
            value = data[pos]
            pos += 1
            if value > 0x7F:
                value, pos = _read_raw(data, value, pos, end, 5)
            stop = pos + (value >> 1)
            if value & 1 or stop > end:
                raise RecordError(f"record length at {start} with {end - pos} bytes left")
            pos += 1  # attributes: unused
            value = data[pos]
            pos += 1
            if value > 0x7F:
                value, pos = _read_raw(data, value, pos, end, 10)
            delta = (value >> 1) ^ -(value & 1)
            if index == 0:
                low = high = delta
            elif delta > high:
                high = delta
            elif delta < low:
                low = delta
            value = data[pos]
            pos += 1
            if value > 0x7F:
                value, pos = _read_raw(data, value, pos, end, 5)
            if value != index << 1:
                sequential = False
            value = data[pos]
            pos += 1
            if value == 1:
                null_key = True
            else:
                if value > 0x7F:
                    value, pos = _read_raw(data, value, pos, end, 5)
                if value & 1:
                    raise RecordError(f"negative key length before {pos}")
                pos += value >> 1
            value = data[pos]
            pos += 1
            if value != 1:
                if value > 0x7F:
                    value, pos = _read_raw(data, value, pos, end, 5)
                if value & 1:
                    raise RecordError(f"negative value length before {pos}")
                pos += value >> 1
            value = data[pos]
            pos += 1
            if value:
                pos = _skip_headers(data, pos - 1, stop)
            if pos != stop:
                raise RecordError(f"record at {start} ends at {pos} instead of {stop}")
    except IndexError as error:
        raise RecordError("the records end before the last one") from error
    return Scan(low, high, sequential, null_key), pos


def _read_raw(data: bytes, low: int, pos: int, end: int, most: int) -> tuple[int, int]:
    """Finish a varint whose first byte is `low`. Return its value before zigzag decoding, and the next position."""
    byte = data[pos]
    if byte < 0x80:
        return (low & 0x7F) | (byte << 7), pos + 1
    number, pos = _read_long_form(data, pos - 1, end, most)
    return (number << 1) ^ (number >> 63), pos


def _skip_headers(data: bytes, pos: int, end: int) -> int:
    """Validate the headers of one record, and return the position after them. Raises RecordError."""
    count, pos = read_varint(data, pos, end)
    if count < 0 or count > (end - pos) // 2:
        raise RecordError(f"header count {count} before {pos} with {end - pos} bytes left")
    for _ in range(count):
        length, pos = read_varint(data, pos, end)
        if length < 0 or length > end - pos:
            raise RecordError(f"header key length {length} before {pos} with {end - pos} bytes left")
        length, pos = read_varint(data, pos + length, end)
        if length < -1 or length > end - pos:
            raise RecordError(f"header value length {length} before {pos} with {end - pos} bytes left")
        if length > 0:
            pos += length
    return pos


def _varint(value: int) -> bytes:
    out = bytearray()
    append_varint(out, value)
    return bytes(out)


@cache
def _small_varints() -> tuple[bytes, ...]:
    """Return the encoded varints of 0 to 8191, which are nearly all that records have. Built at first use (6 ms)."""
    return tuple(map(_varint, range(_SMALL)))


def encode_entries(entries: Iterable[Entry], base_timestamp: int, first: int = 0) -> tuple[bytes, int]:
    """Encode a producer's records, with offset deltas from `first` on. Return the bytes and the greatest timestamp."""
    small = _small_varints()
    parts: list[bytes] = []
    append, join = parts.append, b"".join
    max_timestamp = base_timestamp
    for index, (timestamp, key, value, headers) in enumerate(entries, first):
        if timestamp > max_timestamp:
            max_timestamp = timestamp
        delta = timestamp - base_timestamp
        size = -1 if value is None else len(value)
        body = join(
            (
                b"\0",  # attributes: unused
                small[delta] if 0 <= delta < _SMALL else _varint(delta),
                small[index] if index < _SMALL else _varint(index),
                _NULL if key is None else _with_length(key),
                small[size] if 0 <= size < _SMALL else _varint(size),
                value or b"",
                _encode_headers(headers) if headers else b"\0",
            )
        )
        size = len(body)
        append(small[size] if size < _SMALL else _varint(size))
        append(body)
    return join(parts), max_timestamp


def encode_records(records: Iterable[Record], base_offset: int, base_timestamp: int) -> bytearray:
    """Encode records, uncompressed, with their offsets and timestamps as deltas from the batch's base values."""
    out = bytearray()
    for offset, timestamp, key, value, headers in records:
        body = bytearray(1)
        append_varint(body, timestamp - base_timestamp)
        append_varint(body, offset - base_offset)
        body += _NULL if key is None else _with_length(key)
        body += _NULL if value is None else _with_length(value)
        body += _encode_headers(headers)
        append_varint(out, len(body))
        out += body
    return out


def _with_length(data: bytes) -> bytes:
    size = len(data)
    return (_small_varints()[size] if size < _SMALL else _varint(size)) + data


def _encode_headers(headers: Sequence[Header]) -> bytes:
    parts = [_varint(len(headers))]
    for name, content in headers:
        parts.append(_with_length(name.encode("utf-8", "surrogateescape")))
        parts.append(_NULL if content is None else _with_length(content))
    return b"".join(parts)


_NULL: Final = _varint(-1)
