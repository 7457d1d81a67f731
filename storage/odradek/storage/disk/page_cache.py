"""Tests whether a range of a file is in the operating system's page cache, and reads a range into it.

`preadv2` with RWF_NOWAIT (Linux 4.14) returns the bytes before the first page that is missing, or fails with EAGAIN.
Linux 5.9 and 5.10 may return 0 instead. So the caller asks only for bytes that exist, and every short read is a miss.
The call goes straight to the C library. The Pythons of conda-forge and uv are built against one that lacks it, so
their `os.preadv` refuses every flag.

Single bytes are probed. Reading the whole range this way needs a zeroed buffer, which makes a cached read of 1 MiB a
quarter slower. A page missing between two probes makes the read block, but logs are evicted in long runs, so that is
rare.

Some file systems refuse the flag, such as tmpfs and overlayfs. There `mincore` answers, at three system calls for one.
Reads block on a file system that does not use the page cache, and on other systems than Linux.

Source: readv(2), mincore(2).
"""

from __future__ import annotations

import ctypes
import errno
import logging
import mmap
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Final

log = logging.getLogger(__name__)

Probe = Callable[[int, int, int], bool]
"""Says whether a non-empty range (descriptor, offset, length) is all in the page cache. Raises OSError."""

_RWF_NOWAIT: Final = 8
_PROBE_EVERY_BYTES: Final = 256 * 1024
_MAP_FAILED: Final = ctypes.c_void_p(-1).value

_libc: Final = ctypes.CDLL(None, use_errno=True) if sys.platform == "linux" else None
_byte: Final = ctypes.create_string_buffer(1)
_one_byte_vector: Final = (ctypes.c_size_t * 2)(ctypes.addressof(_byte), 1)  # a `struct iovec`


def choose_probe(fd: int, path: str) -> Probe:
    """Return the best probe for the file system of a file that is not empty. It may wait for one page of that file."""
    last = os.fstat(fd).st_size - 1
    if hasattr(_libc, "preadv2"):
        with suppress(OSError):
            _is_readable_at_once(fd, last, 1)
            return _is_readable_at_once
    if _libc is not None:
        os.pread(fd, 1, last)
        with suppress(OSError):
            if _is_resident(fd, last, 1):
                return _is_resident
    log.info(
        "%s: this system does not tell what is in its page cache, so reads may delay other clients", path
    )
    return _is_assumed_cached


def _is_readable_at_once(fd: int, offset: int, length: int) -> bool:
    last = offset + length - 1
    while offset // mmap.PAGESIZE < last // mmap.PAGESIZE:
        if not _reads_byte(fd, offset):
            return False
        offset += _PROBE_EVERY_BYTES
    return _reads_byte(fd, last)


def _reads_byte(fd: int, offset: int) -> bool:
    assert _libc is not None, sys.platform
    count: int = _libc.preadv2(fd, _one_byte_vector, 1, ctypes.c_long(offset), _RWF_NOWAIT)
    if count < 0 and ctypes.get_errno() != errno.EAGAIN:
        raise _last_error()
    return count > 0


def _is_resident(fd: int, offset: int, length: int) -> bool:
    """Map the range without touching it, and ask for its pages. Python's `mmap` does not give the address."""
    assert _libc is not None, sys.platform
    start = offset - offset % mmap.PAGESIZE
    size = ctypes.c_size_t(offset + length - start)
    pages = ctypes.create_string_buffer((size.value + mmap.PAGESIZE - 1) // mmap.PAGESIZE)
    _libc.mmap.restype = ctypes.c_void_p
    address = ctypes.c_void_p(
        _libc.mmap(None, size, mmap.PROT_READ, mmap.MAP_SHARED, fd, ctypes.c_long(start))
    )
    if address.value == _MAP_FAILED:
        raise _last_error()
    try:
        if _libc.mincore(address, size, pages) < 0:
            raise _last_error()
    finally:
        _libc.munmap(address, size)
    return all(state & 1 for state in set(pages.raw))


def _is_assumed_cached(fd: int, offset: int, length: int) -> bool:
    return True


def _last_error() -> OSError:
    number = ctypes.get_errno()
    return OSError(number, os.strerror(number))


def fill(path: str, offset: int, length: int) -> None:
    """Read a range into the page cache, and block until it is there. Safe in any thread. Raises OSError."""
    # A descriptor of its own: the loop may close the file meanwhile, and another file may get that number.
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        if sys.platform != "linux":
            os.pread(fd, length, offset)
            return
        with open(os.devnull, "wb", buffering=0) as nowhere:  # waits for the pages without copying them
            os.sendfile(nowhere.fileno(), fd, offset, length)
    finally:
        os.close(fd)
