"""Sends the settlements of a Receive stream to the partitions' leaders, renews its locks, and collects the results.

Each leader has one ShareAcknowledge in flight, and the next one takes all that came meanwhile. A leader applies all of
a partition's acknowledgements or none, so those that it refuses together are sent again in halves. With
`Pipelining`, a pause follows each request, so that the accepts of a fast worker share one entry of the Raft log.

An acknowledgement goes to whoever leads the partition at that time. If that leader has not confirmed the lock to this
stream, it carries a claim (`queues/state/claims`).

With `Pipelining`, an accept also frees its credit before it is stored. The cost is that more finished messages are
redelivered if the worker and its node both die.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Coroutine, Iterable
from dataclasses import dataclass
from enum import IntEnum
from operator import attrgetter
from typing import Any, Final, NamedTuple

from odradek.common.slices import Steps, run_if_long
from odradek.node.controller.controller import Controller
from odradek.node.gateway.consume.subscription import REQUEST_TIMEOUT_S, RETRY_PAUSE_S
from odradek.node.gateway.partition_requests import FEW
from odradek.node.metadata.image import PartitionImage
from odradek.node.queues.consuming.fetcher import ANY_EPOCH
from odradek.node.queues.consuming.held import HeldMessages, HeldRun, PartitionId, id_ranges
from odradek.node.queues.consuming.membership import ShareMember
from odradek.node.queues.state.acknowledgements import KAFKA_TYPES
from odradek.node.queues.state.queue import LEASE_MS
from odradek.node.requests.router import NoAnswerError, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.share import ShareAcknowledgeRequest

RENEW_PART: Final = 0.25
"""Locks are looked at after each such part of their duration or lease, and renewed if they are older than that."""
_LEASE_S: Final = LEASE_MS / 1000
_FIRST_MENTION_S: Final = 1.0
"""A lock that is longer than its lease is renewed so soon, to have its full duration if this node dies."""
_RETRY_FOR_S: Final = 60.0


class Answer(IntEnum):
    """The types of `queues/state/acknowledgements`. gRPC's `Outcome` has the same numbers."""

    GAP = 0
    ACCEPT = 1
    RELEASE = 2
    REJECT = 3
    RENEW = 4
    HOLD = 5
    ABANDON = 6
    ABANDON_SEVERAL = 7
    ACCEPT_AGAIN = 8
    PUT_BACK = 9


_KEEPING: Final = (Answer.RENEW, Answer.HOLD)
_RANKED: Final = (Answer.RELEASE, Answer.REJECT)
"""These can make dead letters, whose order is that of the answers."""


class Verdict(NamedTuple):
    """What to do with messages."""

    answer: Answer
    delay_ms: int = -1
    reason: str = ""


class Pipelining(NamedTuple):
    """How many accepts may be *pending*, that is without a result and using no credit, and how long they may linger."""

    pending_max: int
    linger_s: float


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
_DELETED: Final = SettleResult(ErrorCode.UNKNOWN_TOPIC_ID, "the topic was deleted")
_UNKNOWN: Final = SettleResult(ErrorCode.REQUEST_TIMED_OUT)
_UNCERTAIN: Final = (
    ErrorCode.REQUEST_TIMED_OUT,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
)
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
    epoch: int = -1
    """The leader epoch for which it was last sent."""
    give_up_s: float = 0.0
    """Set at its first failure."""
    rank: int = 0


