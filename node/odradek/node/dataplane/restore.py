"""Appends the batches of a backup on a partition's leader, with the offsets that they had.

Only a topic with `internal.restore.id` takes them, and it takes nothing else. So its log is always a prefix of what the
restore sends, and a batch below the log end is a repetition. Followers fetch the batches like any others.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from odradek.common.slices import Steps
from odradek.node.dataplane.produce import ProduceService
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.replicas import Replicas
from odradek.node.runtime.deferred import Deferred
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import InvalidBatchError, iter_headers, parse_header
from odradek.storage.log.damage import EXAMINED_BATCHES_MAX, EXAMINED_BYTES_MAX
from odradek.storage.partition.append_result import AppendResult
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.producers.producer_entry import ProducerEntry
from odradek.storage.segment.segment import MAX_RELATIVE_OFFSET

_PIECE_MS_MAX: Final = 60_000
"""Segments roll only between appends, and retention keeps a segment for as long as its newest record."""
_OTHER_RESTORE: Final = AppendResult.failed(
    ErrorCode.POLICY_VIOLATION, "the topic is not being filled by this restore"
)


class RestoredAppend(Deferred[AppendResult]):
    """One RestoreRecords call. It resolves to an error, or when the high watermark has passed its `last_offset`."""

    def __init__(
        self,
        produce: ProduceService,
        replicas: Replicas,
        refusal: Callable[[LocalPartition], AppendResult | None] | None,
    ) -> None:
        """`refusal` may hold back further batches, as tiered storage does until it has uploaded the earlier ones."""
        super().__init__()
        self._refusal = refusal
        self._produce = produce
        self._replicas = replicas
        self._last_offset = -1
        self.open_transactions: list[ProducerEntry] = []
        """The producers whose transaction has no marker yet, if the call has no batches."""

    def run(self, topic: str, index: int, restore_id: str, batches: bytearray) -> Steps[None]:
        try:
            for piece in (*_pieces(memoryview(batches)), None):
                found = yield from self._produce.find(topic, index)
                if not isinstance(found, LocalPartition):
                    self.resolve(AppendResult.failed(found))
                elif not restore_id or found.log.config.restore_id != restore_id:
                    self.resolve(_OTHER_RESTORE)
                elif piece is None:
                    if not batches:
                        self.open_transactions = _open_transactions(found.log)
                    self._wait(found)
                else:
                    self._append(found, piece)
                if self.done:
                    return
                yield
        except InvalidBatchError as error:
            self.resolve(AppendResult.failed(ErrorCode.CORRUPT_MESSAGE, str(error)))

    def _append(self, partition: LocalPartition, piece: memoryview) -> None:
        end = partition.log.log_end_offset
        for position, header in iter_headers(piece):
            if header.last_offset >= end:
                result = self._refusal(partition) if self._refusal else None
                if result is None:
                    result = self._replicas.append_restored(
                        partition, piece[position:], self._produce.clock()
                    )
                if result.error:
                    self.resolve(result)
                return

    def _wait(self, partition: LocalPartition) -> None:
        end = partition.log.log_end_offset
        self._last_offset = end - 1
        if partition.log.is_offline:
            self.on_failed(partition, ErrorCode.KAFKA_STORAGE_ERROR)
        elif partition.replica.high_watermark >= end:
            self.on_passed(partition)
        else:
            partition.produce_waiters.append((end, self))

    def on_passed(self, partition: LocalPartition) -> None:
        self.resolve(AppendResult.succeeded(last_offset=self._last_offset))

    def on_failed(self, partition: LocalPartition, error: ErrorCode) -> None:
        self.resolve(AppendResult.failed(error))


def _open_transactions(log: PartitionLog) -> list[ProducerEntry]:
    if log.offsets.first_unstable is None:
        return []
    begun = log.producers.state.open_transactions(log.log_end_offset)
    return [entry for producer_id, _ in begun if (entry := log.producer(producer_id))]


def _pieces(batches: memoryview) -> Iterator[memoryview]:
    """Split batches into pieces that one append can write to one segment. Raises InvalidBatchError."""
    start = end = count = 0
    for position, header in iter_headers(batches):
        end, first = position + header.size, parse_header(batches, start)
        is_full = count == EXAMINED_BATCHES_MAX or end - start > EXAMINED_BYTES_MAX
        is_far = header.last_offset - first.base_offset > MAX_RELATIVE_OFFSET
        if count and (is_full or is_far or header.max_timestamp - first.max_timestamp > _PIECE_MS_MAX):
            yield batches[start:position]
            start, count = position, 0
        count += 1
    if end != len(batches):
        raise InvalidBatchError("the last batch is cut off")
    if count:
        yield batches[start:]
