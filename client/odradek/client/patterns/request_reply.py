"""Request and reply over topics: send a request to a service, and wait for its answer.

When: the services scale, restart or fall behind, and the callers do not know their addresses. Requests wait in the
topic until a service reads them. If a direct call is possible, prefer it: two writes and two reads are slower than one
gRPC call.

How: a request has the headers `reply_to` (a topic), `reply_partition`, `correlation_id` and `deadline_ms` (since 1970).
Responders with the same `group_id` divide the requests. A requester reads one partition of the reply topic, from the
time when it starts. An error of the handler returns in the headers `error_class` and `error_message`, and the requester
raises it as `RemoteError`. A requester can have any number of requests in progress.

Guaranteed: a request is in the log before `request` waits for the answer. It is handled at least once, unless its
deadline passes first. Each `request` ends with one answer, a RemoteError, or a TimeoutError at its deadline.

Not guaranteed: that the request was not handled after a TimeoutError. That it was handled once: if a responder dies
after its answer, another one handles the request again (see `IdempotentHandler`). Order, with `concurrency` above 1.
The requester drops and counts replies that come late, twice, or for another requester. Deadlines compare the clocks of
two machines.

    async def price(request: ConsumerRecord) -> bytes:
        return str(await prices.of(request.key)).encode()

    responder = Responder("localhost:50051", "prices", "price-service", price, concurrency=20)
    async with running(responder), Requester("localhost:50051", "prices") as requester:
        answer = await requester.request(b"", key=b"apples", timeout_ms=2_000)
        answers = await asyncio.gather(*(requester.request(b"", key=key) for key in keys))
"""

from __future__ import annotations

import asyncio
import logging
import math
import uuid
from collections.abc import Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Self, TypeAlias

from odradek.client import tracing
from odradek.client.errors import (
    ClosedError,
    InvalidRecordError,
    InvalidRequestError,
    RecordTooLargeError,
    UnknownTopicError,
)
from odradek.client.outgoing.record_checks import checked_headers
from odradek.client.patterns.argument_checks import check_function, check_name, check_number, check_topic
from odradek.client.patterns.clock import Clock, clock_of
from odradek.client.patterns.correlation import Arrival, CorrelationTable
from odradek.client.patterns.header_fields import field, number_of, text_of
from odradek.client.patterns.log_access import Log, Reader, Writer, log_of, wait_for_first_node_in_worker
from odradek.client.patterns.runs import ServiceRuns
from odradek.client.patterns.worker.handlers import HandlerRunner, from_any_handler
from odradek.client.patterns.worker.worker_lane import WorkerLane
from odradek.client.records import ConsumerRecord, Header, Headers, HeadersLike, Position
from odradek.client.runtime.timeouts import TimeLimit
from odradek.client.serializers import converter_of, decoder_of, serialized

if TYPE_CHECKING:
    from odradek.client.consumer.consumer import ConsumerSettings

REPLY_TO: Final = "reply_to"
REPLY_PARTITION: Final = "reply_partition"
CORRELATION_ID: Final = "correlation_id"
DEADLINE_MS: Final = "deadline_ms"
ERROR_CLASS: Final = "error_class"
ERROR_MESSAGE: Final = "error_message"
_MESSAGE_CHARACTERS_MAX: Final = 100_000

Handler: TypeAlias = Callable[[ConsumerRecord[Any, Any]], Any]

log = logging.getLogger(__name__)


class RemoteError(Exception):
    """The responder's handler raised an exception. `kind` is the exception's class name, and `message` is its text."""

    def __init__(self, kind: str, message: str) -> None:
        super().__init__(kind, message)
        self.kind = kind
        self.message = message

    def __str__(self) -> str:
        return f"{self.kind}: {self.message}"


@dataclass(slots=True)
class RequesterCounts:
    """Counts a requester's replies: expected ones, late or repeated ones, and those for other requesters."""

    answered: int = 0
    late: int = 0
    unknown: int = 0


