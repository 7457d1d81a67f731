"""Traces of OpenTelemetry, by its semantic conventions for messaging. Guide: docs/use/tracing.md.

This module has the switch, and is all that a program without traces imports. The others import OpenTelemetry's API:
`sending` has the span of a send, `processing` that of an attempt, and `spans` what they share. `flushing` exports
spans early.
"""

from __future__ import annotations

import os
import sys
from contextlib import AbstractContextManager, nullcontext
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from odradek.client.records import ConsumerRecord, QueueMessage

API: Final = "opentelemetry.trace"
"""Tracing is off until the program has imported this module. A send checks that inline, to spare a call."""


class TraceHeader(NamedTuple):
    """A header that tracing has added. The producer drops it from a record that would be too large with it."""

    name: str
    value: bytes


def is_on() -> bool:
    """Return whether the program has set a tracer provider, and has not turned Odradek's spans off."""
    # The private variable is only a shortcut: without a provider, `get_tracer_provider` searches the environment.
    if API not in sys.modules or getattr(sys.modules[API], "_TRACER_PROVIDER", True) is None:
        return False
    from opentelemetry import context, trace

    # The SDK sets this key while it exports, so that an exporter's own sends make no further spans.
    is_suppressed = context.get_value(context._SUPPRESS_INSTRUMENTATION_KEY)
    return not is_suppressed and _is_enabled(trace.get_tracer_provider())


@lru_cache(1)
def _is_enabled(provider: object) -> bool:
    from opentelemetry import trace

    if isinstance(provider, trace.ProxyTracerProvider | trace.NoOpTracerProvider):
        return False
    if os.environ.get("OTEL_SDK_DISABLED", "").strip().lower() == "true":
        return False
    disabled = os.environ.get("OTEL_PYTHON_DISABLED_INSTRUMENTATIONS", "").split(",")
    return {"odradek", "*"}.isdisjoint(name.strip() for name in disabled)


def process_span(
    record: ConsumerRecord[Any, Any] | QueueMessage[Any, Any],
    group: str | None = None,
    attempt: int | None = None,
) -> AbstractContextManager[object]:
    """Trace a `with` block as the processing of a record, in the OpenTelemetry trace of the record's publisher.

    Use it in a loop over a `Consumer` or `QueueConsumer`. `group` (the name of the consumer group or queue) and
    `attempt` (a number from 1) become attributes of the span. An exception marks the span as failed, and passes on.
    The function does nothing while tracing is off."""
    if not is_on():
        return nullcontext()
    from odradek.client.tracing.processing import ProcessSpan

    return ProcessSpan(record, group, attempt)


def span_if_lost(record: ConsumerRecord, group: str | None, attempt: int) -> AbstractContextManager[object]:
    """Record a failed attempt if a block raises: the child that has its span has died, or never gets the job."""
    if not is_on():
        return nullcontext()
    from odradek.client.tracing.processing import LostSpan

    return LostSpan(record, group, attempt)


def note_error(error: BaseException) -> None:
    """Mark the span of the surrounding `process_span` as failed, for an error that is caught inside its block."""
    if is_on():
        from opentelemetry import trace

        from odradek.client.tracing import spans

        spans.note_error(trace.get_current_span(), error)


def flush(wait_s: float) -> None:
    """Export the finished spans now, and wait for that for at most `wait_s`."""
    if is_on():
        from odradek.client.tracing import flushing

        flushing.flush(wait_s)


def flush_after_job() -> None:
    """Export the finished spans now, unless that would slow a busy handler process down."""
    if is_on():
        from odradek.client.tracing import flushing

        flushing.flush_after_job()
