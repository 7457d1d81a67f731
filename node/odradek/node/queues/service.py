"""Holds the queues of a node: what the protocols call to declare, publish, subscribe and acknowledge."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Coroutine
from itertools import count
from typing import Any, Final

from odradek.common.slices import UNPAUSED_STEPS, Steps, begin
from odradek.node.calls.call import CallPorts
from odradek.node.controller.controller import Controller
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.node_bound import client_id_of, has_ended_with_node, node_of
from odradek.node.queues.admin.count_cache import CountCache
from odradek.node.queues.catalog.catalog import QueueCatalog
from odradek.node.queues.catalog.sources import QueueSources
from odradek.node.queues.consuming.leaders import MemberLeaders
from odradek.node.queues.consuming.share_member import ShareMember
from odradek.node.queues.consuming.subscription import QueueSubscription
from odradek.node.queues.consuming.subscriptions import Subscriptions
from odradek.node.queues.consuming.transport import WorkerTransport
from odradek.node.queues.consuming.watches import Watches
from odradek.node.queues.consuming.worker import StreamWorker, WorkerSettings
from odradek.node.queues.deduplication.appending import UniqueAppender
from odradek.node.queues.deduplication.tables import IdTables
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.leader.service import ShareService
from odradek.node.queues.leader.wakeups import Wakeups
from odradek.node.queues.leader.watch import WatchSessions
from odradek.node.queues.limits.gate import LimitGate
from odradek.node.queues.limits.refused_messages import RefusedMessages
from odradek.node.queues.members.batched_heartbeat import HeartbeatBatchers
from odradek.node.queues.members.spares import SpareMembers
from odradek.node.queues.moves.service import MoveTasks
from odradek.node.queues.ports import BrokerPorts, ProtocolPorts
from odradek.node.queues.publishing.local import LocalAppender
from odradek.node.queues.publishing.refusals import RefusalCounter
from odradek.node.queues.publishing.sender import MessageSender
from odradek.node.queues.publishing.unique import UniqueWriter
from odradek.node.queues.publishing.writer import MessageWriter
from odradek.node.queues.receiving.service import ReceiveService
from odradek.node.queues.upkeep.returning_topics import ReturningTopics
from odradek.node.queues.upkeep.service import Upkeep
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import after
from odradek.proto.kafka.messages.between_nodes import WakeShareMemberRequest

_STOP_S: Final = 3.0
_WAKE_S: Final = 2.0

log = logging.getLogger(__name__)


class QueueService:
    """The queues of one node, which handlers get as `node.queues`.

    To declare, use `catalog`, and to publish, `writer` or `sender`. `subscription` and `new_worker` subscribe with
    credit, and what they return takes acknowledgements. `receiving` delivers with a visibility timeout instead.
    `shares` and `watch_sessions` serve the partitions that this node leads."""

    def __init__(
        self, ports: CallPorts, controller: Controller, *, broker: BrokerPorts, protocols: ProtocolPorts
    ) -> None:
        self.ports = ports
        self.wakeups = Wakeups(ports.wall_ms, broker.new_timer)
        share_ports = self._share_ports(broker, protocols)
        shares = ShareService(share_ports, broker.memory)
        self.shares = shares
        self.catalog = QueueCatalog(ports, controller.node_id)
        self.sources = QueueSources()
        self.count_cache = CountCache()
        self.upkeep = Upkeep(ports, shares, self.catalog, broker.log_schedule)
        producer_name = f"amqp-{controller.node_id}-{broker.random.getrandbits(64):x}"
        self.limits = LimitGate(shares, self.catalog, broker.produce)
        refused = RefusedMessages(share_ports, self.spawn)
        self.refusals = RefusalCounter(ports, self.catalog, self.spawn)
        appender = LocalAppender(broker.produce_runs, broker.replicas)
        self.writer = MessageWriter(
            ports, controller.node_id, appender, producer_name, refused.write, self.refusals.count
        )
        self.unique_writer = UniqueWriter(ports, self.spawn)
        self.sender = MessageSender(ports, self.writer, self.unique_writer)
        self.id_tables = IdTables(share_ports)
        self.unique_appender = UniqueAppender(
            shares, broker.produce, self.id_tables, f"{producer_name}-unique"
        )
        self.moves = MoveTasks(ports, shares, self.catalog)
        self.subscriptions = Subscriptions()
        self.receiving = ReceiveService(shares, self.catalog, controller.node_id)
        self.watches = Watches(controller.node_id, shares)
        self.watch_sessions = WatchSessions(shares)
        self.heartbeats = HeartbeatBatchers(ports, f"{controller.node_id}-{broker.random.getrandbits(64):x}")
        self.spares = SpareMembers(lambda: broker.voters() == {ports.config().host_id}, self.spawn)
        self.returning_topics = ReturningTopics(share_ports, controller, ports.coordinators)
        controller.queues = self.returning_topics
        self._controller = controller
        self._broker_epoch = broker.epoch
        self._numbers = count(1)
        self._tasks: set[asyncio.Task[None]] = set()
        self._is_stopped = False

    def _share_ports(self, broker: BrokerPorts, protocols: ProtocolPorts) -> SharePorts:
        """Collect what share partitions use. The callbacks are lambdas, because their targets are built later."""
        ports = self.ports
        return SharePorts(
            router=ports.router,
            access=ports.access,
            coordinators=ports.coordinators,
            image=ports.image,
            current=ports.current,
            config=ports.config,
            log_config=ports.log_config,
            wall_ms=ports.wall_ms,
            replicas=broker.replicas,
            lease=broker.lease,
            random=broker.random,
            new_timer=broker.new_timer,
            wakeups=self.wakeups,
            dead_letter_exchange=protocols.dead_letter_exchange,
            message_converter=protocols.message_converter,
            send_copies=lambda copies, is_dead: self.sender.send(copies, is_dead=is_dead),
            on_state_written=lambda group_id: self.upkeep.on_state_written(group_id),
            on_use=lambda group_id: self.upkeep.declared.on_use(group_id, has_left=False),
            add_length=lambda group_id, key, awaits: self.limits.add_length(group_id, key, awaits),
        )

    def new_id(self) -> str:
        """Return an id for a member or a connection, by which any node can tell that it has ended with this one."""
        return client_id_of(self._controller.node_id, self._broker_epoch(), next(self._numbers))

    def new_worker(
        self, context: RequestContext, settings: WorkerSettings, transport: WorkerTransport
    ) -> StreamWorker:
        """Return the member that serves one gRPC worker, in that client's name. The caller runs it."""
        member = ShareMember(
            self.ports.router, context, settings.queue, settings.member_id, settings.stream_number or 1
        )
        leaders = MemberLeaders(member, self.shares, self._controller.node_id)
        return StreamWorker(settings, transport, leaders, self.shares, self.watches, self.heartbeats)

    def subscription(self, queue: DeclaredQueueRecord, topics: list[str]) -> QueueSubscription:
        """Return this node's subscription of a queue. Add a consumer to it before the next pause."""
        for found in self.subscriptions.of(queue):
            if found.topics == topics:
                return found
        router = self.ports.router
        member = ShareMember(router, router.own, queue.group, self.new_id(), stream_number=1)
        leaders = MemberLeaders(member, self.shares, self._controller.node_id)
        topic_id = self.catalog.topic_id(queue)
        queue = self.ports.image().declared_queues.get(
            queue.key, queue
        )  # its policy may have changed meanwhile
        created = QueueSubscription(queue, topic_id, topics, leaders, self.shares, self.watches, self._end)
        self.subscriptions.add(created)
        return created

    def _end(self, subscription: QueueSubscription) -> None:
        self.subscriptions.remove(subscription)
        subscription.end()
        self.spawn(subscription.close_sessions())

    async def caught_up(self, queue: DeclaredQueueRecord) -> None:
        """Wait until a queue has what this node's clients have published and requeued so far."""
        await self.writer.drained(queue.topic)
        for subscription in self.subscriptions.of(queue):
            await subscription.acknowledged(with_accepts=False)

    def wake_member(self, group_id: str, member_id: str) -> None:
        """Have an AMQP consumer at any node send a heartbeat.

        If that fails, the next batched heartbeat has that effect."""
        self.spawn(self._wake(WakeShareMemberRequest(group_id=group_id, member_id=member_id)))

    async def _wake(self, request: WakeShareMemberRequest) -> None:
        router = self.ports.router
        await router.send(router.own, request, after(_WAKE_S), to=node_of(request.member_id))

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run work that a stopping node waits for."""
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._on_done)
        if self._is_stopped:
            task.cancel()
        return task

    def _on_done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and (bug := task.exception()) is not None:
            log.error("bug: work for a queue's client has failed", exc_info=bug)

    def on_lease_renewed(self) -> None:
        self.wakeups.on_lease_renewed()

    def on_leadership_change(self) -> None:
        """Look for work that has come to this node with the lead of the metadata or of a coordinator shard."""
        self.returning_topics.wake()
        self.upkeep.orphans.search()

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if delta.changed_brokers or delta.changed_configs:
            self.returning_topics.wake()
        self.shares.on_image(delta)
        self.limits.on_image(delta, image)
        self.upkeep.on_image(delta)
        self.id_tables.on_image(delta)
        self.moves.on_image(delta, image)
        self.heartbeats.on_image(delta, image)
        self.watches.on_image(delta)
        self.watch_sessions.on_image(delta)
        has_other_queues = image.declared_queues is not delta.before.declared_queues
        if has_other_queues or delta.changed_brokers or delta.changed_topics or delta.deleted_topics:
            self._follow_queues(delta, image)
        if delta.reconfigured_queues:
            begin(self._follow_options(delta.reconfigured_queues), UNPAUSED_STEPS)

    def _follow_options(self, keys: list[str]) -> Steps[None]:
        for key in keys:
            if (queue := self.ports.image().declared_queue_of(key)) is not None:
                for subscription in self.subscriptions.of(queue):
                    subscription.follow_options(queue)
            yield

    def _follow_queues(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """End the subscriptions whose queue or member is gone, and let the others follow their leaders."""
        changed = {one.name for one in (*delta.changed_topics.values(), *delta.deleted_topics.values())}
        may_be_fenced = self._controller.node_id in delta.changed_brokers
        touched = list(self.subscriptions) if may_be_fenced else self.subscriptions.touched_by(changed)
        for one in touched:
            is_deleted = not self.catalog.exists(one.queue, one.topic_id)
            if is_deleted or has_ended_with_node(image, one.member.member_id):
                self._end(one)
            elif not changed.isdisjoint(one.topics):
                one.follow_leaders()

    async def drain(self) -> None:
        """End the subscriptions, and give the last writes and the return of their messages some time."""
        deadline = after(_STOP_S)
        self.spares.stop()
        while (self._tasks or self.subscriptions) and (left_s := deadline - after(0)) > 0:
            if self._tasks:
                await asyncio.wait(self._tasks, timeout=left_s)
            for one in self.subscriptions:
                self._end(one)

    def stop(self) -> None:
        self._is_stopped = True
        self.upkeep.stop()
        self.id_tables.stop()
        self.limits.stop()
        self.moves.stop()
        for one in self.subscriptions:
            self._end(one)
        for task in self._tasks:
            task.cancel()
        self.writer.stop()
        self.spares.stop()
        self.heartbeats.stop()
        self.watches.stop()
        self.watch_sessions.stop()
        self.shares.stop()
        self.returning_topics.stop()
