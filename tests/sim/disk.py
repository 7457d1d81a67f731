"""The disk of a simulated machine: a `MemoryDisk` that fails as told, and syncs that take time.

A sync covers what was written before it began (`MemoryDisk.begin`). A power cut leaves what is durable and any part of
the rest.

`DelayedFlusher` stands for the threads of production, in the simulator's one thread: one sync at a
time, everything that came meanwhile goes into the next, and completions come through the loop, so a process that
dies in between never hears of them.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from random import Random

from tests.support.loop_syncs import blocked_loop

from odradek.storage.directory.journal_format import PREFIX, Write, journal_files, read_journal
from odradek.storage.disk.flusher import Flusher, SyncRound, sync_each
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.disk.port import DiskError, DiskFullError, DiskSyncError
from odradek.storage.disk.worker import Post, Worker
from odradek.storage.segment.segment import segment_name

_CALLS_PER_EVICTION = 20
"""Memory is scarce: readers that are behind find their records evicted, sometimes again after a warming."""
_HANG_S = 10**6
_SYNCS = ("sync", "sync_dir", "sync_volume")
_TAKES_ROOM = ("append", "create", "makedirs")


@dataclass
class DiskHealth:
    """How the disk is now. Times in microseconds."""

    sync_min_us: int = 100
    sync_max_us: int = 1_000
    syncs_fail: bool = False
    is_full: bool = False
    has_inodes: bool = True


@dataclass
class _Patched:
    """Reads like `data` with `tail` from `start` on. A copy of a whole segment for each look would take minutes."""

    data: bytearray
    start: int
    tail: bytearray

    def __len__(self) -> int:
        return self.start + len(self.tail)

    def __getitem__(self, part: slice) -> bytearray:
        low, high, _ = part.indices(len(self))
        return (
            self.data[low : min(high, self.start)]
            + self.tail[max(low - self.start, 0) : max(high - self.start, 0)]
        )


class SimDisk(MemoryDisk):
    """One machine's disk; it outlives processes and power cuts."""

    def __init__(self, random: Random) -> None:
        super().__init__()
        self.health = DiskHealth()
        self.random = random
        self.cold_reads = 0
        self._journals: dict[str, tuple[dict[str, bytes], dict[str, list[Write]]]] = {}
        self.has_failed_sync = False
        """A sync failed: what it should have kept is lost, though processes go on seeing it until a reboot."""

    def reboot(self) -> None:
        """The machine starts anew: page cache and locks are gone."""
        self.crash(self.random)
        self.evict()
        self.has_failed_sync = False

    def empty(self) -> None:
        """There is another disk in its place."""
        for content in (self._names, self._durable, self._pending, self._moved):
            content.clear()
        self.has_failed_sync = False

    def count(self, operation: str, path: str, on_failure: Callable[[], None] | None = None) -> None:
        """See `MemoryDisk.count`; the health of the disk decides besides."""
        super().count(operation, path, on_failure)
        if operation in _SYNCS and (calls := blocked_loop()):
            logging.error(
                "a sync on the event loop", exc_info=AssertionError(calls)
            )  # fails the seed: see `journal`
        self.cold_reads += operation == "warm"
        if self.calls % _CALLS_PER_EVICTION == 0:
            self.evict()
        if self.health.syncs_fail and operation in _SYNCS:
            self.has_failed_sync = True
            if on_failure is not None:
                on_failure()
            raise DiskSyncError(path, "simulated: the device reports an error")
        if self.health.is_full and operation in _TAKES_ROOM:
            raise DiskFullError(path, "simulated: no space left")
        if not self.health.has_inodes and operation in ("create", "makedirs"):
            raise DiskFullError(path, "simulated: no inode left")

    def sync_time_s(self) -> float:
        return self.random.randint(self.health.sync_min_us, self.health.sync_max_us) / 1e6

    def release_locks(self) -> None:
        """The process that held them is gone."""
        self._locks.clear()

    def durable_view(self, path: str) -> bytearray | None:
        """As `durable`, not copied: not to be changed or kept."""
        node = self._durable.get(path)
        return None if node is None else node.durable

    def journaled(self, directory: str) -> dict[str, list[Write]]:
        """What a log directory's journal durably has, by the path of the segment."""
        prefix = f"{directory}/{PREFIX}"
        names = journal_files(path[len(directory) + 1 :] for path in self._durable if path.startswith(prefix))
        files = {f"{directory}/{name}": self._durable[f"{directory}/{name}"].durable for name in names}
        if directory not in self._journals or self._journals[directory][0] != files:
            files, segments = {path: bytes(data) for path, data in files.items()}, {}
            for name, log in read_journal(files).items():
                for write in log.writes:
                    segments.setdefault(
                        f"{directory}/{name}/{segment_name(write.base_offset)}.log", []
                    ).append(write)
            self._journals[directory] = files, segments
        return self._journals[directory][1]

    def replayed_view(self, journaled: dict[str, list[Write]], path: str) -> bytearray | _Patched | None:
        """A segment as a power cut and a replay of the journal would leave it: not to be changed or kept."""
        data, writes = self.durable_view(path), journaled.get(path, ())
        stored = data or bytearray()
        lacking = [write for write in writes if not stored.startswith(write.data, write.position)]
        if not lacking or (start := lacking[0].position) > len(stored):
            return data
        tail = stored[start:]
        for _, _, position, written in lacking:
            if position - start <= len(tail):
                tail[position - start : position - start + len(written)] = written
        return _Patched(stored, start, tail)

    def view(self, path: str) -> bytearray | None:
        """What processes see of a file, not copied."""
        node = self._names.get(path)
        return None if node is None else node.data

    def segments(self, folder: str, *, durable: bool) -> list[str]:
        """The segments of a log in order of their offsets."""
        names = {*self._durable, *self.journaled(folder.partition("/")[0])} if durable else self._names
        return sorted(name for name in names if name.startswith(folder) and name.endswith(".log"))

    def durable_files(self, suffix):
        return sorted(name for name in self._durable if name.endswith(suffix))

    def lose_file(self, path: str) -> None:
        """It was there, and durable."""
        self._names.pop(path, None)
        self._durable.pop(path, None)

    def lose_bytes(self, path: str, start: int, end: int) -> None:
        """They read as zeros, though they were durable."""
        node = self._file(path)
        node.data[start:end] = node.durable[start:end] = bytes(end - start)

    def files(self) -> list[str]:
        """Every file that processes see, in a fixed order."""
        return sorted(path for path, node in self._names.items() if node is not None)

    def size(self, path: str) -> int:
        return len(self._file(path).data)

    def worker(self, name: str, post: Post) -> Worker:
        """See `Disk.worker`. A step takes as long as a sync."""
        loop = asyncio.get_running_loop()
        return Worker(lambda step: loop.call_later(self.sync_time_s(), step))

    def flusher(self, name, post, on_failure):
        """See `FlusherFactory`."""
        return DelayedFlusher(self, name, post, on_failure)


