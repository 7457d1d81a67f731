"""The file `cleaner-checkpoint` in a log's directory, which records how far the log is compacted.

It has one line: the first dirty offset, the earliest delete horizon below it, how far finished messages were removed
unless that is 0, and the CRC-32C of these. An old, damaged or missing file only means that more is compacted again.
"""

from __future__ import annotations

from typing import Final, NamedTuple

import google_crc32c

from odradek.storage.disk.port import Disk, MissingFileError
from odradek.storage.log.retention import NEVER

CLEANER_CHECKPOINT: Final = "cleaner-checkpoint"


class CleanerCheckpoint(NamedTuple):
    """The progress of compaction in one log: its first dirty offset and its earliest delete horizon."""

    first_dirty: int = 0
    """The first offset not compacted by keys. Below it a key has one record at most."""
    horizon_ms: int = NEVER
    """The earliest time at which a tombstone or transaction marker may be removed."""
    finished_end: int = 0
    """The end of the last segment from which a queue's finished messages were removed. That ignores keys."""

    @property
    def compacted_end(self) -> int:
        """Below this offset, segments may have gaps, and have no aborted records."""
        return max(self.first_dirty, self.finished_end)

    def encode(self) -> bytes:
        fields = b"%d %d" % (self.first_dirty, self.horizon_ms)
        if self.finished_end:
            fields += b" %d" % self.finished_end
        return b"%b %d\n" % (fields, google_crc32c.value(fields))


NOTHING_CLEANED: Final = CleanerCheckpoint()


def read_cleaner_checkpoint(disk: Disk, directory: str) -> CleanerCheckpoint:
    """Read a log's checkpoint. A missing or damaged file gives NOTHING_CLEANED. Raises DiskError."""
    try:
        data = disk.read(f"{directory}/{CLEANER_CHECKPOINT}")
        first_dirty, horizon_ms, *further, _ = map(int, data.split())
    except (MissingFileError, ValueError):
        return NOTHING_CLEANED
    cleaned = CleanerCheckpoint(first_dirty, horizon_ms, further[0] if further else 0)
    return cleaned if cleaned.encode() == data else NOTHING_CLEANED


def after_cut(disk: Disk, directory: str, cleaned: CleanerCheckpoint, active_base: int) -> CleanerCheckpoint:
    """Return the cleaner checkpoint after a truncation. Deletes it if compacted records were cut.

    The caller then syncs the directory before the next append. Raises DiskError.
    """
    if cleaned.compacted_end <= active_base:
        return cleaned
    disk.remove(f"{directory}/{CLEANER_CHECKPOINT}")
    return NOTHING_CLEANED
