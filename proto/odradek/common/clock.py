"""The machine's real clocks, which go on while an application's test has frozen or moved the time.

The client and the node read the time only here and from their event loop (`loop_clock`), because both may run in the
process of such a test. State machines take `now_ms` as an argument, and their callers read these clocks.

freezegun replaces the functions of `time` in every module that holds them, and finds them by identity. time-machine
changes the C code behind `time.time`, and before its release 3 also that behind `time.monotonic`.

Both then behave like a broker in another process. The cost is that their event loop keeps the real time too.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from contextlib import suppress
from importlib.machinery import BuiltinImporter
from importlib.util import module_from_spec
from typing import Any, Final

from odradek.common.windows import IS_WINDOWS

ELAPSED: Final[int | None] = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))
"""The clock that counts a suspend: CLOCK_BOOTTIME, or on macOS CLOCK_MONOTONIC. On Windows `time.monotonic` does."""


def copy_of_time() -> Any:
    """Load a private instance of the module `time`. freezegun does not know its functions, even if it is active now."""
    spec = BuiltinImporter.find_spec("time")
    assert spec is not None
    module = module_from_spec(spec)
    BuiltinImporter.exec_module(module)
    return module


_time: Final = copy_of_time()

perf_counter: Final[Callable[[], float]] = _time.perf_counter
perf_counter_ns: Final[Callable[[], int]] = _time.perf_counter_ns
# Except on Windows both names are one clock, and no release of time-machine changes `perf_counter`.
monotonic: Final[Callable[[], float]] = _time.monotonic if IS_WINDOWS else perf_counter
monotonic_ns: Final[Callable[[], int]] = _time.monotonic_ns if IS_WINDOWS else perf_counter_ns


def wall_ms() -> int:
    """Milliseconds since 1970."""
    now_ns: int
    if "time_machine" in sys.modules:
        now_ns = _wall_ns_beside_time_machine()
    elif "freezegun" in sys.modules:
        now_ns = _time.time_ns()
    else:  # a `sitecustomize` may shift the whole process to another date, and gRPC's deadlines follow that
        now_ns = time.time_ns()
    return now_ns // 1_000_000


def elapsed_ms() -> int:
    """Monotonic milliseconds that, unlike `monotonic`, include the time in which the machine was suspended."""
    now_ns: int = monotonic_ns() if ELAPSED is None else _time.clock_gettime_ns(ELAPSED)
    return now_ns // 1_000_000


def _wall_ns_beside_time_machine() -> Any:
    """Read the real time, although another thread may begin or end a travel at any moment."""
    hatch = getattr(sys.modules["time_machine"], "escape_hatch", None)
    if hatch is None:  # the module is still being imported
        return _time.time_ns()
    while True:
        if hatch.is_travelling():
            with suppress(ValueError):  # the travel has just ended
                return hatch.time.time_ns()
        else:
            now_ns = _time.time_ns()
            if not hatch.is_travelling():
                return now_ns
