"""Caches the pages of the queue index's files (`queue/run_file`), within one limit for all logs of a log directory."""

from __future__ import annotations

from collections import OrderedDict
from contextlib import closing
from typing import Final

from odradek.storage.disk.port import Disk, MissingFileError
from odradek.storage.segment.segment import CorruptSegmentError

PAGE_BYTES: Final = 8192
_CACHED_PAGES: Final = 512


class LostRunError(CorruptSegmentError):
    """The file of a run was removed or cut while the index used it."""


class Pages:
    """The pages of run files that were read last, for all logs of a log directory. No file stays open."""

    def __init__(self, disk: Disk) -> None:
        self.disk = disk
        self._pages: OrderedDict[tuple[RunFile, int], bytes] = OrderedDict()

    def page(self, file: RunFile, number: int) -> bytes:
        key = file, number
        page = self._pages.get(key)
        if page is None:
            page = self._pages[key] = file.read(number * PAGE_BYTES, PAGE_BYTES)
            if len(self._pages) > _CACHED_PAGES:
                self._pages.popitem(last=False)
        else:
            self._pages.move_to_end(key)
        return page


class RunFile:
    """A file that was written or checked by this process. A new file of the same name gets a new object."""

    __slots__ = ("pages", "path", "size")

    def __init__(self, pages: Pages, path: str, size: int) -> None:
        self.pages = pages
        self.path = path
        self.size = size

    def read(self, position: int, length: int) -> bytes:
        """Read from the disk, at most to the end. Raises DiskError."""
        try:
            with closing(self.pages.disk.open(self.path)) as file:
                if file.size == self.size:
                    return file.pread(position, length)
        except MissingFileError:
            pass
        raise LostRunError(self.path, "the file was removed or changed")