class Requester:
    """Sends requests to a `Responder` and waits for the replies. Open it with `async with`.

    * `servers`: gRPC addresses or a `Cluster`.
    * `topic`: the topic for requests.
    * `reply_topic` (`<topic>.replies`): the topic for replies, which the requester creates.
    * `timeout_ms`: how long `request` waits for a reply by default.
    * `key_serializer`, `value_serializer`: functions that convert a request's key and value to bytes.
    * `value_deserializer`: a function that converts a reply to an object. If it fails, `request` raises
      DeserializationError.
    * `clock`: a replacement for the system clock, for tests.

    `counts.answered` counts the replies that arrived in time, and `counts.late` counts late or duplicated replies.
    `counts.unknown` counts the replies that were meant for other requesters that share the reply topic.
    """

    def __init__(
        self,
        servers: str | Log,
        topic: str,
        *,
        reply_topic: str | None = None,
        timeout_ms: int = 30_000,
        key_serializer: Callable[[Any], bytes | str | None] | None = None,
        value_serializer: Callable[[Any], bytes | str | None] | None = None,
        value_deserializer: Callable[[bytes], Any] | None = None,
        clock: Clock | None = None,
    ) -> None:
        self._of_key = converter_of({"key_serializer": key_serializer}, "key_serializer")
        self._of_value = converter_of({"value_serializer": value_serializer}, "value_serializer")
        self._decode = decoder_of({"value_deserializer": value_deserializer})
        self._log = log_of(servers)
        self._topic = check_topic("topic", topic)
        self._reply_topic = check_topic("reply_topic", reply_topic or f"{topic}.replies")
        self._timeout_ms = check_number("timeout_ms", timeout_ms, 1)
        self._clock = clock_of(clock)
        self._name = uuid.uuid4().hex
        self._table: CorrelationTable[asyncio.Future[ConsumerRecord]] = CorrelationTable(self._name)
        self._partition = 0
        self._writer: Writer | None = None
        self._receiving: asyncio.Task[None] | None = None
        self._open = AsyncExitStack()
        self.counts = RequesterCounts()

    async def __aenter__(self) -> Self:
        await wait_for_first_node_in_worker(self._log)
        await self._log.create_topic(self._reply_topic)
        partitions = sorted(await self._log.bounds(self._reply_topic))
        mine = partitions[int(self._name, 16) % len(partitions)]
        self._partition = mine.partition
        async with AsyncExitStack() as stack:
            self._writer = await stack.enter_async_context(self._log.writer())
            assigned = asyncio.Event()
            reader = await stack.enter_async_context(
                self._log.reader(partitions={mine: Position.latest()}, on_assigned=lambda _: assigned.set())
            )
            self._receiving = asyncio.create_task(self._receive(reader))
            stack.push_async_callback(self._end)
            waiting = asyncio.ensure_future(assigned.wait())
            await asyncio.wait([waiting, self._receiving], return_when=asyncio.FIRST_COMPLETED)
            waiting.cancel()
            if self._receiving.done():
                self._receiving.result()
            self._open = stack.pop_all()
        return self

    async def __aexit__(self, *exc: object) -> None:
        await self._open.aclose()

    async def request(
        self,
        value: Any,
        key: Any = None,
        *,
        headers: HeadersLike = (),
        timeout_ms: int | None = None,
    ) -> Any:
        """Send a request, and return the value of its reply. Several requests can be in progress at the same time.

        Raises RemoteError if the responder's handler failed, and TimeoutError if no reply arrives in time. A request
        that timed out may still have been handled."""
        if self._writer is None or self._receiving is None or self._receiving.done():
            raise ClosedError("the requester is not open")
        timeout_ms = (
            self._timeout_ms if timeout_ms is None else check_number("timeout_ms", timeout_ms, -math.inf)
        )
        value, key = serialized("value", value, self._of_value), serialized("key", key, self._of_key)
        given = checked_headers(headers)
        promise: asyncio.Future[ConsumerRecord] = asyncio.get_running_loop().create_future()
        correlation_id = self._table.ask(promise)
        fields = [
            field(REPLY_TO, self._reply_topic),
            field(REPLY_PARTITION, self._partition),
            field(CORRELATION_ID, correlation_id),
            field(DEADLINE_MS, round(self._clock.now_ms() + timeout_ms)),
        ]
        try:
            async with TimeLimit(timeout_ms / 1000):
                await self._writer.publish(self._topic, value, key, headers=[*given, *fields])
                return self._decode(await promise).value
        except TimeoutError:
            text = f"no answer to a request in topic {self._topic} within {timeout_ms} ms; is its responder running?"
            raise TimeoutError(text) from None
        finally:
            self._table.give_up(correlation_id)

    async def _receive(self, reader: Reader) -> None:
        try:
            async for record in reader:
                self._on_reply(record)
        except Exception as error:  # the waiting requests raise it
            self._fail_all(error)
            raise
        finally:
            self._fail_all(ClosedError("the requester was closed before the answer came"))

    def _on_reply(self, record: ConsumerRecord) -> None:
        arrival, promise = self._table.arrive(text_of(record.headers, CORRELATION_ID))
        if arrival is Arrival.LATE:
            self.counts.late += 1
        elif arrival is Arrival.UNKNOWN:
            self.counts.unknown += 1
        elif promise is not None and not promise.done():
            self.counts.answered += 1
            kind = text_of(record.headers, ERROR_CLASS)
            if kind is None:
                promise.set_result(record)
            else:
                promise.set_exception(RemoteError(kind, text_of(record.headers, ERROR_MESSAGE) or ""))

    def _fail_all(self, error: Exception) -> None:
        for promise in self._table.give_up_all():
            if not promise.done():
                promise.set_exception(error)

    async def _end(self) -> None:
        assert self._receiving is not None
        self._receiving.cancel()
        await asyncio.wait([self._receiving])


