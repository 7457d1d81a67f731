"""What the spans of sends and attempts share: the tracer, the context in a record's headers, and how errors show."""

from __future__ import annotations

import logging
import traceback
from contextlib import suppress
from functools import lru_cache
from typing import Final

from opentelemetry import propagate, trace
from opentelemetry.context import Context
from opentelemetry.util.types import AttributeValue

from odradek.client.errors import OdradekError
from odradek.client.records import Headers, headers_as_text
from odradek.common.version import VERSION
from odradek.proto.amqp.properties import PROPERTIES_HEADER, read_properties
from odradek.proto.amqp.tables import MalformedError, value_of

PARTITION_ID: Final = "messaging.destination.partition.id"
MESSAGE_ID: Final = "messaging.message.id"

log = logging.getLogger(__name__)


def tracer() -> trace.Tracer:
    return _tracer_of(trace.get_tracer_provider())


@lru_cache(1)
def _tracer_of(provider: trace.TracerProvider) -> trace.Tracer:
    return provider.get_tracer("odradek", VERSION)


def attributes_of(operation: str, topic: str) -> dict[str, AttributeValue]:
    """Return the attributes that every span has."""
    return {
        "messaging.system": "odradek",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": topic,
    }


def extracted(headers: Headers, base: Context) -> Context:
    """Return `base` with the span and baggage that the headers carry. Headers that cannot be read add nothing."""
    carrier = _amqp_headers(headers) | headers_as_text(headers)
    try:
        return propagate.extract(carrier, base)
    except Exception as error:  # a propagator may raise for a bad header, which must not fail its message
        log.warning("the trace headers of a record are ignored: a propagator raised %s", type(error).__name__)
        return base


def _amqp_headers(headers: Headers) -> dict[str, str]:
    """Return the text headers of an AMQP message. The topic of an AMQP queue has them only inside its properties."""
    found = {}
    if encoded := dict(headers).get(PROPERTIES_HEADER):
        with suppress(MalformedError):
            _, table = read_properties(encoded)
            found = {name: value_of(field) for name, field in table.items()}
    return {name: value for name, value in found.items() if isinstance(value, str)}


def span_context_in(context: Context | None) -> trace.SpanContext:
    """Return the identity of a context's span, which is invalid if it has none. None is the current context."""
    return trace.get_current_span(context).get_span_context()


def note_error(span: trace.Span, error: BaseException) -> None:
    """Mark a span as failed. The error's message stays out, because it often quotes the payload or a login."""
    kind = type(error)
    name = kind.__qualname__ if kind.__module__ == "builtins" else f"{kind.__module__}.{kind.__qualname__}"
    span.set_status(trace.StatusCode.ERROR)
    span.set_attribute("error.type", error.reason if isinstance(error, OdradekError) else name)
    frames = "".join(traceback.format_tb(error.__traceback__))
    span.add_event("exception", {"exception.type": name, "exception.stacktrace": frames + name})


def end(span: trace.Span, error: BaseException | None) -> None:
    """End a span, as failed if there is an error."""
    if error is not None:
        note_error(span, error)
    try:
        span.end()
    except Exception:  # it runs the program's span processors, whose bugs must fail no message
        log.exception("a span processor failed")
