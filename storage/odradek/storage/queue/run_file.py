"""Writes a finished run to the file `BASE.queue`, checks such a file, and reads its columns through a cache of pages.

The file has a head, a row for each lane, the columns, and a CRC-32 of all that. Numbers are in the machine's byte
order, and every part begins at a multiple of 8. It is never synced, so after a power failure it may hold anything.
"""

from __future__ import annotations

import struct
from array import array
from typing import Any, Final
from zlib import crc32

from odradek.common.slices import Steps
from odradek.storage.directory.queue_pages import PAGE_BYTES, LostRunError, Pages, RunFile
from odradek.storage.disk.port import MissingFileError, write_from
from odradek.storage.queue.run import IndexRun, LaneKeys, Numbers
from odradek.storage.queue.run_gaps import RunGaps
from odradek.storage.segment.segment import segment_name

SUFFIX: Final = ".queue"

_MAGIC: Final = 0x4F44_5251_0000_0003
"""Ends with the version of the format. A file of another version or byte order is built anew."""
_MAGIC_WITH_GAPS: Final = _MAGIC + 1
_GAPS: Final = -1
"""In a file of that version, the row of this lane has the run's gaps as its first column."""
_HEAD: Final = struct.Struct("=q16s14q")
"""Magic, topic id, base, end, last batch, first and last expiry, the numbers of routes and lanes, column lengths."""
_LANE: Final = struct.Struct("=5q")
"""The lane, the lengths of its two columns, and its least and greatest delayed key."""
_CRC: Final = struct.Struct("=Q")
_ITEMS: Final = {code: struct.Struct(f"={code}") for code in "BHq"}
_PIECE_BYTES: Final = 256 * 1024


class Column:
    """An array in a run's file. It gives a number for an index from 0 on, and an array for a slice."""

    __slots__ = ("_code", "_file", "_length", "_position")

    def __init__(self, file: RunFile, position: int, code: str, length: int) -> None:
        self._file = file
        self._position = position
        self._code = code
        self._length = length

    def __len__(self) -> int:
        return self._length

    def __getitem__(self, index: int | slice) -> Any:
        file, item = self._file, _ITEMS[self._code]
        if isinstance(index, int):
            number, at = divmod(self._position + index * item.size, PAGE_BYTES)
            return item.unpack_from(file.pages.page(file, number), at)[0]
        start, stop, _ = index.indices(self._length)
        if stop <= start:
            return array(self._code)
        position, length = self._position + start * item.size, (stop - start) * item.size
        number, at = divmod(position, PAGE_BYTES)
        if at + length > PAGE_BYTES:
            return array(self._code, file.read(position, length))
        return array(self._code, file.pages.page(file, number)[at : at + length])


def path_of(directory: str, base: int) -> str:
    return f"{directory}/{segment_name(base)}{SUFFIX}"


def write_run(pages: Pages, directory: str, topic_id: bytes, run: IndexRun) -> Steps[None]:
    """Write a finished run, and let it read from the file. Raises DiskError, and the run then stays in memory."""
    path, columns = (
        path_of(directory, run.base),
        [run.lanes, run.routes, run.expiries, run.names, run.batches],
    )
    magic = _MAGIC
    rows = dict(run.keys)
    if run.gaps is not None:
        magic = _MAGIC_WITH_GAPS
        rows[_GAPS] = LaneKeys(run.gaps.rows, array("q"))
    counts = run.first_expiry_ms, run.last_expiry_ms, run.route_count, len(rows), *map(len, columns)
    head = _HEAD.pack(magic, topic_id, run.base, run.end, *run.last_batch, *counts)
    for lane, keys in rows.items():
        head += _LANE.pack(lane, len(keys.by_offset), len(keys.by_due), keys.least, keys.greatest)
        columns += keys.by_offset, keys.by_due
    piece, position, crc = bytearray(head), 0, 0
    for column in columns:
        piece += column.tobytes()
        piece += bytes(-len(piece) % 8)
        if len(piece) >= _PIECE_BYTES:
            write_from(pages.disk, path, position, bytes(piece))
            piece, position, crc = bytearray(), position + len(piece), crc32(piece, crc)
            yield
    piece += _CRC.pack(crc32(piece, crc))
    write_from(pages.disk, path, position, bytes(piece))
    _use_file(run, RunFile(pages, path, position + len(piece)), head)


def read_run_file(pages: Pages, directory: str, topic_id: bytes, base: int) -> Steps[IndexRun | None]:
    """Return the run of a file, or None if that is missing, torn or another topic's. Raises DiskError."""
    path = path_of(directory, base)
    try:
        file = RunFile(pages, path, pages.disk.stat(path).size)
        head, end = file.read(0, _HEAD.size + 257 * _LANE.size), file.size - _CRC.size
        expected = [(magic, topic_id, base) for magic in (_MAGIC, _MAGIC_WITH_GAPS)]
        if end < _HEAD.size or _HEAD.unpack_from(head)[:3] not in expected:
            return None
        crc = 0
        for position in range(0, end, _PIECE_BYTES):
            crc = crc32(file.read(position, min(_PIECE_BYTES, end - position)), crc)
            yield
        if file.read(end, _CRC.size) != _CRC.pack(crc):
            return None
    except (MissingFileError, LostRunError):
        return None
    run = IndexRun(base)
    _use_file(run, file, head)
    return run


def _use_file(run: IndexRun, file: RunFile, head: bytes) -> None:
    fields = _HEAD.unpack_from(head)
    run.end, run.last_batch = fields[3], (fields[4], fields[5], fields[6])
    run.first_expiry_ms, run.last_expiry_ms, run.route_count, lane_count = fields[7:11]
    position = _HEAD.size + lane_count * _LANE.size
    rows = _LANE.iter_unpack(head[_HEAD.size : position])

    def column(code: str, length: int) -> Numbers:
        nonlocal position
        start = position
        position += -(-length * _ITEMS[code].size // 8) * 8
        return Column(file, start, code, length) if length else ()

    run.lanes, run.routes, run.expiries, run.names, run.batches = map(column, "BHqBq", fields[11:])
    run.keys = {
        lane: LaneKeys(column("q", count), column("q", delayed), least, greatest)
        for lane, count, delayed, least, greatest in rows
    }
    if _GAPS in run.keys:
        run.gaps = RunGaps(run.keys.pop(_GAPS).by_offset)
    run.route_numbers = {}
    run.file = file
