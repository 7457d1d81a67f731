"""Implements the `Disk` interface on the operating system's files, with a bounded number of open descriptors.

A file's descriptor is evicted when more are open than `file_budget` allows, and reopened on use. Eviction is in
second-chance order: a file that was used since the last pass is skipped once. Only the thread that opens files
evicts. `sync`, which other threads call, pins its descriptor, and opens its own if the file's was evicted (the kernel
reports a failed writeback to the first descriptor that asks, also to a new one). If the process has no descriptor left,
all but a few files are closed, and a sync waits for one, because the disk is not at fault.
"""

from __future__ import annotations

import ctypes
import errno
import fcntl
import os
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final

from odradek.common.fsync import sync_descriptor
from odradek.proto.kafka.schema import Buffer
from odradek.storage.disk import page_cache
from odradek.storage.disk.descriptors import OUT_OF_DESCRIPTORS, lowest_free, open_file, open_to_sync
from odradek.storage.disk.file_budget import FileBudget
from odradek.storage.disk.lost_cache import boot_of_system
from odradek.storage.disk.port import (
    DiskError,
    DiskFullError,
    DiskLockedError,
    DiskSyncError,
    FileStat,
    MissingFileError,
    NotCachedError,
)
from odradek.storage.disk.reserve import NO_SPACE, Reserves
from odradek.storage.disk.worker import Post, ThreadWorker

DEFAULT_MAX_OPEN_FILES: Final = 4096
_FEW: Final = 16
"""Files that stay open while the process has no descriptor left."""
_CHANCES: Final = 32
"""The most recently used files that one eviction skips. After a large write there are thousands."""
_WATCH_S: Final = 0.25
"""How often a disk with more than its assured files checks for a crowded process: gRPC reports no new socket."""
_MAX_VECTOR: Final = 1024
"""Buffers in one pwritev: IOV_MAX of Linux."""

_FULL: Final[frozenset[int]] = OUT_OF_DESCRIPTORS | {*NO_SPACE, errno.EFBIG, errno.ENOMEM}
"""The errors of a temporary shortage of space, descriptors or memory. The failed call had no effect."""

_HAS_PWRITEV: Final = hasattr(os, "pwritev")


def _translate(path: str, error: OSError) -> DiskError:
    reason = error.strerror or str(error)
    if error.errno in _FULL:
        return DiskFullError(path, reason)
    if error.errno in (errno.ENOENT, errno.ENOTDIR):
        return MissingFileError(path, reason)
    return DiskError(path, reason)


def _sync_path(path: str, flags: int, sync: Callable[[int], None]) -> None:
    try:
        fd = open_to_sync(path, flags | os.O_CLOEXEC)
    except FileNotFoundError as error:
        raise MissingFileError(path, str(error)) from error
    except OSError as error:
        raise DiskSyncError(path, error.strerror or str(error)) from error
    try:
        sync(fd)
    except OSError as error:
        raise DiskSyncError(path, error.strerror or str(error)) from error
    finally:
        os.close(fd)


