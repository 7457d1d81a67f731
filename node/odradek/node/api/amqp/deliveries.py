"""Serves the consumers of one channel: sends their messages, and passes acknowledgements on to the subscriptions."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Sequence
from functools import partial
from itertools import groupby, repeat, takewhile
from operator import itemgetter
from typing import Any, Final

from pamqp import commands

from odradek.node.amqp import arguments
from odradek.node.amqp.errors import AmqpError, ReplyCode, named, precondition_failed
from odradek.node.amqp.host_clients import REPEATS_MAX, count_repeat
from odradek.node.amqp.messages import delivered_envelope
from odradek.node.amqp.replies.addresses import REPLY_TO
from odradek.node.api.amqp.frames import method_frame
from odradek.node.api.amqp.link import CONSUMERS_MAX, ClientLink
from odradek.node.api.amqp.message_frames import content_frames, delivery_frames
from odradek.node.api.amqp.reply_consumer import ReplyConsumer
from odradek.node.api.amqp.topology_methods import TopologyMethods
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.queues.consuming.acks import ConsumerAck
from odradek.node.queues.consuming.consumer import Credit, Delivery, SubscribedConsumer
from odradek.node.queues.consuming.single_message import get_one
from odradek.node.queues.consuming.subscription import (
    ACCEPT,
    REJECT,
    REQUEUE,
    RETURN,
    RETURN_LATER,
    QueueSubscription,
)
from odradek.node.queues.consuming.timeouts import ConsumerTimeouts, MessageHolder, timeout_ms_of
from odradek.node.queues.errors import QueueError
from odradek.node.queues.members.admission import MembershipEvents, QueueMembership
from odradek.node.queues.options import options_of
from odradek.node.requests.api import Operation

Basic = commands.Basic
_Unacked = tuple[QueueSubscription, SubscribedConsumer | None, int]
"""A delivery's subscription, the consumer whose credit it uses, and its id in the subscription."""
_Owner = tuple[QueueSubscription, SubscribedConsumer | None]
_OWNER: Final = itemgetter(0, 1)
_HELD_ID: Final = itemgetter(2)
_COUNT_MAX: Final = 2**32 - 1


class _Consuming:
    """One consumer of a channel."""

    def __init__(self, membership: QueueMembership, subscription: QueueSubscription, method: Any) -> None:
        self.membership = membership
        self.subscription = subscription
        self.tag: str = method.consumer_tag
        self.no_ack: bool = method.no_ack
        self.consumer: SubscribedConsumer
        self.is_timed = False
        """Whether its messages have a consumer timeout."""


