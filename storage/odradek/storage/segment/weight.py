"""What the compaction of finished messages remembers of a segment, so that it need not read the segment each time."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(slots=True)
class SegmentWeight:
    """How much of a segment a rewrite would have kept, when that was last measured."""

    size: int
    """The size of the segment. After a truncation it differs, and the weight is void."""
    unfinished: int
    """The number of its offsets that were unfinished."""
    horizon_ms: int
    """The earliest time at which one of the kept transaction markers may go."""
    kept_bytes: int = 0
    largest_bytes: int = 0
    """The most that one record adds to `kept_bytes`."""
    unmarked: set[int] | None = None
    """The producers whose last transaction in the segment has its marker in a later one, once that was needed."""

    def least_kept_bytes(self, unfinished: int) -> int:
        """Return a lower limit of what a rewrite keeps, now that so many offsets are unfinished."""
        return self.kept_bytes - max(self.unfinished - unfinished, 0) * self.largest_bytes
