"""The deleted topics whose logs are not all renamed yet, so that the next start can complete the deletion.

The metadata forgets a deleted topic, and a node keeps logs that the metadata does not know. So each log directory has a
file with the names and ids of these topics. A start deletes a log only if its `partition.metadata` has such an id.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from typing import Final

from odradek.common.slices import Steps, in_order
from odradek.storage.disk.flusher import NameSync
from odradek.storage.disk.port import DiskError, DiskFullError, MissingFileError
from odradek.storage.log.checkpoints import PARTITION_METADATA, decode_partition_metadata
from odradek.storage.log.log_dir import LogDir

_FILE: Final = ".odradek-deleted"


class DeletedTopics:
    def __init__(self, dirs: Sequence[LogDir]) -> None:
        self._dirs = dirs
        self._with_file: dict[LogDir, None] = {}
        self.inherited: dict[str, list[str]] = {}
        """What earlier processes noted: the ids in hexadecimal, by topic name."""

    def read(self, home: LogDir) -> None:
        """Raises DiskError."""
        with suppress(MissingFileError):
            for line in home.disk.read(f"{home.path}/{_FILE}").decode(errors="replace").splitlines():
                name, _, topic_id = line.partition(" ")
                self.inherited.setdefault(name, []).append(topic_id)
            self._with_file[home] = None

    def note(self, topics: Iterable[tuple[str, bytes]]) -> bool:
        """Add names and ids, durable with the next group commit. False if a disk is full."""
        # The line break comes first, because a power failure may have torn the last line.
        lines = "".join([f"\n{name} {topic_id.hex()}" for name, topic_id in topics]).encode()
        for home in [home for home in self._dirs if home.names and home.responds]:
            self._with_file[home] = None
            try:
                with closing(home.disk.open(f"{home.path}/{_FILE}", create=True)) as file:
                    file.append([lines])
            except DiskFullError:
                return False
            except DiskError as error:
                home.fail(error)
            else:
                for target in file, NameSync(home.disk, home.path, is_directory=True):
                    home.flusher.sync_then(target, lambda: None)
        return True

    def discard(self, name: str) -> None:
        """Delete the log of that name if it belongs to an inherited topic."""
        ids = self.inherited.get(name.rpartition("-")[0], ())
        for home in self._dirs:
            if ids and name in home.names and home.error is None:
                try:
                    found = decode_partition_metadata(
                        home.disk.read(f"{home.path}/{name}/{PARTITION_METADATA}")
                    )
                    if found is not None and found.hex() in ids:
                        home.discard(name, found.hex(), 0)
                except MissingFileError:
                    continue
                except DiskError as error:
                    if name in home.names:
                        home.on_error(error)
                    else:  # forgotten but not renamed: a new log of that name would get its files
                        home.fail(error)

    def discard_all(self) -> Steps[None]:
        for home in self._dirs if self.inherited else ():
            for name in (yield from in_order(list(home.names))):
                self.discard(name)
                yield
        self.inherited.clear()

    def clear(self) -> None:
        """Remove the files, because all logs are renamed."""
        while self._with_file:
            home = self._with_file.popitem()[0]
            try:
                if home.responds:
                    home.disk.remove(f"{home.path}/{_FILE}")
            except DiskError as error:
                home.on_error(error)
