"""Schedules retention, flushes and checkpoints for a node's logs. The caller owns the timer: see `next_deadline_ms`.

Retention and the expiry of producers have no deadline for each log, which every append and setting would have to move.
They apply to all loaded logs at each `log.retention.check.interval.ms`. Logs that were not used since the node started
are inspected on disk, a share of them each second, and loaded if retention or compaction may have work there.
"""

from __future__ import annotations

import heapq
import itertools
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from typing import Final

from odradek.common.slices import Steps
from odradek.proto.kafka.record_batch import HEADER_SIZE, parse_header
from odradek.storage.compaction.plan import may_be_due
from odradek.storage.directory.log_dir import LogDirectory
from odradek.storage.disk.maintenance_steps import MaintenanceSteps
from odradek.storage.disk.port import DiskError, DiskFullError, MissingFileError
from odradek.storage.log.retention import NEVER
from odradek.storage.partition import saving, upkeep
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.segment.segment import segment_name

MANY_LOGS: Final = 64
"""Above this many changed logs, checkpoints and shutdown skip the indexes and snapshots of those quick to recover."""
EARLY_SNAPSHOTS_MAX: Final = 256
"""The most producer snapshots that a checkpoint writes before they are due. Each costs its log two fsyncs."""
_REMOVALS_PER_CALL: Final = 64
_VISIT_INTERVAL_MS: Final = 1000
_FULL_INTERVAL_MS: Final = 5000
"""The time between checks of retention while a disk is full, so that a lowered limit makes room soon."""
_MIN_VISITS: Final = 4


