"""A folder as the store of tiered storage.

A file is written in `incoming/`, and then renamed. What a kill leaves there goes when the object is written again or
deleted, and one of the two always follows. The folder of a partition or a topic goes with its last object.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final

from odradek.common.object_store.folder import Folder
from odradek.node.tiers.probe import PROBES

TESTED: Final = "odradek-store"
"""The file that a test of the store leaves. It tells the folder from its empty mount point, until that has its mark."""


class FolderStore(Folder):
    """The objects in a folder."""

    def __init__(self, path: Path) -> None:
        self._incoming = path / "incoming"
        super().__init__(path, temporaries=self._incoming)

    def write(self, name: str, data: bytes) -> None:
        if name.startswith(PROBES):
            super().write(TESTED, b"This folder is the store of an Odradek cluster.\n")
        elif not name.startswith(TESTED):  # several brokers may be writing the same mark
            self._remove_unfinished(name)
        super().write(name, data)

    def delete(self, name: str) -> None:
        self._remove_unfinished(name)
        super().delete(name)
        if name.startswith(PROBES):  # another test may be writing to their folder
            return
        for folder in Path(name).parents[:-1]:
            with suppress(OSError):  # it is not empty
                (self._path / folder).rmdir()

    def _remove_unfinished(self, name: str) -> None:
        for path in self._incoming.glob(f"{Path(name).name}.*.tmp"):
            path.unlink(missing_ok=True)
