"""Tests whether a range of a file is in the operating system's page cache, and reads a range into it.

`preadv2` with RWF_NOWAIT (Linux 4.14) returns the bytes before the first page that is missing, or fails with EAGAIN.
Linux 5.9 and 5.10 may return 0 instead. So the caller asks only for bytes that exist, and every short read is a miss.
macOS has no such flag, and a file system or a sandbox may refuse it. Reads block there.

Single bytes are probed. Reading the whole range this way needs a zeroed buffer, which makes a cached read of 1 MiB a
quarter slower. A page missing between two probes makes the read block, but logs are evicted in long runs, so that is
rare.

Source: readv(2).
"""

from __future__ import annotations

import os
from typing import Final

_NOWAIT: Final[int] = getattr(os, "RWF_NOWAIT", 0)
_PROBE_EVERY_BYTES: Final = 256 * 1024
_PAGE_BYTES: Final = 4096


def is_cached(fd: int, offset: int, length: int) -> bool:
    """Whether a non-empty byte range is all in the page cache. Raises OSError or NotImplementedError if unknown."""
    if not _NOWAIT:
        raise NotImplementedError("RWF_NOWAIT")
    byte, last = (bytearray(1),), offset + length - 1
    try:
        while offset // _PAGE_BYTES < last // _PAGE_BYTES:
            if not os.preadv(fd, byte, offset, _NOWAIT):
                return False
            offset += _PROBE_EVERY_BYTES
        return os.preadv(fd, byte, last, _NOWAIT) > 0
    except BlockingIOError:
        return False


def fill(path: str, offset: int, length: int) -> None:
    """Read a range into the page cache, and block until it is there. Safe in any thread. Raises OSError."""
    # A descriptor of its own: the loop may close the file meanwhile, and another file may get that number.
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        if not _NOWAIT:
            os.pread(fd, length, offset)
            return
        with open(os.devnull, "wb", buffering=0) as nowhere:  # waits for the pages without copying them
            os.sendfile(nowhere.fileno(), fd, offset, length)
    finally:
        os.close(fd)