class OsFile:
    """An open file of an `OsDisk`, which implements `port.File`. It tracks `size` itself, as the only writer."""

    __slots__ = ("_disk", "_fd", "_pins", "_probe", "_used", "closed", "path", "size")

    def __init__(self, disk: OsDisk, path: str, fd: int, size: int) -> None:
        self._disk = disk
        self._fd = fd
        self._pins = 0
        self._probe: page_cache.Probe | None = None
        self._used = True
        self.closed = False
        self.path = path
        self.size = size

    def append(self, buffers: Sequence[Buffer]) -> int:
        """Write all buffers at the end, normally with one system call, and return the new size."""
        fd = self._fd
        if fd < 0:
            fd = self._disk.reopen(self)
        self._used = True
        size = self.size
        try:
            if len(buffers) == 1:
                wanted = len(buffers[0])
                written = os.pwrite(fd, buffers[0], size)
            else:
                wanted = sum(map(len, buffers))
                written = _pwritev(fd, buffers, size)
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise self._undo(fd, error) from error
            written = 0
        if written != wanted:  # the disk is nearly full, a signal came, or there were very many buffers
            rest = memoryview(b"".join(buffers))[written:]
            try:
                self._disk.reserves.call(self.path, _write_all, fd, rest, size + written)
            except OSError as error:
                raise self._undo(fd, error) from error
        self.size = size = size + wanted
        return size

    def _undo(self, fd: int, error: OSError) -> DiskError:
        try:
            os.ftruncate(fd, self.size)
        except OSError as second:
            return DiskError(self.path, f"{error.strerror}, and cutting back: {second.strerror}")
        return _translate(self.path, error)

    def pread(self, offset: int, length: int) -> bytes:
        fd = self._fd
        if fd < 0:
            fd = self._disk.reopen(self)
        self._used = True
        try:
            data = os.pread(fd, length, offset)
            if len(data) < length and offset + len(data) < self.size:
                data += self._read_rest(fd, offset + len(data), length - len(data))
        except OSError as error:
            raise _translate(self.path, error) from error
        return data

    def pread_cached(self, offset: int, length: int) -> bytes:
        length = max(0, min(length, self.size - offset))
        if length and not self.is_cached(offset, length):
            raise NotCachedError(self.path, offset, length)
        return self.pread(offset, length)

    def is_cached(self, offset: int, length: int) -> bool:
        fd = self._fd if self._fd >= 0 else self._disk.reopen(self)
        try:
            if self._probe is None:
                self._probe = self._disk.probe_for(fd, self.path)
            return self._probe(fd, offset, length)
        except OSError:
            return True  # if the disk is at fault, the read reports it

    def send(self, socket: int, offset: int, length: int) -> int:
        fd = self._fd if self._fd >= 0 else self._disk.reopen(self)
        try:
            return os.sendfile(socket, fd, offset, length)
        except OSError:
            return 0

    def _read_rest(self, fd: int, offset: int, length: int) -> bytes:
        parts = []
        while length > 0:
            part = os.pread(fd, length, offset)
            if not part:
                break
            parts.append(part)
            offset += len(part)
            length -= len(part)
        return b"".join(parts)

    def pwrite(self, offset: int, data: Buffer) -> None:
        assert offset + len(data) <= self.size, f"{offset}+{len(data)} beyond {self.size} in {self.path}"
        fd = self._fd if self._fd >= 0 else self._disk.reopen(self)
        self._used = True
        try:
            if os.pwrite(fd, data, offset) == len(data):
                return
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise _translate(self.path, error) from error
        try:  # a file system that copies on write needs space even for this
            self._disk.reserves.call(self.path, _write_all, fd, data, offset)
        except OSError as error:
            raise _translate(self.path, error) from error

    def truncate(self, size: int) -> None:
        fd = self._fd if self._fd >= 0 else self._disk.reopen(self)
        try:
            os.ftruncate(fd, size)
        except OSError as error:
            raise _translate(self.path, error) from error
        self.size = size

    def sync(self) -> None:
        """Make the file durable. Safe in any thread."""
        fd = self.pin(open_to_sync)
        try:
            if fd >= 0:
                sync_descriptor(fd)
        except OSError as error:
            raise DiskSyncError(self.path, error.strerror or str(error)) from error
        finally:
            self.unpin(fd)

    def pin(self, open_one: Callable[[str, int], int] = open_file) -> int:
        """Return a descriptor to sync, which stays open until `unpin`, or -1 for a file that is closed and deleted.

        Raises DiskFullError if no descriptor is left, else DiskSyncError.
        """
        with self._disk.lock_descriptors:
            fd = self._fd
            self._pins += 1
        if fd >= 0:
            return fd
        try:
            return open_one(self.path, os.O_RDWR | os.O_CLOEXEC)
        except FileNotFoundError as error:
            if self.closed:
                return -1
            self.unpin(-1)
            raise DiskSyncError(self.path, str(error)) from error
        except OSError as error:
            self.unpin(-1)
            failure = DiskFullError if error.errno in OUT_OF_DESCRIPTORS else DiskSyncError
            raise failure(self.path, error.strerror or str(error)) from error

    def unpin(self, fd: int) -> None:
        with self._disk.lock_descriptors:
            if fd >= 0 and fd != self._fd:
                os.close(fd)
            self._pins -= 1
            if self.closed and not self._pins:
                self._close_descriptor()

    def close(self) -> None:
        with self._disk.lock_descriptors:
            self.closed = True
            if not self._pins:
                self._close_descriptor()

    def evict(self, may_skip: bool) -> bool:
        """Close the descriptor and return True, unless it is pinned, or `may_skip` and it was used since the last call.

        The caller holds `lock_descriptors`.
        """
        if self._fd >= 0 and (self._pins or (may_skip and self._used)):
            self._used = False
            return False
        self._close_descriptor()
        return True

    @property
    def is_open(self) -> bool:
        return self._fd >= 0

    def attach(self, fd: int) -> None:
        """Give the file a new descriptor after its own was evicted."""
        self._fd = fd

    def _close_descriptor(self) -> None:
        fd, self._fd = self._fd, -1
        if fd >= 0:
            os.close(fd)
            self._disk.open_files -= 1


