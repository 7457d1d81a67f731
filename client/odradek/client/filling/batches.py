"""Makes the batches of a copy: renumbers producers, spans gaps and aborts transactions. It does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from odradek.proto.kafka.record_batch import (
    HEADER_SIZE,
    BatchHeader,
    assemble,
    build_end_txn_marker,
    gap_batch,
)
from odradek.proto.kafka.schema import Buffer

PRODUCER_IDS: Final = 2**40
"""How many ids are set aside for the new producers of a source that is still in use."""
RANGE_MAX: Final = 2**48 - 59
"""Higher ids wrap around, or each restore into the backup's own cluster would double the ids that it has used up.
Nearly all ids were only set aside, and a prime keeps apart the few in use."""
UNNUMBERED: Final = -1
"""The coordinator epoch of a marker that came from Kafka. Odradek's markers have their transaction's number there, and
Kafka repeats one value. So each partition decides on such a transaction by itself."""
_GAP_MAX: Final = 2**30


@dataclass(frozen=True, slots=True, kw_only=True)
class Renumbering:
    """Moves the source's producer ids to a range that the target has set aside.

    Both clusters count from 0, and a new producer with the id of a copied one would have its records dropped as
    duplicates. The id of a named producer is a hash of its name, and stays."""

    first_producer_id: int
    count: int
    """How many ids the source may have given out. Higher ids are those of named producers."""
    range_size: int = RANGE_MAX
    """Where the ids wrap around."""
    forgotten_ms: int = 0
    """A named producer's batches from before this time lose their id. The source has forgotten them, and the target
    would drop the producer's next records as duplicates."""

    def new_id(self, producer_id: int) -> int:
        if 0 <= producer_id < self.count:
            return self.first_producer_id + producer_id % self.range_size
        return producer_id

    def apply(self, header: BatchHeader, batch: Buffer) -> Buffer:
        is_named = header.producer_id >= self.count
        new_id = self.new_id(header.producer_id)
        if is_named and header.written_ms < self.forgotten_ms and not header.is_transactional:
            header = header._replace(producer_id=-1, producer_epoch=-1, base_sequence=-1)
        elif new_id != header.producer_id:
            header = header._replace(producer_id=new_id)
        else:
            return batch
        return assemble(header, batch[HEADER_SIZE:])


def gaps(start: int, end: int) -> Iterator[bytearray]:
    """Yield empty batches that span the offsets from `start` up to `end`."""
    for first in range(start, end, _GAP_MAX):
        yield gap_batch(first, min(first + _GAP_MAX, end), -1)


def marker_like(header: BatchHeader, *, is_commit: bool, number: int = UNNUMBERED) -> bytearray:
    """Return a transaction marker with the offset, the producer and the time of a batch."""
    return build_end_txn_marker(
        is_commit=is_commit,
        producer_id=header.producer_id,
        producer_epoch=header.producer_epoch,
        coordinator_epoch=number,
        timestamp=header.max_timestamp,
        base_offset=header.base_offset,
    )


def aborts(unfinished: Iterable[BatchHeader], offset: int, number: int = UNNUMBERED) -> list[Buffer]:
    """Return markers from `offset` on, one for each open transaction. Each is given by one of its batches."""
    return [
        marker_like(header._replace(base_offset=at), is_commit=False, number=number)
        for at, header in enumerate(unfinished, offset)
    ]
