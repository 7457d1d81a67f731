"""Tunes glibc's allocator for a process whose threads allocate large buffers. Elsewhere the calls do nothing."""

from __future__ import annotations

import sys
from contextlib import suppress
from typing import Final

# From glibc's malloc.h.
_M_TRIM_THRESHOLD: Final = -1
_M_MMAP_THRESHOLD: Final = -3
_M_ARENA_MAX: Final = -8


def share_one_heap() -> None:
    """Make later threads use the main heap. With a heap each, no thread can reuse the free memory of another."""
    _mallopt(_M_ARENA_MAX, 1)


def return_freed(*, buffer_bytes: int, spare_bytes: int) -> None:
    """Return to the system each freed buffer from `buffer_bytes` on, and a heap's free end above `spare_bytes`."""
    _mallopt(_M_MMAP_THRESHOLD, buffer_bytes)
    _mallopt(_M_TRIM_THRESHOLD, spare_bytes)  # the line above fixes it at 128 KiB otherwise


def _mallopt(parameter: int, value: int) -> None:
    if sys.platform == "linux":
        with suppress(ImportError, OSError, AttributeError):  # a Python without ctypes, or another C library
            import ctypes

            ctypes.CDLL(None).mallopt(parameter, value)
