"""Divides the uncompressed records of a batch into short runs, and decodes one without blocking. Pure.

A batch can be read only from its start. With the positions of its runs, a reader can begin anywhere, go backward, and
pass what has no hit of a search.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.gateway.browse.matching import RawHeader
from odradek.proto.kafka.record_batch import BatchHeader
from odradek.proto.kafka.records import RecordError, read_run, read_varint, scan_run, wrap
from odradek.proto.kafka.schema import Buffer

RUN_RECORDS: Final = 128
RUN_BYTES_MAX: Final = 32 * 1024
"""A longer run is a single record. Its fields are not copied, and its headers are decoded one by one."""

HEADERS_MAX: Final = 200_000
"""Further headers of a record are not decoded, because a call's work must end."""

RawRecord = tuple[int, int, Buffer | None, Buffer | None, "_Encoded | _Undecoded | tuple[()]"]
"""Offset, timestamp, key, value and headers."""


class RecordRun(NamedTuple):
    """Some consecutive records of a batch, and the positions between which they are."""

    start: int
    end: int
    records: int


def divide(data: Buffer, count: int) -> Steps[list[RecordRun]]:
    """Divide the `count` records that fill `data`. Raises RecordError."""
    runs, pos = [], 0
    usual = max(1, min(RUN_RECORDS, count * RUN_BYTES_MAX // 2 // max(len(data), 1)))
    for first in range(0, count, usual):
        records = min(usual, count - first)
        end = scan_run(data, pos, 0, records)[5] if records > 1 else -1
        if 0 <= end - pos <= RUN_BYTES_MAX:
            runs.append(RecordRun(pos, end, records))
        else:
            for _ in range(records):
                length, body = read_varint(data, pos, len(data))
                if not 0 < length <= len(data) - body:
                    raise RecordError(f"record length {length} at {pos} with {len(data) - body} bytes left")
                runs.append(RecordRun(pos, body + length, 1))
                pos = body + length
        pos = runs[-1].end
        yield
    if pos != len(data):
        raise RecordError(f"{len(data) - pos} bytes after the last of {count} records")
    return runs


def first_offset(data: Buffer, header: BatchHeader, run: RecordRun) -> int:
    return header.base_offset + _head(data, run)[0]


def decode(data: Buffer, header: BatchHeader, run: RecordRun) -> list[RawRecord]:
    """Decode a run. Raises RecordError, and so may the iteration over the headers of a large record."""
    records: list[RawRecord]
    if run.end - run.start <= RUN_BYTES_MAX:
        decoded, _ = read_run(data, run.start, run.records, header.base_offset, header.base_timestamp)
        records = [(*one[:4], _Encoded(one.headers) if one.headers else ()) for one in decoded]
    else:
        view = memoryview(data)[: run.end]
        offset_delta, timestamp_delta, pos = _head(view, run)
        key, pos = _field(view, pos)
        value, pos = _field(view, pos)
        timestamp = wrap(header.base_timestamp + timestamp_delta)
        records = [(header.base_offset + offset_delta, timestamp, key, value, _Undecoded(view, pos))]
    if header.is_log_append_time:
        return [(one[0], header.max_timestamp, *one[2:]) for one in records]
    return records


def _head(data: Buffer, run: RecordRun) -> tuple[int, int, int]:
    """Return the offset delta and the timestamp delta of a run's first record, and the position of its key."""
    _, pos = read_varint(data, run.start, run.end)
    timestamp_delta, pos = read_varint(data, pos + 1, run.end, 64)
    offset_delta, pos = read_varint(data, pos, run.end)
    return offset_delta, timestamp_delta, pos


def _field(view: memoryview, pos: int) -> tuple[memoryview | None, int]:
    length, pos = read_varint(view, pos, len(view))
    if not -1 <= length <= len(view) - pos:
        raise RecordError(f"length {length} before {pos} with {len(view) - pos} bytes left")
    return (None, pos) if length < 0 else (view[pos : pos + length], pos + length)


class _Encoded:
    """Decoded headers, with their keys as the bytes that they were."""

    def __init__(self, headers: Sequence[tuple[str, bytes | None]]) -> None:
        self._headers = headers

    def __len__(self) -> int:
        return len(self._headers)

    def __iter__(self) -> Iterator[RawHeader]:
        return ((name.encode("utf-8", "surrogateescape"), content) for name, content in self._headers)


class _Undecoded:
    """The headers of a large record, which may be millions. `view` ends with the record; `pos` is at their count."""

    def __init__(self, view: memoryview, pos: int) -> None:
        self._view = view
        self._count, self._pos = read_varint(view, pos, len(view))

    def __len__(self) -> int:
        return max(0, self._count)

    def __iter__(self) -> Iterator[RawHeader]:
        pos = self._pos
        for _ in range(min(self._count, HEADERS_MAX)):
            name, pos = _field(self._view, pos)
            content, pos = _field(self._view, pos)
            yield name or b"", content
