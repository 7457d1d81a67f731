"""The interface to the file system, with its guarantees and errors. All code that stores data uses it instead of `os`.

Promises that the callers build on:
* `File.append` is all or nothing: when it raises `DiskFullError` the file is as it was before.
* Written bytes are durable only after `File.sync`, and a created, renamed or removed directory entry only after
  `Disk.sync_dir`. Unsynced changes may survive a power cut in any part and in any order.
* After a failed sync nothing is known about what was written before it; a second sync that succeeds proves nothing (the
  kernel marks the pages clean). Whoever sees `DiskSyncError` takes the directory offline.
* One thread uses a disk, except for `File.sync`, `Disk.sync_file`, `Disk.sync_dir` and `Disk.warm`, which any thread
  may call at any time, also on a file that is being closed or whose directory is gone. Any thread may also
  `scandir`, `remove` and `remove_tree` what no log uses any more.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple, Protocol

from odradek.common.slices import Steps
from odradek.proto.kafka.schema import Buffer
from odradek.storage.disk.worker import Post, Worker

logger = logging.getLogger(__name__)

_WARM_STEP_BYTES: Final = 1 << 20


class DiskError(Exception):
    """A disk operation on `path` has failed. The state of the file is unknown unless a subclass says more."""

    def __init__(self, path: str, reason: str) -> None:
        super().__init__(f"{path}: {reason}")
        self.path = path
        self.reason = reason


class DiskFullError(DiskError):
    """The disk is out of space, or the process out of descriptors. The call had no effect and may succeed later."""


class DiskSyncError(DiskError):
    """An fsync has failed, so written data may be lost. The caller must go offline, and never retry the sync."""


class MissingFileError(DiskError):
    """A disk operation found no file or directory at its path."""


class DiskLockedError(DiskError):
    """Another process holds the lock file of a directory."""


class NotCachedError(Exception):
    """A read would block because its bytes are not in the page cache. The caller loads them in a thread and retries."""

    def __init__(self, path: str, offset: int, length: int) -> None:
        super().__init__(path, offset, length)
        self.path = path
        self.offset = offset
        self.length = length


class FileStat(NamedTuple):
    """The size of a file in bytes and the time of its last write in ms, as `Disk.stat` returns them."""

    size: int
    modified_ms: int


class Syncable(Protocol):
    """A file or directory that the flusher can make durable, from any thread."""

    def sync(self) -> None:
        """Return when durable. Raises DiskSyncError."""


class File(Protocol):
    """An open regular file. Its descriptor may be evicted, and is reopened when the file is used."""

    path: str
    size: int

    def append(self, buffers: Sequence[Buffer]) -> int:
        """Append all buffers (of single bytes) to the file, and return its new size. Raises DiskError."""

    def pread(self, offset: int, length: int) -> bytes:
        """Bytes from `offset`, fewer than `length` only at the end of the file. Raises DiskError."""

    def pread_cached(self, offset: int, length: int) -> bytes:
        """As `pread`, but raises NotCachedError where the system knows that it would wait for the disk."""

    def is_cached(self, offset: int, length: int) -> bool:
        """False where the system knows that a read of this non-empty range would wait for the disk."""

    def send(self, socket: int, offset: int, length: int) -> int:
        """Send bytes to a non-blocking socket, which may refer to the file's pages until its peer has read them.

        Returns how many it took. That is 0 after any failure: an ordinary read and write then show whose it is."""

    def pwrite(self, offset: int, data: Buffer) -> None:
        """Overwrite inside the file. Raises DiskError."""

    def truncate(self, size: int) -> None:
        """Cut the file to `size` bytes. Raises DiskError."""

    def sync(self) -> None:
        """Return when everything written so far is durable; also after `close`, unless the file is gone."""

    def close(self) -> None:
        """Close the file. Idempotent."""


class Lock(Protocol):
    """This process's lock on a directory."""

    def release(self) -> None:
        """Release the lock. Idempotent."""


