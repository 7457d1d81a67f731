"""Reads the records that a fetch has acquired in one partition, and puts them into batches for its response.

Kafka sends each batch whole. Priorities, delays and small fetches pick few records from a batch, so here an
uncompressed one is cut down to them. It then has gaps in its offsets, as after compaction. The reader decompresses a
batch that many fetches share.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from odradek.node.queues.leader.reader import BatchReader, StoredBatch
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.open_records import Span
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.node.queues.state.suspects import HARMLESS
from odradek.proto.kafka.record_batch import HEADER_SIZE, cut_batch
from odradek.proto.kafka.schema import Buffer

READ_BYTES_MAX: Final = 8 * 1024 * 1024
"""One fetch goes on to no further batch once it has looked into so many bytes, because it reads without a pause."""


class AcquiredBatches:
    """Up to `most` records of one partition in `room` bytes. With `is_first`, the first batch may be larger."""

    def __init__(self, most: int, room: int, is_first: bool) -> None:
        self.room = room
        self.count = 0
        self.risk = HARMLESS
        self.unsure_end = 0
        """A consumer may have had the records below it, whatever their delivery count."""
        self.is_complete = True
        """False if records were put back, for lack of room or because they are not in the page cache."""
        self._most = most
        self._is_first = is_first
        self.read_bytes = 0
        self._parts: list[tuple[int, int, int, StoredBatch, Buffer | None]] = []
        """First offset, end offset, delivery count, their batch, and their piece of it unless it goes whole."""
        self._counts: dict[int, int] = {}
        """How many records are from each batch, by its first offset."""

    def read(
        self,
        queue: ShareQueue,
        reader: BatchReader,
        spans: list[Span],
        on_ready: Callable[[], None],
        log: LogMoment,
        whole_batches: bool,
    ) -> None:
        """Add acquired spans. Finish their void records, and put back what cannot be sent now. Raises ShareError.

        `whole_batches` also acquires the rest of the last batch, as far as it is next in line. May raise DiskError."""
        failure, void_first, reached = None, -1, 0
        if queue.progress.unsure_end:
            self.unsure_end = queue.unsure.end_among(spans, log.queue_index)
        for span in spans:
            at, end, deliveries, count = span.first, span.end, span.deliveries, self.count
            while at < end and self.is_complete:
                if self.read_bytes > READ_BYTES_MAX or self.count >= self._most:
                    self.is_complete = False
                    break
                try:
                    batch = reader.batch_at(at, end, on_ready)
                except ShareError as error:
                    batch, failure = None, error
                if batch is None:
                    self.is_complete = False
                    break
                if (
                    span is spans[-1]
                    and end < batch.end
                    and deliveries == 1
                    and (whole_batches or batch.is_void)
                ):
                    end = queue.acquire_following(span, end, batch.end, log)
                stop = end if end < batch.end else batch.end
                if stop - at > self._most - self.count and not (batch.is_void or whole_batches):
                    stop = at + self._most - self.count
                if batch.is_void:
                    self.read_bytes += len(batch.data) * (batch.first != void_first)
                    void_first = batch.first
                    queue.finish(at, stop)
                elif not self._add(batch, at, stop, deliveries):
                    self.is_complete = False
                    break
                at = reached = stop
            if at < end:
                queue.put_back(at, end)
            if self.count > count:
                queue.turns[span.lane] = queue.turn = queue.turn + 1
                if span.suspicion:
                    self.risk = max(self.risk, queue.risk(span))
        self._parts.sort()
        reader.forget(reached)  # the next fetch probably goes on there
        if failure is not None and not self.count:
            raise failure

    def _add(self, batch: StoredBatch, first: int, end: int, deliveries: int) -> bool:
        """Add some records of a batch, unless they do not fit."""
        known, piece = self._counts.get(batch.first, 0), batch.records_between(first, end)
        if piece is None:
            size = 0 if known else len(batch.data)
        else:
            size = len(piece) + (0 if known else HEADER_SIZE)
        if size and size > self.room and (self.count or not self._is_first):
            return False
        if not known:
            self.read_bytes += len(batch.data)
        self._counts[batch.first] = known + end - first
        self._parts.append((first, end, deliveries, batch, piece))
        self.room -= size
        self.count += end - first
        return True

    def ranges(self, batch_size: int | None) -> list[list[int]]:
        """Return first offset, end offset and delivery count of the acquired records, in ascending order.

        A range that has reached `batch_size` records ends with its stored batch."""
        merged: list[list[int]] = []
        for first, end, deliveries, batch, _ in self._parts:
            follows = merged and merged[-1][1] == first and merged[-1][2] == deliveries
            if follows and (batch_size is None or first - merged[-1][0] < batch_size or first > batch.first):
                merged[-1][1] = end
            else:
                merged.append([first, end, deliveries])
        return merged

    def records(self) -> Buffer:
        batches, pieces, count = [], [], 0
        for first, end, _, batch, piece in self._parts:
            count += end - first
            if piece is not None:
                pieces.append(piece)
            if count == self._counts[batch.first]:
                batches.append(cut_batch(batch.data, count, pieces) if pieces else batch.data)
                pieces, count = [], 0
        return batches[0] if len(batches) == 1 else b"".join(batches)
