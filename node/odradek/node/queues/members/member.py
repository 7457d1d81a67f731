"""Takes part in a share group on behalf of one consumer, with ShareGroupHeartbeat (KIP-932).

A member sends a heartbeat only if it has a reason: it joins, its subscribed topics have changed, its last one has
failed, or the batched heartbeat has reported a change in its group. Otherwise it has neither a timer nor a task.

A member keeps its id when it must join again, and its consumer works on while there is no coordinator.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from odradek.node.calls.consuming import COORDINATOR_WAIT_S, REQUEST_TIMEOUT_S, ConsumeError
from odradek.node.groups.share.single_active import Activation
from odradek.node.queues.members.batched_heartbeat import RETRY_PAUSE_S, HeartbeatBatcher, Leave
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import BatchedShareHeartbeatResponse
from odradek.proto.kafka.messages.share import ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse

_FULL_PAUSE_S: Final = 5.0
_JOIN: Final = 0
_LOST: Final = (ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.GROUP_ID_NOT_FOUND)


@dataclass(slots=True)
class SingleActiveState:
    """What a member and its coordinator tell each other of a single active consumer (`groups/share/single_active`)."""

    activation: Activation
    priority: int
    yielded_term: int = 0
    active_term: int = 0
    must_yield: bool = False
    prepared_term: int = 0
    """The last term for which the queue's leader was prepared. Only the member knows it."""


