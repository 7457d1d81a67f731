"""Finds the log directories whose syncs are so slow that the cluster does better without them.

`acks=all` waits for the disk of every in-sync replica: for its running sync and the next one, on a follower for two
such rounds of fetching, and then in the producer behind its requests in flight. So one disk at 2 s a sync delays all
writes many times as long. Heartbeats report such a directory, and `controller/slow_brokers` decides.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from odradek.storage.directory.log_dir import LogDirectory

SLOW_MS: Final = 2_250
"""A disk is slow when the running sync and the one just before it have taken so long together."""
QUICK_AGAIN_MS: Final = 10_000
_COUNTED_MS_MAX: Final = 500
"""The most time that counts between two checks, so that a pause of the process is not taken for a slow disk."""

log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Syncs:
    """What the checks have seen of one directory's syncs."""

    progress: int = -1
    previous_ms: int = 0
    running_ms: int = 0
    slow_until_ms: int = 0


class SlowDisks:
    """Looks at the flushers at each heartbeat, so that a write pays nothing for it."""

    def __init__(self) -> None:
        self._by_path: defaultdict[str, _Syncs] = defaultdict(_Syncs)
        self._checked_ms = 0

    def check(self, log_dirs: Iterable[LogDirectory], now_ms: int) -> list[str]:
        """Return the paths of the directories that were slow in the last `QUICK_AGAIN_MS`."""
        passed_ms, self._checked_ms = min(now_ms - self._checked_ms, _COUNTED_MS_MAX), now_ms
        for log_dir in log_dirs:
            syncs, flusher = self._by_path[log_dir.path], log_dir.flusher
            if flusher.progress != syncs.progress or not flusher.is_syncing:
                syncs.progress, syncs.previous_ms, syncs.running_ms = flusher.progress, syncs.running_ms, 0
            if flusher.is_syncing:
                syncs.running_ms += passed_ms
            if syncs.previous_ms + syncs.running_ms >= SLOW_MS:
                if now_ms >= syncs.slow_until_ms:
                    log.warning(
                        "log directory %s is slow: writes wait more than 2 s for its disk", log_dir.path
                    )
                syncs.slow_until_ms = now_ms + QUICK_AGAIN_MS
        return [path for path, syncs in self._by_path.items() if now_ms < syncs.slow_until_ms]