def _write_all(fd: int, data: Buffer, offset: int) -> None:
    written = 0
    while written < len(data):
        written += os.pwrite(fd, memoryview(data)[written:], offset + written)


def _pwritev(fd: int, buffers: Sequence[Buffer], offset: int) -> int:
    if _HAS_PWRITEV and len(buffers) <= _MAX_VECTOR:
        return os.pwritev(fd, buffers, offset)
    return os.pwrite(fd, b"".join(buffers), offset)


class _OsLock:
    """A lock file that this process holds with `flock`."""

    __slots__ = ("_fd",)

    def __init__(self, fd: int) -> None:
        self._fd = fd

    def release(self) -> None:
        fd, self._fd = self._fd, -1
        if fd >= 0:
            os.close(fd)


class OsDisk:
    """The real file system behind the `Disk` interface. `open_files` is the number of descriptors in use now.

    It keeps more than its assured files open only with the event loop's `call_later`, to give them back in time."""

    def __init__(
        self,
        max_open_files: int = DEFAULT_MAX_OPEN_FILES,
        call_later: Callable[[float, Callable[[], None]], object] | None = None,
    ) -> None:
        self._budget = FileBudget(max_open_files, may_grow=call_later is not None)
        self._call_later = call_later
        self._is_watching = False
        self.open_files = 0
        self.lock_descriptors = threading.Lock()
        self._order: deque[OsFile] = deque()
        self._probes: dict[int, page_cache.Probe] = {}  # by device number
        self.reserves = Reserves()

    def open(self, path: str, *, create: bool = False) -> OsFile:
        try:
            fd = self._open_descriptor(path, os.O_RDWR | os.O_CLOEXEC | (os.O_CREAT if create else 0))
            size = os.fstat(fd).st_size
        except OSError as error:
            raise _translate(path, error) from error
        file = OsFile(self, path, fd, size)
        order = self._order
        order.append(file)
        if len(order) > 2 * self.open_files + 64:  # drop closed files from the queue
            self._order = deque(other for other in order if other.is_open)
        return file

    def reopen(self, file: OsFile) -> int:
        """Open a new descriptor for a file whose descriptor was evicted."""
        assert not file.closed, f"{file.path} is used after close"
        try:
            fd = self._open_descriptor(file.path, os.O_RDWR | os.O_CLOEXEC)
        except OSError as error:
            raise _translate(file.path, error) from error
        file.attach(fd)
        self._order.append(file)
        return fd

    def _open_descriptor(self, path: str, flags: int) -> int:
        budget = self._budget
        if self.open_files >= budget.allowed:
            budget.try_to_grow(self.open_files)
            self._evict(budget.allowed)
        try:
            fd = self.reserves.call(path, os.open, path, flags, 0o600)
        except OSError as error:
            if error.errno != errno.EMFILE:
                raise
            self._evict(_FEW)
            fd = open_file(path, flags)
        with self.lock_descriptors:
            self.open_files += 1
        if self.open_files > budget.assured:
            self._evict_if_crowded(fd)
            self._watch()
        return fd

    def close_spare_files(self) -> None:
        if self.open_files > self._budget.assured:
            self._evict_if_crowded(lowest_free())

    def _evict_if_crowded(self, new_descriptor: int) -> None:
        budget = self._budget
        if new_descriptor >= budget.crowded_from:
            budget.recount(self.open_files)
            self._evict(budget.allowed + 1)

    def _watch(self) -> None:
        if self._call_later is not None and not self._is_watching:
            self._is_watching = True
            self._call_later(_WATCH_S, self._check_crowding)

    def _check_crowding(self) -> None:
        self._is_watching = False
        self.close_spare_files()
        if self.open_files > self._budget.assured:
            self._watch()

    def _evict(self, limit: int) -> None:
        """Close descriptors until fewer than `limit` are open. Gives up after two passes, as syncs may hold some."""
        order = self._order
        with self.lock_descriptors:
            looked, most = 0, 2 * len(order)
            while self.open_files >= limit and looked < most and order:
                file = order.popleft()
                if not file.evict(looked < _CHANCES):
                    order.append(file)
                looked += 1

    def read(self, path: str) -> bytes:
        try:
            with open(path, "rb", opener=open_file) as file:
                return file.read()
        except OSError as error:
            raise _translate(path, error) from error

    def probe_for(self, fd: int, path: str) -> page_cache.Probe:
        """Return the probe of the page cache for an open file's file system. Raises OSError."""
        device = os.fstat(fd).st_dev
        if device not in self._probes:
            self._probes[device] = page_cache.choose_probe(fd, path)
        return self._probes[device]

    def warm(self, path: str, offset: int, length: int) -> None:
        try:
            page_cache.fill(path, offset, length)
        except OSError as error:
            raise _translate(path, error) from error

    def worker(self, name: str, post: Post) -> ThreadWorker:
        return ThreadWorker(name, post)

    def stat(self, path: str) -> FileStat:
        try:
            found = os.stat(path)
        except OSError as error:
            raise _translate(path, error) from error
        return FileStat(found.st_size, found.st_mtime_ns // 1_000_000)

    def exists(self, path: str) -> bool:
        try:
            os.stat(path)
        except (FileNotFoundError, NotADirectoryError):
            return False
        except OSError as error:
            raise _translate(path, error) from error
        return True

    def listdir(self, path: str) -> list[str]:
        try:
            return os.listdir(path)
        except OSError as error:
            raise _translate(path, error) from error

    def scandir(self, path: str) -> Iterator[str]:
        try:
            with os.scandir(path) as entries:
                yield from (entry.name for entry in entries)
        except OSError as error:
            raise _translate(path, error) from error

    def makedirs(self, path: str) -> None:
        try:
            self.reserves.call(path, lambda: os.makedirs(path, 0o700, exist_ok=True))
        except OSError as error:
            raise _translate(path, error) from error

    def make_private(self, path: str) -> bool:
        try:
            mode = os.stat(path).st_mode
            if mode & 0o077:
                os.chmod(path, mode & ~0o077)
        except OSError as error:
            # It is another user's, or its file system has no modes.
            if error.errno not in (errno.EPERM, errno.ENOTSUP):
                raise _translate(path, error) from error
            return False
        return True

    def rename(self, old: str, new: str) -> None:
        try:
            self.reserves.call(new, os.replace, old, new)
        except OSError as error:
            raise _translate(old, error) from error

    def remove(self, path: str) -> None:
        try:
            os.unlink(path)
        except FileNotFoundError:
            return
        except OSError as error:
            raise _translate(path, error) from error

    def remove_tree(self, path: str) -> None:
        import shutil  # brings in the archive modules, which start-up does not need

        try:
            shutil.rmtree(path)
        except FileNotFoundError:
            return
        except OSError as error:
            raise _translate(path, error) from error

    def sync_volume(self, path: str) -> bool:
        """Call Linux's syncfs(2), which reports failed writebacks since 5.8. Returns False on other systems."""
        if sys.platform != "linux":
            return False
        syncfs = getattr(ctypes.CDLL(None, use_errno=True), "syncfs", None)
        if syncfs is None:
            return False
        try:
            fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        except OSError as error:
            raise _translate(path, error) from error
        try:
            if syncfs(fd) != 0:
                raise DiskSyncError(path, os.strerror(ctypes.get_errno()))
        finally:
            os.close(fd)
        return True

    def sync_dir(self, path: str) -> None:
        _sync_path(path, os.O_RDONLY, partial(sync_descriptor, data_only=False))

    def sync_file(self, path: str) -> None:
        _sync_path(path, os.O_RDWR, sync_descriptor)

    def boot_id(self) -> str:
        return boot_of_system()

    def lock(self, path: str) -> _OsLock:
        """Take an advisory lock, which ends with the process, however that ends."""
        try:
            fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
        except OSError as error:
            raise _translate(path, error) from error
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            os.close(fd)
            raise DiskLockedError(path, "held by another process") from error
        except OSError as error:
            os.close(fd)
            raise _translate(path, error) from error
        return _OsLock(fd)

    def keep_reserve(self, directory: str, size: int) -> bool:
        return self.reserves.keep(directory, size)

    @property
    def is_short(self) -> bool:
        return self.reserves.is_short

    def space(self, path: str) -> tuple[int, int]:
        try:
            found = os.statvfs(path)
        except OSError as error:
            raise _translate(path, error) from error
        return found.f_blocks * found.f_frsize, found.f_bavail * found.f_frsize
