"""Sends requests to the leaders of a queue's partitions, in the name of the member that holds the locks."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from odradek.node.gateway.consume.subscription import REQUEST_TIMEOUT_S
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import NoAnswerError, Router, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.share import (
    ShareAcknowledgeRequest,
    ShareFetchRequest,
)


class ShareMember:
    """One member of a share group, as the leaders see it. Its side towards the coordinator is `queues/members`."""

    def __init__(
        self,
        router: Router,
        context: RequestContext,
        group_id: str,
        member_id: str,
        stream_number: int,
        topics: list[str],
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
        self.topics = topics

    async def ask(
        self,
        leader: int,
        request: ShareFetchRequest | ShareAcknowledgeRequest,
        timeout_s: float = REQUEST_TIMEOUT_S,
    ) -> Any:
        """Send a request to a partition leader once, in the client's name. Raises NoAnswerError."""
        request.group_id = self.group_id
        request.member_id = self.member_id
        request.is_unordered = True
        request.stream_number = self._stream_number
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