@dataclass(slots=True)
class ResponderCounts:
    """Counts a responder's requests: answered (also with an error), expired, and without a usable reply topic."""

    answered: int = 0
    failed: int = 0
    """The answered requests whose reply was an error."""
    expired: int = 0
    undeliverable: int = 0


class Responder:
    """Calls a handler for each request of a `Requester`, and replies with the handler's result or exception.

    * `servers`: gRPC addresses or a `Cluster`.
    * `topic`: the topic for requests.
    * `group_id`: the consumer group. Responders in the same group divide the topic's partitions.
    * `handler`: a function that takes a `ConsumerRecord`. Without a serializer, it must return bytes, str or None.
    * `concurrency`: how many handlers run at the same time.
    * `key_deserializer`, `value_deserializer`: functions that convert a request's key and value to objects.
    * `value_serializer`: a function that converts the handler's result to bytes.
    * `clock`: a replacement for the system clock, for tests.

    The requester gets a RemoteError if the handler, a deserializer or the serializer raises an exception, or if the
    reply is too large. The responder skips requests that have already timed out, and may handle a request twice after a
    crash.

    The attribute `counts` says how many requests were `answered`, `failed` (answered with an error), `expired` (skipped
    after their timeout) and `undeliverable`. A request is undeliverable if its headers do not say where to reply, or
    the reply cannot be written there.
    """

    counts: ResponderCounts

    def __init__(
        self,
        servers: str | Log,
        topic: str,
        group_id: str,
        handler: Handler,
        *,
        concurrency: int = 10,
        key_deserializer: Callable[[bytes], Any] | None = None,
        value_deserializer: Callable[[bytes], Any] | None = None,
        value_serializer: Callable[[Any], bytes | str | None] | None = None,
        clock: Clock | None = None,
    ) -> None:
        check_topic("topic", topic)
        check_name("group_id", group_id)
        check_function("the handler", handler, "the request")
        check_number("concurrency", concurrency, 1)
        self._decode = decoder_of(
            {"key_deserializer": key_deserializer, "value_deserializer": value_deserializer}
        )
        self._of_value = converter_of({"value_serializer": value_serializer}, "value_serializer")
        self._log = log_of(servers)
        self._handler = handler
        self._concurrency = concurrency
        self._topic = topic
        self._clock = clock_of(clock)
        self._writer: Writer | None = None
        self._group_id = group_id
        self._runs = ServiceRuns(self._log, self._prepare)
        self._prepare()

    def _prepare(self) -> None:
        reading: ConsumerSettings = {"topics": (self._topic,), "group_id": self._group_id}
        self._runner = HandlerRunner(self._concurrency)
        self._lane = WorkerLane(self._log, self._on_request, self._concurrency, reading)
        self.counts = ResponderCounts()

    async def run(self) -> None:
        """Handle requests until `stop` is called."""
        await self._runs.run(self._work)

    async def _work(self) -> None:
        async with self._log.writer() as self._writer:
            await self._lane.run()

    async def ready(self) -> None:
        """Wait until the responder is receiving requests, or has stopped."""
        await self._runs.before_ready()
        await self._lane.ready()

    @from_any_handler
    def stop(self) -> None:
        """Take no new requests. `run` returns when the running handlers have finished."""
        self._runs.before_stop()
        self._lane.stop()

    async def _on_request(self, request: ConsumerRecord) -> bool:
        reply_to = text_of(request.headers, REPLY_TO)
        correlation_id = text_of(request.headers, CORRELATION_ID)
        deadline_ms = number_of(request.headers, DEADLINE_MS)
        if reply_to is None or correlation_id is None:
            self.counts.undeliverable += 1
        elif deadline_ms is not None and deadline_ms <= self._clock.now_ms():
            self.counts.expired += 1
        else:
            try:
                with tracing.process_span(request, self._group_id):
                    await self._answer(request, reply_to, field(CORRELATION_ID, correlation_id))
                self.counts.answered += 1
            except (
                UnknownTopicError,
                InvalidRequestError,
                InvalidRecordError,
                RecordTooLargeError,
                ValueError,
            ) as error:
                # The reply address of one requester is wrong: continue with the others.
                log.warning("a reply could not be written to topic %r: %s", reply_to, error)
                self.counts.undeliverable += 1
        return True

    async def _answer(self, request: ConsumerRecord, reply_to: str, correlation: Header) -> None:
        assert self._writer is not None
        asked = number_of(request.headers, REPLY_PARTITION)
        partition = None if asked is None or asked < 0 else asked
        reply = partial(self._writer.publish, reply_to, key=request.key, partition=partition)
        try:
            returned = await self._runner.call(self._handler, self._decode(request))
            if self._of_value is not None:
                returned = serialized("value", returned, self._of_value)
            value = (
                returned.encode() if isinstance(returned, str) else serialized("the answer", returned, None)
            )
        except Exception as error:  # whatever the handler raises is an answer
            await reply(None, headers=[*self._failed(request, error), correlation])
            return
        try:
            await reply(value, headers=[correlation])
        except RecordTooLargeError as error:
            await reply(None, headers=[*self._failed(request, error), correlation])

    def _failed(self, request: ConsumerRecord, error: Exception) -> Headers:
        self.counts.failed += 1
        tracing.note_error(error)
        # A handler may raise on purpose, but it does not end cancelled on purpose.
        level = logging.WARNING if isinstance(error.__cause__, asyncio.CancelledError) else logging.INFO
        log.log(level, "request %d of %s-%d failed: %.2000r", request.offset, *request.topic_partition, error)
        return [
            field(ERROR_CLASS, type(error).__qualname__),
            field(ERROR_MESSAGE, str(error)[:_MESSAGE_CHARACTERS_MAX]),
        ]
