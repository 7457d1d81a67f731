"""Exports the spans that the SDK holds back, for a process that may end without running `atexit`."""

from __future__ import annotations

import threading

from opentelemetry import trace

_running = threading.Lock()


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
