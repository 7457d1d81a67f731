"""The format of an object: blocks of about 1 MiB, and a trailer that lists them.

A block has whole batches as they are in the log, followed by every aborted transaction that overlaps them, even if its
marker comes in a later object. So one ranged read gives all that a Fetch needs. The trailer has each block's checksum,
and the metadata has the trailer's. All numbers are big-endian, and all checksums are CRC-32C.

    block:   batches, then for each aborted transaction: producer id, first offset, offset of the marker (int64 each)
    trailer: format (int8, 0), then for each block the fields of `BlockPlace`
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from struct import Struct
from typing import Final, NamedTuple

import google_crc32c

from odradek.common.slices import Steps
from odradek.proto.kafka.record_batch import HEADER_SIZE, BatchHeader, iter_headers, parse_header

BLOCK_BYTES = 1 << 20
"""A block has at most so many bytes of batches, unless one batch is larger. That is what consumers fetch by default."""
_FORMAT: Final = b"\0"
_ABORTED: Final = Struct(">qqq")
_PLACE: Final = Struct(">iiiIqq")
_BATCHES_PER_STEP: Final = 256


class CorruptObjectError(Exception):
    """A part of an object is cut off, or does not match its checksum."""


class AbortedTransaction(NamedTuple):
    """A transaction whose records consumers of committed records must skip."""

    producer_id: int
    first_offset: int
    marker_offset: int


class BlockPlace(NamedTuple):
    """A trailer's entry for one block."""

    position: int
    size: int
    batches_size: int
    crc: int
    end_offset: int
    max_timestamp: int


Trailer = tuple[BlockPlace, ...]


class ObjectWriter:
    """Assembles an object in memory. It overwrites `buffer`, and after `finish`, `data` has just the object."""

    def __init__(self, buffer: bytearray | None = None) -> None:
        self.data = bytearray() if buffer is None else buffer
        self.size = 0
        self.places: list[BlockPlace] = []

    def add_block(
        self, batches: bytes, aborted: Iterable[tuple[int, int, int]], end_offset: int, max_timestamp: int
    ) -> None:
        transactions = b"".join(_ABORTED.pack(*one) for one in aborted)
        crc = google_crc32c.extend(google_crc32c.value(batches), transactions)
        size = len(batches) + len(transactions)
        self.places.append(BlockPlace(self.size, size, len(batches), crc, end_offset, max_timestamp))
        self._append(batches)
        self._append(transactions)

    def finish(self) -> tuple[int, int]:
        """Append the trailer, and return its size and checksum."""
        trailer = _FORMAT + b"".join(_PLACE.pack(*place) for place in self.places)
        self._append(trailer)
        del self.data[self.size :]
        return len(trailer), google_crc32c.value(trailer)

    def _append(self, part: bytes) -> None:
        end = self.size + len(part)
        if end <= len(self.data):
            memoryview(self.data)[self.size : end] = part  # a bytearray itself would copy the part twice
        else:
            del self.data[self.size :]
            self.data += part
        self.size = end


def read_trailer(data: bytes, crc: int) -> Trailer:
    """Decode a trailer. Raises CorruptObjectError."""
    if google_crc32c.value(data) != crc or not data.startswith(_FORMAT):
        raise CorruptObjectError("its trailer does not match its checksum")
    return tuple(map(BlockPlace._make, _PLACE.iter_unpack(data[len(_FORMAT) :])))


@dataclass(slots=True)
class Block:
    """A block in memory, with an index of its batches."""

    batches: memoryview
    aborted: list[AbortedTransaction]
    ends: array[int] = field(default_factory=lambda: array("q"))
    """For each batch, the offset after it."""
    positions: array[int] = field(default_factory=lambda: array("i"))
    """Where each batch begins, and at last where they end."""
    empty: list[int] = field(default_factory=list)
    """The positions of the batches without records, which compaction or a restore has left."""

    def number_of(self, offset: int) -> int:
        """Return the number of the first batch that ends after `offset`."""
        return bisect_right(self.ends, offset)

    def following(self, offset: int) -> Iterator[tuple[BatchHeader, memoryview]]:
        """Yield the batches that end after `offset`, with their headers."""
        for number in range(self.number_of(offset), len(self.ends)):
            batch = self.batches[self.positions[number] : self.positions[number + 1]]
            yield parse_header(batch), batch

    def aborted_between(self, start: int, end: int) -> list[AbortedTransaction]:
        return [one for one in self.aborted if one.first_offset < end and one.marker_offset >= start]


def read_block(data: bytes, place: BlockPlace) -> Steps[Block]:
    """Check and index a block. Raises CorruptObjectError."""
    if len(data) != place.size or google_crc32c.value(data) != place.crc:
        raise CorruptObjectError(f"its block at byte {place.position} does not match its checksum")
    view = memoryview(data)
    aborted = list(map(AbortedTransaction._make, _ABORTED.iter_unpack(view[place.batches_size :])))
    block = Block(view[: place.batches_size], aborted)
    for position, header in iter_headers(block.batches):
        block.positions.append(position)
        block.ends.append(header.last_offset + 1)
        if header.size == HEADER_SIZE:
            block.empty.append(position)
        if not len(block.ends) % _BATCHES_PER_STEP:
            yield
    block.positions.append(place.batches_size)
    return block
