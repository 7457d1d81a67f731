"""Sends batches to their leaders in Produce requests with acks=all. The batches for one leader share a few requests.

A leader responds when all its partitions are acknowledged, or at its timeout with the result of each. So a
shared request has a short timeout, and a stalled partition holds up the others only that long. Its batch then shares
requests only with other slow batches. The leader recognizes the repetition, and only waits again.

That timeout does not cover a log that hangs before its append, which leaves the whole request unanswered. Each of its
batches is then repeated in a request of its own. A shorter wait for the response would split the requests to a leader
that is merely busy, and so add to its load.

A large batch is too costly to repeat. It has a request of its own, and the `budget` limits the number of those.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Coroutine, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple

from odradek.node.calls.call import CallPorts
from odradek.node.partition.replicas import ACKS_ALL
from odradek.node.queues.publishing.batch import BATCH_BYTES_MAX, LARGE_BATCH_BYTES, CopyBatch, OnAnswer
from odradek.node.requests.router import NoAnswerError, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.produce import ProduceRequest, ProduceResponse

SHARED_WAIT_S: Final = 0.25
"""How long a leader waits for the replicas of a shared request's batches."""
_SLOW_WAIT_S: Final = 1.0
"""The same for batches that have timed out before."""
_TRAVEL_S: Final = 5.0
"""How much longer than that a response may take."""
REQUESTS_MAX: Final = 4
"""The most requests in flight for one line."""

log = logging.getLogger(__name__)


class _LineKey(NamedTuple):
    """What the batches of a shared request have in common."""

    leader: int
    is_slow: bool
    is_dead: bool
    """A partition may have a batch of messages and one of dead letters, but a request can name it only once."""


class _SharedLine:
    """The batches that wait for a shared request, and the tasks that send them."""

    __slots__ = ("is_sender_starting", "senders", "waiting")

    def __init__(self) -> None:
        self.waiting: deque[CopyBatch] = deque()
        self.senders = 0
        self.is_sender_starting = False


class _Answer(NamedTuple):
    """The result of an attempt for one partition."""

    error: ErrorCode
    reason: str
    record_errors: Sequence[ProduceResponse.BatchIndexAndErrorMessage] = ()


class RemoteAppender:
    """Sends batches to their leaders through the router. `on_answer` gets the result of each attempt."""

    def __init__(self, ports: CallPorts, producer_name: str, on_answer: OnAnswer) -> None:
        self._ports = ports
        self._producer_name = producer_name
        self._sent_requests = 0
        self._on_answer = on_answer
        self._lines: dict[_LineKey, _SharedLine] = {}
        self._tasks: dict[asyncio.Task[None], None] = {}

    def append(self, batch: CopyBatch, leader: int, timeout_s: float) -> None:
        """Begin an attempt, which is answered within about `timeout_s`."""
        if batch.size > LARGE_BATCH_BYTES or batch.silent_leader == leader:
            self._spawn(self._send([batch], leader, timeout_s))
            return
        key = _LineKey(leader, batch.error is ErrorCode.REQUEST_TIMED_OUT, batch.is_dead)
        if key not in self._lines:
            self._lines[key] = _SharedLine()
        line = self._lines[key]
        line.waiting.append(batch)
        self._add_sender(key, line)

    def stop(self) -> None:
        for task in self._tasks:
            task.cancel()

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks[task] = None
        task.add_done_callback(self._on_done)

    def _on_done(self, task: asyncio.Task[None]) -> None:
        del self._tasks[task]
        if not task.cancelled() and (bug := task.exception()) is not None:
            log.error("bug: a write to queues has failed", exc_info=bug)

    def _add_sender(self, key: _LineKey, line: _SharedLine) -> None:
        """Start a task, which takes all that comes in this turn of the loop."""
        if line.senders < REQUESTS_MAX and not line.is_sender_starting:
            line.senders += 1
            line.is_sender_starting = True
            self._spawn(self._send_waiting(key, line))

    async def _send_waiting(self, key: _LineKey, line: _SharedLine) -> None:
        line.is_sender_starting = False
        try:
            while batches := self._take(line, key.leader):
                if line.waiting:
                    self._add_sender(key, line)
                await self._send(batches, key.leader, _SLOW_WAIT_S if key.is_slow else SHARED_WAIT_S)
        finally:
            line.senders -= 1

    def _take(self, line: _SharedLine, leader: int) -> list[CopyBatch]:
        """Return the batches for one request. One whose leader has changed, or whose time is up, gets an error."""
        image = self._ports.image()
        now_s = after(0)
        room = BATCH_BYTES_MAX
        batches = []
        while line.waiting and room > 0:
            batch = line.waiting.popleft()
            partition = image.partition(batch.to.topic, batch.to.partition)
            if partition is None or partition.leader != leader:
                self._on_answer(batch, ErrorCode.NOT_LEADER_OR_FOLLOWER, "")
            elif now_s >= batch.deadline_s:
                self._on_answer(batch, ErrorCode.REQUEST_TIMED_OUT, "")
            else:
                batches.append(batch)
                room -= batch.size
        return batches

    async def _send(self, batches: list[CopyBatch], leader: int, wait_s: float) -> None:
        router = self._ports.router
        self._sent_requests += 1
        # A leader appends the requests of one connection id in order, so one that hangs would hold up all others.
        context = replace(router.own, connection_id=f"{self._producer_name}-{self._sent_requests}")
        answers: dict[tuple[str, int], _Answer] = {}
        otherwise = _Answer(ErrorCode.UNKNOWN_SERVER_ERROR, "its leader has given no result")
        try:
            response = await router.attempt(context, _request(batches, wait_s), after(wait_s + _TRAVEL_S))
            answers = _answers(response)
        except NoAnswerError as failure:
            otherwise = _Answer(failure.error, str(failure))
        except Exception:  # the publishers must get their answers
            log.exception("bug: a Produce request for queues has failed")
        is_unanswered = otherwise.error is ErrorCode.REQUEST_TIMED_OUT
        for batch in batches:
            batch.silent_leader = leader if is_unanswered else None
            answer = answers.get((batch.to.topic, batch.to.partition), otherwise)
            if answer.error:
                batch.refused = [one.batch_index for one in answer.record_errors]
            self._on_answer(batch, answer.error, answer.reason)


def _request(batches: list[CopyBatch], wait_s: float) -> ProduceRequest:
    by_topic: dict[str, list[ProduceRequest.PartitionProduceData]] = {}
    for batch in batches:
        data = ProduceRequest.PartitionProduceData(index=batch.to.partition, records=batch.encode())
        by_topic.setdefault(batch.to.topic, []).append(data)
    topics = [
        ProduceRequest.TopicProduceData(name=name, partition_data=partitions)
        for name, partitions in by_topic.items()
    ]
    return ProduceRequest(acks=ACKS_ALL, timeout_ms=int(wait_s * 1000), topic_data=topics)


def _answers(response: ProduceResponse) -> dict[tuple[str, int], _Answer]:
    return {
        (topic.name, one.index): _Answer(
            ErrorCode(one.error_code), one.error_message or "", one.record_errors
        )
        for topic in response.responses
        for one in topic.partition_responses
    }
