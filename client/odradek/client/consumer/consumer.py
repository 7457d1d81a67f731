"""The asyncio consumer: an iterator over records that fails over to another node.

This module has the public methods and callbacks. `state` builds the requests, and `stream` sends them.
"""

from __future__ import annotations

import asyncio
import inspect
import logging
import uuid
import warnings
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from types import TracebackType
from typing import Any, Final, Generic, Self, TypeAlias, TypedDict, Unpack

from odradek.client.connection.cluster import DEFAULT_CLIENT_ID, ClusterConnection
from odradek.client.consumer.config import TOPICS_ARE_A_LIST, ConsumerConfig
from odradek.client.consumer.exactly_once import ExactlyOnceState, OffsetClaim
from odradek.client.consumer.polled import PolledRecords
from odradek.client.consumer.state import ACKNOWLEDGE_DELAY_MS, ConsumerState, RebalanceEvent
from odradek.client.consumer.stream import ConsumeStream
from odradek.client.errors import (
    CallTimeoutError,
    ClosedError,
    CommitFailedError,
    DeserializationError,
    InvalidRequestError,
)
from odradek.client.records import (
    ConsumerRecord,
    K,
    OutputRecord,
    Position,
    TopicPartition,
    V,
    check_settings,
)
from odradek.client.runtime.event_loop import check_loop, check_process, let_others_run, steady_ms
from odradek.client.runtime.timeouts import TimeLimit
from odradek.client.security import Security
from odradek.client.serializers import deserializer_of

Callback: TypeAlias = Callable[[Sequence[TopicPartition]], Awaitable[None] | None]

IDLE_RELEASE_S: Final = 5.0
"""How long the consumer holds up a rebalance for uncommitted records while the program keeps polling, perhaps to fill a
batch before it commits. The limit does not apply to a program that is known to process records in the background."""
SLOW_REBALANCE_S: Final = 10.0
"""A consumer that holds up a rebalance for so long logs a warning."""
COORDINATOR_WAIT_MS: Final = 60_000
"""How long `commit` is repeated while the group has no coordinator: Kafka's `default.api.timeout.ms`."""
_COMMIT_PAUSE_S: Final = 0.1
_COORDINATOR_MOVES: Final = frozenset(
    {"COORDINATOR_NOT_AVAILABLE", "COORDINATOR_LOAD_IN_PROGRESS", "NOT_COORDINATOR", "REQUEST_TIMED_OUT"}
)
_NOT_STARTED: Final = (
    "the consumer is not started: use `async with Consumer(...) as consumer`, or call start()"
)

log = logging.getLogger(__name__)


def check_max_records(max_records: int) -> None:
    if max_records < 1:
        raise ValueError("max_records must be at least 1")


class ConsumerSettings(TypedDict, Generic[V, K], total=False):
    """The types of the keyword arguments of `Consumer`, which explains each option."""

    topics: Sequence[str]
    topic_pattern: str | None
    partitions: Mapping[TopicPartition, Position | int | None] | None
    group_id: str | None
    group_protocol: str
    instance_id: str | None
    offset_reset: str
    auto_commit: bool
    isolation_level: str
    exactly_once: bool
    session_timeout_ms: int
    rebalance_timeout_ms: int
    credit: int
    min_credit: int
    max_buffered_bytes: int
    key_deserializer: Callable[[bytes], K] | None
    value_deserializer: Callable[[bytes], V] | None
    on_assigned: Callback | None
    on_revoked: Callback | None
    client_id: str
    security: Security | None


