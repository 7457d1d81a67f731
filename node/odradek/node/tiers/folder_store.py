"""A folder as the store of tiered storage.

A folder that is unmounted or renamed looks like one that has lost its files. Readers would be told so, deletions would
count as done, and uploads would go into the empty mount point. So the test of the store leaves a mark in the folder,
and without that the folder counts as unavailable.

A file is written in `incoming/`, and then renamed. What a kill leaves there goes when the object is written again or
deleted, and one of the two always follows. The folder of a partition or a topic goes with its last object.
"""

from __future__ import annotations

import errno
from contextlib import suppress
from pathlib import Path
from typing import Final

from odradek.common.object_store.folder import Folder
from odradek.common.object_store.store import StoreUnavailableError
from odradek.node.tiers.probe import PROBES

MARK: Final = "odradek-store"
_MARK_TEXT: Final = (
    b"This folder has the old records of an Odradek cluster. The nodes use it only while it has this file.\n"
)


class FolderStore(Folder):
    """The objects in a folder that has the file `MARK`."""

    def __init__(self, path: Path) -> None:
        self._incoming = path / "incoming"
        super().__init__(path, temporaries=self._incoming)

    def read_part(self, name: str, position: int, size: int) -> bytes:
        try:
            return super().read_part(name, position, size)
        except FileNotFoundError:
            self._require_mark()
            raise

    def write(self, name: str, data: bytes) -> None:
        if name.startswith(PROBES):  # no topic has tiered storage, so the folder may be new
            super().write(MARK, _MARK_TEXT)
            super().write(name, data)
            return
        self._require_mark()
        self._remove_unfinished(name)
        super().write(name, data)
        self._require_mark()  # the folder may have gone just before the write

    def delete(self, name: str) -> None:
        self._require_mark()
        self._remove_unfinished(name)
        super().delete(name)
        if name.startswith(PROBES):  # another test may be writing to their folder
            return
        for folder in Path(name).parents[:-1]:
            with suppress(OSError):  # it is not empty
                (self._path / folder).rmdir()

    def _require_mark(self) -> None:
        try:
            self.size(MARK)
        except FileNotFoundError:
            problem = f"the store is not mounted, or was moved: it lacks the file {MARK}"
            raise StoreUnavailableError(errno.EIO, problem, str(self._path)) from None

    def _remove_unfinished(self, name: str) -> None:
        for path in self._incoming.glob(f"{Path(name).name}.*.tmp"):
            path.unlink(missing_ok=True)
