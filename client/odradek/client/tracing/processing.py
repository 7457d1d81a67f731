"""The span of one attempt at a record. The record's creation context is its parent, and also its link."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from opentelemetry import context, trace

from odradek.client.records import ConsumerRecord, QueueMessage
from odradek.client.tracing import spans


@contextmanager
def processing(
    record: ConsumerRecord[Any, Any] | QueueMessage[Any, Any], group: str | None
) -> Iterator[trace.Span]:
    """Make a new span and the record's baggage current in a block."""
    attributes = spans.attributes_of("process", record.topic)
    attributes[spans.PARTITION_ID] = str(record.partition)
    attributes[spans.MESSAGE_ID] = record.message_id
    if group:
        attributes["messaging.consumer.group.name"] = group
    parent = spans.extracted(record.headers, context.get_current())
    origin = spans.span_context_in(parent)
    ambient = spans.span_context_in(None)
    linked = () if origin == ambient else (origin, ambient)
    links = [trace.Link(one) for one in linked if one.is_valid]
    name = f"process {record.topic}"
    span = spans.tracer().start_span(name, parent, trace.SpanKind.CONSUMER, attributes, links)
    token = context.attach(trace.set_span_in_context(span, parent))
    try:
        yield span
    except GeneratorExit:  # the block is in a generator whose reader has left
        raise
    except BaseException as error:
        spans.note_error(span, error)
        raise
    finally:
        context.detach(token)
        span.end()
