"""Tells the throttle that a cluster task has set for its moves from the operator's.

Another command may have to finish the task, so a second setting, the *note*, says which rate a task has set and which
it replaced. The numbers are in the note's name, because nodes of 0.3.0 do not know it, and hide its value."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

THROTTLE: Final = "odradek.reassignment.throttled.rate"
_NOTE: Final = r"odradek\.task\.throttle\.(\d+)\.replaces\.(\d+)"


class StoredThrottle(NamedTuple):
    """The cluster's rate, the one that the operator has set, and the names of the notes. 0 means not set."""

    rate: int
    of_operator: int
    notes: list[str]


def stored_throttle(cluster_settings: Mapping[str, str | None]) -> StoredThrottle:
    rate = int(cluster_settings.get(THROTTLE) or 0)
    notes = [note for name in cluster_settings if (note := re.fullmatch(_NOTE, name))]
    # A rate that no note names is the operator's, also if it was set during a task.
    of_operator = next((int(note[2]) for note in notes if int(note[1]) == rate), rate)
    return StoredThrottle(rate, of_operator, [note[0] for note in notes])