class QueueMember:
    """One member of a share group. Call `join`, then `stay`, and `leave` or `withdraw` also after an error."""

    __slots__ = (
        "_asking",
        "_batcher",
        "_confirmed_s",
        "_context",
        "_due_s",
        "_epoch",
        "_follows_topics",
        "_has_partitions",
        "_has_seen_group",
        "_interval_s",
        "_is_confirmed",
        "_new_until_s",
        "_on_change",
        "_sent",
        "_timer",
        "_told_topics",
        "_topics",
        "_wants_partitions",
        "failure",
        "group_id",
        "group_topic_ids",
        "is_group_full",
        "member_id",
        "single_active",
    )

    def __init__(
        self,
        batcher: HeartbeatBatcher,
        context: RequestContext,
        group_id: str,
        member_id: str,
        topics: list[str],
    ) -> None:
        self._batcher = batcher
        self._context = context
        self.group_id = group_id
        self.member_id = member_id
        self._topics = topics
        self._wants_partitions = True
        self._told_topics: list[str] | None = None
        """The subscription that the coordinator has accepted. None if the next heartbeat must be a full one."""
        self._epoch = _JOIN
        self._follows_topics = False
        self._has_seen_group = False
        """Whether the group has existed. A join must then not bring a deleted queue back without its settings."""
        self._is_confirmed = False
        """Whether the coordinator has last reported that the group has this member."""
        self._confirmed_s = 0.0
        """When the last heartbeat that the coordinator has accepted was sent."""
        self._interval_s = RETRY_PAUSE_S
        self._has_partitions = False
        """Whether it has an assignment. That is only shown to operators, as a consumer reads all partitions."""
        self._new_until_s = 0.0
        """Until then, a member without an assignment asks for one often."""
        self._timer: asyncio.TimerHandle | None = None
        self._due_s = 0.0
        self._asking: asyncio.Task[None] | None = None
        self._sent: asyncio.Task[None] | None = None
        """The last heartbeat that has got its turn. None if the group cannot have this member."""
        self._on_change: Callable[[], None] | None = None
        """None before `join` and after `withdraw`, when the member sends no heartbeats."""
        self.group_topic_ids: list[bytes] = []
        self.single_active: SingleActiveState | None = None
        """Set it before `join` in a queue with a single active consumer."""
        self.is_group_full = False
        self.failure: ConsumeError | None = None
        """Why the member has given up. Raise a copy, because a traceback would make a reference cycle."""

    # -- the consumer's calls

    async def join(self, *, only_existing: bool) -> None:
        """Join the group, or find it full. This creates the group unless `only_existing`. Raises ConsumeError."""
        changed = asyncio.Event()
        self._on_change = changed.set
        self._has_seen_group = only_existing
        self._batcher.add(self)
        self._begin_heartbeat()
        try:
            async with asyncio.timeout(COORDINATOR_WAIT_S):
                while not (self._is_confirmed or self.is_group_full or self.failure):
                    await changed.wait()
                    changed.clear()
        except TimeoutError:
            message = f"queue {self.group_id} has no coordinator"
            raise ConsumeError(ErrorCode.COORDINATOR_NOT_AVAILABLE, message) from None
        if self.failure is not None:
            raise ConsumeError(self.failure.error, self.failure.message)

    def stay(self, on_change: Callable[[], None], *, follows_topics: bool = False) -> None:
        """Have `on_change` called after each heartbeat, which may have changed any public field.

        With `follows_topics`, a change of `group_topic_ids` is a reason for a heartbeat."""
        self._on_change = on_change
        self._follows_topics = follows_topics

    def subscribe(self, topics: list[str], *, wants_partitions: bool) -> None:
        """Change the subscription. The coordinator is told within an interval, so that quick changes cancel out."""
        self._topics = topics
        self._wants_partitions = wants_partitions
        if self._subscription != self._told_topics:
            self.heartbeat_within(self._interval_s)

    def is_in_session(self, session_s: float) -> bool:
        """Whether the coordinator cannot have timed the member out, with this session timeout."""
        confirmed_s = max(self._confirmed_s, self._batcher.confirmed_s)
        return self._is_confirmed and self._batcher.loop.time() < confirmed_s + session_s

    def withdraw(self) -> None:
        """Stop keeping the member alive. It stays in its group for a session timeout, so another node may take over."""
        if self._on_change is None:
            return
        self._on_change = None
        self._batcher.remove(self)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    async def leave(self) -> Leave | None:
        """Leave the group. If the coordinator cannot be reached, return the leave, which the batcher repeats."""
        self.withdraw()
        if self._sent is None:
            return None
        await asyncio.shield(self._sent)  # a join that arrived after the leave would last for a session
        self._sent = None
        leave = self._batcher.leave(self)
        await leave.tried.wait()
        return None if leave.done.is_set() else leave

    # -- the batcher's calls

    def on_report(self, report: BatchedShareHeartbeatResponse.GroupReport) -> None:
        """Send a heartbeat if the group is not as this member knows it."""
        if self.member_id in report.missing_members:
            self._is_confirmed = False
        has_other_topics = self._follows_topics and report.topic_ids != self.group_topic_ids
        if not self._is_confirmed or report.epoch != self._epoch or has_other_topics:
            self.heartbeat_within(0)

    def heartbeat_within(self, seconds: float) -> None:
        """Send a heartbeat after this time, unless one is due earlier."""
        if self._on_change is None or self.failure is not None:
            return
        if self._timer is not None:
            if self._due_s <= after(seconds):
                return
            self._timer.cancel()
        self._due_s = after(seconds)
        self._timer = self._batcher.loop.call_later(seconds, self._on_timer)

    # -- heartbeats

    @property
    def _subscription(self) -> list[str]:
        """The topics to name. A member that wants no partitions names none, except in a join, which needs some."""
        return self._topics if self._wants_partitions or self._epoch == _JOIN else []

    def _on_timer(self) -> None:
        self._timer = None
        if self._asking is not None and not self._asking.done():
            self.heartbeat_within(RETRY_PAUSE_S)
        else:
            self._begin_heartbeat()

    def _begin_heartbeat(self) -> None:
        self._asking = self._batcher.loop.create_task(self._heartbeat())

    async def _heartbeat(self) -> None:
        async with self._batcher.heartbeat_slots:
            if self._on_change is None:
                return
            self._sent = self._asking
            request = self._request()
            sent_s = after(0)
            response = await self._batcher.router.send(self._context, request, after(REQUEST_TIMEOUT_S))
        error = ErrorCode(response.error_code)
        self.is_group_full = error is ErrorCode.GROUP_MAX_SIZE_REACHED
        if error is ErrorCode.NONE:
            self._on_accepted(request, response, sent_s)
        else:
            self._on_refused(error, response.error_message)
        if self._on_change is not None:
            self._on_change()

    def _request(self) -> ShareGroupHeartbeatRequest:
        request = ShareGroupHeartbeatRequest(
            group_id=self.group_id,
            member_id=self.member_id,
            member_epoch=self._epoch,
            only_existing=self._has_seen_group,
        )
        if self._subscription != self._told_topics:
            request.subscribed_topic_names = self._subscription  # a full request gets a full response
        if self.single_active is not None:
            request.activation = self.single_active.activation.value
            request.priority = self.single_active.priority
            request.yielded_term = self.single_active.yielded_term
        return request

    def _on_accepted(
        self, request: ShareGroupHeartbeatRequest, response: ShareGroupHeartbeatResponse, sent_s: float
    ) -> None:
        self._interval_s = response.heartbeat_interval_ms / 1000
        if self._epoch == _JOIN:
            self._new_until_s = after(self._interval_s)
        self._epoch = response.member_epoch
        self._has_seen_group = True
        self._is_confirmed = True
        self._confirmed_s = sent_s
        self.group_topic_ids = response.topic_ids
        if self.single_active is not None:
            self.single_active.active_term = response.active_term
            self.single_active.must_yield = response.must_yield
        if request.subscribed_topic_names is not None:
            self._told_topics = request.subscribed_topic_names
        if response.assignment is not None:
            self._has_partitions = bool(response.assignment.topic_partitions)
        self._batcher.send_every(self._interval_s)
        if not self._has_partitions and after(0) < self._new_until_s:
            # The coordinator may put off a first assignment for a moment.
            self.heartbeat_within(RETRY_PAUSE_S)
        elif not self._is_up_to_date():
            self.heartbeat_within(self._interval_s)

    def _is_up_to_date(self) -> bool:
        """Whether the member needs no heartbeat until its batcher reports a change."""
        known_topics = self._batcher.image().topics_by_id
        knows_all_topics = all(topic_id in known_topics for topic_id in self.group_topic_ids)
        return self._subscription == self._told_topics and knows_all_topics

    def _on_refused(self, error: ErrorCode, message: str | None) -> None:
        self._told_topics = None
        if error.retriable:
            self.heartbeat_within(RETRY_PAUSE_S)
            return
        self._is_confirmed = False
        if self.is_group_full:
            self._interval_s = _FULL_PAUSE_S
            self.heartbeat_within(self._interval_s)
        elif error in _LOST and self._epoch != _JOIN:
            self._epoch = _JOIN
            self.heartbeat_within(RETRY_PAUSE_S)
        elif error is not ErrorCode.GROUP_ID_NOT_FOUND:
            self.failure = ConsumeError(error, message)
        elif self._has_seen_group:
            self.failure = ConsumeError(error, f"queue '{self.group_id}' was deleted")
        else:  # the group has another type
            self.failure = ConsumeError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, message)
