"""A saga without a central runner: services react to events with events.

When: there are few steps, in services that should not know each other. Each service defines its reaction to an event,
and how it compensates its work when a later step fails. If one place must see the progress, or there are many steps,
see `saga`.

How: the events of a saga are records in one topic with the saga id as their key, so each partition has them in order. A
`Participant` is a service with a name, which is its consumer group. For each event type that it handles, a `Reaction`
returns the events that follow. If it raises, it is retried (`retry`; not after `Reject`). Then the `failure` event is
published, to which other services react with compensations. Without a `failure` event the participant stops.

A reaction whose events cannot be published (no JSON, too large) has done its work, so it is not retried. The
participant logs the error, publishes the `failure` event if there is one, and continues.

    headers  event_type; event_id: "<id of the cause>/<service>/<number>", the same at every repetition;
             cause_id: the event that this one follows from
    value    JSON

Guaranteed: every reaction runs at least once. The events that it returns are published before its own event is
acknowledged. A participant handles the events of a saga in order. It skips events with an id that it has handled, as
long as its process remembers the id (the last 100,000 of a day).

Not guaranteed: that a reaction runs once: make its effect idempotent by `event.event_id`. That a saga ends: no
component watches it. While a reaction is retried, the other sagas of its partition wait.

    async def reserve(event: SagaEvent) -> list[tuple[str, Any]]:
        await stock.reserve(event.event_id, event.data["item"])
        return [("stock.reserved", event.data)]

    async def release(event: SagaEvent) -> None:
        await stock.release(event.saga_id)

    warehouse = Participant("localhost:50051", "warehouse", "orders.events", {
        "order.placed": Reaction(reserve, failure="stock.refused"),
        "payment.refused": Reaction(release),
    })
    await warehouse.run()
"""

from __future__ import annotations

import asyncio
import json
import logging
import uuid
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass
from random import Random
from typing import Any, Final, NamedTuple, TypeAlias

from odradek.client.errors import RecordTooLargeError
from odradek.client.patterns.argument_checks import check_function, check_like, check_name, check_topic
from odradek.client.patterns.clock import Clock, clock_of, sleep_unless
from odradek.client.patterns.dedup_window import DedupWindow
from odradek.client.patterns.header_fields import field, text_of
from odradek.client.patterns.log_access import Log, Writer, log_of
from odradek.client.patterns.plain_json import plain_json
from odradek.client.patterns.retry_policy import RetryPolicy, policy_of
from odradek.client.patterns.runs import ServiceRuns
from odradek.client.patterns.worker.handlers import HandlerRunner, error_text, from_any_handler
from odradek.client.patterns.worker.worker_lane import WorkerLane
from odradek.client.records import ConsumerRecord
from odradek.client.serializers import json_deserializer

EVENT_TYPE: Final = "event_type"
EVENT_ID: Final = "event_id"
CAUSE_ID: Final = "cause_id"

log = logging.getLogger(__name__)


class SagaEvent(NamedTuple):
    """An event of a choreographed saga: a workflow in which services react to each other's events. `cause_id` is the id
    of the event that led to this event, or "" for the workflow's first event."""

    type: str
    saga_id: str
    data: Any
    event_id: str
    cause_id: str = ""


Emitted: TypeAlias = Iterable[tuple[str, Any]]
"""What a reaction returns: the type and data of each event to publish next."""
React: TypeAlias = Callable[[SagaEvent], Awaitable[Emitted | None] | Emitted | None]


@dataclass(frozen=True, slots=True)
class Reaction:
    """Says how a `Participant` handles one type of event."""

    #: A function that takes a `SagaEvent`, and returns None or a list of (type, data) pairs to publish as events.
    react: React
    #: The type of event to publish if `react` fails at every attempt. That event's data is a dict with the error text
    #: under "error", and the data of the event that could not be handled under "cause".
    failure: str | None = None

    def __post_init__(self) -> None:
        check_function("react", self.react, "the event")
        if self.failure is not None:
            check_name("failure, the type of an event,", self.failure)


def event_of(record: ConsumerRecord) -> SagaEvent | None:
    """Parse a record as a saga event; None if it is not one."""
    kind, event_id = text_of(record.headers, EVENT_TYPE), text_of(record.headers, EVENT_ID)
    if kind is None or event_id is None or record.key is None:
        return None
    try:
        data = json_deserializer(record.value or b"null")
    except ValueError:
        return None
    cause_id = text_of(record.headers, CAUSE_ID) or ""
    return SagaEvent(kind, record.key.decode(errors="replace"), data, event_id, cause_id)


def follow_ups(cause: SagaEvent, service: str, emitted: Emitted) -> list[SagaEvent]:
    """Build the events that a service emits for `cause`. Their ids are the same when the reaction is repeated."""
    return [
        SagaEvent(kind, cause.saga_id, data, f"{cause.event_id}/{service}/{number}", cause.event_id)
        for number, (kind, data) in enumerate(emitted)
    ]


async def emit(
    writer: Writer, topic: str, kind: str, saga_id: str, data: Any = None, *, event_id: str | None = None
) -> SagaEvent:
    """Publish the first event, of type `kind`, of a workflow in which `Participant` services react to each other's
    events. `writer` is a `Producer`.

    Pass a fixed `event_id` if you may repeat the call, so that participants recognize the duplicate."""
    event = SagaEvent(
        check_name("kind", kind), check_name("saga_id", saga_id), data, event_id or uuid.uuid4().hex
    )
    await _publish(writer, topic, event)
    return event


