"""Schedules and throttles log compaction: one log at a time, the dirtiest first.

Compaction runs on the event loop for minutes, and each Produce waits for its current time slice. So its slices are far
shorter than those of `common/slices`. They grow when the loop is busy, so that compaction is never starved.

Each replica compacts its own log. It removes tombstones and markers only while all replicas are in the ISR, because one
that is behind would have to copy the whole log again (`storage/log/purge_point`).

The log of a queue is compacted when its leader asks for that, beside the others and within the same throttle."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Final

from odradek.common import slices
from odradek.common.clock import perf_counter
from odradek.common.slices import Steps
from odradek.node.config import NodeConfig
from odradek.node.log_dirs.maintenance import wait_for_disk
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.replicas import Replicas
from odradek.node.runtime.deadline_timer import NewTimer
from odradek.node.runtime.token_bucket import TokenBucket
from odradek.storage.compaction.compaction import Compaction
from odradek.storage.compaction.finished import FinishedCompaction
from odradek.storage.compaction.plan import CompactionPlan, plan_compaction
from odradek.storage.compaction.rewrite import Rewrite
from odradek.storage.disk.port import DiskError
from odradek.storage.manager.log_dirs import LogDirs
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.queue.unfinished import UnfinishedOffsets

_SLICE_S: Final = 0.00005
_SHARE_OF_TURN: Final = 0.25
"""A compaction's time slice may grow to this fraction of the time that other tasks ran since the previous slice."""
_FREE_TURNS: Final = 4
_IDLE_TURN_S: Final = 0.000025
_BACKOFF_MS_MIN: Final = 10
_BACKOFF_MS_MAX: Final = 86_400_000
_RETRY_MS: Final = 10_000
_RATE_MAX: Final = 1e18
_PAUSE_S_MAX: Final = 1.0
_QUEUES_AT_ONCE: Final = 2


