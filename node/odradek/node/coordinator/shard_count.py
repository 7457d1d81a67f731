"""Stores the cluster's number of coordinator shards in a file beside the Raft log, and checks the setting against it.

The number determines each group's shard. With a different one, consumers would not find their committed offsets.
"""

from __future__ import annotations

import contextlib
from typing import Final

from odradek.proto.kafka.config_types import ConfigError
from odradek.storage.disk.port import Disk, DiskFullError, MissingFileError, replace_file

FILE_NAME: Final = "coordinator-shards"


def other_count(count: int, stored: int | str) -> str:
    """Return the error message for a configured shard `count` that differs from the `stored` one."""
    return (
        f"odradek.coordinator.shards is {count}, but the consumer groups of this cluster are spread over {stored}"
        f" shards: set it to {stored}, or their committed offsets are not found"
    )


def check_shard_count(disk: Disk, folder: str, count: int) -> None:
    """Raise ConfigError if the count stored in the Raft log's `folder` differs from `count`. May raise DiskError."""
    stored = _read(disk, folder)
    if stored not in ("", str(count)):
        raise ConfigError(other_count(count, stored))


def note_shard_count(disk: Disk, folder: str, count: int) -> None:
    """Store the shard count unless one is stored. The caller has checked it with the cluster. Raises DiskError."""
    if not _read(disk, folder):
        with contextlib.suppress(DiskFullError):  # the next start tries again
            replace_file(disk, f"{folder}/{FILE_NAME}", str(count).encode("ascii"))


def stored_shard_count(disk: Disk, folder: str) -> int:
    """Return the stored shard count, or 0 if there is none. May raise DiskError."""
    stored = _read(disk, folder)
    return int(stored) if stored.isdecimal() else 0


def _read(disk: Disk, folder: str) -> str:
    try:
        return disk.read(f"{folder}/{FILE_NAME}").decode("ascii", "replace")
    except MissingFileError:
        return ""
