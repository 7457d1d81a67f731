"""Takes part in a share group on behalf of a Receive stream, with ShareGroupHeartbeat.

Locks belong to the member id at the partitions' leaders, which never ask the coordinator about members. So the stream
keeps its id when it must join again, and works on while it has no coordinator or the group is full. Source: KIP-932.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from odradek.node.gateway.consume.membership import COORDINATOR_WAIT_S
from odradek.node.gateway.consume.subscription import REQUEST_TIMEOUT_S, ConsumeError
from odradek.node.queues.consuming.held import PartitionId
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import NoAnswerError, Router, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.share import (
    ShareAcknowledgeRequest,
    ShareFetchRequest,
    ShareGroupHeartbeatRequest,
)

RETRY_PAUSE_S: Final = 0.5
_FULL_PAUSE_S: Final = 5.0
_JOIN: Final = 0
_LEAVE: Final = -1
_LOST: Final = (ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.GROUP_ID_NOT_FOUND)


class ShareMember:
    """One member of a share group. It calls `on_assigned` when `assigned` is a new list."""

    def __init__(
        self,
        router: Router,
        context: RequestContext,
        group_id: str,
        member_id: str,
        stream_number: int,
        topics: list[str],
        on_assigned: Callable[[], None],
    ) -> None:
        self._router = router
        self._context = context
        self.group_id = group_id
        self.member_id = member_id
        self._stream_number = stream_number
        self.asked: set[int] = set()
        """The leaders at which the member may have a session."""
        self.is_replaced = False
        """Whether a leader has said that the worker has a later stream."""
        self.is_group_full = False
        """Whether the coordinator had no room for the member at its last heartbeat."""
        self.wants_partitions = True
        self._subscribed = topics
        self.topics = topics
        self._on_assigned = on_assigned
        self.assigned: list[PartitionId] = []
        self.group_topic_ids: list[bytes] = []
        self.confirmed_s = 0.0
        """When the last heartbeat that the coordinator has accepted was sent. The member's session began no earlier."""
        self._epoch = _JOIN
        self._interval_s = RETRY_PAUSE_S
        self._is_assignment_known = False
        self._has_seen_group = False
        """From then on, a join must not bring a deleted queue back as a group without settings."""
        self._asking: asyncio.Task[Any] | None = None

    async def ask(
        self,
        leader: int,
        request: ShareFetchRequest | ShareAcknowledgeRequest,
        timeout_s: float = REQUEST_TIMEOUT_S,
    ) -> Any:
        """Send a request to a partition leader once, in the client's name. Raises NoAnswerError."""
        request.group_id, request.member_id = self.group_id, self.member_id
        request.is_unordered, request.stream_number = True, self._stream_number
        self.asked.add(leader)
        try:
            response = await self._router.attempt(self._context, request, after(timeout_s), to=leader)
        except NoAnswerError as failure:
            if failure.error is not ErrorCode.BROKER_NOT_AVAILABLE:
                raise
            raise NoAnswerError(ErrorCode.LEADER_NOT_AVAILABLE, str(failure)) from None  # which is retriable
        self.is_replaced |= response.error_code == ErrorCode.FENCED_INSTANCE_ID
        return response

    async def touch(self, leader: int, epoch: int) -> None:
        """Open or close the session at a leader, if that can be reached. Its locks otherwise expire."""
        with suppress(NoAnswerError):
            await self.ask(leader, ShareAcknowledgeRequest(share_session_epoch=epoch))

    async def join(self, *, only_existing: bool) -> None:
        """Send the first heartbeat, which creates the group unless `only_existing`. Raises ConsumeError."""
        self._has_seen_group = only_existing
        give_up_s = after(COORDINATOR_WAIT_S)
        while not await self._heartbeat():
            if after(0) >= give_up_s:
                message = f"queue {self.group_id} has no coordinator"
                raise ConsumeError(ErrorCode.COORDINATOR_NOT_AVAILABLE, message)
            await asyncio.sleep(RETRY_PAUSE_S)
        self._has_seen_group = True

    async def stay(self, on_heartbeat: Callable[[], None]) -> None:
        """Send heartbeats until cancelled, and call `on_heartbeat` after each. Raises ConsumeError."""
        # The coordinator may put off a new member's assignment for a moment.
        is_new_until_s, is_answered = after(self._interval_s), True
        while True:
            is_waiting = not self.assigned and after(0) < is_new_until_s
            await asyncio.sleep(RETRY_PAUSE_S if is_waiting or not is_answered else self._interval_s)
            is_answered = await self._heartbeat()
            on_heartbeat()

    async def leave(self) -> bool:
        """Leave the group, and return False if the coordinator cannot be reached. `stay` must have been cancelled."""
        if self._asking is None or self.is_replaced:
            return True
        await self._asking  # a join that arrived after the leave would last for a session timeout
        if ErrorCode((await self._send(_LEAVE)).error_code).retriable:
            return False
        self._asking = None
        return True

    async def _heartbeat(self) -> bool:
        """Send a heartbeat, and return whether the member is in the group or that is full. Raises ConsumeError."""
        sent_s = after(0)
        self._asking = asyncio.create_task(self._send(self._epoch))
        response = await asyncio.shield(self._asking)
        error, self.group_topic_ids = ErrorCode(response.error_code), response.topic_ids
        self.is_group_full = error is ErrorCode.GROUP_MAX_SIZE_REACHED
        if error is ErrorCode.NONE:
            self.confirmed_s = sent_s
            self._epoch, self._interval_s = response.member_epoch, response.heartbeat_interval_ms / 1000
            if response.assignment is not None:
                topics = response.assignment.topic_partitions
                self.assigned = [(one.topic_id, index) for one in topics for index in one.partitions]
                self._is_assignment_known = True
                self._on_assigned()
            return True
        self._is_assignment_known = False
        if self.is_group_full:
            self._interval_s = _FULL_PAUSE_S
            return True
        if error in _LOST and self._epoch != _JOIN:
            self._epoch = _JOIN
        elif error is ErrorCode.GROUP_ID_NOT_FOUND and self._has_seen_group:
            raise ConsumeError(error, f"queue '{self.group_id}' was deleted")
        elif error is ErrorCode.GROUP_ID_NOT_FOUND:  # the group has another type
            raise ConsumeError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, response.error_message)
        elif not error.retriable:
            raise ConsumeError(error, response.error_message)
        return False

    async def _send(self, epoch: int) -> Any:
        request = ShareGroupHeartbeatRequest(
            group_id=self.group_id, member_id=self.member_id, member_epoch=epoch
        )
        request.only_existing = self._has_seen_group
        topics = self.topics if self.wants_partitions or epoch == _JOIN else []
        # A full request gets a full response.
        if epoch != _LEAVE and not (self._is_assignment_known and topics == self._subscribed):
            request.subscribed_topic_names = self._subscribed = topics
        return await self._router.send(self._context, request, after(REQUEST_TIMEOUT_S))
