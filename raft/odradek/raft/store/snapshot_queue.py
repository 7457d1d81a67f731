"""Queues the snapshot writes of all Raft groups of a node. It is the only snapshot code that handles a full disk.

Encoding a large state can take longer than an election timeout, so state machines return their snapshots in pieces. A
thread would compete for the interpreter lock, and a fork would copy the node's memory.
"""

import logging
from collections import deque
from collections.abc import Callable
from typing import Final

from odradek.common.slices import Steps
from odradek.raft.ports import ApplyError
from odradek.storage.disk.port import DiskFullError

logger = logging.getLogger(__name__)

ROOM_RETRY_S: Final = 0.25
"""The shortest pause before a write to a full disk is retried."""
_RETRY_FACTOR: Final = 10
"""The pause after an attempt that found the disk full, as a multiple of the time that the attempt took."""

Write = Callable[[], Steps[None]]
"""A function that returns a generator which writes one snapshot. Each call starts the write from the beginning."""


class SnapshotQueue:
    """Writes snapshots one at a time, and retries a write that found the disk full.

    `run_later` schedules the generator of a write after a delay in seconds. `on_broken` gets a state machine's error.
    """

    def __init__(
        self,
        path: str,
        run_later: Callable[[float, Steps[None]], object],
        now: Callable[[], float],
        on_broken: Callable[[ApplyError], None],
    ) -> None:
        self._path = path
        self._run_later = run_later
        self._now = now
        self._on_broken = on_broken
        self._waiting: deque[Write] = deque()
        self._current: Steps[None] | None = None
        self._lacking_room: Write | None = None

    def add(self, write: Write) -> None:
        self._waiting.append(write)
        if len(self._waiting) == 1:
            self._begin(0)

    def close(self) -> None:
        """End the current write, which closes its file, and begin no other."""
        if self._current is not None:
            self._current.close()

    def _begin(self, delay_s: float) -> None:
        self._current = self._attempt(self._waiting[0])
        self._run_later(delay_s, self._current)

    def _attempt(self, write: Write) -> Steps[None]:
        began_s = self._now()
        try:
            yield from write()
        except DiskFullError as error:
            if self._lacking_room is None:
                self._lacking_room = write
                logger.error("%s: snapshots wait until the disk has free space: %s", self._path, error)
            self._waiting.rotate(-1)
            self._begin(max(ROOM_RETRY_S, _RETRY_FACTOR * (self._now() - began_s)))
            return
        except ApplyError as error:
            self._on_broken(error)
        self._waiting.popleft()
        if self._lacking_room is write:
            self._lacking_room = None
            logger.warning("%s: the disk has free space for snapshots again", self._path)
        if self._waiting:
            self._begin(0)
