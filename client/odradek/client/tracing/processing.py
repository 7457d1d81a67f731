"""The span of one attempt at a record. The record's creation context is its parent, and also its link."""

from __future__ import annotations

import time
from typing import Any

from opentelemetry import context, trace

from odradek.client.records import ConsumerRecord, QueueMessage
from odradek.client.tracing import spans


class ProcessSpan:
    """Makes a new span and the record's baggage current in a `with` block.

    It is no `@contextmanager`, which replaces an exception that is a frozen dataclass by another."""

    def __init__(
        self,
        record: ConsumerRecord[Any, Any] | QueueMessage[Any, Any],
        group: str | None,
        attempt: int | None,
    ) -> None:
        self._record = record
        self._began_ns = time.time_ns()
        self._attributes = spans.attributes_of("process", record.topic)
        self._attributes[spans.PARTITION_ID] = str(record.partition)
        self._attributes[spans.MESSAGE_ID] = record.message_id
        if group:
            self._attributes["messaging.consumer.group.name"] = group
        if attempt is not None:
            self._attributes["messaging.odradek.attempt"] = attempt

    def __enter__(self) -> None:
        parent = spans.extracted(self._record.headers, context.get_current())
        origin = spans.span_context_in(parent)
        ambient = spans.span_context_in(None)
        linked = () if origin == ambient else (origin, ambient)
        self._span = spans.tracer().start_span(
            f"process {self._record.topic}",
            context=parent,
            kind=trace.SpanKind.CONSUMER,
            attributes=self._attributes,
            links=[trace.Link(one) for one in linked if one.is_valid],
            start_time=self._began_ns,
        )
        self._token = context.attach(trace.set_span_in_context(self._span, parent))

    def __exit__(self, kind: object, error: BaseException | None, frames: object) -> None:
        context.detach(self._token)
        spans.end(self._span, None if isinstance(error, GeneratorExit) else error)


class LostSpan(ProcessSpan):
    """Records the span of a `with` block only if the block raises."""

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, frames: object) -> None:
        if error is not None:
            super().__enter__()
            super().__exit__(kind, error, frames)
