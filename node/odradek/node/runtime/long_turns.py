"""Counts and logs each iteration ("turn") of the event loop that takes more than 100 ms, with its cause.

A periodic timer runs on the loop. While it is overdue, a thread samples the loop's stack, and finds the request being
served in the local variables. So requests need no instrumentation. The thread also logs a turn that does not end, as
when a write blocks on a frozen file system."""

from __future__ import annotations

import asyncio
import logging
import sys
import threading
from collections import Counter
from time import thread_time
from traceback import walk_stack
from types import FrameType
from typing import Any, Final, NamedTuple

from odradek.common.clock import monotonic
from odradek.node.runtime.pace import Pace
from odradek.proto.kafka.api import APIS
from odradek.proto.kafka.schema import Message

LONG_TURN_S: Final = 0.1
TICK_S: Final = 0.02
"""The period of the timer that detects a blocked event loop. Measured durations can be too long by this much. An
idle node runs it less often (`pace`), so the turn that ends a quiet time can be measured up to 80 ms too short."""
_SAMPLED_FROM_S: Final = 0.06
_BLOCKED_SAMPLES: Final = 250
"""Five seconds or more. Counted in samples, so that a paused process is not taken for a blocked one."""
_PLUMBING: Final = (
    "odradek.node.cli",
    "odradek.common.slices",
    "odradek.node.runtime.deadline_timer",
    __name__,
)
_FUNCTIONS_SHOWN: Final = 4

log = logging.getLogger(__name__)

COUNTS: Final[Counter[str]] = Counter()
"""The number of event-loop iterations above 100 ms in this process, by the API or function that caused them."""


class Cause(NamedTuple):
    """What was running while the event loop was blocked: a label for the metric, and details for the log."""

    name: str
    """A Kafka API, a gRPC method, or the function that does the node's own work. Clients cannot choose it."""
    detail: str


_UNKNOWN: Final = Cause("unknown", " (a library ran, or the process was paused or waited for a core)")


class LongTurns:
    """A context manager that logs and counts event-loop iterations above 100 ms. Enter it on the loop's thread."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._samples: Counter[Cause] = Counter()
        self._ended = threading.Event()
        self._pace = Pace(loop)

    def __enter__(self) -> None:
        self._ticked_s, self._cpu_s = monotonic(), thread_time()
        self._tick()
        threading.Thread(
            target=self._sample, args=(threading.get_ident(),), name="long-turns", daemon=True
        ).start()

    def __exit__(self, *_: object) -> None:
        self._timer.cancel()
        self._ended.set()

    def _tick(self) -> None:
        now_s, cpu_s = monotonic(), thread_time()
        delay_s = self._pace.delay_s(TICK_S)
        took_s, self._ticked_s = now_s - self._ticked_s, now_s + delay_s - TICK_S
        if took_s > LONG_TURN_S:
            samples = dict(self._samples) or {_UNKNOWN: 1}
            cause = max(samples, key=samples.__getitem__)
            COUNTS[cause.name] += 1
            text = "a turn of the event loop took %d ms (%d ms of CPU): %s%s"
            log.warning(text, took_s * 1000, (cpu_s - self._cpu_s) * 1000, *cause)
        self._cpu_s = cpu_s
        self._samples.clear()
        self._timer = self._loop.call_later(delay_s, self._tick)

    def _sample(self, thread: int) -> None:
        while not self._ended.wait(max(TICK_S, self._ticked_s + _SAMPLED_FROM_S - monotonic())):
            if monotonic() >= self._ticked_s + _SAMPLED_FROM_S:
                cause = cause_of(sys._current_frames()[thread])
                self._samples[cause] += 1
                if self._samples[cause] == _BLOCKED_SAMPLES:
                    text = "the event loop has been blocked for %d s, perhaps by a disk that hangs: %s%s"
                    log.error(text, monotonic() - self._ticked_s, *cause)


def cause_of(innermost: FrameType) -> Cause:
    """Find which request and client a Python stack is serving, from its frames' local variables and `self`."""
    name = client = ""
    functions = []
    for frame, _ in walk_stack(innermost):
        module = frame.f_globals.get("__name__", "")
        if not module.startswith("odradek.") or module in _PLUMBING:
            continue
        functions.append(f"{module.rpartition('.')[2]}.{frame.f_code.co_qualname}")
        variables: Any = frame.f_locals
        request, route, method, context = (
            variables.get(known, getattr(variables.get("self"), known, None))
            for known in ("request", "route", "method", "context")
        )
        # Outer frames win: they have the request that the client sent.
        if hasattr(route, "api") and hasattr(route, "context"):
            name, context = APIS[route.api.key].name, route.context
        elif isinstance(request, Message):
            name = type(request).__name__.removesuffix("Request")
        elif hasattr(method, "bytes_max"):
            name = f"gRPC {method.name}"
        if hasattr(context, "client_host"):
            client = f" of client {context.client_id!r:.100} at {context.client_host}"
    if not functions:
        return _UNKNOWN
    return Cause(name or functions[-1], f"{client}, in {' < '.join(functions[:_FUNCTIONS_SHOWN])}")