class Consumer(Generic[V, K]):
    """Reads records from topics, alone or as a member of a consumer group.

        async with Consumer("localhost:50051", topics=["greetings"], group_id="readers") as consumer:
            async for record in consumer:
                print(record.value)

    `bootstrap` has the gRPC addresses of one or more nodes, such as "a:50051,b:50051". Without it, the consumer finds
    addresses and credentials when it starts, as the `odradek` command does. Choose what to read with exactly one of
    these arguments:

    * `topics`: a list of topic names. The consumer logs a warning about a missing topic, and waits for it.
    * `topic_pattern`: a regular expression that must match the whole name of a topic.
    * `partitions`: a dict from each `TopicPartition` to the offset or `Position` at which to start. A partition whose
      value is None starts at the group's committed offset. A missing topic raises UnknownTopicError.

    The other options are:

    * `group_id`: the consumer group, whose members divide the partitions and commit their offsets. Without a group, the
      consumer reads every partition and commits nothing. If you also pass `partitions`, the consumer commits offsets
      under the group's name, but does not join the group.
    * `group_protocol` ("classic"): how the group redistributes its partitions when a member joins or leaves. With
      "classic", all members stop reading meanwhile. With "consumer", reading stops only in the partitions that move to
      another member. If the "consumer" protocol is not enabled in the cluster, the consumer logs a warning and uses
      "classic".
    * `instance_id`: a unique name for this member, by default a random one. With a fixed name, a process that crashes
      and reconnects within 2 seconds keeps its partitions.
    * `offset_reset` ("earliest"): where to start if the group has no committed offset, or if that offset is outside the
      partition. "earliest" starts at the oldest record, and "latest" reads only new records. With "none", the consumer
      raises OffsetOutOfRangeError instead. The group stores where "latest" starts, even without `auto_commit`. The
      consumer logs a warning when it leaves an offset that is outside the partition.
    * `auto_commit` (True): the consumer acknowledges (marks as processed) the records that your loop has reached. It
      does so when you ask for more records, or leave the `async with` block without an exception. With False, call
      `acknowledge` or `commit` yourself. Use False if other tasks or threads process the records, because a crash could
      otherwise skip unfinished records.
    * `isolation_level` ("read_committed"): the consumer skips the records of aborted transactions, and waits at the
      first record of an unfinished one. With "read_uncommitted", it returns those records too.
    * `exactly_once` (False): with True, the consumer commits its offsets only together with your output records, in
      `transact` or `Producer.transaction`. The option needs `group_id`, and cannot be combined with `partitions`,
      "read_uncommitted" or `offset_reset="latest"`.
    * `session_timeout_ms` (10000): how long the consumer has to reconnect after its node fails, before the group gives
      its partitions to other members. With `group_protocol="consumer"`, this time comes from the group's setting
      `consumer.session.timeout.ms` (45000) instead.
    * `rebalance_timeout_ms` (60000): how long a rebalance waits for you to acknowledge or commit the records in
      progress. If you omit this option and keep asking for records during a rebalance, the consumer may stop waiting
      after only 5 seconds. Another member then receives your unfinished records, so always pass the option if other
      tasks process the records.
    * `credit` (5000), `max_buffered_bytes` (50 MB): how many records and bytes the consumer fetches in advance, at
      most.
    * `min_credit` (1000, or `credit` if you pass that): how many records the consumer fetches in advance at first. It
      raises this number toward `credit` while your program keeps up.
    * `key_deserializer`, `value_deserializer`: functions that convert bytes to an object, such as `json_deserializer`.
      A key or value that is None stays None.
    * `on_revoked`: a function that receives the partitions that this member loses. A rebalance waits for the function,
      so you can commit there. With `group_protocol="classic"`, the member gives up all its partitions at each
      rebalance, and may then get some of them back.
    * `on_assigned`: a function that receives all partitions of this member after a rebalance. Both callbacks may be
      `async`, and must not read records.
    * `client_id`: the name of your program, which `odradek group describe` shows.
    * `security`: a `Security` with TLS settings and credentials.

    The consumer raises NodeUnavailableError if no node responds in the first 30 seconds. After a later failure it
    reconnects until you close it, and continues after the last record that it returned. If a topic is deleted and
    created again, the consumer forgets how far it had read the old topic. A consumer works only on the event loop that
    started it.
    """

    _stream: ConsumeStream | None = None

    def __init__(self, bootstrap: str | None = None, **settings: Unpack[ConsumerSettings[V, K]]) -> None:
        check_settings("Consumer", settings, ConsumerSettings.__annotations__)
        chosen = {"auto_commit": False, **settings} if settings.get("exactly_once") else dict(settings)
        self._callbacks: dict[str, Callback | None] = {
            "assigned": settings.get("on_assigned"),
            "revoked": settings.get("on_revoked"),
        }
        for kind, callback in self._callbacks.items():
            if callback is not None and not callable(callback):
                raise TypeError(f"on_{kind} must be a function, not {callback!r:.80}")
        self._deserialize = deserializer_of(settings)
        chosen = {
            name: value for name, value in chosen.items() if name in ConsumerConfig.__dataclass_fields__
        }
        client_id = settings.get("client_id", DEFAULT_CLIENT_ID)
        topics = settings.get("topics", ())
        if isinstance(topics, str):
            raise ValueError(TOPICS_ARE_A_LIST)
        chosen["topics"] = tuple(topics)
        if "credit" in settings:
            chosen.setdefault("min_credit", settings["credit"])
        chosen["instance_id"] = settings.get("instance_id") or f"{client_id}-{uuid.uuid4().hex}"
        chosen["is_instance_id_random"] = not settings.get("instance_id")
        self._config = ConsumerConfig(**chosen)  # type: ignore[arg-type]
        self._connection = ClusterConnection(
            bootstrap, client_id=client_id, security=settings.get("security")
        )
        self._state = (ExactlyOnceState if self._config.exactly_once else ConsumerState)(self._config)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._turn_ends_ms = 0
        self._polled: PolledRecords | None = None
        """What the latest `poll` returned, if the consumer can commit."""
        self._loan_timer: asyncio.TimerHandle | None = None
        self._rebalance_timers: dict[Callable[[], None], asyncio.TimerHandle] = {}
        self._reading_task: asyncio.Task[Any] | None = None
        self._works_in_background = "rebalance_timeout_ms" in settings
        self._is_stopped = False
        self._is_closed = False
        self._waiting: set[asyncio.Future[None]] = set()
        self._events: deque[RebalanceEvent] = deque()
        self._calling: asyncio.Task[None] | None = None
        self._callback_error: BaseException | None = None

    async def __aenter__(self) -> Self:
        self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if kind is None and self._config.auto_commit:
            if self._polled is not None:
                self._state.put_back(self._polled.unreached(), self._polled.raw)
            self._state.acknowledge_handed(steady_ms())
        await self.close()

    def __del__(self) -> None:
        if self._stream is not None and not self._is_closed:
            text = "unclosed Consumer: use `async with Consumer(...)`, or call close()"
            warnings.warn(text, ResourceWarning, stacklevel=1, source=self)

    def start(self) -> None:
        """Connect and start fetching records, if you do not use `async with`."""
        if self._is_closed:
            raise ClosedError("the consumer is closed")
        if self._stream is None:
            check_process()
            self._connection.access()
            self._loop = asyncio.get_running_loop()
            self._stream = ConsumeStream(self._connection, self._state, self._config, self._on_change)

    def stop(self) -> None:
        """End the loop over the consumer after the current record. Call this from a signal handler to shut down."""
        self._is_stopped = True
        self._wake_waiting()

    async def close(self) -> None:
        """Commit the acknowledged records, leave the group, and close.

        Calling `close` does not mark any record as processed, so the group receives the unacknowledged records
        again. If the consumer's node has stopped, another one commits. `close` gives up without an error after 10
        seconds, or if no node responds. To be sure that the offsets are stored, call `commit` first."""
        if self._is_closed:
            return
        check_loop(self._loop)
        self._is_closed = True
        self._state.end_loan()
        try:
            if self._stream is not None:
                await self._stream.close()
        finally:
            if self._calling is not None:
                self._calling.cancel()
            for timer in filter(None, (self._loan_timer, *self._rebalance_timers.values())):
                timer.cancel()
            self._stream = None  # its cancelled tasks refer to the channels, which would keep gRPC running
            self._state.fail(ClosedError("the consumer is closed"))
            self._wake_waiting()
            await self._connection.close()

    # -- records

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> ConsumerRecord[V, K]:
        """Wait for the next record. The iteration ends when the consumer is stopped or closed.

        Raises DeserializationError for one record, and another OdradekError when the consumer cannot continue.
        """
        if asyncio.get_running_loop() is not self._loop:
            check_loop(self._loop)
        may_borrow = steady_ms() < self._turn_ends_ms and not self._is_stopped
        lent = next(self._state.loan.items, None) if may_borrow else None
        record: ConsumerRecord[Any, Any] = lent or await self._next_and_lend()
        return record if self._deserialize is None else self._deserialize(record)

    async def _next_and_lend(self) -> ConsumerRecord[Any, Any]:
        if self._begin_read() >= self._turn_ends_ms:
            self._turn_ends_ms = await let_others_run()
        while not self._is_closed and not self._is_stopped:
            if records := self._take_and_lend():
                return records[0]
            await self._wait(None)
        raise StopAsyncIteration

    async def poll(self, max_records: int = 500, timeout_ms: int = 1000) -> list[ConsumerRecord[V, K]]:
        """Return up to `max_records` records, or an empty list if no record arrives within `timeout_ms`.

        If you leave your loop over the list early, a consumer with a group commits only the records that the loop has
        reached, and the next call returns the others again. Of several loops, the last one counts, so search the list
        with `any` or `next` before you process it. Leaving the `async with` block commits no record of a list that you
        have not gone through.

        Raises DeserializationError for a record that cannot be decoded. The next call continues after that record.
        Raises another OdradekError if the consumer cannot continue."""
        check_max_records(max_records)
        now_ms = self._begin_read()
        if now_ms >= self._turn_ends_ms:
            self._turn_ends_ms = await let_others_run()
        while True:
            self._check_open()
            records = self._take_many(max_records)
            left_ms = now_ms + timeout_ms - steady_ms()
            if records or left_ms <= 0:
                return records
            await self._wait(left_ms)

    def _begin_read(self) -> int:
        """Begin a `poll` or `__anext__`: with `auto_commit`, acknowledge earlier records. Returns the time in ms."""
        if asyncio.get_running_loop() is not self._loop:
            check_loop(self._loop)
        now_ms = steady_ms()
        if self._polled is not None:
            self._put_back_left()
            self._polled = None
        if self._config.auto_commit:
            self._state.acknowledge_handed(now_ms)
        else:
            self._reading_task = asyncio.current_task(self._loop)
        return now_ms

    def _put_back_left(self) -> None:
        """Read again the records of the latest `poll` that a loop has left, so that no commit passes them."""
        polled = self._polled
        if polled is None or not (left := polled.left_by_loop()):
            return
        self._polled = None
        if polled.was_finished and self._config.exactly_once:
            self._settle(is_committed=False)
            raise RuntimeError(
                "one loop over a poll has ended and a later one was left early, so it is unclear which records are "
                "processed: go through the list once, or use a copy (`records[:]`) for the loop that only looks"
            )
        self._state.put_back(left, polled.raw)
        self._send_due()

    def _take(self) -> list[ConsumerRecord]:
        """Return the next record in a list, which is empty if there is none."""
        if self._callback_error is not None:
            error, self._callback_error = self._callback_error, None
            raise error
        stream = self._stream
        if stream is None:
            raise ClosedError(_NOT_STARTED)
        if stream.failure is not None:
            raise stream.failure
        if self._state.owes_release:  # the partitions that it keeps may never run out of records
            self._send_due(wants_more=True)
        taken = self._state.take() if self._calling is None else []
        if taken:
            stream.wake()
        else:
            self._send_due(wants_more=True)
        return taken

    def _take_and_lend(self) -> list[ConsumerRecord[Any, Any]]:
        """Take the next record for a loop over the consumer, and lend it those that follow."""
        if not (taken := self._take()):
            return []
        self._state.lend(steady_ms())
        if self._state.loan.uncounted and self._loan_timer is None:
            loop = asyncio.get_running_loop()
            self._loan_timer = loop.call_later(ACKNOWLEDGE_DELAY_MS / 1000, self._end_loan)
        return taken

    def _end_loan(self) -> None:
        """Acknowledge what the program has finished, which must not wait until a slow loop has used up its loan."""
        self._loan_timer = None
        self._state.end_loan()
        self._send_due()

    def _take_many(self, most: int) -> list[ConsumerRecord[Any, Any]]:
        if not (raw := self._take()):
            return []
        if self._deserialize is not None:
            records = [self._deserialize(raw[0])]
            with suppress(DeserializationError):  # the bad record stays buffered, and the next call raises
                for record in self._state.peek(most - 1):
                    records += [self._deserialize(record)]
            raw += self._state.take(len(records) - 1)
        else:
            records = raw = raw + self._state.take(most - 1)
        self._send_due()
        if not self._config.can_commit:
            return records
        self._polled = PolledRecords(records)
        self._polled.raw = raw
        return self._polled

    def acknowledge(self, record: ConsumerRecord[Any, Any]) -> None:
        """Mark this record and all earlier records of its partition as processed.

        The node commits the offset within about a second. If the partition has already moved to another member of the
        group, nothing is committed. Raises InvalidRequestError if the consumer has no group."""
        self._check_group()
        self._note_background_work()
        self._state.acknowledge(record, steady_ms())
        self._send_due()

    def release(self) -> None:
        """Let the current rebalance continue without waiting for your unacknowledged records.

        Those records may be redelivered. Call this in `on_revoked` if your program does not acknowledge every record.
        """
        self._state.release()
        self._send_due()

    async def commit(
        self, offsets: Mapping[TopicPartition, int] | None = None, *, timeout_ms: int | None = None
    ) -> None:
        """Save the group's progress, and wait until the cluster has stored it.

        By default, this commits the acknowledged records. If `auto_commit` is off and you never call `acknowledge`, it
        commits all records that the consumer has returned, except those that your loop over a `poll` has not reached.
        To choose the offsets yourself, pass the offset of the next record to read for each partition.

        The call waits while a node restarts or the group's coordinator moves. Raises CommitFailedError if the cluster
        rejects an offset, or if the group has no coordinator for a minute. Raises InvalidRequestError if the consumer
        has no group. Raises CallTimeoutError after `timeout_ms`, but the commit may still succeed later.
        """
        self._check_group()
        self._note_background_work()
        self._check_open()
        loop = asyncio.get_running_loop()
        begun_ms = steady_ms()
        promise: asyncio.Future[None] = loop.create_future()
        polled = self._polled
        unreached = () if polled is None else polled.ahead_of_loop() or polled.left_by_loop()
        wanted = self._state.commit(offsets, promise, unreached)
        while True:
            self._send_due()
            try:
                return await self._outcome("commit", promise, timeout_ms, begun_ms)
            except CommitFailedError as error:
                is_moving = _COORDINATOR_MOVES.issuperset(error.failed.values())
                if not is_moving or steady_ms() - begun_ms >= COORDINATOR_WAIT_MS:
                    raise
            await asyncio.sleep(_COMMIT_PAUSE_S)
            self._check_open()
            promise = loop.create_future()
            self._state.commit_again(wanted, promise)

    async def transact(self, records: Iterable[OutputRecord]) -> bool:
        """Write up to 10,000 `records` and commit the consumed offsets in one transaction. Needs `exactly_once`.

        Returns False if a rebalance or a broken connection interrupted the transaction. After False or an exception,
        the consumer rewinds to the committed offsets. You therefore receive an input record again if its output was not
        committed, and never if its output was committed.
        """
        self._check_open()
        state, promise = self._exactly_once(), asyncio.get_running_loop().create_future()
        claim, is_committed = self._claim(), False
        try:
            state.transact(claim, records, promise)
            self._send_due()
            await self._outcome("transaction", promise, None, steady_ms())
            is_committed = bool(promise.result())
        finally:
            self._settle(is_committed=is_committed)
        return is_committed

    def _exactly_once(self) -> ExactlyOnceState:
        if not isinstance(self._state, ExactlyOnceState):
            raise ValueError("a transaction needs a consumer with exactly_once=True")
        return self._state

    def _claim(self) -> OffsetClaim | None:
        """Return the offsets for a transaction to commit: those of the records that the program has reached."""
        if self._polled is not None and self._polled.ahead_of_loop():
            self._settle(is_committed=False)
            raise RuntimeError(
                "a transaction inside the loop over a poll would commit the records that are still ahead: "
                "put the loop inside the transaction, or poll with max_records=1"
            )
        self._put_back_left()
        return self._exactly_once().claim()

    def _settle(self, *, is_committed: bool) -> None:
        if self._exactly_once().settle(is_committed=is_committed) and self._stream is not None:
            self._stream.reopen()
        self._on_change()

    async def seek(
        self, tp: TopicPartition, position: Position | int, *, timeout_ms: int | None = None
    ) -> int:
        """Continue reading partition `tp` at another offset or `Position`, and return the new offset.

        The call waits until the consumer has been given its partitions, and raises InvalidRequestError if `tp` is not
        among them. An offset that the partition does not have makes the consumer fall back to its `offset_reset`
        option. Raises CallTimeoutError after `timeout_ms`, but the seek may still take effect. With
        `exactly_once=True`, `seek` raises RuntimeError if you have read records that no transaction has committed yet.
        """
        self._check_open()
        tp, position, begun_ms = TopicPartition(*tp), Position.of(position), steady_ms()
        if self._config.partitions is not None:
            self._state.progress(tp)  # raises for a partition that is not named
        while not self._state.has_been_assigned:
            if self._stream is None:
                raise InvalidRequestError("INVALID_REQUEST", _NOT_STARTED, 42)
            await self._wait_for_change("no partition was assigned", begun_ms, timeout_ms)
            self._check_open()
        promise: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._state.seek(tp, position, promise)
        self._send_due()
        await self._outcome("seek", promise, timeout_ms, begun_ms)
        return promise.result()

    def pause(self, *tps: TopicPartition) -> None:
        """Stop returning records of these partitions until you call `resume`. The pause also ends if a rebalance takes
        a partition away from this consumer, even if the consumer gets the partition back.

        Raises InvalidRequestError if a partition is not assigned to this consumer."""
        self._state.pause(tps)
        self._send_due()

    def resume(self, *tps: TopicPartition) -> None:
        """Continue reading paused partitions. Raises InvalidRequestError if a partition is not assigned to this
        consumer."""
        self._state.resume(tps)
        self._send_due()

    @property
    def assignment(self) -> frozenset[TopicPartition]:
        """The partitions that this consumer reads."""
        return self._state.assignment

    def position(self, tp: TopicPartition) -> int:
        """Return the offset of the next record to read in an assigned partition, or -1 if it is not known yet."""
        return self._state.progress(tp).position

    def high_watermark(self, tp: TopicPartition) -> int:
        """Return the offset after a partition's newest readable record, as the node last reported it. The result is -1
        until the consumer has fetched from the partition. Raises InvalidRequestError if the partition is not
        assigned."""
        return self._state.progress(tp).high_watermark

    # -- waiting

    def _on_change(self) -> None:
        self._events.extend(self._state.take_events())
        if self._events and self._calling is None and not self._is_closed:
            if any(self._callbacks.values()):
                self._calling = asyncio.get_running_loop().create_task(self._call_back())
            else:
                self._events.clear()
        self._send_due()
        self._wake_waiting()

    def _wake_waiting(self) -> None:
        for future in self._waiting:
            if not future.done():
                future.set_result(None)

    async def _wait(self, timeout_ms: int | None) -> None:
        """Wait until the consumer's state changes, or for `timeout_ms`."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.add(future)
        try:
            async with TimeLimit(None if timeout_ms is None else timeout_ms / 1000):
                await future
        except TimeoutError:
            pass
        finally:
            self._waiting.discard(future)

    async def _wait_for_change(self, problem: str, begun_ms: int, timeout_ms: int | None) -> None:
        """Wait like `_wait`. Raises the consumer's failure, or CallTimeoutError if the time is up."""
        if self._stream is not None and self._stream.failure is not None:
            raise self._stream.failure
        left_ms = None if timeout_ms is None else begun_ms + timeout_ms - steady_ms()
        if left_ms is not None and left_ms <= 0:
            text = f"{problem} within {timeout_ms} ms{self._connection.explain()}"
            raise CallTimeoutError("REQUEST_TIMED_OUT", text, 7, True)
        await self._wait(left_ms)

    async def _outcome(
        self, what: str, promise: asyncio.Future[Any], timeout_ms: int | None, begun_ms: int
    ) -> None:
        """Wait for the result of a commit, seek or transaction. Raises the consumer's failure if that comes first."""
        promise.add_done_callback(lambda _: self._wake_waiting())
        try:
            while not promise.done():
                await self._wait_for_change(f"the {what} was not confirmed", begun_ms, timeout_ms)
            promise.result()
        finally:
            promise.cancel()  # if it is not done, no caller waits for its result

    async def _call_back(self) -> None:
        try:
            while self._events:
                event = self._events.popleft()
                callback = self._callbacks[event.kind]
                if callback is None:
                    continue
                outcome = callback(event.partitions)
                if inspect.isawaitable(outcome):
                    await outcome
        except Exception as error:  # the next `poll` or iteration raises it
            self._callback_error = error
        except asyncio.CancelledError as cancelled:
            self._callback_error = RuntimeError(f"on_{event.kind} ended with CancelledError")
            self._callback_error.__cause__ = cancelled
            raise
        finally:
            self._calling = None
            self._send_due()
            self._wake_waiting()

    def _send_due(self, *, wants_more: bool = False) -> None:
        """Let a waiting rebalance continue if possible, and wake the stream. `wants_more`: the program is polling."""
        state = self._state
        if state.owes_release and self._calling is None and state.is_finished(wants_more=wants_more):
            state.release()
        if state.owes_release and not self._is_closed:
            self._once_in_rebalance(SLOW_REBALANCE_S, self._report_slow_rebalance)
            if wants_more and self._calling is None:
                self._once_in_rebalance(IDLE_RELEASE_S, self._release_if_idle)
        else:
            while self._rebalance_timers:
                self._rebalance_timers.popitem()[1].cancel()
        if self._stream is not None:
            self._stream.wake()

    def _once_in_rebalance(self, delay_s: float, act: Callable[[], None]) -> None:
        if act not in self._rebalance_timers and self._loop is not None:
            self._rebalance_timers[act] = self._loop.call_later(delay_s, act)

    def _note_background_work(self) -> None:
        reading = self._reading_task
        if reading is not None and not reading.done() and self._calling is None:
            self._works_in_background |= reading is not asyncio.current_task(self._loop)

    def _release_if_idle(self) -> None:
        if not self._works_in_background:
            log.warning(
                "group %s rebalances with unacknowledged records, which another member may get again: commit in "
                "on_revoked, or set rebalance_timeout_ms if they are still in progress",
                self._config.group_id,
            )
            self.release()

    def _report_slow_rebalance(self) -> None:
        log.warning(
            "group %s waits until this consumer has acknowledged or committed its records, or calls release(); after "
            "rebalance_timeout_ms (%d) another member may get them again",
            self._config.group_id,
            self._config.rebalance_timeout_ms,
        )

    def _check_group(self) -> None:
        if self._config.exactly_once:
            raise InvalidRequestError("INVALID_REQUEST", "with exactly_once, only a transaction commits", 42)
        if not self._config.can_commit:
            raise InvalidRequestError(
                "INVALID_GROUP_ID", "this consumer has no group_id, so it cannot commit", 24
            )

    def _check_open(self) -> None:
        if self._is_closed:
            raise ClosedError("the consumer is closed")
        check_loop(self._loop)
