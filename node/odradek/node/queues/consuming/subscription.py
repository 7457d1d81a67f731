"""Acquires the messages of one queue for all its consumers at this node, and deals them out in turns.

To the leaders it is one Receive stream, so its locks are renewed and outlast a leader (`queues/consuming/settler`). One
ShareFetch asks for the credit of all consumers, and one ShareAcknowledge carries the answers of all.

A fetch that waits for messages reserves no credit, because another queue or leader may have some first. What then finds
no consumer is put back, which is no delivery. While a leader has a backlog, fetches reserve credit and do not wait, so
that all who share a credit get their turn.
"""

from __future__ import annotations

import asyncio
import logging
from collections import OrderedDict
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from itertools import groupby, repeat
from math import inf
from typing import Final

from odradek.common.slices import finish, run_if_long
from odradek.node.amqp.messages import lane_of_record
from odradek.node.controller.controller import Controller
from odradek.node.gateway.consume.fetcher import RECORD_COPIES, TIMEOUT_S, WAIT_MS
from odradek.node.gateway.consume.subscription import REQUEST_TIMEOUT_S
from odradek.node.metadata.amqp_tables import AmqpQueueRecord
from odradek.node.queues.consuming.consumer import UNLIMITED, AmqpConsumer, Delivery
from odradek.node.queues.consuming.held import HeldMessages, HeldRun, PartitionId
from odradek.node.queues.consuming.leaders import Leaders
from odradek.node.queues.consuming.membership import ShareMember
from odradek.node.queues.consuming.ordered_answers import OrderedAnswers
from odradek.node.queues.consuming.remote_leader import _ANY_EPOCH as ANY_EPOCH
from odradek.node.queues.consuming.remote_leader import _RECORD_LIMIT as RECORD_LIMIT
from odradek.node.queues.consuming.remote_leader import _fetch_topics as fetch_topics
from odradek.node.queues.consuming.settlements import Verdict
from odradek.node.queues.consuming.settler import Pipelining, Settler
from odradek.node.queues.leader.reader import decode_batches
from odradek.node.queues.leader.sessions import CLOSING as CLOSE
from odradek.node.queues.options import queue_options
from odradek.node.queues.state.acknowledgements import Answer, ShareError
from odradek.node.requests.router import NoAnswerError, after
from odradek.node.runtime.memory_limit import SMALL_BYTES, MemoryClaim, MemoryLimit
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.share import ShareFetchRequest, ShareFetchResponse
from odradek.proto.kafka.record_batch import Record

ACCEPT: Final = Verdict(Answer.ACCEPT)
REJECT: Final = Verdict(Answer.REJECT)
REQUEUE: Final = Verdict(Answer.RELEASE)
"""With the queue's back-off, which only a queue of `odradek queue create` has."""
RETURN: Final = Verdict(Answer.RELEASE, 0)
_PUT_BACK: Final = Verdict(Answer.PUT_BACK)
_ACCEPTS: Final = Pipelining(10_000, 0.005)
"""AMQP confirms no acknowledgement, so those of 5 ms can share one write."""
_FETCH_MAX: Final = 500
_FEW: Final = 16
_FETCH_BYTES_MAX: Final = 1024 * 1024
_PAUSE_S: Final = 0.05
_ORDER_S: Final = 1.0
"""How long a fetch waits for requeued messages to be back, so that it does not overtake them."""
_LAST_ANSWER_S: Final = 1.0
"""How long a fetch goes on at a leader that was replaced. Its answer may be on its way, with locks that outlast it."""
_IDLE_S: Final = 1.0
_UNPAUSED_STEPS: Final = 64

log = logging.getLogger(__name__)


