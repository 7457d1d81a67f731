"""Detects that a log directory's disk is full or hangs, so that another replica can lead until it recovers.

The directory stays online: what can be written is written, and a partition without another replica goes on as soon as
there is room. A failed directory (`log_dir`) is different, and stays offline until the process ends.

A disk counts as full from the first write that finds no space until 5 % (at most 10 GiB) is free and a trial file can
be written. It hangs when a sync, or a disk call of the directory's worker thread, takes SYNC_MS_MAX. There is no cost
per write and no timer: the broker checks at each heartbeat to the controller.
"""

from __future__ import annotations

import logging
from typing import Final

from odradek.storage.disk.flusher import Flusher
from odradek.storage.disk.port import Disk, DiskError, replace_file

ROOM_PART: Final = 20
ROOM_BYTES_MAX: Final = 10 << 30
"""A full disk has room again when a twentieth of it is free, or this many bytes of a large disk."""
TRIAL_BYTES: Final = 1 << 20
"""The size of a trial file that tests for room, because volumes also run out of inodes and quotas."""
SYNC_MS_MAX: Final = 5_000
COUNTED_MS_MAX: Final = 1_000
"""The most time that counts between two checks, so that a pause of the process is not taken for a hanging disk."""
TRIAL_FILE: Final = ".odradek-room"

logger = logging.getLogger(__name__)


class Writability:
    """Tracks whether the disk of the log directory at `path` is full or hangs. Times are monotonic ms."""

    def __init__(self, disk: Disk, path: str) -> None:
        self._disk = disk
        self._path = path
        self._is_full = False
        self._synced = -1
        self._waited_ms = 0
        """How long the flusher has been syncing without completing any sync."""
        self._step: object = None
        self._step_ms = 0
        self._asked_ms = 0
        self._told: str | None = None

    @property
    def hangs(self) -> bool:
        """Whether a sync or a disk call of the worker thread had been running for too long at the last check."""
        return max(self._waited_ms, self._step_ms) >= SYNC_MS_MAX

    def on_refused(self) -> bool:
        """Note that a write found no room. Returns True if the disk has become full just now."""
        is_news = not self._is_full and self._shortage() is not None
        self._is_full = self._is_full or is_news
        return is_news

    def unwritable_reason(self, flusher: Flusher, now_ms: int, step: object = None) -> str | None:
        """Check the disk, and return why it accepts no writes (it is full or hangs), or None if it does."""
        found = self._hanging(flusher, now_ms, step)
        if found is None and self._is_full:
            found = self._shortage()
            self._is_full = found is not None
        if found != self._told:
            if found is None:
                logger.warning("log directory %s takes writes again", self._path)
            elif self._told is None:
                logger.warning("log directory %s takes no writes: %s", self._path, found)
            self._told = found
        return found

    def _hanging(self, flusher: Flusher, now_ms: int, step: object) -> str | None:
        passed_ms = min(now_ms - self._asked_ms, COUNTED_MS_MAX)
        is_same_sync = flusher.is_syncing and flusher.progress == self._synced
        self._waited_ms = self._waited_ms + passed_ms if is_same_sync else 0
        self._step_ms = self._step_ms + passed_ms if step is not None and step is self._step else 0
        self._synced, self._step, self._asked_ms = flusher.progress, step, now_ms
        return "its disk hangs" if self.hangs else None

    def _shortage(self) -> str | None:
        """Return why the disk has no room, or None if it has."""
        trial = f"{self._path}/{TRIAL_FILE}"
        try:
            total, free = self._disk.space(self._path)
            wanted = min(total // ROOM_PART, ROOM_BYTES_MAX)
            if free < wanted:
                return f"its disk has {free >> 20} MiB left, and is full until {wanted >> 20} MiB are free"
            replace_file(self._disk, trial, bytes(TRIAL_BYTES), sync=False)
            self._disk.remove(trial)
        except DiskError as error:
            return error.reason
        return None
