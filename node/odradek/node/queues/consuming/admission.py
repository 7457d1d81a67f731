"""Begins and ends the consumers of a connection.

A consumer is a member of its queue's share group, although its node holds the locks. So `odradek queue` shows it as a
worker, and any node can count a queue's consumers. The group's coordinator refuses a consumer that would run beside
an exclusive one (`groups/share/protocol`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import cast

from odradek.node.config.group_configs import CoordinatorSettings
from odradek.node.gateway.consume.subscription import ConsumeError
from odradek.node.metadata.amqp_clients import EXCLUSIVE, rivals_of
from odradek.node.metadata.amqp_tables import AmqpQueueRecord
from odradek.node.metadata.image import ResourceType
from odradek.node.queues.consuming.membership import RETRY_PAUSE_S
from odradek.node.queues.consuming.subscription import QueueSubscription
from odradek.node.queues.errors import ErrorKind, QueueError, named, not_found, refused, unavailable
from odradek.node.queues.options import queue_options
from odradek.node.queues.service import QueueService
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import AmqpChange


class QueueMembership:
    """The time from a `basic.consume` to its end. Its methods raise QueueError."""

    def __init__(
        self,
        service: QueueService,
        context: RequestContext,
        queue: AmqpQueueRecord,
        topics: list[str],
        *,
        is_exclusive: bool,
    ) -> None:
        self.queue = queue
        self.topics = topics
        self._service = service
        self._topic_id = self._service.catalog.topic_id(queue)
        # In the node's name, or a consumer that has lost its permission could not leave.
        self._member = self._service.new_member(replace(context, is_node=True), queue.group, topics)
        self._member.member_id += EXCLUSIVE if is_exclusive else ""
        self._heartbeats: asyncio.Task[None] | None = None
        self._was_admitted = False
        self.is_admitted = False
        """False while the coordinator may have removed the member. It then gets no messages, as a rival may run."""

    async def join(self) -> QueueSubscription:
        """Return the subscription to which to add the consumer at once. Call `leave` also after an error."""
        await self._admit(only_existing=bool(self.queue.target_group))
        queue, queues = self.queue, self._service.catalog
        if queue.is_auto_delete or queue_options(queue.arguments).expires_ms:
            # Its leader may have looked before the join, and be deleting it.
            await queues.count(queue, is_use=True)
        if queue.is_auto_delete and not queue.was_consumed:
            await queues.change(AmqpChange.MARK_CONSUMED, queue)
        if not queues.exists(queue, self._topic_id):
            raise not_found(queue)
        return self._service.subscription(self.queue, self.topics)

    async def _admit(self, *, only_existing: bool) -> None:
        queue, queues = self.queue, self._service.catalog
        what = named(queue)
        in_exclusive_use = f"{what} in exclusive use"
        try:
            await self._member.join(only_existing=only_existing)
        except ConsumeError as failure:
            if failure.error is ErrorCode.UNRELEASED_INSTANCE_ID:
                raise QueueError(ErrorKind.IN_USE, in_exclusive_use) from None
            if failure.error.retriable:
                raise unavailable(str(failure)) from None
            raise QueueError(ErrorKind.NOT_FOUND, str(failure)) from None
        # A coordinator of 0.4.0 admits everyone. Each joins before it looks, so at least one of two sees the other.
        members = await queues.consumers(queue)
        if rivals_of(self._member.member_id, members):
            raise QueueError(ErrorKind.IN_USE, in_exclusive_use)
        if self._member.member_id not in members and queues.exists(queue, self._topic_id):
            if not self._member.is_group_full:  # for example, this node counts as fenced
                raise unavailable(f"{what} has lost the new consumer in a change of the cluster")
            limit = "group.share.max.size, or else group.share.max.share.sessions"
            raise refused(f"{what} has {len(members)} consumers, which is the limit of {limit}")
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
                except QueueError as failure:
                    if failure.kind is not ErrorKind.UNAVAILABLE:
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
        queue, queues = self.queue, self._service.catalog
        if self._heartbeats is not None:
            self._heartbeats.cancel()
            self._heartbeats = None  # it refers to this object
        if not self._was_admitted:  # so it has not used the queue
            await self._leave_group()
            return
        with suppress(QueueError):  # `upkeep` makes up for what fails here
            if queue_options(queue.arguments).expires_ms and queues.exists(queue, self._topic_id):
                await queues.count(queue, is_use=True)
        await self._leave_group()
        if queue.is_auto_delete and not await queues.report_leave(queue, self._topic_id, is_sent_away):
            self._service.spawn(self._repeat_report(is_sent_away))

    async def _repeat_report(self, is_sent_away: bool) -> None:
        is_reported = False
        while not is_reported:
            await asyncio.sleep(RETRY_PAUSE_S)
            is_reported = await self._service.catalog.report_leave(self.queue, self._topic_id, is_sent_away)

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