class QueueSubscription:
    """It ends when it has been without users and messages for a moment, and then calls `on_idle`."""

    def __init__(
        self,
        queue: AmqpQueueRecord,
        topic_id: bytes,
        member: ShareMember,
        controller: Controller,
        memory: MemoryLimit,
        on_idle: Callable[[QueueSubscription], None],
    ) -> None:
        self.queue = queue
        self.topic_id = topic_id
        self.member = member
        self.consumers: dict[AmqpConsumer, None] = {}
        self._controller = controller
        self._memory = memory
        self._on_idle = on_idle
        self._loop = asyncio.get_running_loop()
        options = queue_options(queue.arguments)
        self._has_priorities = bool(queue.target_group or options.max_priority or options.is_quorum)
        self._hungry: OrderedDict[AmqpConsumer, None] = OrderedDict()
        """The consumers that may have credit, in the order of their turns."""
        self._has_credit = asyncio.Event()
        self._changed = asyncio.Event()
        self._held = HeldMessages()
        self._settler = Settler(Leaders(member, controller), self._held, _ACCEPTS, self._on_results)
        self._answers: dict[Verdict, list[int]] = {}
        self._ordered = OrderedAnswers(self._settler)
        self._unsettled: set[int] = set()
        self._returning: set[int] = set()
        """Those of `_unsettled` that are not accepted."""
        self._partitions: dict[int, list[ShareFetchRequest.FetchTopic]] = {}
        self._fetchers: dict[int, asyncio.Task[None]] = {}
        self._asking: set[int] = set()
        self._metadata_changes = 0
        self._idle_timer: asyncio.TimerHandle | None = None
        self._is_ended = False
        self.follow_leaders()

    # -- consumers

    def add(self, consumer: AmqpConsumer) -> None:
        self.consumers[consumer], consumer.wake = None, self._on_credit
        self._on_credit(consumer)
        if self._is_ended:
            self._loop.call_soon(consumer.on_cancelled)

    def remove(self, consumer: AmqpConsumer) -> None:
        """Deliver no more to a consumer. It still settles what it holds."""
        self.consumers.pop(consumer, None)
        self._hungry.pop(consumer, None)
        consumer.shared.waiting.pop(consumer, None)
        self._check_idle()

    def _on_credit(self, consumer: AmqpConsumer) -> None:
        if consumer in self.consumers:
            self._hungry[consumer] = None
            self._has_credit.set()

    def settle(self, ids: list[int], verdict: Verdict) -> None:
        if self._is_ended:
            return
        if self.queue.has_dead_letters and verdict.answer in (Answer.REJECT, Answer.RELEASE):
            self._ordered.add(ids, verdict)
        else:
            if not self._answers:
                self._loop.call_soon(self._send_answers)
            self._answers.setdefault(verdict, []).extend(ids)
        self._unsettled.update(ids)
        if verdict is not ACCEPT:
            self._returning.update(ids)

    @property
    def is_settling(self) -> bool:
        return bool(self._unsettled)

    async def settled(self, *, with_accepts: bool) -> None:
        """Wait until the leaders count what the consumers have done so far. It gives up on one that is silent."""
        deadline = after(REQUEST_TIMEOUT_S)
        while self._asking and not self.consumers and after(0) < deadline:
            # A member's next fetch displaces the one that waits, which would take messages from other nodes.
            await asyncio.gather(*(self._ask(leader, 0, 0) for leader in self._asking))
            await self._until(lambda: not self._asking, _PAUSE_S)
        pending = self._unsettled if with_accepts else self._returning
        await self._until(partial(pending.copy().isdisjoint, pending), deadline - after(0))

    async def _until(self, is_reached: Callable[[], bool], timeout_s: float) -> None:
        if not is_reached():
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    while not is_reached():
                        self._changed.clear()
                        await self._changed.wait()

    def _send_answers(self) -> None:
        answers, self._answers = self._answers, {}
        for verdict, ids in answers.items():
            finish(self._settler.settle(ids, verdict))

    def _on_results(self) -> None:
        """An answer for a lock that is lost needs no care: its message comes again."""
        for (answer, _), ids in self._settler.take_results().items():
            if answer not in (Answer.RENEW, Answer.HOLD):
                self._unsettled.difference_update(ids)
                self._returning.difference_update(ids)
                if answer is not Answer.ACCEPT:
                    self._ordered.on_ended(ids)
                self._changed.set()
                self._check_idle()

    # -- life

    def follow_leaders(self) -> None:
        by_leader: dict[int, list[PartitionId]] = {}
        for topic in filter(None, map(self._controller.image.topic, self.member.topics)):
            for index, partition in enumerate(topic.partitions):
                by_leader.setdefault(partition.leader, []).append((topic.topic_id, index))
        self._partitions = {leader: fetch_topics(led) for leader, led in by_leader.items() if leader >= 0}
        for leader in self._fetchers.keys() - self._partitions.keys():
            if leader in self._asking:
                self._loop.call_later(_LAST_ANSWER_S, self._stop_fetching, leader)
            else:
                self._stop_fetching(leader)
        for leader in self._partitions.keys() - self._fetchers.keys():
            self._fetchers[leader] = self._loop.create_task(self._fetch_from(leader))
        self._metadata_changes += 1
        finish(self._settler.renew())

    def _stop_fetching(self, leader: int) -> None:
        if leader in self._fetchers and leader not in self._partitions:
            self._fetchers.pop(leader).cancel()

    def _check_idle(self, is_due: bool = False) -> None:
        if is_due:
            self._idle_timer = None
        if self.consumers or self._held.count or self._is_ended:
            return
        if is_due:
            self._on_idle(self)
        elif self._idle_timer is None:
            self._idle_timer = self._loop.call_later(_IDLE_S, self._check_idle, True)

    def end(self) -> None:
        """Stop for good, and cancel the consumers. `close_sessions` then returns what they hold."""
        self._is_ended = True
        self._settler.cancel()
        self._ordered.cancel()
        del self._settler, self._ordered  # they refer to this object
        for waiting in *self._fetchers.values(), self._idle_timer:
            if waiting is not None:
                waiting.cancel()
        for pending in self._fetchers, self._answers, self._unsettled, self._returning, self._asking:
            pending.clear()
        self._changed.set()
        for consumer in list(self.consumers):
            consumer.on_cancelled()

    async def close_sessions(self) -> None:
        await asyncio.gather(*(self.member.touch(leader, CLOSE) for leader in self.member.asked))

    # -- fetching

    async def _fetch_from(self, leader: int) -> None:
        has_backlog, claim = False, MemoryClaim(self._memory)
        while True:
            if self._returning:
                await self._until(partial(self._returning.copy().isdisjoint, self._returning), _ORDER_S)
            if not (grants := self._take_credit()):
                self._has_credit.clear()
                await self._has_credit.wait()
                continue
            most = sum(count for _, count in grants)
            is_shared = len(self._partitions) > 1 or any(one.shared.limit < UNLIMITED for one, _ in grants)
            if not (reserves := has_backlog and is_shared):
                _return_credit(grants)
            self._asking.add(leader)
            metadata_changes = self._metadata_changes
            try:
                response = await self._ask(leader, most, 0 if reserves else WAIT_MS)
                claim.hold(RECORD_COPIES * sum(len(one.records or b"") for _, one in _parts(response)))
                deliveries, error = await self._hold(response)
                _return_credit(grants)
                self._deal(deliveries)
            except Exception:  # no caller awaits this task
                log.exception("bug: the messages of the AMQP queue %r could not be delivered", self.queue.key)
                response, deliveries, error = ShareFetchResponse(), [], ErrorCode.UNKNOWN_SERVER_ERROR
            finally:
                _return_credit(grants)
                self._asking.discard(leader)
                self._changed.set()
                claim.release()
            has_backlog = len(deliveries) >= most
            del response, deliveries  # an idle queue holds no records
            if metadata_changes != self._metadata_changes:  # the locks may have to be claimed at a new leader
                finish(self._settler.renew())
            if leader not in self._partitions:
                del self._fetchers[leader]
                return
            if error:
                await self._on_error(error)
            elif most > _FEW:
                await asyncio.sleep(0)  # a leader on this node answers without a pause

    def _take_credit(self) -> list[tuple[AmqpConsumer, int]]:
        grants, left, full = [], _FETCH_MAX, []
        for consumer in self._hungry:
            if count := consumer.take_credit(left):
                grants.append((consumer, count))
                if not (left := left - count):
                    break
            else:
                full.append(consumer)
        for consumer in full:
            del self._hungry[consumer]
        return grants

    async def _ask(self, leader: int, most: int, wait_ms: int) -> ShareFetchResponse:
        request = ShareFetchRequest(
            share_session_epoch=ANY_EPOCH,
            max_wait_ms=wait_ms,
            min_bytes=1,
            max_bytes=SMALL_BYTES if self._memory.is_tight else _FETCH_BYTES_MAX,
            max_records=most,
            batch_size=most,
            share_acquire_mode=RECORD_LIMIT,
            topics=self._partitions.get(leader, []),
        )
        try:
            timeout_s = TIMEOUT_S if wait_ms else REQUEST_TIMEOUT_S
            response: ShareFetchResponse = await self.member.ask(leader, request, timeout_s)
        except NoAnswerError as failure:
            return ShareFetchResponse(error_code=failure.error)
        return response

    async def _on_error(self, error: ErrorCode) -> None:
        if not error.retriable and self.consumers:
            log.warning("the AMQP consumers of %r are cancelled: it answers %s", self.queue.key, error.name)
            for consumer in list(self.consumers):
                consumer.on_cancelled()
        await asyncio.sleep(_PAUSE_S)

    async def _hold(self, response: ShareFetchResponse) -> tuple[list[Delivery], ErrorCode]:
        """Take over the locks of a response. Returns its messages, and its error if it has none."""
        deliveries: list[Delivery] = []
        error, lock_s = response.error_code, response.acquisition_lock_timeout_ms / 1000
        for topic_id, part in _parts(response):
            error = error or part.error_code
            try:
                records = await run_if_long(decode_batches(part.records or b""), _UNPAUSED_STEPS)
            except ShareError as failure:  # their locks run out
                log.error("the topic of the AMQP queue %r is damaged: %s", self.queue.key, failure)
                return deliveries, ErrorCode.UNKNOWN_SERVER_ERROR
            by_offset = {record.offset: record for record in records}
            for acquired in part.acquired_records:
                offsets = range(acquired.first_offset, acquired.last_offset + 1)
                for has_records, group in groupby(offsets, by_offset.__contains__):
                    run, count = list(group), acquired.delivery_count
                    where = (topic_id, part.partition_index), run[0], count, part.lock_epoch
                    held = HeldRun(self._held.next_id, len(run), *where, 0, lock_s, after(lock_s), inf)
                    held.known_epoch = part.lock_epoch
                    held.known_s = held.delivered_s = after(0)
                    if not has_records:
                        self._settler.skip(held)
                        continue
                    self._held.add(held)
                    self._settler.keep_locked(held)
                    found: Iterable[Record] = map(by_offset.__getitem__, run)
                    repeats = repeat(True) if count > 1 else map(part.unsure_end.__gt__, run)
                    deliveries += zip(held.ids, found, repeat(count), repeats)
        if self._has_priorities and len(deliveries) > 1:  # a response has them by offset
            deliveries.sort(key=lambda one: -lane_of_record(one[1]))
        return deliveries, ErrorCode(0 if deliveries else error)

    def _deal(self, deliveries: list[Delivery]) -> None:
        """Give the consumers one message each in turns, and then send each all of its own at once."""
        hungry, at = self._hungry, 0
        unsent: dict[object, tuple[AmqpConsumer, list[Delivery]]] = {}
        while at < len(deliveries) and hungry:
            consumer = hungry.popitem(last=False)[0]
            if count := consumer.take_credit(1 if hungry else len(deliveries) - at):
                hungry[consumer] = None
                last, share = unsent.setdefault(consumer.channel, (consumer, []))
                if last is not consumer:  # one channel gets a queue's messages in order
                    last.deliver(share)
                    unsent[consumer.channel] = consumer, (share := [])
                share += deliveries[at : (at := at + count)]
        for consumer, share in unsent.values():
            consumer.deliver(share)
        if at < len(deliveries):
            self.settle([one[0] for one in deliveries[at:]], _PUT_BACK)


def _return_credit(grants: list[tuple[AmqpConsumer, int]]) -> None:
    for consumer, count in grants:
        consumer.return_credit(count)
    grants.clear()


def _parts(response: ShareFetchResponse) -> list[tuple[bytes, ShareFetchResponse.PartitionData]]:
    return [(topic.topic_id, one) for topic in response.responses for one in topic.partitions]
