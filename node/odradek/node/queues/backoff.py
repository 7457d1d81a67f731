"""The defaults of a queue's backoff. Pure.

A queue that is created without a backoff pauses from a second to a minute. A Python worker does the same on a queue
whose backoff is 0, so a program with many attempts takes no longer than it did there. Any other backoff doubles up to
the default of `BACKOFF_MAX`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

BACKOFF: Final = "odradek.share.backoff.ms"
BACKOFF_MAX: Final = "odradek.share.backoff.max.ms"

_FIRST_MS: Final = 1_000
"""Without a pause, a short outage of what the workers call would use up the attempts of the whole backlog."""
_FIRST_MAX_MS: Final = 60_000
_CHOSEN_MAX_MS: Final = 900_000
_UNCHOSEN_MAX: Final = str(_FIRST_MAX_MS + 1)
"""Stands for a limit that nobody has chosen. It is a number, since a controller of 0.5.0 would refuse a new name."""


def defaults_of_new_queue(given: Mapping[str, str]) -> dict[str, str]:
    """Return the backoff configs for a new queue whose group has, or is to get, the configs `given`."""
    if BACKOFF in given:
        return {}
    if BACKOFF_MAX not in given:
        return {BACKOFF: str(_FIRST_MS), BACKOFF_MAX: _UNCHOSEN_MAX}
    limit = given[BACKOFF_MAX]
    is_shorter = limit.isdecimal() and float(limit) < _FIRST_MS
    return {BACKOFF: limit if is_shorter else str(_FIRST_MS)}


def has_unchosen_limit(own: Mapping[str, str]) -> bool:
    """Whether a group's limit is the one that `defaults_of_new_queue` has set."""
    return own.get(BACKOFF_MAX) == _UNCHOSEN_MAX


def longest_pause_ms(own: Mapping[str, str], backoff_ms: int, backoff_max_ms: int) -> int:
    """Return the limit that applies to a group with the configs `own`, in which the two have these values."""
    if has_unchosen_limit(own):
        return _FIRST_MAX_MS if backoff_ms == _FIRST_MS else max(_CHOSEN_MAX_MS, backoff_ms)
    return backoff_max_ms if BACKOFF_MAX in own else max(backoff_max_ms, backoff_ms)
