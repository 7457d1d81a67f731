"""Holds what all AMQP clients of a node share, and tells its parts of changes in the metadata."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Coroutine
from functools import partial
from itertools import count
from typing import Any, Final, Protocol

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.amqp.dead_lettering import publish_dead
from odradek.node.amqp.earlier_rule import keep_earlier_rule, note_declarers
from odradek.node.amqp.orphans import OrphanedGroups
from odradek.node.amqp.queues import QueueRequests
from odradek.node.amqp.revocations.held_tasks import HeldTaskPorts
from odradek.node.amqp.revocations.memory import RevocationMemory
from odradek.node.amqp.revocations.spreading import Revocations, may_write
from odradek.node.amqp.routing import ExchangeRouter
from odradek.node.amqp.subscription import QueueSubscription
from odradek.node.amqp.upkeep import AmqpUpkeep
from odradek.node.amqp.writer import MessageWriter
from odradek.node.cluster.data_format import DataFormatUpgrade
from odradek.node.controller.controller import Controller
from odradek.node.gateway.call import CallPorts
from odradek.node.gateway.queue.membership import ShareMember
from odradek.node.metadata.amqp_clients import client_id_of, is_gone
from odradek.node.metadata.amqp_tables import AmqpQueueRecord
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.image import EMPTY_IMAGE, MetadataImage, ResourceType
from odradek.node.quotas.buckets import Quotas
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import after
from odradek.node.share.ports import DeadMessage, LetterRound
from odradek.node.share.service import ShareService

_STOP_S: Final = 3.0

log = logging.getLogger(__name__)


class ServedClient(Protocol):
    """An open connection, which `api/amqp/connection` implements."""

    id: str

    def on_acls(self) -> None: ...
    def force_close(self, reason: str) -> None: ...


class AmqpService:
    """Handlers get it as `node.amqp`."""

    def __init__(
        self,
        ports: CallPorts,
        controller: Controller,
        shares: ShareService,
        quotas: Quotas,
        broker_epoch: Callable[[], int],
        data_format: DataFormatUpgrade,
    ) -> None:
        self.ports = ports
        self.quotas = quotas
        self.router = ExchangeRouter()
        self.writer = MessageWriter(
            ports, f"amqp-{controller.node_id}-{shares.ports.random.getrandbits(64):x}"
        )
        self.queues = QueueRequests(ports, controller.node_id, data_format)
        revoked = RevocationMemory()
        task_ports = HeldTaskPorts(shares, revoked, partial(may_write, ports), asyncio.Lock())
        self.upkeep = AmqpUpkeep(shares, self.queues, task_ports)
        self.revocations = Revocations(ports, controller.node_id, revoked, self.upkeep.held_tasks)
        self.orphans = OrphanedGroups(ports, shares.ports.new_timer)
        self.clients: dict[ServedClient, None] = {}
        self.closing: set[asyncio.Task[None]] = set()
        """The ends of the connections that are no longer in `clients`."""
        self.subscriptions: dict[tuple[str, ...], QueueSubscription] = {}
        self.counts: Counter[str] = Counter()
        """Messages since the start: published, unroutable, failed and delivered."""
        self.random = shares.ports.random
        self._controller = controller
        self._memory = shares.memory
        self._broker_epoch = broker_epoch
        self._numbers = count(1)
        self._tasks: set[asyncio.Task[None]] = set()
        self._is_stopped = False

    def new_id(self) -> str:
        return client_id_of(self._controller.node_id, self._broker_epoch(), next(self._numbers))

    def new_member(self, context: RequestContext, group_id: str, topics: list[str]) -> ShareMember:
        return ShareMember(self.ports.router, context, group_id, self.new_id(), 1, topics, lambda: None)

    def subscription(self, queue: AmqpQueueRecord, topics: list[str]) -> QueueSubscription:
        """Return this node's subscription of a queue. Add a consumer to it before the next pause."""
        if (found := self.subscriptions.get(key := (queue.key, *topics))) is None:
            member = self.new_member(self.ports.router.own, queue.group, topics)
            found = self.subscriptions[key] = QueueSubscription(
                queue, self.queues.topic_id(queue), member, self._controller, self._memory, self._end
            )
        return found

    def _end(self, subscription: QueueSubscription) -> None:
        del self.subscriptions[subscription.queue.key, *subscription.member.topics]
        subscription.end()
        self.spawn(subscription.close_sessions())

    async def caught_up(self, queue: AmqpQueueRecord) -> None:
        """Wait until a queue has what this node's clients have published and requeued so far."""
        await self.writer.drained(queue.topic)
        keys = (
            [key for key in self.subscriptions if key[0] == queue.key]
            if queue.target_group
            else [(queue.key,) * 2]
        )
        for subscription in filter(None, map(self.subscriptions.get, keys)):
            await subscription.settled(with_accepts=False)

    async def publish_dead(
        self, queue: AmqpQueueRecord, dead: list[DeadMessage], this_round: LetterRound
    ) -> None:
        if (now := self.ports.image().amqp_queue_of(queue.key)) and now.arguments == queue.arguments:
            queue = now  # which may have another declarer
        await publish_dead(self.ports, self.router, self.writer, queue, dead, this_round)

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run work that a stopping node waits for."""
        self._tasks.add(task := asyncio.create_task(work))
        task.add_done_callback(self._on_done)
        if self._is_stopped:
            task.cancel()
        return task

    def _on_done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and (bug := task.exception()) is not None:
            log.error("bug: work for an AMQP client has failed", exc_info=bug)

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if self._is_stopped:
            return
        before = delta.before
        if before is EMPTY_IMAGE:
            self.spawn(keep_earlier_rule(self.ports, image))
        if before is EMPTY_IMAGE or (ResourceType.BROKER, "") in delta.changed_configs:
            self.spawn(note_declarers(self.ports, self.queues))
        if delta.changed_brokers:
            for client in [one for one in self.clients if is_gone(image, one.id)]:
                client.force_close("this node was fenced")
        if delta.changed_brokers or delta.changed_topics or image.amqp_queues is not before.amqp_queues:
            self._follow_queues(delta, image)
        if image.amqp_binding_index is not before.amqp_binding_index:
            self.router.forget_unbound(image)
        if image.acls is not before.acls:
            slices.spawn(self._check_acls())
        if delta.deleted_topics:
            self.orphans.wake()
        self.upkeep.on_image(delta)
        if delta.changed_brokers:
            self.revocations.follow_brokers()

    def _follow_queues(self, delta: MetadataDelta, image: MetadataImage) -> None:
        changed = {one.name for one in (*delta.changed_topics.values(), *delta.deleted_topics.values())}
        for one in list(self.subscriptions.values()):
            queue, is_changed = one.queue, not changed.isdisjoint(one.member.topics)
            if not (is_changed or queue.target_group or delta.changed_brokers):
                continue
            if not self.queues.exists(queue, one.topic_id) or is_gone(image, one.member.member_id):
                self._end(one)
            elif is_changed:
                one.follow_leaders()

    def _check_acls(self) -> Steps[None]:
        for client in list(self.clients):
            client.on_acls()
            yield

    async def close_clients(self) -> None:
        """Close all connections, and give their last writes and the return of their messages some time."""
        for client in list(self.clients):
            client.force_close("this node is shutting down")
        deadline = after(_STOP_S)
        while (self._tasks or self.subscriptions) and (left_s := deadline - after(0)) > 0:
            if self._tasks:
                await asyncio.wait(self._tasks, timeout=left_s)
            for one in list(self.subscriptions.values()):
                self._end(one)

    def stop(self) -> None:
        self._is_stopped = True
        for one in list(self.subscriptions.values()):
            self._end(one)
        for task in self._tasks:
            task.cancel()
        self.writer.stop()
        self.upkeep.stop()
        self.revocations.stop()
        self.orphans.stop()
