"""Begins and ends the membership of an AMQP consumer.

A consumer is a member of its queue's share group, although its node holds the locks. So `odradek queue` shows it as a
worker, and any node can count a queue's consumers. The group's coordinator refuses a consumer that would run beside
an exclusive one (`groups/share/protocol`). A consumer gets no messages while the coordinator may have timed it out.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache, partial
from typing import NamedTuple, cast

from odradek.node.calls.consuming import ConsumeError
from odradek.node.config import NodeConfig
from odradek.node.config.group_configs import CoordinatorSettings
from odradek.node.groups.share.single_active import Activation
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.metadata.image import ResourceType
from odradek.node.metadata.node_bound import EXCLUSIVE, REUSABLE, has_ended_with_node
from odradek.node.queues.consuming.consumer import SubscribedConsumer
from odradek.node.queues.consuming.subscription import QueueSubscription
from odradek.node.queues.errors import ErrorKind, QueueError, named, not_found, refused, unavailable
from odradek.node.queues.members.batched_heartbeat import RETRY_PAUSE_S, Leave
from odradek.node.queues.members.member import QueueMember, SingleActiveState
from odradek.node.queues.members.single_active import SingleActiveConsumer, prepare_term
from odradek.node.queues.options import options_of
from odradek.node.queues.service import QueueService
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import TopologyChange


class MembershipEvents(NamedTuple):
    """The callbacks by which a running consumer learns of changes in its membership."""

    on_admitted: Callable[[], None]
    """The consumer was held back, and may go on."""
    on_refused: Callable[[], None]
    """The consumer must end."""
    on_topics: Callable[[list[str]], None]
    """The native queue behind its alias has gained these topics. The consumer then calls `add_topics`."""


class QueueMembership:
    """The membership of one consumer. Raises QueueError for an exclusive one that the queue cannot have.

    Call `join`, `stay`, `subscribe` and `unsubscribe`, and then `cancel` or `leave`, the latter also after an error.
    A consumer `may_be_brief` if its connection has cancelled another. It may then share its member with the
    connection's last and next consumer (`spares`)."""

    __slots__ = (
        "_context",
        "_is_held_back",
        "_is_reused",
        "_member",
        "_priority",
        "_service",
        "_session_s",
        "_single_active",
        "_topic_id",
        "_was_admitted",
        "queue",
        "topics",
    )

    def __init__(
        self,
        service: QueueService,
        context: RequestContext,
        queue: DeclaredQueueRecord,
        topics: list[str],
        *,
        is_exclusive: bool,
        priority: int,
        may_be_brief: bool,
    ) -> None:
        options = options_of(queue)
        if options.is_single_active and is_exclusive:
            if not options.is_quorum:
                raise _in_exclusive_use(queue)
            is_exclusive = False  # as in RabbitMQ
        self._context = context
        self._priority = priority
        self._single_active: SingleActiveConsumer | None = None
        self.queue = queue
        self.topics = topics
        self._service = service
        self._topic_id = service.catalog.topic_id(queue)
        self._session_s = self._configured_session_s()
        self._was_admitted = False
        self._is_held_back = False
        """Whether `is_admitted` has said no since the consumer was last woken."""
        self._is_reused = False
        if is_exclusive:
            self._member = self._new_member(EXCLUSIVE)
        elif may_be_brief and _may_have_spares(queue) and service.spares.is_allowed():
            spare = service.spares.take(queue.group, context.connection_id, self._session_s)
            self._is_reused = spare is not None
            self._member = spare or self._new_member(REUSABLE)
        else:
            self._member = self._new_member()
        if options.is_single_active:
            activation = Activation.DISPLACES if options.is_quorum else Activation.WAITS
            self._member.single_active = SingleActiveState(activation, priority)

    def _new_member(self, id_suffix: str = "") -> QueueMember:
        group_id = self.queue.group
        batcher = self._service.heartbeats.of(group_id)
        # In the node's name, or a consumer that has lost its permission could not leave.
        as_node = replace(self._context, is_node=True)
        return QueueMember(batcher, as_node, group_id, self._service.new_id() + id_suffix, self.topics)

    # -- the beginning

    async def join(self) -> QueueSubscription:
        """Return the subscription to which to add the consumer at once. Raises QueueError."""
        queue = self.queue
        catalog = self._service.catalog
        await self._join_group()
        self._was_admitted = True
        if queue.is_auto_delete or self._may_expire():
            # The queue's leader may have found no consumer before this join, and be deleting the queue.
            await catalog.count(queue, is_use=True)
        if queue.is_auto_delete and not queue.was_consumed:
            await catalog.change(TopologyChange.MARK_CONSUMED, queue)
        await self._prepare_first_term()
        if not self._queue_exists():
            raise not_found(queue)
        if self._member.failure is not None:
            raise self._error_of(self._member.failure)
        return self._service.subscription(queue, self.topics)

    async def _join_group(self) -> None:
        try:
            if not self._is_reused:
                await self._member.join(only_existing=bool(self.queue.target_group))
        except ConsumeError as failure:
            raise self._error_of(failure) from None
        if self._member.is_group_full:
            count = len(await self._service.catalog.consumers(self.queue))
            limit = "group.share.max.size, or else group.share.max.share.sessions"
            raise refused(f"{named(self.queue)} has {count} consumers, which is the limit of {limit}")
        if has_ended_with_node(self._service.ports.image(), self._member.member_id):
            raise unavailable(f"{named(self.queue)} has lost the new consumer in a change of the cluster")

    async def _prepare_first_term(self) -> None:
        """Let a consumer that is active at once begin at once, or a length limit may drop what is published next."""
        state = self._member.single_active
        if state is not None and state.active_term:
            with suppress(QueueError):  # `SingleActiveConsumer` tries again
                await prepare_term(self._service.catalog, self.queue, state)

    def _error_of(self, failure: ConsumeError) -> QueueError:
        if failure.error is ErrorCode.UNRELEASED_INSTANCE_ID:
            return _in_exclusive_use(self.queue)
        if failure.error.retriable:
            return unavailable(str(failure))
        return QueueError(ErrorKind.NOT_FOUND, str(failure))

    # -- while the consumer runs

    def stay(self, events: MembershipEvents) -> None:
        follows_topics = bool(self.queue.target_group)
        self._member.stay(partial(self._on_heartbeat, events), follows_topics=follows_topics)
        if follows_topics and self._gained_topics():  # since the consumer has asked for them
            self._member.heartbeat_within(0)

    def subscribe(self, subscription: QueueSubscription, consumer: SubscribedConsumer) -> None:
        """Have messages delivered to the consumer, at once or when it is the queue's single active consumer."""
        if self._member.single_active is None:
            consumer.priority = self._priority
            subscription.add(consumer)
        else:
            self._single_active = SingleActiveConsumer(self._service, self._member, subscription, consumer)

    def unsubscribe(self, subscription: QueueSubscription, consumer: SubscribedConsumer) -> None:
        if self._single_active is not None:
            self._single_active.stop()
            self._single_active = None
        subscription.remove(consumer)

    @property
    def has_term(self) -> bool:
        """Whether it is the single active consumer, so that another takes over when it leaves."""
        state = self._member.single_active
        return state is not None and state.active_term > 0

    def is_admitted(self) -> bool:
        """Whether the consumer may get messages now. If not, the member asks the coordinator.

        Once its session may have timed out, a conflicting consumer may have been admitted."""
        if self._member.is_in_session(self._session_s):
            return True
        self._is_held_back = True
        self._member.heartbeat_within(RETRY_PAUSE_S)
        return False

    def _on_heartbeat(self, events: MembershipEvents) -> None:
        self._session_s = self._configured_session_s()
        if self._single_active is not None:
            self._single_active.follow()
        if self._member.failure is not None or self._member.is_group_full:
            events.on_refused()
            return
        if self.queue.target_group and (gained := self._gained_topics()):
            events.on_topics(gained)
        if self._is_held_back and self.is_admitted():
            self._is_held_back = False
            events.on_admitted()

    def _gained_topics(self) -> list[str]:
        """Return the topics of an alias's queue that the consumer may read, and does not read yet."""
        ports = self._service.ports
        topics = filter(None, map(ports.image().topics_by_id.get, self._member.group_topic_ids))
        names = [one.name for one in topics if one.name not in self.topics]
        return [
            one for one in names if ports.access.allows(self._context, Operation.READ, Resource.TOPIC, one)
        ]

    def add_topics(
        self, topics: list[str], subscription: QueueSubscription, consumer: SubscribedConsumer
    ) -> QueueSubscription:
        """Move a consumer to the subscription that reads these topics too, and return that.

        The old one still acknowledges the messages that it has delivered."""
        assert self._single_active is None, "an alias has no single active consumer"
        if subscription.is_ended:  # the consumer is about to be cancelled
            return subscription
        self.topics = sorted([*self.topics, *topics])
        self._member.subscribe(self.topics, wants_partitions=True)
        wider = self._service.subscription(self.queue, self.topics)
        subscription.remove(consumer)
        wider.add(consumer)
        return wider

    def _configured_session_s(self) -> float:
        ports = self._service.ports
        own = ports.image().config(ResourceType.GROUP, self.queue.group)
        return _session_timeout_s(ports.config(), tuple(own.items()))

    # -- the end

    async def cancel(self) -> None:
        """Leave the group at the client's request, or keep a reusable member for its next consumer. It never raises."""
        if not self._member.member_id.endswith(REUSABLE):
            await self.leave()
            return
        await self._note_last_use()
        if not self._service.spares.keep(self._member, self._context.connection_id):
            await self._member.leave()

    async def leave(self, *, is_sent_away: bool = False) -> None:
        """Leave the group. It never raises.

        An auto-delete queue goes with its last consumer, but waits a while for one that its node has sent away."""
        self._member.withdraw()
        catalog = self._service.catalog
        await self._note_last_use()
        unfinished = await self._member.leave()
        if not (self._was_admitted and self.queue.is_auto_delete):
            return
        if unfinished or not await catalog.report_leave(self.queue, self._topic_id, is_sent_away):
            self._service.spawn(self._report_leave_later(unfinished, is_sent_away))

    async def _note_last_use(self) -> None:
        if self._was_admitted and self._may_expire() and self._queue_exists():
            with suppress(QueueError):  # the queue then expires that much earlier
                await self._service.catalog.count(self.queue, is_use=True)

    async def _report_leave_later(self, unfinished: Leave | None, is_sent_away: bool) -> None:
        """Have the queue's leader look for consumers once this one has left, or the queue would stay."""
        if unfinished is not None:
            await unfinished.done.wait()
        is_reported = False
        while not is_reported:
            await asyncio.sleep(RETRY_PAUSE_S)
            is_reported = await self._service.catalog.report_leave(self.queue, self._topic_id, is_sent_away)

    def _may_expire(self) -> bool:
        """Whether the queue has an expiry now. A policy may have set one since the consumer began."""
        queue = self._service.ports.image().declared_queues.get(self.queue.key)
        return queue is not None and options_of(queue).expires_ms is not None

    def _queue_exists(self) -> bool:
        return self._service.catalog.exists(self.queue, self._topic_id)


def _may_have_spares(queue: DeclaredQueueRecord) -> bool:
    """Whether the leave of a consumer may wait: it makes no other one active, and deletes no queue.

    An alias has none, because its group is a native queue's, whose offsets and topics change only while it is empty."""
    return not (options_of(queue).is_single_active or queue.is_auto_delete or queue.target_topic)


@lru_cache(16)
def _session_timeout_s(config: NodeConfig, own: tuple[tuple[str, str], ...]) -> float:
    """Return the session timeout of a group with the configs `own`, which most queues share."""
    timeout_ms = CoordinatorSettings(config, {}).of_group(dict(own), "share.session.timeout.ms")
    return cast(int, timeout_ms) / 1000


def _in_exclusive_use(queue: DeclaredQueueRecord) -> QueueError:
    return QueueError(ErrorKind.IN_USE, f"{named(queue)} in exclusive use")