class LogSchedule:
    """Keeps the maintenance deadlines of all logs, and runs what is due. `find` opens a known log by its name."""

    def __init__(self, dirs: Sequence[LogDirectory], find: Callable[[str], PartitionLog | None]) -> None:
        self.dirs = dirs
        self._find = find
        self.on_deadline: Callable[[int], None] | None = None
        """Called with each new deadline (ms) that is earlier than all others."""
        self.compacted: dict[PartitionLog, int] = {}
        """The loaded logs that are or were compacted, each with the time before which the cleaner skips it."""
        self.on_compacted: Callable[[], None] | None = None
        """Called when a compacted log is first scheduled, so that the log cleaner learns of it."""
        self.on_queue_log: Callable[[PartitionLog, bool], None] | None = None
        """Called after each maintenance of a queue topic's log, with whether that was a check of retention."""
        self._loaded: dict[str, PartitionLog] = {}
        self._due: list[tuple[int, str]] = []
        """A heap of deadlines. It has the names of the logs, so that it keeps no deleted log in memory."""
        self._due_ms: dict[str, list[int]] = {}
        """For each log, the deadlines that it has in the heap `_due`, the earliest last."""
        self._started_ms = self._checked_ms = NEVER
        self._next_visit_ms = NEVER
        self._visits: Iterator[tuple[LogDirectory, str]] = iter(())

    def start(self, now_ms: int) -> None:
        """Start the periodic checks for retention and compaction."""
        self._started_ms = self._checked_ms = now_ms
        self._next_visit_ms = now_ms + _VISIT_INTERVAL_MS

    def clear(self) -> None:
        """Forget all logs, because they are closed."""
        self._loaded.clear()
        self._due.clear()
        self._due_ms.clear()
        self.compacted.clear()
        for log_dir in self.dirs:
            log_dir.growth.names.clear()

    def add(self, log: PartitionLog, due_ms: int) -> None:
        """Schedule a loaded log's maintenance for `due_ms`, which may be NEVER, and for each check of retention."""
        if log.is_offline:
            return
        self._loaded[log.name] = log
        if log.config.is_compacted and log not in self.compacted:
            self.compacted[log] = 0
            if self.on_compacted is not None:
                self.on_compacted()
        if due_ms >= NEVER:
            return
        times = self._due_ms.setdefault(log.name, [])
        if times and times[-1] <= due_ms:
            return  # the log is maintained earlier, and sets its next deadline then
        times.append(due_ms)
        if self.on_deadline is not None and (not self._due or due_ms < self._due[0][0]):
            self.on_deadline(due_ms)
        heapq.heappush(self._due, (due_ms, log.name))

    def forget(self, log: PartitionLog) -> None:
        """Forget a log that is deleted or moved."""
        self._loaded.pop(log.name, None)
        self.compacted.pop(log, None)

    @property
    def _interval_ms(self) -> int:
        usual = min(log_dir.retention_check_interval_ms for log_dir in self.dirs)
        is_full = any(log_dir.writability.wants_room and log_dir.responds for log_dir in self.dirs)
        return min(usual, _FULL_INTERVAL_MS) if is_full else usual

    def next_deadline_ms(self) -> int:
        """Return when `maintain` next has something to do, or `retention.NEVER`."""
        due = min(
            self._next_visit_ms, self._checked_ms + self._interval_ms, self._due[0][0] if self._due else NEVER
        )
        for log_dir in self.dirs:
            if log_dir.responds:  # a hanging directory is tried again with the next visits
                due = min(due, log_dir.next_deadline_ms(NEVER))
        return due

    def maintain(self, now_ms: int) -> MaintenanceSteps:
        """Maintain the logs that are due, a few unloaded logs, and the directories. Only one run may be under way."""
        # With `abs`, a clock that is set back does not stop the checks.
        if abs(now_ms - self._checked_ms) >= self._interval_ms:
            self._checked_ms = now_ms
            for log in list(self._loaded.values()):
                log.is_retention_due = True
                yield from self._maintain_log(log, now_ms)
        yield from self._maintain_logs(now_ms)
        if not 0 < self._next_visit_ms - now_ms <= _VISIT_INTERVAL_MS:
            self._next_visit_ms = now_ms + _VISIT_INTERVAL_MS
            for log_dir in self.dirs:
                if log_dir.responds:
                    log_dir.writability.measure()
            yield from self._visit_some(now_ms)
        for log_dir in self.dirs:
            try:
                for step in self.maintain_directory(log_dir, now_ms) if log_dir.responds else ():
                    yield step
                    if not log_dir.responds:
                        break
            except DiskFullError as error:
                log_dir.warnings.warn(
                    "checkpoints", "the checkpoints of %s are delayed: %s", log_dir.path, error
                )
            except DiskError as error:
                log_dir.fail(error)
        yield from self._maintain_logs(now_ms)  # segments may be deleted once the log start is checkpointed

    def maintain_directory(self, log_dir: LogDirectory, now_ms: int) -> MaintenanceSteps:
        """Remove deleted files, and write the checkpoint files that are due. Raises DiskError."""
        yield from log_dir.maintain(now_ms, _REMOVALS_PER_CALL)
        if log_dir.writability.is_full:
            log_dir.journal.make_room()
        growth = log_dir.growth
        latest_ms = now_ms + log_dir.limits.checkpoint_interval_ms
        growth.checkpoint_due_ms = min(growth.checkpoint_due_ms, latest_ms)  # the clock may go back
        if growth.appended_bytes > growth.checkpointed_bytes and now_ms >= growth.checkpoint_due_ms:
            growth.checkpoint_due_ms = latest_ms
            log_dir.journal.checkpoint()
            yield from self.save_recovery_points(log_dir)

    def save_recovery_points(self, log_dir: LogDirectory) -> MaintenanceSteps:
        """Checkpoint the recovery points and high watermarks of the logs that have grown. Raises DiskError.

        It also writes their indexes and producer snapshots, so that recovery need not rebuild these from the batches.
        """
        growth = log_dir.growth
        changed = list(growth.names)
        changed_bytes = growth.appended_bytes
        snapshots = 0
        for name in changed:
            log = self._find(name) if name in growth.names else None
            if log is not None and not log.is_truncating and log.loading is None:
                saving.record_offsets(log, log.flushed_offset)
                if not saving.is_quick_to_recover(log):
                    saving.checkpoint(log, with_snapshot=snapshots < EARLY_SNAPSHOTS_MAX)
                    snapshots += 1
                elif len(changed) <= MANY_LOGS:
                    saving.checkpoint(log)
                if saving.is_settled(log):
                    growth.names.pop(name, None)
            yield None
        yield from log_dir.recovery_points.write()
        yield from log_dir.high_watermarks.write()
        growth.checkpointed_bytes = changed_bytes

    def _maintain_logs(self, now_ms: int) -> Steps[None]:
        due = self._due
        # Requests may add more during the pauses, and the checkpoints must get their turn.
        for _ in range(len(due)):
            if not due or due[0][0] > now_ms:
                return
            name = heapq.heappop(due)[1]
            self._due_ms[name].pop()
            if not self._due_ms[name]:
                del self._due_ms[name]
            if (log := self._loaded.get(name)) is not None:
                yield from self._maintain_log(log, now_ms)

    def _maintain_log(self, log: PartitionLog, now_ms: int) -> Steps[None]:
        is_check = log.is_retention_due
        again_ms = (
            (yield from upkeep.maintain(log, now_ms)) if log.log_dir.responds else now_ms + _VISIT_INTERVAL_MS
        )
        self.add(log, max(again_ms, now_ms + 1))
        if log.queue is not None and self.on_queue_log is not None:
            self.on_queue_log(log, is_check)
        yield

    def _visit_some(self, now_ms: int) -> Steps[None]:
        logs = sum(len(log_dir.names) for log_dir in self.dirs)
        count = _MIN_VISITS + logs * _VISIT_INTERVAL_MS // self._interval_ms
        # Like loaded logs, those that were just copied here get one interval in which retention can be raised.
        by_timestamps = self._checked_ms != self._started_ms
        visited = list(itertools.islice(self._visits, count))
        for log_dir, name in visited:
            log = self._find(name) if name in log_dir.names and log_dir.responds else None
            try:
                if (
                    log is not None
                    and log.log_dir is log_dir
                    and not log.is_loaded
                    and (
                        may_be_due(log, now_ms) or (yield from _may_have_expired(log, now_ms, by_timestamps))
                    )
                ):
                    yield from log_dir.while_it_responds(log.load_steps(now_ms))
                    log.is_retention_due = True
                    self.add(log, now_ms)
            except DiskError as error:
                log_dir.on_error(error)
            yield
        if len(visited) < count:
            self._visits = ((log_dir, name) for log_dir in self.dirs for name in list(log_dir.names))


def _may_have_expired(log: PartitionLog, now_ms: int, by_timestamps: bool) -> Steps[bool]:
    """Whether the files of an unloaded log suggest that some of them are to be deleted. Raises DiskError."""
    config, log_dir = log.config, log.log_dir
    files = yield from log_dir.stat_segments(log.name)
    if any(name.endswith(".deleted") for name in files):
        return True
    size = sum(file.size for file in files.values())
    if not size:
        return False
    oldest = min(files)
    if oldest < segment_name(log_dir.log_start_offsets.get(log.name, 0)):
        return True
    if not config.is_deleted:
        return False
    newest_ms = files[oldest].modified_ms
    if by_timestamps and config.retention_ms >= 0:
        with suppress(MissingFileError), closing(log_dir.disk.open(f"{log.path}/{oldest}")) as file:
            if file.size >= HEADER_SIZE:
                newest_ms = min(newest_ms, parse_header(file.pread(0, HEADER_SIZE)).max_timestamp)
    return 0 <= config.retention_ms < now_ms - newest_ms or 0 <= config.retention_bytes < size
