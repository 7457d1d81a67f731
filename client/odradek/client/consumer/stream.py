"""Runs the gRPC stream of a consumer or a queue consumer, and reconnects to another node when it breaks.

Once any node has answered, a stream that ends with UNAVAILABLE or breaks is opened again without a limit. Other
failures are final, or retried a few times. `state` or `queue_state` builds the requests.
"""

from __future__ import annotations

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Final, Generic, Protocol

import grpc.aio

from odradek.client.connection.cluster import ClusterConnection
from odradek.client.connection.rpc import GrpcRequest, ResponseT, Rpc, rpc_of
from odradek.client.consumer.config import ConsumerConfig
from odradek.client.consumer.state import ConsumerState
from odradek.client.errors import OdradekError, unavailable
from odradek.client.runtime.event_loop import steady_ms
from odradek.client.unreadable import NO_ANSWER, UnreadableRanges
from odradek.common.addresses import format_address
from odradek.v1 import log_service_pb2 as log_pb
from odradek.v1 import record_service_pb2 as pb
from odradek.v1 import topic_service_pb2 as topic_pb

if TYPE_CHECKING:
    from odradek.client.connection.node_link import Stream

CONSUME: Final = rpc_of(pb.ConsumeRequest)
METADATA: Final = rpc_of(log_pb.MetadataRequest)

FIRST_CONTACT_MS: Final = 30_000
"""If no node answers for so long after the start, the consumer fails."""
CLOSE_TIMEOUT_S: Final = 10.0
"""How long `close` waits for the node to commit and to leave the group."""
RETRIES_MAX: Final = 5
CREATION_S: Final = 2.0
"""How long to wait before warning of a missing topic: the producer that creates it often starts a moment later."""
_LOOK_UP_TIMEOUT_MS: Final = 5_000
_STALLS_NAMED_MAX: Final = 5
_EXPIRED: Final = "the login has expired"
"""The error message with which a node ends a stream when the client's credentials expire."""
_EXPIRIES_MAX: Final = 8
"""Retries in a row after an expired login, about 3 s: a program may get its next token a moment late."""
_WRITE_FAILED: Final = "Internal error from Core"
"""What `grpc.aio` reports, as INTERNAL and in place of the real status, if a stream ends just before a write."""
_AGAIN: Final = frozenset({"UNAVAILABLE", "CANCELLED", "DEADLINE_EXCEEDED"})
_FEW_TIMES: Final = frozenset({"INTERNAL", "UNKNOWN", "RESOURCE_EXHAUSTED", "NOT_FOUND", "DATA_LOSS"})

on_stream_opened: ContextVar[Callable[[ReconnectingStream[Any]], None] | None] = ContextVar(
    "opened", default=None
)
"""If set, gets each stream that is opened in this context. `health` sets it."""

log = logging.getLogger(__name__)


class StreamState(Protocol[ResponseT]):
    """What a stream needs of `ConsumerState` or `QueueConsumerState`, which explain these methods."""

    @property
    def has_requests_due(self) -> bool: ...
    def next_deadline(self) -> int | None: ...
    def first_request(self) -> GrpcRequest[ResponseT]: ...
    def take_requests(self, now_ms: int, *, is_last: bool = False) -> Sequence[GrpcRequest[ResponseT]]: ...
    def on_response(self, response: ResponseT) -> None: ...
    def on_disconnected(self, error: OdradekError | None = None) -> bool: ...