class DelayedFlusher(Flusher):
    """As `ThreadFlusher`: one round after the other, each takes its time."""

    def __init__(self, disk, name, post, on_failure):
        super().__init__(name, on_failure)
        self._disk = disk
        self._post = post
        self._loop = asyncio.get_running_loop()
        self._round = SyncRound()
        self._due = None  # the timer for the beginning or the end of a round, and what it calls
        self._is_closed = False
        self._hangs = False

    def hang(self):
        """No round that begins from now on ends before `resume`."""
        self._hangs = True

    def resume(self):
        self._hangs = False
        if self.is_syncing:
            self._due[0].cancel()
            self._after(0, self._due[1])

    def submit(self, log, end_offset, generation, target):
        assert not self._is_closed, "the flusher is used after close"
        self._round.add((log, end_offset, generation, target))
        self._wake()

    def close(self):
        while self._due:
            self._due[0].cancel()
            self._go_on()
        self._is_closed = True

    def _after(self, seconds, action):
        self._due = self._loop.call_later(seconds, self._go_on), action

    def _go_on(self):
        (_, action), self._due = self._due, None
        action()

    def _wake(self):
        """A thread takes a moment to run."""
        if self._round.targets and not self._due and not self.failed:
            self._after(self._disk.random.randrange(1, 100) / 1e6, self._begin)

    def _begin(self):
        running, self._round = self._round, SyncRound()
        seconds = self._disk.sync_time_s()
        try:
            self.before_round()
            complete = self._disk.begin(partial(sync_each, running.targets))
        except DiskError as error:
            self.failed = True
            self._after(seconds, partial(self._post, partial(self._on_failure, error)))
            return

        def end():
            complete()
            self.is_syncing = False
            self._count(running, int(seconds * 1e9))
            self._post(running.report)
            self._wake()

        self.is_syncing = True
        self._after(_HANG_S if self._hangs else seconds, end)