class LogCleaner:
    """Periodically finds the logs that are due for compaction and compacts them, like Kafka's LogCleaner.

    `clock` gives wall-clock ms."""

    def __init__(
        self,
        logs: LogDirs,
        replicas: Replicas,
        config: Callable[[], NodeConfig],
        clock: Callable[[], int],
        new_timer: NewTimer,
    ) -> None:
        self._logs = logs
        self._replicas = replicas
        self._config = config
        self._clock = clock
        self._timer = new_timer(self._on_due)
        self._task: asyncio.Task[None] | None = None
        self._queue_tasks: dict[PartitionLog, asyncio.Task[bool]] = {}
        self._queue_turns = asyncio.Semaphore(_QUEUES_AT_ONCE)
        self._is_running = False
        self.compactions = self.failures = self.read_bytes = self.written_bytes = 0
        self.max_dirty_ratio = 0.0
        self._bucket = TokenBucket(0, 0)
        logs.schedule.on_compacted = self.schedule

    def start(self) -> None:
        self._is_running = self._config().log_cleaner_enable
        self.schedule()

    def stop(self) -> None:
        self._is_running = False
        if self._task is not None:
            self._task.cancel()
        for task in self._queue_tasks.values():
            task.cancel()

    def schedule(self) -> None:
        """Schedule the next search for dirty logs, for example after a new compacted log or a change of settings."""
        if self._is_running and self._task is None and self._logs.schedule.compacted:
            backoff_ms = min(max(self._config().log_cleaner_backoff_ms, _BACKOFF_MS_MIN), _BACKOFF_MS_MAX)
            self._timer.schedule(self._timer.monotonic_ms() + backoff_ms)

    def _on_due(self, now_ms: int) -> None:
        if self._is_running and self._task is None:
            self._task = asyncio.get_running_loop().create_task(self._run())
            self._task.add_done_callback(self._on_done)

    def _on_done(self, task: asyncio.Task[None]) -> None:
        self._task = None
        if not task.cancelled():
            self.schedule()
            task.result()

    async def _run(self) -> None:
        due = await slices.run(self._find_due())
        if due:
            for log in due:
                await self._compact(log)

    def _find_due(self) -> Steps[list[PartitionLog]]:
        compacted, due, highest = self._logs.schedule.compacted, {}, 0.0
        for log in list(compacted):
            if log.is_offline or not log.config.is_compacted:
                compacted.pop(log, None)
            elif compacted.get(log, 0) <= self._timer.monotonic_ms():
                plan = yield from self._plan(log)
                highest = max(highest, plan.dirty_ratio)
                if plan.is_due:
                    due[log] = plan.dirty_ratio
            yield
        self.max_dirty_ratio = highest
        return sorted(due, key=due.__getitem__, reverse=True)

    def _plan(self, log: PartitionLog) -> Steps[CompactionPlan]:
        def can_compact() -> bool:
            return self._is_wanted(log) and log.log_dir.responds

        if can_compact():  # `find_local` would recover a log on the event loop
            yield from self._replicas.prepare(log.topic, log.partition)
        if not can_compact():
            return CompactionPlan()
        partition = self._replicas.find_local(log.topic, log.partition)  # for the high watermark
        if not isinstance(partition, LocalPartition) or partition.log is not log or partition.image is None:
            return CompactionPlan()
        try:
            return (yield from plan_compaction(log, self._clock(), may_purge=self._may_purge(partition)))
        except DiskError as error:
            log.log_dir.on_error(error)
            return CompactionPlan()

    def _may_purge(self, partition: LocalPartition) -> bool:
        image = partition.image
        # Without a lease from the controller, this broker's view of the ISR may be stale.
        return self._replicas.is_lease_held and image is not None and set(image.isr) >= set(image.replicas)

    def _is_wanted(self, log: PartitionLog) -> bool:
        return log.config.is_compacted and self._may_rewrite(log)

    def _may_rewrite(self, log: PartitionLog) -> bool:
        """Whether the log may be compacted. Not during a move to another disk, which each segment swap restarts."""
        return not log.is_offline and self._logs.future(log.topic, log.partition) is None

    def _prepare(self, log: PartitionLog) -> Steps[Compaction | None]:
        plan = yield from self._plan(log)
        buffer_bytes = self._config().log_cleaner_dedupe_buffer_size
        return Compaction(log, plan, self._clock(), buffer_bytes) if plan.is_due else None

    async def _compact(self, log: PartitionLog) -> None:
        work = await slices.run(self._prepare(log))
        if work is None:
            return
        await self._drive(work, log, partial(self._is_wanted, log))
        if work.has_failed:
            self._logs.schedule.compacted[log] = self._timer.monotonic_ms() + _RETRY_MS
        elif log in self._logs.schedule.compacted:
            self._logs.schedule.compacted[log] = 0  # `odradek doctor` reports the logs that wait for a retry

    def is_compacting_queue(self, log: PartitionLog) -> bool:
        return log in self._queue_tasks

    def compact_queue(self, partition: LocalPartition, unfinished: UnfinishedOffsets) -> asyncio.Task[bool]:
        """Begin to remove the finished messages of a queue's log. The result is whether that was completed.

        It ends with the leader epoch, because the next leader may put other records at those offsets."""
        log = partition.log
        assert log not in self._queue_tasks, log.name
        task = asyncio.create_task(self._compact_queue(partition, partition.replica.leader_epoch, unfinished))
        task.add_done_callback(lambda _: self._queue_tasks.pop(log))
        self._queue_tasks[log] = task
        return task

    async def _compact_queue(
        self, partition: LocalPartition, leader_epoch: int, unfinished: UnfinishedOffsets
    ) -> bool:
        log = partition.log

        def is_wanted() -> bool:
            is_same = not partition.is_closed and partition.replica.leader_epoch == leader_epoch
            # A topic that has ceased to be a queue's may get the compaction by keys at any time.
            return is_same and log.config.queue_enable and self._may_rewrite(log) and log.damaged_offset < 0

        async with self._queue_turns:
            if not (is_wanted() and log.is_loaded and log.log_dir.responds):
                return False
            work = FinishedCompaction(log, unfinished, self._clock(), may_purge=self._may_purge(partition))
            await self._drive(work, log, is_wanted)
        return work.is_complete

    async def _drive(self, work: Rewrite, log: PartitionLog, is_wanted: Callable[[], bool]) -> None:
        """Run a compaction in short slices, for as long as it is wanted."""
        loop = asyncio.get_running_loop()
        clock = getattr(loop, "slice_clock", perf_counter)
        until = clock() + _SLICE_S
        for job in work.run():
            if job is not None:
                await wait_for_disk(log.log_dir, job)
                until = clock() + _SLICE_S
            elif (paused := clock()) >= until:
                while (wait_s := self._count(work)) and is_wanted():
                    await asyncio.sleep(min(wait_s, _PAUSE_S_MAX))  # the rate may be raised meanwhile
                    paused = clock()
                resumed = await _let_others_finish(clock)
                until = resumed + min(max(_SLICE_S, (resumed - paused) * _SHARE_OF_TURN), slices.SLICE_S)
            else:
                continue
            work.now_ms = self._clock()
            work.is_cancelled = not is_wanted()
        self._count(work)
        self.compactions += 1
        self.failures += work.has_failed

    def _count(self, work: Rewrite) -> float:
        """Add the compaction's latest I/O to the metrics. Return how many seconds the throttle makes it wait."""
        moved = work.read_bytes + work.written_bytes
        self.read_bytes += work.read_bytes
        self.written_bytes += work.written_bytes
        work.read_bytes = work.written_bytes = 0
        rate = min(max(self._config().log_cleaner_io_max_bytes_per_second, 1.0), _RATE_MAX)
        now_ms = self._timer.monotonic_ms()
        if rate != self._bucket.rate:
            self._bucket = TokenBucket(rate, now_ms)
        self._bucket.take(moved, now_ms)
        return self._bucket.wait_ms(now_ms) / 1000


async def _let_others_finish(clock: Callable[[], float]) -> float:
    """Pause until the event loop is idle, for a few iterations at most, and return the current time."""
    now = clock()
    for _ in range(_FREE_TURNS):
        await asyncio.sleep(0)
        began, now = now, clock()
        if now - began < _IDLE_TURN_S:
            break
    return now