class ReconnectingStream(ABC, Generic[ResponseT]):
    """Keeps one stream open, and calls `on_change` when records, events or a failure have arrived."""

    waits_for_topics = True
    """Whether it is normal that the topics do not exist yet."""

    def __init__(
        self,
        connection: ClusterConnection,
        method: Rpc[ResponseT],
        state: StreamState[ResponseT],
        on_change: Callable[[], None],
    ) -> None:
        self.connection = connection
        self._state = state
        self._method = method
        self._on_change = on_change
        self._awake = asyncio.Event()
        self._timer: asyncio.TimerHandle | None = None
        self._address = connection.preferred
        """The address of the current stream, or of the last."""
        self._cluster_id = ""
        self._is_closing = False
        self._is_finished = False
        """The last stream that was answered has ended with OK, which confirms its acknowledgements."""
        self._was_answered = False
        self._is_answered = False
        self._failures = self._expiries = 0
        self._retries = 0
        """Errors of `_FEW_TIMES` since the last answer. The failures of an outage do not use up these retries."""
        self._begun_ms = steady_ms()
        self.failure: OdradekError | None = None
        self._task = asyncio.get_running_loop().create_task(self._run())
        self._look_up: asyncio.Task[None] | None = None
        if (tell := on_stream_opened.get()) is not None:
            tell(self)

    @property
    def is_closing(self) -> bool:
        return self._is_closing

    @property
    @abstractmethod
    def reader_name(self) -> str:
        """The consumer of this stream, as a message names it."""

    @property
    @abstractmethod
    def topics(self) -> Sequence[str]:
        """The topics that the consumer reads. It is empty if they are not known by name."""

    @property
    def answering_address(self) -> str | None:
        """The address of the node that serves the stream now, or None between two streams."""
        return self._address if self._is_answered else None

    def wake(self) -> None:
        """Wake the writer task if the consumer has requests to send, or else set a timer for when it will."""
        if self._state.has_requests_due or self._is_closing:
            self._awake.set()
        elif self._timer is None and (deadline := self._state.next_deadline()) is not None:
            wait_ms = max(0, deadline - steady_ms()) + 1
            self._timer = asyncio.get_running_loop().call_later(wait_ms / 1000, self._on_deadline)

    def _on_deadline(self) -> None:
        self._timer = None
        self._awake.set()

    def reopen(self) -> None:
        """Cancel the stream and open a new one. A member keeps its partitions, because it has an instance id."""
        if not self._is_closing and self.failure is None:
            self._task.cancel()
            self._state.on_disconnected()
            self._task = asyncio.get_running_loop().create_task(self._run())

    async def close(self) -> None:
        """Send the last acknowledgements, half-close the stream, and wait until the node ends it."""
        self._is_closing = True
        self._awake.set()
        if self._timer is not None:
            self._timer.cancel()
        if not self._is_answered and not self._must_finish():
            self._task.cancel()
        tasks = [task for task in (self._task, self._look_up) if task is not None]
        try:
            await asyncio.wait([self._task], timeout=CLOSE_TIMEOUT_S)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    def _must_finish(self) -> bool:
        """Whether `close` is worth another stream, if the last one has broken."""
        return False

    async def _run(self) -> None:
        try:
            while True:
                error = await self._serve()
                address = self._address
                is_settled = self._state.on_disconnected(error)
                self._on_change()
                if self._is_closing and not (error.status in _AGAIN and self._must_finish()):
                    return
                self.connection.avoid(address)
                if not is_settled and self._is_final(error):
                    self.failure = error
                    self._on_change()
                    return
                addresses = self.connection.addresses
                # The connection reports the addresses that it cannot reach.
                if error.reason != "UNAVAILABLE" and self._failures == len(addresses):
                    log.warning("reading from %s failed, retrying: %s", ", ".join(addresses), error)
                else:
                    level = logging.INFO if self._failures < len(addresses) else logging.DEBUG
                    log.log(
                        level,
                        "%s at %s ended (%s); opening another stream",
                        self._method.name,
                        address,
                        error,
                    )
                await asyncio.sleep(self.connection.backoff_ms(self._failures, error.retry_after_ms) / 1000)
                self._failures += 1
        except Exception as error:  # a bug: the callers that wait for records get it
            self.failure = OdradekError("CLIENT_ERROR", repr(error))
            self.failure.__cause__ = error
            self._on_change()
        finally:
            self._is_answered = False

    def _is_final(self, error: OdradekError) -> bool:
        if error.status in _AGAIN:
            return not self._was_answered and steady_ms() - self._begun_ms > FIRST_CONTACT_MS
        if error.status == "UNAUTHENTICATED":
            if _EXPIRED in error.message:
                self._expiries += 1
                return self._expiries > _EXPIRIES_MAX
            return not self._was_answered or self._failures > 0
        self._retries += 1
        return error.status not in _FEW_TIMES or self._retries > RETRIES_MAX

    async def _serve(self) -> OdradekError:
        """Run one stream from its first request to its end, and return the error that ended it."""
        try:
            address = self._address = await self.connection.choose()
            stream = self.connection.open_stream(address, self._method)
        except OdradekError as error:
            return error
        if self.connection.is_replaced(self._cluster_id):
            self._on_cluster_replaced()
        self._cluster_id = self.connection.cluster_id
        writer: asyncio.Task[None] | None = None
        try:
            await stream.write(self._state.first_request())
            while isinstance(response := await stream.read(), self._method.response):
                if writer is None:
                    writer = asyncio.get_running_loop().create_task(self._write(stream))
                    self._on_answered(address, response)
                self._on_response(response)
                self.wake()
                self._on_change()
            self._is_finished = True
            return unavailable("the node ended the stream")
        except grpc.aio.AioRpcError as failed:
            if failed.details() == _WRITE_FAILED:
                return unavailable("the stream ended during a write")
            return self.connection.on_failure(address, failed)
        except (asyncio.InvalidStateError, grpc.aio.UsageError):
            # gRPC raises these for a stream that failed before anything could be written to it.
            trailing, details = await stream.trailing_metadata(), await stream.details()
            ended = grpc.aio.AioRpcError(await stream.code(), grpc.aio.Metadata(), trailing, details, None)
            return self.connection.on_failure(address, ended)
        finally:
            self._is_answered = False
            if writer is not None:
                writer.cancel()
            stream.cancel()

    def _on_response(self, response: ResponseT) -> None:
        self._state.on_response(response)

    def _on_cluster_replaced(self) -> None:
        """Retry as a new consumer would. Positions and receipts name topic ids, so none holds in the new cluster."""
        self._failures = self._retries = 0

    def _on_answered(self, address: str, first: ResponseT) -> None:
        self._is_answered = self._was_answered = True
        self._is_finished = False
        self._failures = self._expiries = self._retries = 0
        if self._look_up is not None:
            self._look_up.cancel()
        self._look_up = asyncio.get_running_loop().create_task(self._look_around(first))

    async def _write(self, stream: Stream[ResponseT]) -> None:
        """Write the consumer's queued requests to the stream until it ends. The reading task handles its errors."""
        try:
            while True:
                self._awake.clear()
                is_last = self._is_closing
                for request in self._state.take_requests(steady_ms(), is_last=is_last):
                    await stream.write(request)
                if is_last:
                    await stream.done_writing()
                    return
                self.wake()
                await self._awake.wait()
        except (grpc.aio.AioRpcError, grpc.aio.UsageError, asyncio.InvalidStateError) as error:
            log.debug("the stream takes no more requests: %s", error)

    async def _look_around(self, first: ResponseT) -> None:
        try:
            await self._learn_addresses(first)
        except OdradekError as error:
            log.debug("the addresses of the nodes were not found: %s", error)

    @abstractmethod
    async def _learn_addresses(self, first: ResponseT) -> None:
        """Call `_find` with the consumer's own topics, since others could cause denials in the audit log."""

    async def _find(self, topics: Sequence[str]) -> list[str]:
        """Request the metadata of `topics`, learn the nodes' addresses, and return the topics that do not exist."""
        request = log_pb.MetadataRequest(topics=topics)
        found = await self.connection.call(METADATA, request, timeout_ms=_LOOK_UP_TIMEOUT_MS)
        self.connection.learn(format_address(node.host, node.port) for node in found.nodes)
        return [one.name for one in found.topics if one.error.reason == "UNKNOWN_TOPIC_OR_PARTITION"]


