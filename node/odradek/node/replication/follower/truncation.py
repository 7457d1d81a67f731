"""Computes the offset to which a follower truncates its log when it has diverged from the leader's.

The leader's response has its largest epoch that is not above the follower's last one, and that epoch's end offset. The
follower keeps what both have of the epoch. If it does not know the epoch, it truncates to the end of its own next lower
epoch and fetches again. Each round drops at least one epoch, so this ends.

Source: KIP-101, KIP-279 (the rounds), KIP-595 (in the Fetch response); Kafka's AbstractFetcherThread.
"""

from __future__ import annotations

from typing import Final

from odradek.storage.log.leader_epoch_cache import UNDEFINED_EPOCH, EpochEndOffset

PAUSE_MS_MIN: Final = 10


def truncation_offset(diverging: EpochEndOffset, own: EpochEndOffset, log_end_offset: int) -> int:
    """Return the offset to which a diverged follower truncates its log.

    `diverging` is the leader's epoch and end offset. `own` is the same for the follower's largest epoch up to that."""
    assert diverging.end_offset >= 0, f"a leader without an end offset: {diverging}"
    if own.epoch == UNDEFINED_EPOCH:
        return min(diverging.end_offset, log_end_offset)
    if own.epoch != diverging.epoch:
        return min(own.end_offset, log_end_offset)
    return min(own.end_offset, diverging.end_offset, log_end_offset)


class TruncationBackoff:
    """Backs off a follower that truncates repeatedly, without progress, in one leader epoch.

    A leader with a corrupt epoch checkpoint could make the follower fetch and truncate the same records forever. So a
    growing pause follows each truncation that does not go below all earlier ones."""

    def __init__(self, pause_ms_max: int) -> None:
        self._pause_ms_max = pause_ms_max
        self._pause_ms = 0
        self._lowest: int | None = None

    def on_truncated(self, before: int, end: int) -> int:
        """Return the ms to wait before the next Fetch, given the log end offsets before and after a truncation."""
        if end < before and (self._lowest is None or end < self._lowest):
            self._lowest = end
            self._pause_ms = 0
        else:
            self._pause_ms = min(max(2 * self._pause_ms, PAUSE_MS_MIN), max(self._pause_ms_max, PAUSE_MS_MIN))
        return self._pause_ms
