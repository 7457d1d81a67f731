"""Flushes Raft's write-ahead log, and detects a disk that is full or hangs.

The disk counts as unwritable when a second attempt finds it full, or when no sync ends for `SYNC_MS_MAX`, as with log
directories. The groups are told, so that other nodes lead meanwhile. Nothing is lost: unwritten data stays queued, and
written data is synced when the disk recovers. The start and the end of an outage are logged once each.
"""

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from odradek.raft.store.snapshot_queue import ROOM_RETRY_S
from odradek.raft.store.wal import Wal
from odradek.storage.disk.port import DiskFullError
from odradek.storage.disk.writability import SYNC_MS_MAX

logger = logging.getLogger(__name__)

_SYNC_S_MAX: Final = SYNC_MS_MAX // 1000
"""How long a sync may take. It is counted in timer ticks, so that a paused process is not mistaken for a hung disk."""


class WalWriter:
    """Flushes the write-ahead log, retries while the disk is full, and reports whether the disk accepts writes."""

    def __init__(
        self,
        path: str,
        wal: Wal,
        call_later: Callable[[float, Callable[[], None]], asyncio.TimerHandle],
        on_writable: Callable[[bool], None],
    ) -> None:
        self.path = path
        self._wal = wal
        self._call_later = call_later
        self._on_writable = on_writable
        self._is_full = False
        self._stays_full = False
        self.hangs = False
        self._is_watched = False
        self._synced = 0
        self._seconds_without_sync = 0
        self._attempt: asyncio.TimerHandle | None = None
        self._look: asyncio.TimerHandle | None = None

    def close(self) -> None:
        """Cancel the timers, which would keep the host in memory until they fire."""
        for timer in (self._attempt, self._look):
            if timer is not None:
                timer.cancel()

    @property
    def is_writable(self) -> bool:
        return not (self._stays_full or self.hangs)

    @property
    def unwritable_reason(self) -> str | None:
        if self.is_writable:
            return None
        return "its disk hangs" if self.hangs else "its disk is full"

    def flush(self, is_retry: bool = False) -> None:
        """Write what all groups have queued, in one write; while the disk is full that happens at the next attempt.
        Raises DiskError."""
        if self._is_full and not is_retry:
            return
        try:
            self._wal.flush()
        except DiskFullError as error:
            if self._is_full:
                self._change(True, self.hangs)
            else:
                self._is_full = True
                logger.error("%s: the disk of the Raft log is full: %s", self.path, error)
            self._attempt = self._call_later(ROOM_RETRY_S, lambda: self.flush(is_retry=True))
            return
        if self._is_full:
            self._is_full = False
            logger.warning("%s: the disk of the Raft log has free space again", self.path)
            self._change(False, self.hangs)
        if not self._is_watched and not self._wal.is_synced:
            self._is_watched = True
            self._look = self._call_later(1, self._watch)

    def _watch(self) -> None:
        """Check whether the sync in progress hangs. Runs once a second."""
        wal, synced = self._wal, self._synced
        self._synced = wal.durable_batch
        if wal.is_synced or wal.durable_batch != synced:
            self._seconds_without_sync = 0
            if self.hangs:
                logger.warning("%s: the disk of the Raft log responds again", self.path)
                self._change(self._stays_full, False)
        else:
            self._seconds_without_sync += 1
            if self._seconds_without_sync == _SYNC_S_MAX:
                logger.error(
                    "%s: the disk of the Raft log hangs: no sync has ended for %d s", self.path, _SYNC_S_MAX
                )
                self._change(self._stays_full, True)
        self._is_watched = not wal.is_synced
        if self._is_watched:
            self._look = self._call_later(1, self._watch)

    def _change(self, stays_full: bool, is_hanging: bool) -> None:
        before = self.is_writable
        self._stays_full, self.hangs = stays_full, is_hanging
        if self.is_writable != before:
            self._on_writable(self.is_writable)