class Deliveries:
    """The consumers of one channel, and the messages that it has not acknowledged.

    `transaction` has the answers that wait for a commit, and is None outside of transactions."""

    def __init__(self, link: ClientLink, number: int, topology_methods: TopologyMethods) -> None:
        self._link = link
        self._topology = link.topology
        self._number = number
        self._queue_name = topology_methods.queue_name
        self._delete_queue = topology_methods.queue_delete
        self._cancelled: list[_Consuming] | None = None
        """During a `queue.delete`, the consumers that the broker has cancelled."""
        self.transaction: list[tuple[int, _Unacked, ConsumerAck]] | None = None
        self._consumers: dict[str, _Consuming] = {}
        self._replies: ReplyConsumer | None = None
        self._unacked: Final[dict[int, _Unacked]] = {}
        self._timeouts: ConsumerTimeouts | None = None
        """None until a message has a consumer timeout."""
        self._used: set[QueueSubscription] = set()
        """The subscriptions that may have answers of this channel on their way."""
        self._last_tag = 0
        self._backlog_key = ""
        """The queue in which the last `basic.get` has left messages, if any."""
        self._empty_gets: dict[str, int] = {}
        """By queue key, how many `basic.get` in a row have found no message."""
        self._prefetch = 0
        self._shared = Credit()
        self._is_stopped = False
        self._writable: asyncio.Event | None = None

    def _reply(self, cls: type, *values: Any) -> None:
        self._link.send(method_frame(self._number, cls, *values))

    @property
    def _is_serving(self) -> bool:
        return self._link.is_open and not self._is_stopped

    @property
    def reply_address(self) -> str | None:
        """The name under which replies reach this channel's consumer of `amq.rabbitmq.reply-to`."""
        return None if self._replies is None else self._replies.address

    # -- consumers

    def basic_qos(self, method: Any) -> None:
        if method.prefetch_size:
            raise AmqpError(ReplyCode.NOT_IMPLEMENTED, f"prefetch_size!=0 ({method.prefetch_size})")
        if method.global_:
            self._shared.set_prefetch(method.prefetch_count)
        else:
            self._prefetch = method.prefetch_count
            self._shared.set_prefetch(0)  # as in RabbitMQ
            if self._link.adjusts_prefetch:
                for one in self._consumers.values():
                    one.consumer.own.set_prefetch(0 if one.no_ack else self._prefetch)
                    one.consumer.wake(one.consumer)
        self._reply(Basic.QosOk)

    async def basic_consume(self, method: Any) -> None:
        topology = self._topology
        tag = method.consumer_tag or topology.new_name("amq.ctag-")
        method.consumer_tag = tag
        if tag in self._consumers or self._is_of_replies(tag):
            raise AmqpError(ReplyCode.NOT_ALLOWED, f"attempt to reuse consumer tag '{tag}'")
        if self._link.consumer_count >= CONSUMERS_MAX:
            raise AmqpError(ReplyCode.NOT_ALLOWED, f"a connection may have {CONSUMERS_MAX} consumers")
        if method.queue == REPLY_TO:
            self._consume_replies(method)
        else:
            await self._consume(method)
        if not method.nowait:
            self._reply(Basic.ConsumeOk, tag)

    async def _consume(self, method: Any) -> None:
        topology = self._topology
        queue = topology.queue("basic.consume", Operation.READ, self._queue_name(method.queue))
        asked = arguments.of_consumer(
            method.arguments, f"a consumer of {named('queue', queue.name, queue.vhost)}"
        )
        topics = await topology.readable_topics("basic.consume", queue)
        membership = QueueMembership(
            self._link.service.queues,
            topology.context,
            queue,
            topics,
            is_exclusive=method.exclusive,
            priority=asked.priority,
            may_be_brief=self._link.has_cancelled,
        )
        try:
            consuming = _Consuming(membership, await membership.join(), method)
        except QueueError:
            await membership.leave()
            raise
        except asyncio.CancelledError:
            self._link.service.spawn(membership.leave())
            raise
        own = Credit() if method.no_ack else Credit(self._prefetch)
        shared = Credit() if method.no_ack else self._shared
        deliver = partial(self._deliver, consuming)
        on_cancelled = partial(self._on_cancelled, consuming)
        is_open = partial(self._takes_deliveries, membership)
        consuming.consumer = SubscribedConsumer(own, shared, is_open, deliver, on_cancelled, self)
        on_topics = partial(self._add_topics, consuming)
        membership.stay(MembershipEvents(partial(self._wake_one, consuming), on_cancelled, on_topics))
        self._consumers[consuming.tag] = consuming
        self._link.consumer_count += 1
        consuming.consumer.timeout_ms = asked.timeout_ms
        consuming.is_timed = self._is_timed(queue, asked.timeout_ms)
        membership.subscribe(consuming.subscription, consuming.consumer)
        # The permissions may have changed meanwhile.
        self._topology.check_readable("basic.consume", membership.queue, membership.topics)

    def _consume_replies(self, method: Any) -> None:
        if self._replies is not None:
            raise precondition_failed("reply consumer already set")
        if not method.no_ack:
            raise precondition_failed("reply consumer cannot acknowledge")
        self._replies = ReplyConsumer(self._link, self._number, method.consumer_tag, self._next_tag)

    def _is_of_replies(self, consumer_tag: str) -> bool:
        return self._replies is not None and self._replies.tag == consumer_tag

    def _end_replies(self) -> None:
        if self._replies is not None:
            self._replies.close()
            self._replies = None

    def _next_tag(self) -> int:
        self._last_tag += 1
        return self._last_tag

    def _takes_deliveries(self, membership: QueueMembership) -> bool:
        return membership.is_admitted() and self._link.takes_deliveries() and not self._is_stopped

    def wake(self) -> None:
        if self._writable is not None:
            self._writable.set()
        if self._replies is not None:
            self._replies.wake()
        for one in self._consumers.values():
            one.consumer.wake(one.consumer)

    def _wake_one(self, consuming: _Consuming) -> None:
        if self._consumers.get(consuming.tag) is consuming:
            consuming.consumer.wake(consuming.consumer)

    def _add_topics(self, consuming: _Consuming, topics: list[str]) -> None:
        if self._consumers.get(consuming.tag) is consuming:
            membership = consuming.membership
            consuming.subscription = membership.add_topics(topics, consuming.subscription, consuming.consumer)

    def check_permissions(self) -> None:
        for one in self._consumers.values():
            self._topology.check_readable("basic.consume", one.membership.queue, one.membership.topics)

    async def basic_cancel(self, method: Any) -> None:
        if self._is_of_replies(method.consumer_tag):
            self._end_replies()
        if (found := self._consumers.get(method.consumer_tag)) is not None:
            self._remove(found)
            self._link.has_cancelled = True
            await self._end(found, is_cancelled=True)
        if not method.nowait:
            self._reply(Basic.CancelOk, method.consumer_tag)

    async def queue_delete(self, method: Any) -> None:
        """Reply before the queue's consumers are cancelled, or kombu and amqplib take the deletion for failed."""
        cancelled: list[_Consuming] = []
        self._cancelled = cancelled
        try:
            await self._delete_queue(method)
        finally:
            self._cancelled = None
            for one in cancelled:
                self._on_cancelled(one)

    def _on_cancelled(self, consuming: _Consuming) -> None:
        if self._cancelled is not None:
            self._cancelled.append(consuming)
        elif self._consumers.get(consuming.tag) is consuming:
            self._remove(consuming)
            self._link.service.spawn(self._end(consuming))
            if self._is_serving and self._link.capabilities.get("consumer_cancel_notify"):
                self._reply(Basic.Cancel, consuming.tag, True)

    def _remove(self, consuming: _Consuming) -> None:
        del self._consumers[consuming.tag]
        self._link.consumer_count -= 1
        consuming.membership.unsubscribe(consuming.subscription, consuming.consumer)
        del consuming.consumer  # it refers to `consuming`

    async def _end(self, consuming: _Consuming, *, is_cancelled: bool = False) -> None:
        await consuming.subscription.acknowledged(with_accepts=True)
        if consuming.membership.has_term and consuming.subscription.acks.returning:
            # The next consumer must wait for the silent leader, but the client need not.
            self._link.service.spawn(self._leave_when_returned(consuming))
        elif is_cancelled and not self._link.is_sent_away:
            await consuming.membership.cancel()
        else:
            await consuming.membership.leave(is_sent_away=self._link.is_sent_away)

    async def _leave_when_returned(self, consuming: _Consuming) -> None:
        await consuming.subscription.returned()
        await consuming.membership.leave(is_sent_away=self._link.is_sent_away)

    # -- messages

    def _deliver(self, consuming: _Consuming, deliveries: list[Delivery]) -> None:
        subscription = consuming.subscription
        consumer = consuming.consumer
        first_tag = self._last_tag + 1
        envelope_of = partial(delivered_envelope, subscription.queue)
        data = delivery_frames(
            self._number,
            consuming.tag.encode(),
            first_tag,
            deliveries,
            envelope_of,
            self._link.frame_bytes_max,
        )
        self._last_tag += len(deliveries)
        if not consuming.no_ack:
            unacked = self._unacked
            for tag, (held_id, _, _, _) in enumerate(deliveries, first_tag):
                unacked[tag] = subscription, consumer, held_id
            if consuming.is_timed:
                holder = MessageHolder(subscription.queue.key, consumer.timeout_ms)
                self._needed_timeouts().track(holder, range(first_tag, self._last_tag + 1))
        self._link.service.counts["delivered"] += len(deliveries)
        self._link.send_deliveries(data)
        if consuming.no_ack:
            subscription.acknowledge([held_id for held_id, _, _, _ in deliveries], ACCEPT)
            consumer.return_credit(len(deliveries))

    async def basic_get(self, method: Any) -> None:
        def deliver(subscription: QueueSubscription, delivery: Delivery, left: int) -> None:
            held_id, record, count, is_redelivered = delivery
            exchange, routing_key, properties = delivered_envelope(subscription.queue, record, count)
            self._last_tag += 1
            self._backlog_key = queue.key if left else ""
            self._empty_gets.pop(queue.key, None)
            fields = self._last_tag, is_redelivered, exchange, routing_key, min(left, _COUNT_MAX)
            content = content_frames(
                self._number, properties, record.value or b"", self._link.frame_bytes_max
            )
            self._link.service.counts["delivered"] += 1
            self._link.send_deliveries(method_frame(self._number, Basic.GetOk, *fields) + content)
            if method.no_ack:
                self._acknowledge_ids(subscription, None, [held_id], ACCEPT)
            else:
                self._unacked[self._last_tag] = subscription, None, held_id
                if self._is_timed(subscription.queue, None):
                    self._needed_timeouts().track(
                        MessageHolder(subscription.queue.key, None), [self._last_tag]
                    )

        queue = self._topology.queue("basic.get", Operation.READ, self._queue_name(method.queue))
        _check_get(queue)
        while self._is_serving and not self._link.takes_deliveries():
            self._writable = asyncio.Event()
            await self._writable.wait()
        if not self._is_serving:
            return
        topics = await self._topology.readable_topics("basic.get", queue)
        service = self._link.service
        has_backlog = self._backlog_key == queue.key
        self._backlog_key = ""
        # A client that works off a backlog would only be slowed down by asking the other processes each time.
        if has_backlog and await get_one(service.queues, queue, topics, deliver):
            return
        # One that polls gets a message that is still on its way the next time.
        if self._empty_gets.get(queue.key, 0) < REPEATS_MAX:
            await service.host_clients.others_caught_up(queue)
        if not await get_one(service.queues, queue, topics, deliver):
            count_repeat(self._empty_gets, queue.key)
            self._reply(Basic.GetEmpty, "")

    # -- consumer timeouts

    def _is_timed(self, queue: DeclaredQueueRecord, own_timeout_ms: int | None) -> bool:
        return timeout_ms_of(self._link.service.ports, MessageHolder(queue.key, own_timeout_ms)) > 0

    def _needed_timeouts(self) -> ConsumerTimeouts:
        if self._timeouts is None:
            self._timeouts = ConsumerTimeouts(
                self._link.service.ports, self._unacked.keys(), self._on_timeout
            )
        return self._timeouts

    def follow_timeouts(self) -> None:
        """Apply the timeouts as they are now. That of a held message which had none starts now."""
        if self._is_stopped:
            return
        for one in self._consumers.values():
            one.is_timed = self._is_timed(one.subscription.queue, one.consumer.timeout_ms)
        tags_by_owner: dict[_Owner, list[int]] = defaultdict(list)
        for tag, delivery in self._unacked.items():
            tags_by_owner[delivery[:2]].append(tag)
        for (subscription, consumer), tags in tags_by_owner.items():
            own_timeout_ms = None if consumer is None else consumer.timeout_ms
            if self._is_timed(subscription.queue, own_timeout_ms):
                self._needed_timeouts().track_missing(
                    MessageHolder(subscription.queue.key, own_timeout_ms), tags
                )
        if self._timeouts is not None:
            self._timeouts.check()

    def _on_timeout(self, timeout_ms: int) -> None:
        text = (
            f"delivery acknowledgement on channel {self._number} timed out. Timeout value used: {timeout_ms} ms."
            " This timeout value can be configured, see consumers doc guide to learn more"
        )
        self._link.fail_channel(self._number, precondition_failed(text))

    # -- answers

    def acknowledge(self, tag: int, is_multiple: bool, ack: ConsumerAck = ACCEPT) -> None:
        """Answer a delivery, and with `is_multiple` also all earlier ones. The tag 0 then stands for the last."""
        if is_multiple and (tag in self._unacked or not tag):
            self.acknowledge_each(list(takewhile((tag or self._last_tag).__ge__, self._unacked)), ack)
        else:
            self.acknowledge_each([tag], ack)

    def acknowledge_each(self, tags: Sequence[int], ack: ConsumerAck = ACCEPT) -> None:
        """Answer deliveries in this order. Raises AmqpError at the first unknown tag."""
        answered: list[_Unacked] = []
        for tag in tags:
            delivery = self._unacked.pop(tag, None)
            if delivery is None:
                break
            answered.append(delivery)
        if self.transaction is not None:
            self.transaction += zip(tags, answered, repeat(ack))
        else:
            self._acknowledge_all(answered, ack)
        if len(answered) < len(tags):
            raise precondition_failed(f"unknown delivery tag {tags[len(answered)]}")

    def _acknowledge_all(self, deliveries: Iterable[_Unacked], ack: ConsumerAck) -> None:
        for (subscription, consumer), same in groupby(deliveries, _OWNER):
            self._acknowledge_ids(subscription, consumer, list(map(_HELD_ID, same)), ack)

    def _acknowledge_ids(
        self,
        subscription: QueueSubscription,
        consumer: SubscribedConsumer | None,
        ids: list[int],
        ack: ConsumerAck,
    ) -> None:
        subscription.acknowledge(ids, ack)
        if subscription not in self._used:
            self._used = {one for one in self._used if one.has_pending_acks} | {subscription}
        if consumer is not None:
            consumer.return_credit(len(ids))

    def basic_nack(self, method: Any) -> None:
        self.acknowledge(method.delivery_tag, method.multiple, REQUEUE if method.requeue else REJECT)

    def basic_reject(self, method: Any) -> None:
        self.acknowledge(method.delivery_tag, False, REQUEUE if method.requeue else REJECT)

    def basic_recoverasync(self, method: Any) -> None:
        if not method.requeue:
            raise AmqpError(ReplyCode.NOT_IMPLEMENTED, "requeue=false")
        self._return_unacked()

    def basic_recover(self, method: Any) -> None:
        self.basic_recoverasync(method)
        self._reply(Basic.RecoverOk)

    def _return_unacked(self) -> None:
        unacked = list(self._unacked.values())
        self._unacked.clear()
        for subscription, same in groupby(unacked, itemgetter(0)):
            must_wait = self._link.is_sent_away and subscription.is_ordered
            self._acknowledge_all(same, RETURN_LATER if must_wait else RETURN)

    async def commit(self) -> None:
        answers = self.transaction or []
        self.transaction = []
        for _, delivery, ack in answers:
            self._acknowledge_all([delivery], ack)
        await self._acknowledged()

    def roll_back(self) -> None:
        if self.transaction:
            kept = self._unacked | {tag: delivery for tag, delivery, _ in self.transaction}
            self._unacked.clear()
            self._unacked.update((tag, kept[tag]) for tag in sorted(kept))
            self.transaction = []
            self.follow_timeouts()

    async def _acknowledged(self) -> None:
        await asyncio.gather(*(one.acknowledged(with_accepts=True) for one in self._used))

    # -- the end

    def stop(self) -> None:
        self._is_stopped = True
        if self._writable is not None:
            self._writable.set()
        if self._timeouts is not None:
            self._timeouts.stop()
            self._timeouts = None  # it refers to this object
        self._end_replies()

    async def close(self) -> None:
        """End the consumers, and wait until the messages that were not acknowledged are back in their queues."""
        consumers = list(self._consumers.values())
        for one in consumers:
            self._remove(one)
        self.roll_back()
        self._return_unacked()
        await asyncio.gather(self._acknowledged(), *map(self._end, consumers))
        self._used = set()


def _check_get(queue: DeclaredQueueRecord) -> None:
    options = options_of(queue)
    if options.is_single_active and options.is_quorum:
        what = named("queue", queue.name, queue.vhost)
        reason = "basic.get operations are not supported by quorum queues with single active consumer"
        raise AmqpError(ReplyCode.RESOURCE_LOCKED, f"cannot obtain access to locked {what}. {reason}")
