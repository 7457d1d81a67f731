"""A marker file that tells the next process that an fsync in a directory has failed.

After a failed sync the page cache may hold bytes that the disk lacks, marked clean. A process that starts on the same
machine would read them, sync them with success, and lose them at the next power cut. So it first rewrites the data that
may be affected. The marker itself is not synced: a power cut removes it together with the doubtful pages.

Source: "Can Applications Recover from fsync Failures?" (Rebello and others, USENIX ATC 2020).
"""

from __future__ import annotations

import logging
from typing import Final

from odradek.storage.disk.port import Disk, DiskError

logger = logging.getLogger(__name__)

FAILED_SYNC: Final = ".odradek-failed-sync"


def mark_failed_sync(disk: Disk, directory: str) -> None:
    """Create the marker after a failed sync. Raises nothing, because nothing more could be done."""
    try:
        disk.open(f"{directory}/{FAILED_SYNC}", create=True).close()
    except DiskError:
        # A disk that cannot create an empty file will fail the next start too.
        logger.warning("%s: the failed sync could not be recorded for the next start", directory)


def has_failed_sync(disk: Disk, directory: str) -> bool:
    """Whether the last process left the marker of a failed sync. Raises DiskError."""
    return disk.exists(f"{directory}/{FAILED_SYNC}")


def clear_failed_sync(disk: Disk, directory: str) -> None:
    """Remove the marker once all data is rewritten and synced. The caller syncs the directory. Raises DiskError."""
    disk.remove(f"{directory}/{FAILED_SYNC}")
