"""Finds the times at which records of a partition expire, without the state of any queue."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from odradek.common.slices import Steps
from odradek.proto.queue_headers import MAX_TIME_MS
from odradek.storage.log.retention import NEVER
from odradek.storage.queue.run import IndexRun

_RECORDS_PER_STEP: Final = 4096


class ExpiryWatch:
    """Reports the expiry of each record of one log once. It reads a run again only when a record in it expires."""

    def __init__(self) -> None:
        self.next_ms = NEVER
        """When the next record expires."""
        self._seen: dict[int, tuple[int, int]] = {}
        """By the base of a run: how many of its records were seen, and their first expiry that was not reported."""

    def advance(self, runs: Sequence[IndexRun], end: int, now_ms: int) -> Steps[bool]:
        """Return whether the runs have an expired record below `end` that no call has reported. Raises DiskError."""
        seen, has_expired = {}, False
        for run in runs:
            count, next_ms = max(min(run.end, end) - run.base, 0), run.first_expiry_ms
            if next_ms <= now_ms:
                known, next_ms = self._seen.get(run.base, (0, next_ms))
                next_ms = min(next_ms, (yield from _first_after(run, known, count, 0)))
            if next_ms <= now_ms:
                has_expired, next_ms = True, (yield from _first_after(run, 0, count, now_ms))
            if run.first_expiry_ms < MAX_TIME_MS:
                seen[run.base] = count, next_ms
            yield
        self._seen, self.next_ms = seen, min((next_ms for _, next_ms in seen.values()), default=NEVER)
        return has_expired


def _first_after(run: IndexRun, low: int, high: int, after_ms: int) -> Steps[int]:
    """Return the first expiry after `after_ms` among the places from `low` to `high`."""
    first_ms = NEVER
    for at in range(low, high, _RECORDS_PER_STEP):
        first_ms = min(
            [first_ms, *filter(after_ms.__lt__, run.expiries[at : min(at + _RECORDS_PER_STEP, high)])]
        )
        yield
    return first_ms
