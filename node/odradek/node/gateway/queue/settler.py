"""Sends the settlements of a Receive stream to the partitions' leaders, renews its locks, and collects the results.

Each leader has one ShareAcknowledge in flight, and the next one takes all that came meanwhile. A leader applies all of
a partition's acknowledgements or none, so those that it refuses together are sent again in halves.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from enum import IntEnum
from operator import attrgetter
from typing import Any, Final, NamedTuple

from odradek.common.slices import Steps, run_if_long
from odradek.node.controller.controller import Controller
from odradek.node.gateway.consume.subscription import REQUEST_TIMEOUT_S, RETRY_PAUSE_S
from odradek.node.gateway.partition_requests import FEW
from odradek.node.gateway.queue.fetcher import ANY_EPOCH
from odradek.node.gateway.queue.held import HeldMessages, HeldRun, PartitionId, id_ranges
from odradek.node.gateway.queue.membership import ShareMember
from odradek.node.requests.router import NoAnswerError, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.share import ShareAcknowledgeRequest

RENEW_PART: Final = 0.25
"""Locks are looked at after each such part of their duration, and renewed if they are older than that."""


class Answer(IntEnum):
    """Kafka's types of acknowledgements. gRPC's `Outcome` has the same numbers."""

    GAP = 0
    ACCEPT = 1
    RELEASE = 2
    REJECT = 3
    RENEW = 4


class Verdict(NamedTuple):
    """What to do with messages."""

    answer: Answer
    delay_ms: int = -1
    reason: str = ""


class SettleResult(NamedTuple):
    """How a settlement ended."""

    error: ErrorCode
    message: str | None = None


_DONE: Final = SettleResult(ErrorCode.NONE)
_NOT_HELD: Final = SettleResult(
    ErrorCode.INVALID_REQUEST,
    "the stream holds no message with this id: it never came, or is settled already",
)
_EXPIRED: Final = SettleResult(
    ErrorCode.INVALID_RECORD_STATE,
    "the lock has expired: settle sooner, or let the lock be renewed for longer",
)
_MOVED: Final = SettleResult(
    ErrorCode.NOT_LEADER_OR_FOLLOWER, "the partition has a new leader, which has ended the lock"
)
_DELETED: Final = SettleResult(ErrorCode.UNKNOWN_TOPIC_ID, "the topic was deleted")
_UNKNOWN: Final = SettleResult(ErrorCode.REQUEST_TIMED_OUT)
_UNCERTAIN: Final = (ErrorCode.REQUEST_TIMED_OUT, ErrorCode.COORDINATOR_NOT_AVAILABLE)
"""After these errors the leader may have applied an acknowledgement, and may yet store it."""


@dataclass(slots=True)
class _Acknowledgement:
    """A verdict on the first `count` messages of a run. The run may be split while a renewal waits."""

    run: HeldRun
    count: int
    verdict: Verdict
    is_asked: bool
    """Whether the worker has asked for it, and so expects a result."""
    may_be_applied: bool = False


class Settler:
    """Settles and renews the messages in `held`, and removes them when their leader has answered."""

    def __init__(
        self, member: ShareMember, controller: Controller, held: HeldMessages, wake: Callable[[], None]
    ) -> None:
        self._member = member
        self._controller = controller
        self._held = held
        self._wake = wake
        self._loop = asyncio.get_running_loop()
        self._waiting: dict[int, list[_Acknowledgement]] = {}
        """By leader. Each has a task in `_tasks`."""
        self._tasks: set[asyncio.Task[None]] = set()
        self._results: dict[tuple[Answer, SettleResult], list[int]] = defaultdict(list)
        self.backlog = 0
        """How many ids the worker has named without having been sent their results."""
        self._renewal: asyncio.TimerHandle | None = None
        self._is_finished = False

    def settle(self, ids: list[int], verdict: Verdict) -> Steps[None]:
        self.backlog += len(ids)
        for asked in id_ranges(ids):
            unknown_from = asked.start
            for one in self._held.within(asked):
                self._report(range(unknown_from, one.first_id), verdict.answer, _NOT_HELD)
                unknown_from = one.first_id + one.count
                if verdict.answer is not Answer.RENEW:
                    one.settlement = verdict.answer
                self._enqueue(_Acknowledgement(one, one.count, verdict, is_asked=True))
            self._report(range(unknown_from, asked.stop), verdict.answer, _NOT_HELD)
            yield

    def skip(self, gap: HeldRun) -> None:
        """Finish acquired offsets that have no records."""
        self._enqueue(_Acknowledgement(gap, gap.count, Verdict(Answer.GAP), is_asked=False))

    def take_results(self) -> dict[tuple[Answer, SettleResult], list[int]]:
        """Return the ids that have each result, and forget them."""
        results, self._results = self._results, defaultdict(list)
        self.backlog -= sum(map(len, results.values()))
        return results

    async def finish(self) -> None:
        """Give the acknowledgements that wait some time to reach their leaders, and then send no more."""
        try:
            if self._tasks:
                await asyncio.wait(self._tasks, timeout=REQUEST_TIMEOUT_S)
        finally:
            self._is_finished = True
            if self._renewal is not None:
                self._renewal.cancel()
        for task in self._tasks:
            task.cancel()
        for one in list(self._held.runs):
            if one.settlement:
                self._held.remove(one)
                self._report(range(one.first_id, one.first_id + one.count), Answer(one.settlement), _UNKNOWN)

    # -- renewals that the worker has not asked for

    def keep_locked(self, one: HeldRun) -> None:
        due_s = after(RENEW_PART * one.lock_s)
        if self._is_finished or due_s >= one.renew_until_s:
            return
        if self._renewal is None or due_s < self._renewal.when():
            if self._renewal is not None:
                self._renewal.cancel()
            self._renewal = self._loop.call_at(due_s, self._on_renewal_due)

    def _on_renewal_due(self) -> None:
        self._renewal = None
        self._spawn(run_if_long(self._renew()))

    def _renew(self) -> Steps[None]:
        for one in list(self._held.runs):
            now_s = after(0)
            if not one.settlement and now_s < one.renew_until_s:
                if one.expires_s - now_s <= (1 - RENEW_PART) * one.lock_s:
                    self._enqueue(_Acknowledgement(one, one.count, Verdict(Answer.RENEW), is_asked=False))
                self.keep_locked(one)
            yield

    # -- requests

    def _enqueue(self, one: _Acknowledgement) -> None:
        if self._is_finished:
            return
        if (leader := one.run.leader) not in self._waiting:
            self._waiting[leader] = []
            self._spawn(self._send_waiting(leader))
        self._waiting[leader].append(one)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._on_done)

    def _on_done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            task.result()  # the loop logs a bug

    async def _send_waiting(self, leader: int) -> None:
        try:
            while waiting := self._waiting[leader]:
                self._waiting[leader] = []
                # Renewals go first and apart, because the same message may also be settled.
                for is_renewal in (True, False):
                    await self._send(
                        leader, [one for one in waiting if (one.verdict.answer is Answer.RENEW) == is_renewal]
                    )
        finally:
            del self._waiting[leader]

    async def _send(self, leader: int, pending: list[_Acknowledgement]) -> None:
        """Send acknowledgements until each has a result. One that fails is retried for as long as its lock lasts."""
        while pending and (by_partition := await run_if_long(self._still_locked(pending), FEW)):
            request = await run_if_long(self._request(by_partition), FEW)
            results, lock_s = await self._ask(leader, request)
            pending = []
            for partition, sent in by_partition.items():
                result = results.get(partition) or results.get(None, _UNKNOWN)
                if (
                    result.error in (ErrorCode.INVALID_RECORD_STATE, ErrorCode.INVALID_REQUEST)
                    and len(sent) > 1
                ):
                    await self._send(leader, sent[: len(sent) // 2])
                    await self._send(leader, sent[len(sent) // 2 :])
                else:
                    pending += await run_if_long(self._on_result(sent, result, lock_s), FEW)
            if pending:
                await asyncio.sleep(RETRY_PAUSE_S)

    def _still_locked(
        self, pending: list[_Acknowledgement]
    ) -> Steps[dict[PartitionId, list[_Acknowledgement]]]:
        """Fail those whose lock has ended. The member may have a new lock on the same records, for another delivery."""
        by_partition = defaultdict(list)
        for one in pending:
            topic_id, index = one.run.partition
            if (topic := self._controller.image.topics_by_id.get(topic_id)) is None:
                self._finish(one, _DELETED)
            elif topic.partitions[index].leader != one.run.leader:
                self._finish(one, _MOVED)
            elif after(0) >= one.run.expires_s:
                self._finish(one, _EXPIRED)
            else:
                by_partition[one.run.partition].append(one)
            yield
        return by_partition

    def _request(
        self, by_partition: dict[PartitionId, list[_Acknowledgement]]
    ) -> Steps[ShareAcknowledgeRequest]:
        request = ShareAcknowledgeRequest(
            group_id=self._member.group_id,
            member_id=self._member.member_id,
            share_session_epoch=ANY_EPOCH,
            is_unordered=True,
        )
        topics: dict[bytes, list[ShareAcknowledgeRequest.AcknowledgePartition]] = defaultdict(list)
        for (topic_id, index), sent in by_partition.items():
            sent.sort(key=attrgetter("run.first_offset"))
            batches: list[ShareAcknowledgeRequest.AcknowledgementBatch] = []
            previous = None
            for one in sent:
                first, last = one.run.first_offset, one.run.first_offset + one.count - 1
                if one.verdict == previous and first <= batches[-1].last_offset + 1:
                    batches[-1].last_offset = max(batches[-1].last_offset, last)
                else:
                    answer, delay_ms, reason = previous = one.verdict
                    request.is_renew_ack = answer is Answer.RENEW
                    batch = request.AcknowledgementBatch(
                        first_offset=first, last_offset=last, acknowledge_types=[int(answer)]
                    )
                    batch.delay_ms, batch.reason = delay_ms, reason
                    batches.append(batch)
                yield
            topics[topic_id].append(
                request.AcknowledgePartition(partition_index=index, acknowledgement_batches=batches)
            )
        request.topics = [
            request.AcknowledgeTopic(topic_id=key, partitions=each) for key, each in topics.items()
        ]
        return request

    async def _ask(
        self, leader: int, request: ShareAcknowledgeRequest
    ) -> tuple[dict[PartitionId | None, SettleResult], float]:
        """Return each partition's result, or under None that of all. Also return the duration of renewed locks."""
        try:
            response = await self._member.ask(leader, request)
        except NoAnswerError as failure:
            return {None: SettleResult(failure.error, str(failure))}, 0
        if response.error_code:
            return {None: SettleResult(ErrorCode(response.error_code), response.error_message)}, 0
        return {
            (topic.topic_id, one.partition_index): SettleResult(ErrorCode(one.error_code), one.error_message)
            for topic in response.responses
            for one in topic.partitions
        }, response.acquisition_lock_timeout_ms / 1000

    def _on_result(
        self, sent: list[_Acknowledgement], result: SettleResult, lock_s: float
    ) -> Steps[list[_Acknowledgement]]:
        """Finish the acknowledgements of one partition, or return them for a retry."""
        again, error = [], result.error
        for one in sent:
            one.may_be_applied |= error in _UNCERTAIN and one.verdict.answer is not Answer.RENEW
            if error is ErrorCode.NONE:
                if one.verdict.answer is Answer.RENEW:
                    self._on_renewed(one, lock_s)
                self._finish(one, _DONE)
            elif error is ErrorCode.NOT_LEADER_OR_FOLLOWER and one.verdict.answer is not Answer.RENEW:
                self._finish(one, _MOVED)  # a renewal also gets this error while the leader lacks its lease
            elif not error.retriable or (one.may_be_applied and one.verdict.answer is Answer.RELEASE):
                self._finish(one, result)  # a second release could end the lock of the next delivery
            else:
                again.append(one)
            yield
        return again

    def _on_renewed(self, renewal: _Acknowledgement, lock_s: float) -> None:
        for one in self._held.parts_of(_ids(renewal)):
            one.lock_s, one.expires_s = lock_s, after(lock_s)
            self.keep_locked(one)

    def _finish(self, one: _Acknowledgement, result: SettleResult) -> None:
        answer = one.verdict.answer
        if one.is_asked:
            if answer is not Answer.RENEW:
                self._held.remove(one.run)
            self._report(_ids(one), answer, _UNKNOWN if result.error and one.may_be_applied else result)
        elif answer is Answer.RENEW and result.error:
            for lost in self._held.parts_of(_ids(one)):
                if lost.renew_until_s and not lost.settlement:
                    lost.renew_until_s = 0.0
                    self.backlog += lost.count
                    self._report(range(lost.first_id, lost.first_id + lost.count), answer, result)

    def _report(self, ids: range, answer: Answer, result: SettleResult) -> None:
        if ids:
            self._results[answer, result] += ids
            self._wake()


def _ids(one: _Acknowledgement) -> range:
    return range(one.run.first_id, one.run.first_id + one.count)
