"""Changes a follower's log as the leader's Fetch responses require: appends, truncates or starts over.

Records are appended unchanged, with the leader's offsets. Where the logs diverge, the follower truncates
(`truncation`). It empties its log and starts over if the leader's log begins after its own ends, or if the leader has
compacted away tombstones or markers that the follower lacks (`storage/log/purge_point`). A truncation below the high
watermark loses acknowledged records. That happens only after an unclean election, and is logged as an error.

A log with tiered storage starts over with the leader's producer state as of its local start, and so recognises the
retries of records that it never had. It stores that state before it reports the new position to the leader."""

from __future__ import annotations

import logging
from collections.abc import Callable, Hashable, Iterator
from enum import Enum
from functools import partial
from typing import Final

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import Steps
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.replicas import Replicas
from odradek.node.partition.waiters import START_MOVED
from odradek.node.replication.follower.truncation import truncation_offset
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import HEADER_SIZE, LOG_OVERHEAD, InvalidBatchError, parse_header
from odradek.proto.kafka.schema import Buffer
from odradek.storage.log.damage import EXAMINED_BATCHES_MAX, EXAMINED_BYTES_MAX
from odradek.storage.log.leader_epoch_cache import EpochEndOffset
from odradek.storage.log.purge_point import PurgePoint
from odradek.storage.partition import large_batches
from odradek.storage.partition.append_result import AppendResult
from odradek.storage.partition.truncation import repair, restart_offset, start_over, truncate
from odradek.storage.producers.producer_entry import CorruptSnapshot, decode_snapshot
from odradek.storage.segment.gaps import from_offset
from odradek.storage.validation.batch_validator import LARGE_BYTES

log = logging.getLogger(__name__)

PIECE_BATCHES_MAX: Final = EXAMINED_BATCHES_MAX
PIECE_BYTES_MAX: Final = EXAMINED_BYTES_MAX


class ApplyResult(Enum):
    """What a Fetch response did to a follower's log, which decides when the partition is fetched again."""

    MOVED = "moved"
    """The fetch position has changed. The next Fetch is sent once the log is on disk up to there."""
    STAYED = "stayed"
    RETRY = "retry"
    FAILED = "failed"
    """The log is offline, so the partition is no longer fetched."""