class Disk(Protocol):
    """A file system, real or simulated. Paths are strings, relative to the process or absolute, separated by '/'."""

    def open(self, path: str, *, create: bool = False) -> File:
        """The file at `path`, made if missing and `create`. Raises MissingFileError, DiskError."""

    def read(self, path: str) -> bytes:
        """The whole of a small file. Raises MissingFileError, DiskError."""

    def warm(self, path: str, offset: int, length: int) -> None:
        """Read a range of a file into the page cache. Blocks. Raises MissingFileError, DiskError."""

    def worker(self, name: str, post: Post) -> Worker:
        """Create the worker that runs blocking jobs on this disk, and reports to the event loop through `post`."""

    def stat(self, path: str) -> FileStat:
        """Return a file's size and modification time. Raises MissingFileError, DiskError."""

    def exists(self, path: str) -> bool:
        """Whether there is a file or directory. Raises DiskError."""

    def listdir(self, path: str) -> list[str]:
        """Names in a directory, unordered. Raises MissingFileError, DiskError."""

    def scandir(self, path: str) -> Iterator[str]:
        """Iterate lazily over the names in a directory. It may miss entries that are added or removed meanwhile."""

    def makedirs(self, path: str) -> None:
        """Make the directory, for its owner only, and its parents; it may exist. Raises DiskError."""

    def make_private(self, path: str) -> bool:
        """Restrict a directory or file to its owner. False if this process may not do that. Raises DiskError."""

    def rename(self, old: str, new: str) -> None:
        """Rename atomically, replacing any file at `new`. Close the file first: it keeps its path. Raises DiskError."""

    def remove(self, path: str) -> None:
        """Remove a file; a missing one is fine. Raises DiskError."""

    def remove_tree(self, path: str) -> None:
        """Remove a directory with all it holds; a missing one is fine. Raises DiskError."""

    def sync_dir(self, path: str) -> None:
        """Make the entries of the directory `path` durable. Raises MissingFileError, DiskSyncError."""

    def sync_file(self, path: str) -> None:
        """Make the content of a file durable that is not open. Raises MissingFileError, DiskSyncError."""

    def sync_volume(self, path: str) -> bool:
        """Make everything durable that was written to the volume of `path`, also by processes that are gone.

        Returns False if the operating system has no such call that reports errors. Raises DiskSyncError.
        """

    def boot_id(self) -> str:
        """Return the id of the machine's boot, or "" if unknown. When it changes, unsynced writes may be gone."""

    def lock(self, path: str) -> Lock:
        """Take the lock file at `path` for this process. Raises DiskLockedError, DiskError."""

    def close_spare_files(self) -> None:
        """Close files if the process is running out of descriptors. They are reopened at their next use."""

    def keep_reserve(self, directory: str, size: int) -> bool:
        """Hold `size` bytes for the calls under `directory` that find no space. Returns False if some are missing."""

    @property
    def is_short(self) -> bool:
        """Whether a reserve has been drawn on, and is not refilled yet."""

    def space(self, path: str) -> tuple[int, int]:
        """(total bytes, bytes free for this process) of the volume that holds `path`. Raises DiskError."""


def error_of_sync(path: str, error: Exception) -> DiskError:
    """Convert an exception in a syncing thread to a DiskError. A bug counts as a failed sync: nothing is known about
    what was written, and a thread that died of it would leave every writer waiting.
    """
    if isinstance(error, DiskError):
        return error
    logger.error("%s could not be synced", path, exc_info=error)
    return DiskSyncError(path, repr(error))


def warming(disk: Disk, miss: NotCachedError) -> Steps[None]:
    """Load the byte range of a page cache miss into the cache, as a job for a worker thread. Raises DiskError."""
    end = miss.offset + miss.length
    for offset in range(miss.offset, end, _WARM_STEP_BYTES):
        disk.warm(miss.path, offset, min(_WARM_STEP_BYTES, end - offset))
        yield


def make_directory(disk: Disk, path: str) -> None:
    """Durably create a directory and its parents, if they are missing. Raises DiskError."""
    parent, slash, _ = path.rpartition("/")
    holder = parent or slash or "."
    if disk.exists(path):
        # Errors are ignored: the node may lack the right to open the parent of a directory made for it.
        with contextlib.suppress(DiskError):
            if not any(disk.scandir(path)):  # a process may have ended between the two steps below
                disk.sync_dir(holder)
        return
    if parent:
        make_directory(disk, parent)
    disk.makedirs(path)
    with contextlib.suppress(MissingFileError):  # a disk in memory has no root
        disk.sync_dir(holder)


def write_file(disk: Disk, path: str, data: bytes, *, sync: bool = False) -> None:
    """Make a new file at `path`. A crash may leave a part of the content. Raises DiskError."""
    disk.remove(path)
    file = disk.open(path, create=True)
    try:
        file.append([data])
        if sync:
            file.sync()
    finally:
        file.close()


def write_from(disk: Disk, path: str, position: int, data: bytes) -> None:
    """Replace what a file has from `position` on, without a sync. It is made if it is missing. Raises DiskError."""
    with contextlib.closing(disk.open(path, create=True)) as file:
        if file.size > position:
            file.truncate(position)
        if data:
            file.append((data,))


def replace_file(disk: Disk, path: str, data: bytes, *, sync: bool = True) -> None:
    """Replace a file atomically, so that a crash leaves the old or the new content. Raises DiskError.

    With `sync` it is durable on return. Without, a power cut can also leave the file missing or with any content.
    """
    temporary = f"{path}.tmp"
    write_file(disk, temporary, data, sync=sync)
    disk.rename(temporary, path)
    if sync:
        disk.sync_dir(path.rpartition("/")[0] or ".")
