"""Reads and writes Kafka's offset checkpoint files (one offset per partition) and `partition.metadata`.

Each file is replaced whole and atomically. A damaged one reads as None: it can be rebuilt from the logs, or is not
needed. The format of the leader epoch checkpoint is in `leader_epoch_cache`.

    offset checkpoints         partition.metadata
    0                          version: 0
    2                          topic_id: 8E0gGX5jTDu6kfAjRLjBdQ
    topic-a 0 1234
    topic-b 7 88

Source: Kafka's CheckpointFile, OffsetCheckpointFile, PartitionMetadataFile.
"""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Iterator, MutableMapping
from contextlib import suppress
from typing import Final

from odradek.common.slices import SharedSteps, Steps
from odradek.storage.disk.flusher import PathSync
from odradek.storage.disk.port import Disk, DiskFullError, MissingFileError, write_file
from odradek.storage.disk.sync_queue import SyncQueue

RECOVERY_POINTS: Final = "recovery-point-offset-checkpoint"
LOG_START_OFFSETS: Final = "log-start-offset-checkpoint"
HIGH_WATERMARKS: Final = "replication-offset-checkpoint"
LEADER_EPOCHS: Final = "leader-epoch-checkpoint"
PARTITION_METADATA: Final = "partition.metadata"
CLEAN_SHUTDOWN: Final = ".kafka_cleanshutdown"
_VERSION: Final = "0"
_NUMBER: Final = re.compile(r"-?[0-9]{1,19}")


def _lines(data: bytes) -> dict[str, str] | None:
    """Return the lines of an offset checkpoint by partition name, or None if it is damaged.

    It has no loop in Python, because a start reads up to three lines for each partition.
    """
    words = data.decode("utf-8", "replace").split()
    topics, partitions, offsets = words[2::3], words[3::3], words[4::3]
    if words[:2] != [_VERSION, str(len(topics))] or len(offsets) != len(topics):
        return None
    if not all(map(_NUMBER.fullmatch, {*partitions, *offsets})):
        return None
    return dict(zip(map("-".join, zip(topics, partitions)), map(" ".join, zip(topics, partitions, offsets))))


def encode_partition_metadata(topic_id: bytes) -> bytes:
    """Return the content of `partition.metadata` for the 16 bytes of a topic id."""
    text = base64.urlsafe_b64encode(topic_id).decode().rstrip("=")
    return f"version: 0\ntopic_id: {text}\n".encode()


def decode_partition_metadata(data: bytes) -> bytes | None:
    """The topic id, or None if the file is damaged."""
    fields: dict[str, str] = {}
    for line in data.decode("utf-8", "replace").splitlines():
        name, _, value = line.partition(":")
        fields[name.strip()] = value.strip()
    try:
        topic_id = base64.urlsafe_b64decode(fields.get("topic_id", "") + "==")
    except (binascii.Error, ValueError):
        return None
    return topic_id if len(topic_id) == 16 and fields.get("version") == "0" else None


def _read_lines(disk: Disk, path: str) -> dict[str, str] | None:
    try:
        return _lines(disk.read(path))
    except MissingFileError:
        return None


def _offset_in(line: str) -> int:
    return int(line.rpartition(" ")[2])


class OffsetFile(MutableMapping[str, int]):
    """An offset checkpoint of a log directory, by partition name (`topic-3`).

    It keeps each entry as its line, because 50,000 lines take 30 ms to format and 1 ms to join.
    """

    def __init__(self, disk: Disk, syncs: SyncQueue, name: str) -> None:
        self._disk = disk
        self._syncs = syncs
        self._path = f"{syncs.directory}/{name}"
        self._lines: dict[str, str] = {}
        self._saved = self._written = self._lines.copy()
        """The entries that are durable, and those of the newest write, which may be under way."""
        self._writing: SharedSteps | None = None

    def __getitem__(self, name: str) -> int:
        return _offset_in(self._lines[name])

    def __setitem__(self, name: str, offset: int) -> None:
        topic, _, partition = name.rpartition("-")
        self._lines[name] = f"{topic} {partition} {offset}"

    def __delitem__(self, name: str) -> None:
        del self._lines[name]

    def __contains__(self, name: object) -> bool:
        return name in self._lines

    def __iter__(self) -> Iterator[str]:
        return iter(self._lines)

    def __len__(self) -> int:
        return len(self._lines)

    def read(self) -> bool:
        """Load the entries from the file. Returns False if it is missing or damaged. Raises DiskError."""
        lines = _read_lines(self._disk, self._path)
        self._lines = lines or {}
        self._saved = self._written = self._lines.copy()
        return lines is not None

    def is_saved(self, name: str) -> bool:
        """Whether the file durably has an entry of this log."""
        return name in self._saved and name in self._written and name in self._lines

    def saved(self, name: str) -> int:
        """Return the offset that the file durably has for a log, or 0."""
        return _offset_in(self._saved[name]) if name in self._saved else 0

    def may_exceed(self, name: str, offset: int) -> bool:
        """Whether a start could find a higher offset for this log, after a crash now or after the next write."""
        versions = self._saved, self._written, self._lines
        return any(_offset_in(lines[name]) > offset for lines in versions if name in lines)

    def write(self) -> Steps[None]:
        """Replace the file durably. All callers that arrive during one write share the next. Raises DiskError."""
        if (earlier := self._writing) is not None and not earlier.is_done:
            with suppress(DiskFullError):
                yield from earlier.join()
        if self._writing is None or self._writing is earlier:
            self._writing = SharedSteps(self._replace())
        yield from self._writing.join()

    def _replace(self) -> Steps[None]:
        disk, temporary = self._disk, f"{self._path}.tmp"
        write_file(disk, temporary, "\n".join([_VERSION, str(len(self)), *self._lines.values(), ""]).encode())
        self._written = self._lines.copy()
        yield from self._syncs.sync(PathSync(disk, temporary))
        disk.rename(temporary, self._path)
        yield from self._syncs.sync(PathSync(disk, self._syncs.directory, is_directory=True))
        self._saved = self._written