class Settler:
    """Settles and renews the messages in `held`, and removes them when their leader has answered."""

    def __init__(
        self,
        member: ShareMember,
        controller: Controller,
        held: HeldMessages,
        pipelining: Pipelining,
        wake: Callable[[], None],
    ) -> None:
        self._member = member
        self._controller = controller
        self._held = held
        self._pipelining = pipelining
        self._accepting = 0
        """How many of the held messages the worker has accepted."""
        self._pauses: dict[int, asyncio.Event] = {}
        """By leader, what ends the pause after the request that is in flight."""
        self._wake = wake
        self._loop = asyncio.get_running_loop()
        self._waiting: dict[int, list[_Acknowledgement]] = {}
        """By leader. Each has a task in `_tasks`."""
        self._tasks: set[asyncio.Task[None]] = set()
        self._results: dict[tuple[Answer, SettleResult], list[int]] = defaultdict(list)
        self.backlog = 0
        """How many ids the worker has named without having been sent their results."""
        self._renewal: asyncio.TimerHandle | None = None
        self._last_ranked: dict[PartitionId, tuple[int, int]] = {}
        """The rank and the offset of the last answer that has a rank."""
        self._is_finished = False
        self.may_be_replaced = False
        """If so, the stream claims no lock by itself: a later stream may have given the message back unseen."""

    @property
    def freed_credit(self) -> int:
        """How many of the held messages use no credit."""
        return min(self._accepting, self._pipelining.pending_max)

    def settle(self, ids: list[int], verdict: Verdict, *, is_repeated: bool = False) -> Steps[None]:
        self.backlog += len(ids)
        for asked in id_ranges(ids):
            unknown_from = asked.start
            for one in self._held.within(asked):
                self._report(range(unknown_from, one.first_id), verdict.answer, _NOT_HELD)
                unknown_from = one.first_id + one.count
                if verdict.answer is not Answer.RENEW:
                    one.settlement = verdict.answer
                if verdict.answer is Answer.ACCEPT:
                    self._accepting += one.count
                settlement = _Acknowledgement(
                    one, one.count, verdict, is_asked=True, may_be_applied=is_repeated
                )
                if verdict.answer in _RANKED:
                    settlement.rank = self._next_rank(one)
                self._enqueue(settlement)
            self._report(range(unknown_from, asked.stop), verdict.answer, _NOT_HELD)
            yield
        if self.freed_credit:
            self._wake()

    def _next_rank(self, one: HeldRun) -> int:
        """Answers have one rank for as long as their offsets ascend, so that they can share a batch."""
        rank, offset = self._last_ranked.get(one.partition, (0, 0))
        if one.first_offset < offset:
            rank += 1
        self._last_ranked[one.partition] = rank, one.first_offset
        return rank

    def skip(self, gap: HeldRun) -> None:
        """Finish acquired offsets that have no records."""
        self._enqueue(_Acknowledgement(gap, gap.count, Verdict(Answer.GAP), is_asked=False))

    def take_results(self) -> dict[tuple[Answer, SettleResult], list[int]]:
        """Return the ids that have each result, and forget them."""
        results, self._results = self._results, defaultdict(list)
        self.backlog -= sum(map(len, results.values()))
        return results

    def abandon(self, last_seen_id: int, *, is_crash: bool, delays: Iterable[tuple[range, int]] = ()) -> None:
        """Release the messages up to this id, because the worker has ended. `delays` has ids and ms."""
        delay_of = {one: delay_ms for ids, delay_ms in delays for one in self._held.within(ids)}
        seen = self._held.within(range(1, last_seen_id + 1))
        is_several = is_crash and sum(one.count for one in seen) > 1
        for one in seen:
            one.settlement = answer = Answer.ABANDON_SEVERAL if is_several else Answer.ABANDON
            self._enqueue(
                _Acknowledgement(one, one.count, Verdict(answer, delay_of.get(one, 0)), is_asked=False)
            )

    def greet(self, leader: int) -> None:
        """Tell a leader that this stream replaces the worker's earlier ones."""
        self._spawn(self._member.touch(leader, ANY_EPOCH))

    async def flush(self, timeout_s: float = REQUEST_TIMEOUT_S) -> None:
        """Give the acknowledgements that wait some time to reach their leaders."""
        until_s = after(timeout_s)
        while self._tasks and (left_s := until_s - after(0)) > 0:
            await asyncio.wait(self._tasks, timeout=left_s)

    def cancel(self) -> None:
        """Send no more."""
        self._is_finished = True
        if self._renewal is not None:
            self._renewal.cancel()
        for task in self._tasks:
            task.cancel()

    def report_unanswered(self) -> None:
        for one in self._held.runs:
            if one.settlement:
                self._report(one.ids, Answer(one.settlement), _UNKNOWN)

    # -- renewals that the worker has not asked for

    def keep_locked(self, one: HeldRun) -> None:
        due_s = after(_renewal_pause_s(one))
        if self._is_finished:
            return
        if self._renewal is None or due_s < self._renewal.when():
            if self._renewal is not None:
                self._renewal.cancel()
            self._renewal = self._loop.call_at(due_s, self._on_renewal_due)

    def _on_renewal_due(self) -> None:
        self._renewal = None
        self._spawn(run_if_long(self.renew()))

    def renew(self) -> Steps[None]:
        """Renew the locks that are due, and claim those that their partition's leader has not confirmed."""
        for one in list(self._held.runs):
            now_s, led = after(0), self._led(one)
            if one.is_over(now_s) or one.settlement >= Answer.ABANDON:
                continue
            is_due = not one.settlement and now_s >= one.known_s + _renewal_pause_s(one)
            # Also while it is being settled: that request may be waiting for a leader that is frozen.
            if is_due or (led is not None and led.leader_epoch > one.known_epoch):
                self.keep(one)
            self.keep_locked(one)
            yield

    def keep(self, one: HeldRun) -> None:
        answer = Answer.RENEW if after(0) < one.renew_until_s else Answer.HOLD
        self._enqueue(_Acknowledgement(one, one.count, Verdict(answer), is_asked=False))

    # -- requests

    def _led(self, one: HeldRun) -> PartitionImage | None:
        topic, index = self._controller.image.topics_by_id.get(one.partition[0]), one.partition[1]
        return topic.partitions[index] if topic is not None and index < len(topic.partitions) else None

    def _enqueue(self, one: _Acknowledgement) -> None:
        if self._is_finished:
            return
        led = self._led(one.run)
        if (leader := -1 if led is None else led.leader) not in self._waiting:
            self._waiting[leader] = []
            self._spawn(self._send_waiting(leader))
        self._waiting[leader].append(one)
        if one.verdict.answer is not Answer.ACCEPT or self._accepting >= self._pipelining.pending_max:
            for pause in self._pauses.values():
                pause.set()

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
                pause = self._pauses[leader] = asyncio.Event()
                # Renewals go first and apart, because the same message may also be settled.
                renewals = [one for one in waiting if one.verdict.answer in _KEEPING]
                others = [one for one in waiting if one.verdict.answer not in _KEEPING]
                if renewals:
                    renewals = await run_if_long(self._current(renewals), FEW)
                again = await self._send(leader, renewals) + await self._send(leader, others)
                if again:
                    self._waiting[leader] += again
                    await asyncio.sleep(RETRY_PAUSE_S)
                elif self._pipelining.linger_s:
                    self._loop.call_later(self._pipelining.linger_s, pause.set)
                    await pause.wait()
        finally:
            del self._waiting[leader], self._pauses[leader]

    def _current(self, renewals: list[_Acknowledgement]) -> Steps[list[_Acknowledgement]]:
        """Leave one unasked renewal for each run that is still held. A claim would lock a released message again."""
        unasked: dict[HeldRun, _Acknowledgement] = {}
        for one in renewals:
            for part in () if one.is_asked else self._held.parts_of(_ids(one)):
                if part.settlement < Answer.ABANDON:
                    unasked[part] = _Acknowledgement(part, part.count, one.verdict, is_asked=False)
            yield
        return [*unasked.values(), *(one for one in renewals if one.is_asked)]

    async def _send(self, leader: int, pending: list[_Acknowledgement]) -> list[_Acknowledgement]:
        """Send acknowledgements, and return those that are to be sent again."""
        again: list[_Acknowledgement] = []
        if pending and (by_partition := await run_if_long(self._still_locked(leader, pending), FEW)):
            request = await run_if_long(self._request(by_partition), FEW)
            results, lock_s = await self._ask(leader, request)
            for partition, sent in by_partition.items():
                result = results.get(partition) or results.get(None, _UNKNOWN)
                is_refused = result.error in (ErrorCode.INVALID_RECORD_STATE, ErrorCode.INVALID_REQUEST)
                if is_refused and len(sent) > 1:
                    again += await self._send(leader, sent[: len(sent) // 2])
                    again += await self._send(leader, sent[len(sent) // 2 :])
                else:
                    again += await run_if_long(self._on_result(sent, result, lock_s), FEW)
        return again

    def _still_locked(
        self, leader: int, pending: list[_Acknowledgement]
    ) -> Steps[dict[PartitionId, list[_Acknowledgement]]]:
        """Fail those whose lock has ended. The member may have a new lock on the same records, for another delivery."""
        by_partition = defaultdict(list)
        for one in pending:
            if (led := self._led(one.run)) is None:
                self._finish(one, _DELETED)
            elif one.run.is_over(after(0)):
                self._finish(one, _EXPIRED)
            elif led.leader != leader:
                self._enqueue(one)
            else:
                one.epoch = led.leader_epoch
                by_partition[one.run.partition].append(one)
            yield
        return by_partition

    def _request(
        self, by_partition: dict[PartitionId, list[_Acknowledgement]]
    ) -> Steps[ShareAcknowledgeRequest]:
        request, now_s = ShareAcknowledgeRequest(share_session_epoch=ANY_EPOCH), after(0)
        topics: dict[bytes, list[ShareAcknowledgeRequest.AcknowledgePartition]] = defaultdict(list)
        for (topic_id, index), sent in by_partition.items():
            batches: list[ShareAcknowledgeRequest.AcknowledgementBatch] = []
            previous = None
            for one in sorted(sent, key=attrgetter("run.first_offset")):
                first, last = one.run.first_offset, one.run.first_offset + one.count - 1
                run, verdict = one.run, one.verdict
                if one.may_be_applied and verdict.answer is Answer.ACCEPT:
                    verdict = Verdict(Answer.ACCEPT_AGAIN)
                is_sure = one.epoch <= run.known_epoch and now_s < run.known_s + min(run.lock_s, _LEASE_S)
                is_repeated = one.may_be_applied or one.give_up_s
                claim = (0, 0) if is_sure and not is_repeated else (run.delivery_count, run.epoch)
                if self.may_be_replaced and not one.is_asked:
                    claim = 0, 0
                if (verdict, claim, one.rank) == previous and first <= batches[-1].last_offset + 1:
                    batches[-1].last_offset = max(batches[-1].last_offset, last)
                else:
                    previous = verdict, claim, one.rank
                    answer, delay_ms, reason = verdict
                    request.is_renew_ack = answer in _KEEPING
                    batch = request.AcknowledgementBatch(
                        first_offset=first,
                        last_offset=last,
                        acknowledge_types=[KAFKA_TYPES.get(answer, int(answer))],
                    )
                    batch.own_type = int(answer) if answer in KAFKA_TYPES else 0
                    batch.claimed_count, batch.claimed_epoch = claim
                    batch.delay_ms, batch.reason = delay_ms, reason
                    batch.rank = one.rank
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
        if leader < 0:
            return {None: SettleResult(ErrorCode.LEADER_NOT_AVAILABLE)}, 0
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
            is_renewal = one.verdict.answer in _KEEPING
            one.may_be_applied |= error in _UNCERTAIN and not is_renewal
            if error is ErrorCode.NONE:
                if is_renewal:
                    self._on_renewed(one, lock_s)
                self._finish(one, _DONE)
            elif not error.retriable or 0 < one.give_up_s <= after(0):
                self._finish(one, result)
            else:  # with a claim from now on, so that a second release cannot end the lock of the next delivery
                one.give_up_s = one.give_up_s or after(_RETRY_FOR_S)
                again.append(one)
            yield
        return again

    def _on_renewed(self, renewal: _Acknowledgement, lock_s: float) -> None:
        for one in self._held.parts_of(_ids(renewal)):
            one.known_epoch, one.known_s = max(one.known_epoch, renewal.epoch), after(0)
            if renewal.verdict.answer is Answer.RENEW:
                one.lock_s, one.expires_s = lock_s, after(lock_s)
            self.keep_locked(one)

    def _finish(self, one: _Acknowledgement, result: SettleResult) -> None:
        answer = one.verdict.answer
        if one.is_asked:
            if answer is not Answer.RENEW:
                self._held.remove(one.run)
            if answer is Answer.ACCEPT:
                self._accepting -= one.count
            self._report(_ids(one), answer, _UNKNOWN if result.error and one.may_be_applied else result)
        elif answer in _KEEPING and result.error:
            for lost in self._held.parts_of(_ids(one)):
                if lost.settlement:
                    continue
                if lost.count < one.count:  # the refusal may be for another part
                    self.keep(lost)
                elif answer is Answer.HOLD:
                    lost.expires_s = 0.0
                elif lost.renew_until_s:
                    lost.renew_until_s = 0.0
                    self.keep(lost)  # the queue may only forbid renewals
                    self.backlog += lost.count
                    self._report(lost.ids, answer, result)

    def _report(self, ids: range, answer: Answer, result: SettleResult) -> None:
        if ids:
            self._results[answer, result] += ids
            self._wake()


def _renewal_pause_s(one: HeldRun) -> float:
    if one.lock_s <= _LEASE_S:
        return RENEW_PART * one.lock_s
    return _FIRST_MENTION_S if one.known_s == one.delivered_s else RENEW_PART * _LEASE_S


def _ids(one: _Acknowledgement) -> range:
    return range(one.run.first_id, one.run.first_id + one.count)