class CatchUp:
    """Applies a leader's Fetch response to the follower's log. `clock` gives wall-clock ms.

    Its generators yield to the event loop, and the caller closes them if the leader has changed meanwhile."""

    def __init__(self, replicas: Replicas, clock: Callable[[], int]) -> None:
        self._replicas = replicas
        self._clock = clock
        self._refusals = RateLimitedLog(log)

    def apply(
        self,
        partition: LocalPartition,
        records: Buffer | None,
        high_watermark: int,
        log_start_offset: int,
        bulk: Hashable = None,
        purge_point: PurgePoint | None = None,
    ) -> Steps[ApplyResult]:
        """Append the records of a successful Fetch response, and adopt its log start offset and high watermark.

        A `bulk` writer's fsyncs yield to others. `purge_point` is up to where the leader has removed tombstones."""
        if not records:
            return self._adopt_offsets(partition, high_watermark, log_start_offset, has_moved=False)
        if purge_point or partition.log.purge_point.offset > partition.log.offsets.log_end:
            outcome = yield from self._follow_purges(partition, purge_point, log_start_offset)
            if outcome is not None:
                return outcome

        has_moved = False
        is_one_piece = len(records) <= PIECE_BATCHES_MAX * HEADER_SIZE
        for piece in (records,) if is_one_piece else _pieces(records):
            if has_moved:
                yield

            # Get the log ready. If it is empty, it may have to begin earlier, with the whole first batch.
            offsets = partition.log.offsets
            is_empty = offsets.log_end == offsets.log_start
            if is_empty and (yield from self._start_with_batch(partition, piece)):
                return self._failure(partition)
            if not partition.log.is_ready and (yield from partition.log.prepare_append()):
                return self._failure(partition, has_moved=has_moved)

            # Append.
            if len(piece) > LARGE_BYTES and _is_one_batch(piece):
                result = yield from large_batches.append_as_follower(partition.log, piece, self._clock())
            else:
                result = partition.log.append_as_follower(piece, self._clock(), bulk)
            if result.error:
                self._log_refusal(partition, result)
                if _is_disk_full(partition, result):
                    # Follow the leader's log start and high watermark anyway, or retention would free no space.
                    outcome = self._adopt_offsets(partition, high_watermark, log_start_offset, has_moved)
                    has_moved = outcome is ApplyResult.MOVED
                return self._failure(partition, has_moved=has_moved)
            has_moved |= result.base_offset >= 0
            partition.appended_bytes += len(piece)
            partition.traffic.replication_bytes_in += len(piece)
        return self._adopt_offsets(partition, high_watermark, log_start_offset, has_moved)

    def _adopt_offsets(
        self, partition: LocalPartition, high_watermark: int, log_start_offset: int, has_moved: bool
    ) -> ApplyResult:
        """Adopt the leader's log start offset and high watermark, as far as this log reaches."""
        store = partition.log
        if log_start_offset and store.log_start_offset < log_start_offset <= store.log_end_offset:
            if store.advance_log_start_offset(log_start_offset) is not ErrorCode.NONE:
                return self._failure(partition, has_moved=has_moved)
            partition.replica.on_log_start_moved()
            self._replicas.note_change(partition, START_MOVED)
            has_moved = True
        if partition.replica.on_replicated(high_watermark):
            self._replicas.advance(partition)
        return ApplyResult.MOVED if has_moved else ApplyResult.STAYED

    def _start_with_batch(self, partition: LocalPartition, records: Buffer) -> Steps[ErrorCode]:
        """Move the start of an empty log back to that of the first batch, if it lies inside, as the leader's may."""
        offsets = partition.log.offsets
        assert offsets.log_start == offsets.log_end, f"{partition} is not empty: {offsets}"
        try:
            first = parse_header(from_offset(records, offsets.log_end))
        except InvalidBatchError:
            return ErrorCode.NONE  # the append finds that too
        if not 0 <= first.base_offset < offsets.log_end <= first.last_offset:
            return ErrorCode.NONE
        store = partition.log
        is_kept = store.config.remote_storage_enable and store.is_loaded
        producers = store.producers.state.snapshot(all_batches=True) if is_kept else b""
        return (yield from start_over(store, first.base_offset, partial(self._on_cut, partition), producers))

    def _log_refusal(self, partition: LocalPartition, result: AppendResult) -> None:
        text = "%s: the records from the leader could not be appended: %s"
        reason = ": ".join(filter(None, (result.error.name, result.error_message)))
        self._refusals.warn(result.error.name, text, partition, reason)

    def _follow_purges(
        self, partition: LocalPartition, point: PurgePoint | None, log_start_offset: int
    ) -> Steps[ApplyResult | None]:
        """Adopt the offset up to which the leader has removed tombstones, and empty the log if it may have missed some.
        Returns None if the fetched records can be appended."""
        store = partition.log
        own = store.purge_point
        end = store.log_end_offset
        outcome = None
        if point == own:
            return None
        if point is None:  # the rest of the copy comes from a log that has purged less
            point = PurgePoint(end, own.time_ms)
        elif end:
            if end > store.log_start_offset:
                text = (
                    "%s: is copied again: it ends at offset %d, and the leader has purged tombstones up to %d"
                )
                log.warning(text, partition, end, point.offset)
            start = restart_offset(store, log_start_offset)
            if (yield from start_over(store, start, partial(self._on_cut, partition))):
                return self._failure(partition, has_moved=store.log_end_offset != end)
            outcome = ApplyResult.MOVED
        if (yield from store.set_purge_point(point)):
            return self._failure(partition, has_moved=store.log_end_offset != end)
        return outcome

    def repair(self, partition: LocalPartition) -> Steps[ApplyResult]:
        """Truncate the log at its first corrupt or missing record, to refetch the rest, unless it is electable."""
        if partition.replica.is_electable:
            return ApplyResult.STAYED
        before = partition.log.offsets.log_end
        if not (yield from repair(partition.log, partial(self._on_cut, partition))):
            return self._failure(partition, has_moved=True)
        self._log_repair(partition, before)
        return ApplyResult.MOVED

    def repair_epochs(self, partition: LocalPartition) -> Steps[ApplyResult]:
        """Truncate the batches from the first one whose leader epoch is above the leader's own.

        Such an epoch comes from disk corruption, because the checksum of a batch does not cover it."""
        store = partition.log
        leader_epoch = partition.replica.leader_epoch
        if store.latest_epoch <= leader_epoch:
            return ApplyResult.RETRY
        before = store.log_end_offset
        end = store.end_offset_for_epoch(leader_epoch).end_offset
        if (yield from truncate(store, end, partial(self._on_cut, partition))):
            return self._failure(partition)
        self._log_repair(partition, before)
        return ApplyResult.MOVED

    @staticmethod
    def _log_repair(partition: LocalPartition, before: int) -> None:
        end = partition.log.log_end_offset
        log.warning(
            "%s: damaged on disk at offset %d; the records up to %d are fetched again", partition, end, before
        )

    def _on_cut(self, partition: LocalPartition) -> None:
        if not partition.replica.is_leader:
            partition.replica.on_truncated(partition.log.offsets.log_end)
            partition.replica.on_log_start_moved()
            self._replicas.note_change(partition, START_MOVED)

    def truncate(
        self, partition: LocalPartition, diverging: EpochEndOffset, log_start_offset: int
    ) -> Steps[ApplyResult]:
        """Truncate the log to where it diverges from the leader's, given the response's diverging epoch and log start.

        The leader knows no epochs before its log start, so the logs may diverge earlier. The producer state of a tiered
        log would then be wrong, unless the replica is electable and so has all committed records."""
        store = partition.log
        is_in_doubt = 0 < diverging.end_offset <= log_start_offset and not partition.replica.is_electable
        if is_in_doubt and store.config.remote_storage_enable:
            return self._start_anew(partition)
        own = store.end_offset_for_epoch(diverging.epoch)
        return self.truncate_to(partition, truncation_offset(diverging, own, store.log_end_offset))

    def _start_anew(self, partition: LocalPartition) -> Steps[ApplyResult]:
        """Empty the log, so that its next Fetch is out of range and leads to `start_at`."""
        if (yield from start_over(partition.log, 0, partial(self._on_cut, partition))):
            return self._failure(partition)
        log.info("%s: is copied again: it may diverge before the leader's local log begins", partition)
        return ApplyResult.MOVED

    def truncate_to(self, partition: LocalPartition, offset: int) -> Steps[ApplyResult]:
        """Truncate the follower's log to `offset`, yielding to the event loop."""
        before = partition.log.log_end_offset
        high_watermark = partition.replica.high_watermark
        if (yield from truncate(partition.log, offset, partial(self._on_cut, partition))):
            return self._failure(partition)
        self._after_truncation(partition, before, high_watermark)
        return ApplyResult.MOVED

    def start_at(self, partition: LocalPartition, offset: int, producers: bytes = b"") -> Steps[ApplyResult]:
        """Empty the log and restart it at `offset`, the leader's log start, which is beyond the local log end.

        `producers` is the leader's producer snapshot as of that offset, which it sends for a tiered log."""
        if producers and isinstance(damage := decode_snapshot(producers), CorruptSnapshot):
            text = "%s: the producer state from the leader is damaged: %s"
            self._refusals.warn("producers", text, partition, damage.reason)
            return ApplyResult.RETRY
        if (yield from start_over(partition.log, offset, partial(self._on_cut, partition), producers)):
            return self._failure(partition)
        is_usual = partition.log.config.is_trimmed_by_queue or bool(producers)
        level = logging.DEBUG if is_usual else logging.WARNING
        log.log(level, "%s: restarts at offset %d, where the leader's log begins", partition, offset)
        return ApplyResult.MOVED

    def _after_truncation(self, partition: LocalPartition, before: int, high_watermark: int) -> None:
        end = partition.log.log_end_offset
        if end < high_watermark:
            log.error(
                "%s: truncated from %d to %d, below its high watermark %d: acknowledged records are lost",
                partition,
                before,
                end,
                high_watermark,
            )
        else:
            log.info("%s: truncated from %d to %d", partition, before, end)

    @staticmethod
    def _failure(partition: LocalPartition, *, has_moved: bool = False) -> ApplyResult:
        """Classify a failed write to the log: a full disk or a bad batch is retried, an offline log is not."""
        if partition.log.is_offline:
            return ApplyResult.FAILED
        partition.replica.on_truncated(partition.log.log_end_offset)  # the failure may have shortened the log
        return ApplyResult.MOVED if has_moved else ApplyResult.RETRY


def _is_disk_full(partition: LocalPartition, result: AppendResult) -> bool:
    """Whether an append has failed for lack of space: the disk has refused it, and the log is still usable."""
    store = partition.log
    return result.error is ErrorCode.KAFKA_STORAGE_ERROR and store.is_loaded and not store.is_offline


def _pieces(records: Buffer) -> Iterator[Buffer]:
    """Split fetched records at batch boundaries into pieces small enough for one append. Nothing is validated."""
    view = memoryview(records)
    start = 0
    end = 0
    batches = 0
    while end < len(view):
        size = LOG_OVERHEAD + int.from_bytes(view[end + 8 : end + LOG_OVERHEAD])
        if batches == PIECE_BATCHES_MAX or (batches and end + size - start > PIECE_BYTES_MAX):
            yield view[start:end]
            start = end
            batches = 0
        end += size
        batches += 1
    yield view[start:]


def _is_one_batch(records: Buffer) -> bool:
    try:
        return parse_header(records).size == len(records)
    except InvalidBatchError:
        return False
