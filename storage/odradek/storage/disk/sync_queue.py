"""Lets a generator on the event loop wait for syncs: `yield from log_dir.syncs.sync(file, folder)`.

The flusher does them, a few in each round of group commit, so that the appends of that round are hardly delayed. All
generators that wait for the same file share one sync of it.

Only three cases sync on the event loop: a node that is shutting down, a voter with an empty Raft log that stores its
cluster's history, and a journal that finds no room even in the reserve.

An operation such as a truncation therefore pauses for its syncs, and must leave the log consistent at every pause.
Running it in a thread instead would make every reader of the log need a lock.
"""

from __future__ import annotations

from collections import OrderedDict
from functools import partial
from typing import Final

from odradek.common.slices import Steps, Wait
from odradek.storage.disk.flusher import MAX_SYNC_THREADS, Flusher, PathSync
from odradek.storage.disk.port import DiskSyncError

_SYNCS_PER_ROUND: Final = 2 * MAX_SYNC_THREADS - 1
"""Together with the journal, these take the time of two syncs."""


class SyncWait(Wait):
    """Waits until some files and folders of the log directory `directory` are synced, or that has failed."""

    def __init__(self, queue: SyncQueue, targets: tuple[PathSync, ...]) -> None:
        super().__init__()
        self.directory = queue.directory
        self.left = dict.fromkeys(targets)
        self._queue = queue

    def start(self) -> None:
        self._queue.add(self)


class SyncQueue:
    """The syncs in one log directory that generators wait for, in the order of their arrival."""

    def __init__(self, directory: str, flusher: Flusher) -> None:
        self.directory = directory
        self._flusher = flusher
        self._waiting: OrderedDict[PathSync, list[SyncWait]] = OrderedDict()
        self._running: dict[PathSync, list[SyncWait]] = {}
        self._is_failed = self._is_closed = False

    def sync(self, *targets: PathSync) -> Steps[None]:
        """Make one or more targets durable, in any order. Blocks if the caller does not wait. Raises DiskError."""
        wait, flusher = SyncWait(self, targets), self._flusher
        if not self._is_failed:
            yield wait
        for target in wait.left:
            if not (self._is_failed or flusher.failed):
                flusher.sync_beside(target)
        if self._is_failed or (wait.left and flusher.has_failed_after({one.path for one in wait.left})):
            raise DiskSyncError(self.directory, "the directory has failed")

    def add(self, wait: SyncWait) -> None:
        for target in wait.left:
            self._waiting.setdefault(target, []).append(wait)
        if self._is_failed:
            self.fail()
        elif not self._running:
            self._submit_some()

    def fail(self) -> None:
        """End all waits with an error, because the directory has gone offline."""
        self._is_failed = True
        for waits in self._running, self._waiting:
            while waits:
                for wait in waits.popitem()[1]:
                    wait.end()

    def close(self) -> None:
        """Leave the flusher alone and resume no generator, because the logs are about to be closed."""
        self._is_closed = True
        self._running.clear()

    def _submit_some(self) -> None:
        while self._waiting and len(self._running) < _SYNCS_PER_ROUND and not self._is_closed:
            target, waits = self._waiting.popitem(last=False)
            self._running[target] = waits
            self._flusher.sync_then(target, partial(self._on_synced, target))

    def _on_synced(self, target: PathSync) -> None:
        for wait in self._running.pop(target, ()):
            del wait.left[target]
            if not wait.left:
                wait.end()
        if not self._running:
            self._submit_some()
