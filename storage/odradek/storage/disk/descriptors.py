"""Manages the process's limit of open files, and reserves a few file descriptors for the disk.

If connections used up all descriptors, written data could not be synced. So the soft limit stays `RESERVED` below the
hard limit, and only `open_file` raises it, for the duration of its call.

A listener refuses connections while a few descriptors are still free (`refusal`), because libuv closes a connection
that it accepts without one, and the node could not log why.
"""

from __future__ import annotations

import errno
import os
import threading
import time
from contextlib import suppress
from typing import Final

from odradek.common.clock import monotonic
from odradek.common.windows import IS_WINDOWS

if not IS_WINDOWS:  # the test broker there calls only `refusal`
    import resource

RESERVED: Final = 64
_UNLIMITED: Final = 10_240
"""The number of open files that macOS allows when it reports no limit."""
_SCARCE: Final = 16
_PATIENCE_S: Final = 5.0
_RETRY_S: Final = 0.01

OUT_OF_DESCRIPTORS: Final = frozenset({errno.EMFILE, errno.ENFILE})

_lock = threading.Lock()


def raise_limit() -> int:
    """Raise the soft limit of open files to a little below the hard limit, and return it."""
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    highest = _UNLIMITED if hard == resource.RLIM_INFINITY else hard
    wanted = highest - min(RESERVED, highest // 4)
    resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
    return wanted


def limit() -> int:
    """How many files this process may open now."""
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def count() -> int:
    """How many descriptors this process has open. 0 if that is unknown, as when none is left to list them with."""
    with suppress(OSError):
        if size := os.stat("/proc/self/fd").st_size:  # since Linux 6.2, without a listing
            return size
    try:
        return len(os.listdir("/dev/fd"))
    except OSError:
        return 0


def lowest_free() -> int:
    """The number that a new descriptor would get, or the limit if none is left."""
    try:
        descriptor = os.open(os.devnull, os.O_RDONLY)
    except OSError:
        return limit()
    os.close(descriptor)
    return descriptor


def refusal(newest: int) -> str | None:
    """Return an error text if a connection just accepted as descriptor `newest` is too near the limit, else None."""
    if IS_WINDOWS:  # its sockets are no descriptors, and have no such limit
        return None
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if newest < soft - _SCARCE or lowest_free() < soft - _SCARCE:  # files may have given way since
        return None
    return (
        f"too many open files: the limit is {hard} (ulimit -Hn), and the last ones are reserved for the data"
    )


def open_file(path: str, flags: int) -> int:
    """Call `os.open`, and use the reserve if no other descriptor is left. Safe in any thread. Raises OSError."""
    try:
        return os.open(path, flags, 0o600)
    except OSError as error:
        if error.errno != errno.EMFILE:
            raise
    with _lock:
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        try:
            return os.open(path, flags, 0o600)
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def open_to_sync(path: str, flags: int) -> int:
    """Open a file to sync it, waiting up to 5 s for a free descriptor: the delay loses no data. Raises OSError."""
    deadline = monotonic() + _PATIENCE_S
    while True:
        try:
            return open_file(path, flags)
        except OSError as error:
            if error.errno not in OUT_OF_DESCRIPTORS or monotonic() > deadline:
                raise
        time.sleep(_RETRY_S)