class ConsumeStream(ReconnectingStream[pb.ConsumeResponse]):
    """The Consume stream of a `Consumer`."""

    _state: ConsumerState

    def __init__(
        self,
        connection: ClusterConnection,
        state: ConsumerState,
        config: ConsumerConfig,
        on_change: Callable[[], None],
    ) -> None:
        super().__init__(connection, CONSUME, state, on_change)
        self._config = config
        self._has_warned = False
        self._explaining: set[asyncio.Task[None]] = set()

    @property
    def reader_name(self) -> str:
        return f"the consumer of {', '.join(self.topics) or self._config.topic_pattern}"

    @property
    def topics(self) -> Sequence[str]:
        return self._config.topics or sorted({topic for topic, _ in self._config.partitions or ()})

    async def close(self) -> None:
        try:
            await super().close()
        finally:
            for task in self._explaining:
                task.cancel()

    def _on_response(self, response: pb.ConsumeResponse) -> None:
        self._state.on_response(response)
        if response.stalled.partitions:
            task = asyncio.get_running_loop().create_task(self._warn_of(response.stalled))
            self._explaining.add(task)
            task.add_done_callback(self._explaining.discard)

    async def _warn_of(self, stalled: pb.Stalled) -> None:
        async def send(request: topic_pb.ListPartitionsRequest) -> topic_pb.ListPartitionsResponse:
            return await self.connection.call(rpc_of(type(request)), request, timeout_ms=_LOOK_UP_TIMEOUT_MS)

        named = stalled.partitions[:_STALLS_NAMED_MAX]
        ranges = {name: await UnreadableRanges.look_up(send, name) for name in {one.topic for one in named}}
        for one in named:
            cause = ranges[one.topic].cause(one.partition, one.offset) or NO_ANSWER
            log.warning("%s/%d waits at offset %d: %s", one.topic, one.partition, one.offset, cause)
        if len(stalled.partitions) > len(named):
            log.warning("further partitions wait for tiered storage")

    def _must_finish(self) -> bool:
        """Acknowledgements get one attempt at each node, so that `close` does not wait for a cluster that is down."""
        has_attempts = self._failures <= len(self.connection.addresses)
        return has_attempts and not self._is_finished and self._state.may_owe_commit

    def _is_final(self, error: OdradekError) -> bool:
        return not self._config.is_fenced_by_itself(error.reason) and super()._is_final(error)

    def _on_answered(self, address: str, first: pb.ConsumeResponse) -> None:
        super()._on_answered(address, first)
        is_wanted = self._config.is_member and self._config.group_protocol == "consumer"
        if is_wanted and first.assigned.group_protocol != pb.GROUP_PROTOCOL_CONSUMER and not self._has_warned:
            self._has_warned = True
            log.warning(
                "%s uses the classic protocol for group %s: the consumer protocol needs the feature "
                'group.version=1, and "consumer" in group.coordinator.rebalance.protocols',
                address,
                self._config.group_id,
            )

    async def _learn_addresses(self, first: pb.ConsumeResponse) -> None:
        """Learn the addresses of the nodes from Metadata, and warn of subscribed topics that do not exist."""
        missing = await self._find(self.topics)  # a pattern names none, and gets all
        if self._config.topics and missing:
            await asyncio.sleep(CREATION_S)
            for name in await self._find(missing):
                log.warning("topic %s does not exist; the consumer waits until it is created", name)
