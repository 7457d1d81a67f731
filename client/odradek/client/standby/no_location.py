"""Stands in for the location in a promotion that does without it."""

from __future__ import annotations

import errno
from collections.abc import Callable


class NoLocation:
    """An object store that has lost all records, and takes no files. So what is not staged counts as damaged."""

    refuses_reads = False

    def read(self, name: str) -> bytes:
        raise FileNotFoundError(errno.ENOENT, "the location is not used", name)

    def read_part(self, name: str, position: int, size: int) -> bytes:
        """A reader looks for the manifest before it takes a chunk for lost, and that of a staged backup exists."""
        return b"" if name.startswith("backups/") else self.read(name)

    def size(self, name: str) -> int:
        return len(self.read(name))

    def write(self, name: str, data: bytes) -> None:
        raise OSError(errno.EROFS, "the location is not used", name)

    def write_in_order(self, name: str, data: bytes) -> None:
        self.write(name, data)

    def delete(self, name: str) -> None:
        self.write(name, b"")

    def sizes(self, folder: str) -> dict[str, int]:
        return {}

    def checked(self, check: Callable[[], None]) -> NoLocation:
        return self

    def close(self) -> None:
        pass
