"""Begins and ends the consumers of a connection, and serves `basic.get`.

A consumer is a member of its queue's share group, although its node holds the locks. So `odradek queue` shows it as a
worker, and any node can count a queue's consumers. The group's coordinator refuses a consumer that would run beside
an exclusive one (`groups/share/protocol`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Final, cast

from odradek.node.amqp.arguments import queue_options
from odradek.node.amqp.consumer import AmqpConsumer, Credit, Delivery
from odradek.node.amqp.errors import AmqpError, ReplyCode, named, not_found, precondition_failed, unavailable
from odradek.node.amqp.subscription import QueueSubscription
from odradek.node.amqp.topology import ClientTopology
from odradek.node.config.group_configs import CoordinatorSettings
from odradek.node.gateway.consume.subscription import ConsumeError
from odradek.node.gateway.queue.membership import RETRY_PAUSE_S
from odradek.node.metadata.amqp_clients import EXCLUSIVE, rivals_of
from odradek.node.metadata.amqp_tables import AmqpQueueRecord
from odradek.node.metadata.image import ResourceType
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import AmqpChange

_GET_S: Final = 0.1
"""How long a `basic.get` first waits for a message that was counted as ready, before it counts again."""
_GET_TIMEOUT_S: Final = 30.0


class QueueMembership:
    """The time from a `basic.consume` to its end. Its methods raise AmqpError."""

    def __init__(
        self, topology: ClientTopology, queue: AmqpQueueRecord, topics: list[str], *, is_exclusive: bool
    ) -> None:
        self.queue = queue
        self.topics = topics
        self._service = topology.service
        self._topic_id = self._service.queues.topic_id(queue)
        # In the node's name, or a consumer that has lost its permission could not leave.
        self._member = self._service.new_member(replace(topology.context, is_node=True), queue.group, topics)
        self._member.member_id += EXCLUSIVE if is_exclusive else ""
        self._heartbeats: asyncio.Task[None] | None = None
        self._was_admitted = False
        self.is_admitted = False
        """False while the coordinator may have removed the member. It then gets no messages, as a rival may run."""

    async def join(self) -> QueueSubscription:
        """Return the subscription to which to add the consumer at once. Call `leave` also after an error."""
        await self._admit(only_existing=bool(self.queue.target_group))
        queue, queues = self.queue, self._service.queues
        if queue.is_auto_delete or queue_options(queue.arguments).expires_ms:
            # Its leader may have looked before the join, and be deleting it.
            await queues.count(queue, is_use=True)
        if queue.is_auto_delete and not queue.was_consumed:
            await queues.change(AmqpChange.MARK_CONSUMED, queue)
        if not queues.exists(queue, self._topic_id):
            raise not_found("queue", queue.name, queue.vhost)
        return self._service.subscription(self.queue, self.topics)

    async def _admit(self, *, only_existing: bool) -> None:
        queue, queues = self.queue, self._service.queues
        what = named("queue", queue.name, queue.vhost)
        in_exclusive_use = f"{what} in exclusive use"
        try:
            await self._member.join(only_existing=only_existing)
        except ConsumeError as failure:
            if failure.error is ErrorCode.UNRELEASED_INSTANCE_ID:
                raise AmqpError(ReplyCode.ACCESS_REFUSED, in_exclusive_use) from None
            if failure.error.retriable:
                raise unavailable(str(failure)) from None
            raise AmqpError(ReplyCode.NOT_FOUND, str(failure)) from None
        # A coordinator of 0.4.0 admits everyone. Each joins before it looks, so at least one of two sees the other.
        members = await queues.consumers(queue)
        if rivals_of(self._member.member_id, members):
            raise AmqpError(ReplyCode.ACCESS_REFUSED, in_exclusive_use)
        if self._member.member_id not in members and queues.exists(queue, self._topic_id):
            if not self._member.is_group_full:  # for example, this node counts as fenced
                raise unavailable(f"{what} has lost the new consumer in a change of the cluster")
            limit = "group.share.max.size, or else group.share.max.share.sessions"
            raise precondition_failed(f"{what} has {len(members)} consumers, which is the limit of {limit}")
        self.is_admitted = self._was_admitted = True

    def stay(self, on_admitted: Callable[[], None], on_refused: Callable[[], None]) -> None:
        """Send heartbeats until `leave`. If the session may have ended, join again, and call back with the result."""
        self._heartbeats = asyncio.create_task(self._stay(on_admitted, on_refused))

    async def _stay(self, on_admitted: Callable[[], None], on_refused: Callable[[], None]) -> None:
        while True:
            try:
                await self._keep_session()
            except (ConsumeError, TimeoutError):
                pass
            except asyncio.CancelledError:
                return  # a cancelled task would keep the traceback, whose timeout refers to the task
            self.is_admitted = False
            while not self.is_admitted:
                await asyncio.sleep(RETRY_PAUSE_S)
                try:
                    await self._admit(only_existing=True)
                except AmqpError as failure:
                    if failure.code is not ReplyCode.CONNECTION_FORCED:  # which says that nobody has answered
                        on_refused()
                        return
            on_admitted()

    async def _keep_session(self) -> None:
        """Send heartbeats. Raises ConsumeError, or TimeoutError when the coordinator may end the session."""
        member, session_s = self._member, self._session_s()
        async with asyncio.timeout_at(member.confirmed_s + session_s) as session:
            await member.stay(lambda: session.reschedule(member.confirmed_s + session_s))

    def _session_s(self) -> float:
        ports = self._service.ports
        own = ports.image().config(ResourceType.GROUP, self.queue.group)
        return (
            cast(int, CoordinatorSettings(ports.config(), {}).of_group(own, "share.session.timeout.ms"))
            / 1000
        )

    async def leave(self, *, is_sent_away: bool = False) -> None:
        """Leave the group. It never raises.

        An auto-delete queue goes with its last consumer, but waits a while for one that its node has sent away."""
        queue, queues = self.queue, self._service.queues
        if self._heartbeats is not None:
            self._heartbeats.cancel()
            self._heartbeats = None  # it refers to this object
        if not self._was_admitted:  # so it has not used the queue
            await self._leave_group()
            return
        with suppress(AmqpError):  # `upkeep` makes up for what fails here
            if queue_options(queue.arguments).expires_ms and queues.exists(queue, self._topic_id):
                await queues.count(queue, is_use=True)
        await self._leave_group()
        with suppress(AmqpError):
            if queue.is_auto_delete and not is_sent_away and queues.exists(queue, self._topic_id):
                await queues.count(queue, is_use=True, has_left=True)

    async def _leave_group(self) -> None:
        if not await self._member.leave():
            self._service.spawn(self._repeat_leave())

    async def _repeat_leave(self) -> None:
        """Try for as long as a session lasts, because the member keeps its rivals out until it has left."""
        give_up_s = after(self._session_s())
        while not await self._member.leave():
            if after(0) >= give_up_s:
                return
            await asyncio.sleep(RETRY_PAUSE_S)


async def get_one(
    topology: ClientTopology,
    queue: AmqpQueueRecord,
    deliver: Callable[[QueueSubscription, Delivery, int], None],
) -> bool:
    """Call `deliver` with the next message and the number of those that are left. False if the queue is empty.

    An empty fetch does not say that: its leader may be new, or be reading from its disk."""
    service, topics = topology.service, await topology.readable_topics("basic.get", queue)
    await service.caught_up(queue)
    deadline, found, wait_s = after(_GET_TIMEOUT_S), asyncio.Event(), _GET_S

    def on_message(deliveries: list[Delivery]) -> None:
        deliver(subscription, deliveries[0], counts.ready - 1)
        found.set()

    while not found.is_set():
        counts = await service.queues.count(queue, is_use=True)
        if counts.ready == counts.backing_off:
            break
        if after(0) >= deadline:
            raise unavailable(f"the queue '{queue.name}' has messages, but none could be delivered")
        if queue.key not in service.ports.image().amqp_queues:
            raise not_found("queue", queue.name, queue.vhost)
        subscription = service.subscription(queue, topics)
        subscription.add(
            consumer := AmqpConsumer(Credit(1), Credit(), lambda: True, on_message, lambda: None)
        )
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(wait_s):
                    await found.wait()
        finally:
            subscription.remove(consumer)
        if not found.is_set():
            await subscription.settled(with_accepts=False)
            wait_s = min(2 * wait_s, _GET_TIMEOUT_S / 8)
    return found.is_set()
