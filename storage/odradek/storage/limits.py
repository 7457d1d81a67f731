"""Defines the limits of log directories that no setting changes. The simulation lowers them for its short runs."""

from typing import Final, NamedTuple


class StorageLimits(NamedTuple):
    """The checkpoint interval of a log directory, and how much of a log is read to restore producer state."""

    checkpoint_interval_ms: int = 60_000
    """The time between checkpoints of the recovery points. At startup, a log that ends below its own has lost data."""
    replay_bytes: int = 1 << 20
    """How many bytes before a producer snapshot are searched for the last batches of its producers."""
    replay_segments: int = 2
    """The most segments before a producer snapshot that are searched for the last batches of its producers."""


DEFAULT_LIMITS: Final = StorageLimits()
