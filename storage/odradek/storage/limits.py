"""Defines the limits of log directories that no setting changes. The simulation lowers them for its short runs."""

from typing import Final, NamedTuple


class StorageLimits(NamedTuple):
    """The checkpoint interval and journal size of a log directory, and how much is read to restore producer state."""

    checkpoint_interval_ms: int = 60_000
    """The time between checkpoints of the recovery points. At startup, a log that ends below its own has lost data."""
    replay_bytes: int = 1 << 20
    """How many bytes before a producer snapshot are searched for the last batches of its producers."""
    replay_batches: int = 32
    """The search goes further back if those bytes hold fewer batches. A producer may repeat five, of any size."""
    replay_segments: int = 8
    """The most segments before a producer snapshot that are searched for the last batches of its producers."""
    journal_file_bytes: int = 16 << 20
    """The bytes that fill a journal file, of which a log directory has at most two. 0 means no journal."""
    journal_write_bytes: int = 12 * 1024
    """The largest write that is copied to the journal. It is less than the full batch of a Java producer, 16 KiB."""
    queue_run_offsets: int = 65536
    """The most offsets in one run of a queue's index, which cannot be more than this default."""
    reserve_bytes: int = 16 << 20
    """The size of a large volume's reserve file. Records also leave eight times as much free (`writability`)."""
    recent_bytes: int = 512 * 1024
    """The memory for copies of the latest small writes (`recent_writes`)."""


DEFAULT_LIMITS: Final = StorageLimits()
