"""The machine's wall clock, and a monotonic clock that also counts while the machine is suspended.

State machines take `now_ms` as an argument, and their callers read these clocks. Timers use the event loop's time,
which on Linux stands still during a suspend.
"""

from __future__ import annotations

import time
from typing import Final

ELAPSED: Final[int | None] = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))
"""The clock that counts a suspend: CLOCK_BOOTTIME, or on macOS CLOCK_MONOTONIC. On Windows `time.monotonic` does."""


def wall_ms() -> int:
    return time.time_ns() // 1_000_000


def elapsed_ms() -> int:
    """Monotonic milliseconds that, unlike `time.monotonic`, include the time in which the machine was suspended."""
    if ELAPSED is None:
        return time.monotonic_ns() // 1_000_000
    return time.clock_gettime_ns(ELAPSED) // 1_000_000
