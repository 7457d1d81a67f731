"""Exports the spans that the SDK holds back, for a process that may end without running `atexit`."""

from __future__ import annotations

import threading
from typing import Final

from opentelemetry import trace

from odradek.common.clock import monotonic

_JOB_WAIT_S: Final = 0.025
_SHARE: Final = 0.05
"""The part of its time that a process may spend on waiting for exports between its jobs."""
_BURST_S: Final = 5.0
"""It may wait ahead for the share of so many seconds."""

_running = threading.Lock()
_earned_at = 0.0
"""When the process will have earned the time that it has waited."""


def flush_after_job() -> None:
    """Export the spans of a job, which the next one could lose by crashing the process, unless the process is busy."""
    global _earned_at
    began = monotonic()
    if _earned_at > began + _BURST_S:
        return
    flush(_JOB_WAIT_S)
    _earned_at = max(_earned_at, began) + (monotonic() - began) / _SHARE


def flush(wait_s: float) -> None:
    """Start an export, unless one is running, and wait for at most `wait_s`.

    It has its own thread, because `force_flush` ignores its timeout while an exporter retries."""
    force_flush = getattr(trace.get_tracer_provider(), "force_flush", None)  # only the SDK has it
    if force_flush is None or not _running.acquire(blocking=False):
        return

    def run() -> None:
        try:
            force_flush()
        finally:
            _running.release()

    thread = threading.Thread(target=run, name="odradek spans", daemon=True)
    thread.start()
    thread.join(wait_s)
