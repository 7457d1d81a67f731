"""Finds the directories of a cluster node that a reboot or the system's cleaning may erase."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path, PurePosixPath
from typing import Final

from odradek.node.config.node_config import NodeConfig
from odradek.proto.kafka.config_types import ConfigError

_TEMPORARY_FOLDERS: Final = ("/tmp", "/var/tmp", "/private/tmp", "/private/var/tmp")
_IN_MEMORY: Final = ("tmpfs", "ramfs")
_MOUNTS: Final = Path("/proc/self/mounts")


def uses_default_dir(config: NodeConfig) -> bool:
    """Whether a cluster node keeps data in Kafka's default directory, which is under /tmp."""
    is_chosen = config.is_set("log.dirs") or config.is_set("log.dir")
    has_data_there = config.is_broker or not config.is_set("metadata.log.dir")
    return config.is_set("process.roles") and has_data_there and not is_chosen


def refuse_empty_default_dir(config: NodeConfig) -> None:
    """Raise `ConfigError` if a node would begin in the default directory: it is new, or a reboot has emptied that."""
    directory = config.log_dirs[0]
    if uses_default_dir(config) and not os.path.exists(f"{directory}/meta.properties"):
        raise ConfigError(
            f"log.dirs is not set, and its default {directory}, which a reboot may erase, has no data of a node: name"
            " a directory that lasts, as in log.dirs=/var/lib/odradek or --data /var/lib/odradek"
        )


def temporary_dirs(config: NodeConfig) -> list[str]:
    """Return the node's data and metadata directories that are temporary. It touches none, as a disk may hang."""
    if not config.is_set("process.roles"):
        return []
    used = [*config.log_dirs, config.metadata_log_dir] if config.is_broker else [config.metadata_log_dir]
    mounts = _mounts()
    return [one for one in dict.fromkeys(used) if is_temporary(one, mounts)]


def is_temporary(directory: str, mounts: Mapping[str, str]) -> bool:
    """`mounts` has the type of file system at each mount point. A relative path is not judged."""
    path = PurePosixPath(directory)
    for folder in map(str, (path, *path.parents)):
        if folder in _TEMPORARY_FOLDERS:
            return True
        if folder in mounts:  # a volume keeps its data, also if it is mounted at /tmp/kafka-logs
            return mounts[folder] in _IN_MEMORY
    return False


def _mounts() -> dict[str, str]:
    try:
        lines = _MOUNTS.read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:  # only Linux has the file
        return {}
    rows = (line.split(" ") for line in lines)
    return {row[1].replace("\\040", " "): row[2] for row in rows}
