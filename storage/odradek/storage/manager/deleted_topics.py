"""Records the deleted topics whose logs are not all renamed yet, so that the next start completes the deletion.

The cluster metadata has no record of deleted topics, and a node never deletes a log just because it is unknown. So each
log directory lists their names and ids in a file. At startup a log is deleted only if its `partition.metadata` has such
an id.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from typing import Final

from odradek.common.slices import Steps, in_order
from odradek.storage.directory.checkpoints import PARTITION_METADATA, decode_partition_metadata
from odradek.storage.directory.log_dir import LogDirectory
from odradek.storage.disk.flusher import PathSync
from odradek.storage.disk.port import DiskError, DiskFullError, MissingFileError

_FILE: Final = "odradek-deleted"
"""Not hidden, or it would survive `rm -rf DIR/*`, and delete the topics from a copy that is put back."""
_FILES: Final = (_FILE, f".{_FILE}")
"""With its name in the data formats before 10."""


class DeletedTopics:
    """Reads and writes the file `odradek-deleted` of each log directory, and deletes the logs that it names."""

    def __init__(self, dirs: Sequence[LogDirectory]) -> None:
        self._dirs = dirs
        self._with_file: dict[LogDirectory, None] = {}
        self.inherited: dict[str, list[str]] = {}
        """The topics that were deleted before this start: their ids in hexadecimal, by topic name."""

    def read(self, log_dir: LogDirectory) -> None:
        """Load the deleted topics that an earlier process recorded in this log directory. Raises DiskError."""
        for file in _FILES:
            with suppress(MissingFileError):
                for line in log_dir.disk.read(f"{log_dir.path}/{file}").decode(errors="replace").splitlines():
                    name, _, topic_id = line.partition(" ")
                    self.inherited.setdefault(name, []).append(topic_id)
                self._with_file[log_dir] = None

    def note(self, topics: Iterable[tuple[str, bytes]]) -> bool:
        """Record deleted topics by name and id, durably with the next group commit. Returns False if a disk is full."""
        # The line break comes first, because a power failure may have torn the last line.
        lines = "".join([f"\n{name} {topic_id.hex()}" for name, topic_id in topics]).encode()
        for log_dir in [log_dir for log_dir in self._dirs if log_dir.names and log_dir.responds]:
            self._with_file[log_dir] = None
            try:
                with closing(log_dir.disk.open(f"{log_dir.path}/{_FILE}", create=True)) as file:
                    file.append([lines])
            except DiskFullError:
                return False
            except DiskError as error:
                log_dir.fail(error)
            else:
                for target in file, PathSync(log_dir.disk, log_dir.path, is_directory=True):
                    log_dir.flusher.sync_then(target, lambda: None)
        return True

    def discard(self, name: str) -> None:
        """Delete the log of that name if its topic was deleted before this start."""
        ids = self.inherited.get(name.rpartition("-")[0], ())
        for log_dir in self._dirs:
            if ids and name in log_dir.names and log_dir.error is None:
                try:
                    found = decode_partition_metadata(
                        log_dir.disk.read(f"{log_dir.path}/{name}/{PARTITION_METADATA}")
                    )
                    if found is not None and found.hex() in ids:
                        log_dir.discard(name, found.hex(), 0)
                except MissingFileError:
                    continue
                except DiskError as error:
                    if name in log_dir.names:
                        log_dir.on_error(error)
                    else:  # forgotten but not renamed: a new log of that name would get its files
                        log_dir.fail(error)

    def discard_all(self) -> Steps[None]:
        for log_dir in self._dirs if self.inherited else ():
            for name in (yield from in_order(list(log_dir.names))):
                self.discard(name)
                yield
        self.inherited.clear()

    def clear(self) -> None:
        """Remove the `odradek-deleted` files, once the logs of all deleted topics are renamed."""
        while self._with_file:
            log_dir = self._with_file.popitem()[0]
            try:
                for file in _FILES if log_dir.responds else ():
                    log_dir.disk.remove(f"{log_dir.path}/{file}")
            except DiskError as error:
                log_dir.on_error(error)
