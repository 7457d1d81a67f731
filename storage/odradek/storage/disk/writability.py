"""Refuses records while a log directory's disk still has free space, and detects that it is full or hangs.

Records leave a *headroom* free: 5 % of the volume, at most 128 MiB. So Raft's log, checkpoints, deletions and a restart
still find room. If another program takes that too, they draw on the `reserve`, and records wait until it is refilled.

The directory stays online, and another replica can lead until it recovers. A failed directory (`log_dir`) is different,
and stays offline until the process ends.

A disk counts as full from when it refuses records until a further 5 % (at most 10 GiB) is free and a trial file can be
written. An empty file keeps that state through a restart, which frees just enough for a few more records.

Well before that, a disk is *short* of room: below a quarter of the volume, at most 4 GiB, but never below what ends the
full state. Tiered storage then moves records off it (`node/tiers/room`).

A disk hangs when a sync, or a disk call of the directory's worker thread, takes SYNC_MS_MAX. The broker checks that
each second and at each heartbeat, and log maintenance measures the free space each second.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from odradek.storage.disk.flusher import Flusher
from odradek.storage.disk.port import Disk, DiskError, DiskFullError, replace_file

ROOM_PART: Final = 20
ROOM_BYTES_MAX: Final = 10 << 30
"""A full disk has room again when a twentieth of it is free beyond the headroom, or this many bytes."""
_SHORT_PART: Final = 4
_SHORT_BYTES_MAX: Final = 4 << 30
TRIAL_BYTES: Final = 1 << 20
"""The size of a trial file that tests for room, because volumes also run out of inodes and quotas."""
SYNC_MS_MAX: Final = 5_000
COUNTED_MS_MAX: Final = 1_000
"""The most time that counts between two checks, so that a pause of the process is not taken for a hanging disk."""
TRIAL_FILE: Final = ".odradek-room"
FULL_FILE: Final = ".odradek-full"
_RECENT_MEASURES: Final = 15
BLOCK_BYTES: Final = 4096

logger = logging.getLogger(__name__)


class Headroom:
    """The part of the headroom that each kind of write leaves free."""

    PRODUCE: Final = 1.0
    REPLICATION: Final = 0.75
    """Followers complete what a leader has accepted, so that consumers can read it."""
    DEAD_LETTERS: Final = 0.5
    """A queue frees no space after a dead message until its dead letter is written."""
    MARKERS: Final = 0.45
    """Transactions can end whatever the writes above have taken."""
    CLOSING: Final = 0.25
    """Closing a segment takes a few blocks for its indexes, and lets tiered storage free it."""
    COMPACTION: Final = 0.1
    """Compaction frees space in the end."""


def keep_reserve(disk: Disk, directory: str, bytes_max: int) -> bool:
    """Fill a data directory's reserve, at most a 64th of its volume. Returns whether it is whole. Raises DiskError."""
    return disk.keep_reserve(directory, min(disk.space(directory)[0] // 64, bytes_max))


class Writability:
    """Tracks whether the disk of the log directory at `path` is full or hangs. Times are monotonic ms."""

    def __init__(self, disk: Disk, path: str, reserve_bytes: int) -> None:
        self._disk = disk
        self._path = path
        self._reserve_bytes = reserve_bytes
        self.is_full = False
        self._has_full_file = False
        self._since_full = _RECENT_MEASURES
        self.allowance = 0
        """The bytes that may be written before the free space is measured again."""
        self.volume_bytes = 0
        self.lacking_bytes = 0
        """How much should be freed, if the last measurement has found the disk short of room. Otherwise 0."""
        self.on_short: Callable[[], None] = lambda: None
        """Called after each such measurement."""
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

    @property
    def wants_room(self) -> bool:
        """Whether the disk is full, or was a few seconds ago: the deletion that has relieved it may be half done."""
        return self.is_full or self._since_full < _RECENT_MEASURES

    def recall(self) -> None:
        """Count the disk as full if it was when the last process ended. The first check finds out if it has room."""
        self._has_full_file = self._disk.exists(f"{self._path}/{FULL_FILE}")
        self.is_full = self._has_full_file

    def admit(self, size: int, part: float) -> None:
        """Raise DiskFullError unless `size` more bytes of records leave that `part` of the headroom free."""
        self.allowance -= size + BLOCK_BYTES
        if self.allowance >= 0 and not self._disk.is_short:
            return
        self.allowance = 0
        total, free = self._disk.space(self._path)
        self._note_space(total, free)
        headroom = self._headroom(total)
        if headroom and (
            free - size < part * headroom or not keep_reserve(self._disk, self._path, self._reserve_bytes)
        ):
            raise DiskFullError(self._path, "the disk is full, and its last space is kept for deleting data")
        # A small share, because other directories and processes may use the same volume.
        self.allowance = min(free - size - headroom, headroom // 16)

    def _headroom(self, total: int) -> int:
        return min(total // ROOM_PART, 8 * self._reserve_bytes)

    def _end_of_full(self, total: int) -> int:
        """Return the free bytes from which a full disk has room again."""
        return self._headroom(total) + min(total // ROOM_PART, ROOM_BYTES_MAX)

    def _note_space(self, total: int, free: int) -> None:
        self.volume_bytes = total
        self.lacking_bytes = 0
        enough = max(min(total // _SHORT_PART, _SHORT_BYTES_MAX), self._end_of_full(total))
        if free < enough:
            # A quarter more, so that the next few writes do not make it short again.
            self.lacking_bytes = enough + enough // 4 - free
            self.on_short()

    def on_refused(self) -> bool:
        """Note that a write found no room. Returns True if the disk has become full just now."""
        is_news = not self.is_full and self._shortage() is not None
        self.is_full = self.is_full or is_news
        return is_news

    def unwritable_reason(self, flusher: Flusher, now_ms: int, step: object = None) -> str | None:
        """Check the disk, and return why it accepts no writes (it is full or hangs), or None if it does."""
        return self._report(self._hanging(flusher, now_ms, step))

    def measure(self) -> None:
        """Notice that another program has filled the disk, or that it has room again. The disk must not hang."""
        self.allowance = 0
        try:
            self.admit(0, Headroom.PRODUCE)
        except DiskError as error:
            self.is_full |= isinstance(error, DiskFullError)
        self._since_full = 0 if self.is_full else self._since_full + 1
        self._report(None)
        if self.is_full != self._has_full_file:
            with suppress(DiskError):  # as without inodes; the next measurement tries again
                self._update_full_file()

    def _update_full_file(self) -> None:
        path = f"{self._path}/{FULL_FILE}"
        if self.is_full:
            self._disk.open(path, create=True).close()
        else:
            self._disk.remove(path)
        self._has_full_file = self.is_full

    def _report(self, found: str | None) -> str | None:
        if found is None and self.is_full:
            found = self._shortage()
            self.is_full = found is not None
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
        self._synced = flusher.progress
        self._step = step
        self._asked_ms = now_ms
        return "its disk hangs" if self.hangs else None

    def _shortage(self) -> str | None:
        """Return why the disk has no room, or None if it has."""
        trial = f"{self._path}/{TRIAL_FILE}"
        try:
            total, free = self._disk.space(self._path)
            wanted = self._end_of_full(total)
            if free < wanted:
                return f"its disk has {free >> 20} MiB left, and is full until {wanted >> 20} MiB are free"
            self.admit(0, Headroom.PRODUCE)
            replace_file(self._disk, trial, bytes(min(TRIAL_BYTES, wanted)), sync=False)
            self._disk.remove(trial)
        except DiskError as error:
            return error.reason
        return None
