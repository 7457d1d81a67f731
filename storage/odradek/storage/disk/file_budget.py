"""Decides how many files a disk may keep open, so that files use the descriptors that connections leave.

Files can always have a quarter of the process's limit. They get more while three quarters of the limit are enough for
all descriptors, and give those back when the process gets *crowded*: the system hands out the lowest free number, so a
new descriptor in the last eighth shows that all below it are in use.
"""

from __future__ import annotations

from typing import Final

from odradek.common.clock import monotonic
from odradek.storage.disk import descriptors

_RECOUNT_S: Final = 30.0
"""The least time between two attempts to grow, because counting the descriptors can take milliseconds."""


class FileBudget:
    """The number of files that may be open now, `allowed`. It is between `assured` and `most`."""

    def __init__(self, most: int, *, may_grow: bool) -> None:
        limit = descriptors.limit()
        self.assured = min(most, limit // 4)
        self.allowed = self.assured
        self._most = most if may_grow else self.assured
        self._all_descriptors_max = limit * 3 // 4
        self.crowded_from = limit * 7 // 8
        """The lowest number of a new descriptor at which the files must give way."""
        self._recount_at = 0.0

    def try_to_grow(self, open_files: int) -> None:
        if self.allowed < self._most and monotonic() >= self._recount_at:
            self.recount(open_files)

    def recount(self, open_files: int) -> None:
        """Set `allowed` from the descriptors that the rest of the process has now."""
        self._recount_at = monotonic() + _RECOUNT_S
        in_use = descriptors.count()
        if in_use < open_files:  # the system does not tell
            self.allowed = self.assured
            return
        left = self._all_descriptors_max - (in_use - open_files)
        self.allowed = max(self.assured, min(left, self._most))