async def _publish(writer: Writer, topic: str, event: SagaEvent) -> None:
    headers = [
        field(EVENT_TYPE, event.type),
        field(EVENT_ID, event.event_id),
        field(CAUSE_ID, event.cause_id),
    ]
    await writer.publish(topic, plain_json(event.data, "an event"), event.saga_id.encode(), headers=headers)


class Participant:
    """Runs one service of a choreographed saga: a workflow in which services react to each other's events.

    * `servers`: gRPC addresses or a `Cluster`.
    * `name`: the name of the service, which is also its consumer group.
    * `topic`: the topic that all participants share.
    * `reactions`: a dict from event types to `Reaction` objects. The participant ignores other events.
    * `retry`: the `RetryPolicy` for a reaction that raises an exception. Other events wait during the retries.
    * `clock`: a replacement for the system clock, for tests.

    A reaction can run twice after a crash, so save `event.event_id` with your work, and skip ids that you have already
    saved. The attribute `skipped_count` counts the duplicated events that the participant recognized.
    """

    skipped_count: int

    def __init__(
        self,
        servers: str | Log,
        name: str,
        topic: str,
        reactions: Mapping[str, Reaction],
        *,
        retry: RetryPolicy | None = None,
        clock: Clock | None = None,
    ) -> None:
        self._log = log_of(servers)
        self._name = check_name("name", name)
        self._topic = check_topic("topic", topic)
        try:
            self._reactions = dict(reactions)
        except (TypeError, ValueError):
            raise TypeError('reactions must be a dict such as {"order.placed": Reaction(reserve)}') from None
        for kind, reaction in self._reactions.items():
            check_name("the type of an event in reactions", kind)
            check_like(f"reactions[{kind!r}]", reaction, "Reaction(function)", "react", "failure")
        self._retry = policy_of("retry", retry)
        self._clock = clock_of(clock)
        self._random = Random()
        self._runs = ServiceRuns(self._log, self._prepare)
        self._prepare()

    def _prepare(self) -> None:
        self._runner = HandlerRunner(1)
        self._seen = DedupWindow()
        self._stopping = asyncio.Event()
        self._writer: Writer | None = None
        self._lane = WorkerLane(
            self._log, self._on_record, 1, {"topics": (self._topic,), "group_id": self._name}
        )
        self.skipped_count = 0

    async def run(self) -> None:
        """React to events until you call `stop`.

        If a reaction fails at every attempt, the participant publishes the event that `Reaction.failure` names. If
        `failure` is None, `run` raises the reaction's error instead."""
        await self._runs.run(self._work)

    async def _work(self) -> None:
        async with self._log.writer() as self._writer:
            await self._lane.run()

    async def ready(self) -> None:
        """Wait until the participant is receiving events, or has stopped."""
        await self._runs.before_ready()
        await self._lane.ready()

    @from_any_handler
    def stop(self) -> None:
        """Take no new events. `run` returns when the running reaction has finished."""
        self._runs.before_stop()
        self._stopping.set()
        self._lane.stop()

    async def _on_record(self, record: ConsumerRecord) -> bool:
        event = event_of(record)
        reaction = None if event is None else self._reactions.get(event.type)
        if event is None or reaction is None:
            return True
        event_id = event.event_id.encode()
        if self._seen.contains(event_id, self._clock.now_ms()):
            self.skipped_count += 1
            return True
        emitted = await self._react(event, reaction)
        if emitted is None:
            return False
        await self._emit(event, reaction, emitted)
        self._seen.add(event_id, self._clock.now_ms())
        return True

    async def _emit(self, cause: SagaEvent, reaction: Reaction, emitted: Emitted) -> None:
        assert self._writer is not None
        try:
            events = follow_ups(cause, self._name, emitted)
            json.dumps([event.data for event in events])  # all are checked before the first is published
            for event in events:
                await _publish(self._writer, self._topic, event)
        except (TypeError, ValueError, RecursionError, RecordTooLargeError) as error:
            text = f"the result is not a list of (type, JSON data) that fit into records: {error_text(error)}"
            log.error(
                "the reaction to %s of %s failed, and is not retried: %s", cause.type, cause.saga_id, text
            )
            if reaction.failure is not None:
                # The failure event needs a distinct id: some of the reaction's events may have been published.
                (failure,) = follow_ups(
                    cause, f"{self._name}/failure", [_failure(reaction.failure, cause, text)]
                )
                await _publish(self._writer, self._topic, failure)

    async def _react(self, event: SagaEvent, reaction: Reaction) -> Emitted | None:
        """Run a reaction with retries, and return its events; None if the participant was stopped during a backoff."""
        attempts = 0
        while True:
            try:
                return await self._runner.call(reaction.react, event) or ()
            except Exception as error:  # whatever a reaction raises is a failed attempt
                attempts += 1
                work = f"the reaction to {event.type} of {event.saga_id}"
                delay_ms = self._retry.on_failure(work, attempts, error, self._random)
                if delay_ms is None:
                    if reaction.failure is None:
                        raise
                    return [_failure(reaction.failure, event, error_text(error))]
            if not await sleep_unless(self._stopping, self._clock, self._clock.now_ms() + delay_ms):
                return None


def _failure(kind: str, cause: SagaEvent, text: str) -> tuple[str, Any]:
    return kind, {"error": text, "cause": cause.data}
