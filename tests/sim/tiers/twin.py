"""The twin of a tiered partition: the log that it would be without tiers and without retention."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from tests.sim.ledger import Entry

from odradek.proto.kafka.record_batch import (
    BatchHeader,
    Record,
    iter_headers,
    iter_records,
    parse_end_txn_marker,
)


class WholeBatch(NamedTuple):
    header: BatchHeader
    data: bytes

    def __repr__(self) -> str:
        header = self.header
        return f"offsets {header.base_offset}-{header.last_offset} of epoch {header.partition_leader_epoch}"


def batches_in(data: bytes) -> list[WholeBatch]:
    return [WholeBatch(header, data[at : at + header.size]) for at, header in iter_headers(data)]


class Twin:
    """Consecutive batches from offset 0 on."""

    def __init__(self) -> None:
        self.end_offset = 0
        self.last_batches: dict[int, BatchHeader] = {}
        """Of each idempotent producer that has no transactions."""
        self._batches: list[WholeBatch] = []
        self._open: dict[int, list[int]] = {}
        """By producer id, the base offsets of the batches of its open transaction."""
        self._committed: set[int] = set()
        self._sequences: dict[tuple[int, int], int] = {}

    @property
    def has_open_transaction(self) -> bool:
        return bool(self._open)

    def is_in_sequence(self, header: BatchHeader) -> bool:
        """Whether a batch follows the last one of its producer."""
        if header.base_sequence < 0:
            return True
        return header.base_sequence == self._sequences.get((header.producer_id, header.producer_epoch), 0)

    def append(self, batch: WholeBatch) -> None:
        header = batch.header
        assert header.base_offset == self.end_offset, (batch, self.end_offset)
        self._batches.append(batch)
        self.end_offset = header.last_offset + 1
        if header.is_control:
            ended = self._open.pop(header.producer_id, [])
            if parse_end_txn_marker(batch.data, 0).is_commit:
                self._committed.update(ended)
            return
        self._sequences[header.producer_id, header.producer_epoch] = header.last_sequence + 1
        if header.is_transactional:
            self._open.setdefault(header.producer_id, []).append(header.base_offset)
        else:
            self._committed.add(header.base_offset)
            if header.producer_id >= 0:
                self.last_batches[header.producer_id] = header

    def between(self, start: int, end: int) -> list[WholeBatch]:
        """Return the batches that overlap [start, end)."""
        if start >= end:
            return []
        first = bisect_right(self._batches, start, key=lambda batch: batch.header.last_offset + 1)
        return self._batches[first : bisect_right(self._batches, end - 1, key=_base_offset)]

    def first_difference(self, batches: Iterable[WholeBatch]) -> WholeBatch | None:
        """Return the first of these that begins below the twin's end and is not the twin's batch."""
        for batch in batches:
            offset = _base_offset(batch)
            if offset < self.end_offset and self.between(offset, offset + 1) != [batch]:
                return batch
        return None

    def records(self, start: int, end: int) -> Iterator[Record]:
        """Yield the records in [start, end), with markers and aborted ones."""
        for batch in self.between(start, end):
            yield from (record for record in iter_records(batch.data, 0) if start <= record.offset < end)

    def committed(self, start: int, end: int) -> list[Entry]:
        """Return what a read_committed consumer gets from `start` to `end`."""
        return [
            Entry(record.offset, record.key, record.value)
            for batch in self.between(start, end)
            if _base_offset(batch) in self._committed
            for record in iter_records(batch.data, 0)
            if record.offset >= start
        ]


def _base_offset(batch: WholeBatch) -> int:
    return batch.header.base_offset
