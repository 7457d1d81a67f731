"""Truncates a log without blocking the event loop.

1. All that takes time comes first, and changes no record: the journal's entries are revoked, the checkpoints are
   written, and the producer state as of the new end is replayed.
2. The *cut* shortens segments, leader epochs and producer state in one step, without a sync.
3. The syncs that make the cut durable are prerequisites of the next append (`LocalLog.prerequisites`).

So the log is consistent at each `yield`, and the caller may close the generator there, as when its replica becomes the
leader. It must do so before the next append. Whole segments go first, a few with each cut.

A log with tiered storage must know the producers of the records before its start. So it starts over either with a
producer snapshot from the leader, or at offset 0 (`restart_offset`), from where a follower asks for one.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from odradek.common.slices import Steps, as_long_as
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.disk.port import DiskError, DiskFullError
from odradek.storage.log.local_log import LocalLog
from odradek.storage.log.producer_replay import Replayed
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.partition.upkeep import drop_oldest

_SEGMENTS_PER_CUT: Final = 4

OnCut = Callable[[], object]
"""Called in each step that has changed the log's offsets."""


def truncate(log: PartitionLog, offset: int, on_cut: OnCut = lambda: None) -> Steps[ErrorCode]:
    """Drop every batch that reaches `offset` or beyond. The new log end offset may be lower than `offset`."""
    return _run(log, on_cut, lambda work: work.truncate(offset))


def start_over(
    log: PartitionLog, offset: int, on_cut: OnCut = lambda: None, producers: bytes = b""
) -> Steps[ErrorCode]:
    """Drop all records and continue at `offset`, as a follower does whose log ends before the leader's starts.

    `producers` is a producer snapshot as of that offset. Without one, all producers are forgotten."""
    if not producers:
        return _run(log, on_cut, lambda work: work.start_over(offset))
    return _run(log, on_cut, lambda work: work.start_over_with(offset, producers))


def restart_offset(log: PartitionLog, offset: int) -> int:
    """Return where a follower's log goes on that must be emptied at `offset`, and has no producer snapshot for it."""
    return 0 if log.config.remote_storage_enable else offset


def repair(log: PartitionLog, on_cut: OnCut = lambda: None) -> Steps[bool]:
    """Truncate the log at its first corrupt or lost record, to fetch the rest again. Returns whether it did."""
    log.log_dir.forget_loss(log.name)
    if log.is_blank or (local := (yield from log.load_steps())) is None or local.damaged_offset < 0:
        return False
    end = local.damaged_offset
    first = local.segments[0].base_offset
    if end < first or (end == first and log.config.remote_storage_enable):  # its snapshot may be lost too
        return not (yield from start_over(log, restart_offset(log, end), on_cut))
    if (yield from _run(log, on_cut, lambda work: work.prepare(end, end))):
        return False
    log.log_dir.last_stop.is_synced &= not local.needs_flush
    log.reload_intact_part(on_cut)
    return not (yield from truncate(log, end, on_cut))  # the load does not see a wrong leader epoch


def _run(log: PartitionLog, on_cut: OnCut, action: Callable[[_Truncation], Steps[None]]) -> Steps[ErrorCode]:
    local = None if (yield from log.prepare_append()) else log.load()
    if local is None:
        return ErrorCode.KAFKA_STORAGE_ERROR
    assert not local.is_truncating, f"{log.name} is being truncated"
    local.is_truncating = True
    try:
        yield from as_long_as(lambda: not log.is_offline, action(_Truncation(log, local, on_cut)))
    except DiskError as error:
        return log.log_dir.on_error(error)
    finally:
        local.is_truncating = False
    return ErrorCode.KAFKA_STORAGE_ERROR if log.is_offline else ErrorCode.NONE


