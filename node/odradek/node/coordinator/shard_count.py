"""How many coordinator shards the cluster has: a small file beside the Raft log.

The number decides which shard has a consumer group. With another one, a node does not find what the group committed,
and its consumers would begin anew.
"""

from __future__ import annotations

import contextlib
from typing import Final

from odradek.proto.kafka.config_types import ConfigError
from odradek.storage.disk.port import Disk, DiskFullError, MissingFileError, replace_file

FILE_NAME: Final = "coordinator-shards"


def other_count(count: int, stored: int | str) -> str:
    """The sentence for an operator whose setting is `count`."""
    return (
        f"odradek.coordinator.shards is {count}, but the consumer groups of this cluster are spread over {stored}"
        f" shards: set it to {stored}, or their committed offsets are not found"
    )


def check_shard_count(disk: Disk, folder: str, count: int) -> None:
    """`folder` has the Raft log. Raises ConfigError where the cluster has another number, DiskError."""
    stored = _read(disk, folder)
    if stored not in ("", str(count)):
        raise ConfigError(other_count(count, stored))


def note_shard_count(disk: Disk, folder: str, count: int) -> None:
    """The cluster has this number: another node says so, or there is none. Raises DiskError."""
    if not _read(disk, folder):
        with contextlib.suppress(DiskFullError):  # the next start notes it
            replace_file(disk, f"{folder}/{FILE_NAME}", str(count).encode("ascii"))


def _read(disk: Disk, folder: str) -> str:
    try:
        return disk.read(f"{folder}/{FILE_NAME}").decode("ascii", "replace")
    except MissingFileError:
        return ""