class _Truncation:
    """One truncation of a loaded log. Its methods raise DiskError."""

    def __init__(self, log: PartitionLog, local: LocalLog, on_cut: OnCut) -> None:
        self._log = log
        self._local = local
        self._on_cut = on_cut

    def prepare(self, offset: int, end_min: int) -> Steps[None]:
        """Make sure that after a crash neither compaction nor the journal nor recovery undoes a cut at `offset`.

        A higher recovery point is lowered to `end_min`, the lowest possible new log end, so that recovery checks later
        appends. A log that ends below its recovery point looks as if it had lost data.
        """
        local = self._local
        points = self._local.log_dir.recovery_points
        local.is_compacting = False
        yield from local.drop_swap_mark()
        yield from local.log_dir.journal.release([local.name])
        if points.may_exceed(local.name, offset):
            points[local.name] = min(end_min, points.get(local.name, 0))
            yield from points.write()

    def truncate(self, offset: int) -> Steps[None]:
        local = self._local
        segments = self._local.segments
        if offset >= local.end_offset:
            return
        is_tiered = self._log.config.remote_storage_enable
        if is_tiered and offset < max(local.offsets.log_start, segments[0].base_offset):
            yield from self.start_over(0)
            return
        yield from self.prepare(offset, segments.base_of(offset))
        kept = segments.number_of(max(offset, local.offsets.log_start)) + 1
        # If a power cut brought later segments back behind a shortened one, the log would count as damaged.
        while len(segments) > kept and local.damaged_offset < 0:
            end = segments[max(kept, len(segments) - _SEGMENTS_PER_CUT)].base_offset
            yield from self._shorten(end, local.drop_segments_from)
        if offset <= local.offsets.log_start and not is_tiered:
            yield from self._empty(offset)
        else:
            yield from self._shorten(offset, local.truncate_to)

    def start_over_with(self, offset: int, producers: bytes) -> Steps[None]:
        stored = self._log.producers
        try:
            yield from stored.store_ahead(offset, producers)
            yield from self.start_over(offset, producers)
        finally:
            if self._local.segments[0].base_offset != offset:  # the old log goes on, and may pass that offset
                self._local.require(partial(stored.discard_ahead, offset))

    def start_over(self, offset: int, producers: bytes = b"") -> Steps[None]:
        log = self._log
        local = self._local
        yield from self.prepare(offset, local.segments.base_of(offset))
        start = min(offset, local.active.base_offset)
        if len(local.segments) > _SEGMENTS_PER_CUT and start >= local.offsets.log_start:
            log.set_start(local, start)
            self._on_cut()
            with suppress(DiskFullError):  # the truncation will free space
                yield from log.log_dir.log_start_offsets.write()
            while drop_oldest(log, local, start, 0):
                yield
        yield from self._empty(offset, producers)

    def _shorten(self, offset: int, cut: Callable[[int], None]) -> Steps[None]:
        replayed = yield from self._log.producers.replay_to(offset)
        self._cut(partial(cut, offset), replayed)
        yield from self._local.meet_prerequisites()

    def _empty(self, offset: int, producers: bytes = b"") -> Steps[None]:
        local = self._local
        starts = self._local.log_dir.log_start_offsets
        had_directory = local.has_directory
        local.create_directory()
        try:
            # First, because a log that begins after its start offset looks as if it had lost data.
            if had_directory and starts.saved(local.name) < offset:
                starts[local.name] = offset
                with suppress(DiskFullError):  # the truncation will free space
                    yield from starts.write()
            self._cut(partial(local.truncate_fully_to, offset), None, fully=True, producers=producers)
        finally:
            if not self._log.is_offline:
                local.require_true_start()
        with suppress(DiskFullError):
            yield from local.meet_prerequisites()

    def _cut(
        self,
        cut: Callable[[], None],
        replayed: Replayed | None,
        *,
        fully: bool = False,
        producers: bytes = b"",
    ) -> None:
        log = self._log
        local = self._local
        try:
            cut()
            end = local.end_offset
            if log.queue is not None:
                log.queue.forget(-1 if fully else end)
            if fully or local.offsets.log_start > end:
                log.set_start(local, end)
            log.epochs.truncate_from_end(local, end)
            if producers:
                log.producers.on_started_over(producers)
            else:
                log.producers.on_truncated(replayed, fully=fully)
        except DiskError:
            # A crash can leave a half-done cut too, so let the next use recover from the files, and sync them.
            log.unload()
            log.log_dir.last_stop.is_synced = False
            raise
        log.update_first_unstable()
        if local.offsets.durable_end < end:
            local.submit()
        local.is_sealed |= end < log.high_watermark and not fully
        local.room = 0
        self._on_cut()
