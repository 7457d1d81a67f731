"""Defines what the consumer of a Consume stream needs of a group member, in either group protocol.

The classic protocol is the default, because existing programs expect `Revoking` to mean all partitions.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from typing import ClassVar, Final, TypeVar

from odradek.common.slices import Steps
from odradek.node.calls.consuming import REQUEST_TIMEOUT_S, ConsumeError
from odradek.node.controller.controller import Controller
from odradek.node.gateway.consume.subscription import Subscription, TopicPartition
from odradek.node.net.liveness import ClientLiveness
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import NoAnswerError, Router, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.classic_group import (
    HeartbeatResponse,
    JoinGroupResponse,
    LeaveGroupResponse,
    SyncGroupResponse,
)
from odradek.proto.kafka.messages.consumer_group import ConsumerGroupHeartbeatResponse
from odradek.proto.kafka.schema import Request

_INT32_MAX: Final = (1 << 31) - 1
_Response = TypeVar(
    "_Response",
    JoinGroupResponse,
    SyncGroupResponse,
    HeartbeatResponse,
    LeaveGroupResponse,
    ConsumerGroupHeartbeatResponse,
)


class GroupMembership(ABC):
    """One member of a consumer group. It wakes its consumer when it must rebalance or has failed.

    In a rebalance the consumer finishes with the partitions that `revoke` names, and then takes those of `join`."""

    is_incremental: ClassVar[bool]
    """Whether the member goes on reading the partitions that it keeps in a rebalance."""

    def __init__(
        self,
        router: Router,
        controller: Controller,
        context: RequestContext,
        subscription: Subscription,
        wake: Callable[[], None],
    ) -> None:
        self._router = router
        self._controller = controller
        self._context = replace(context, client_id=context.client_id or "odradek-grpc")
        self.liveness = ClientLiveness()
        """Ends with the stream, so that its delayed join cannot take the instance id from the next stream."""
        self._subscription = subscription
        self._wake = wake
        self.member_id = ""
        self.generation = -1
        """The generation or member epoch of the last `join`."""
        self.must_rejoin = True
        self.was_lost = False
        """Whether other members may have owned its partitions since the last join. The consumer resets it."""
        self.failure: ConsumeError | None = None
        self.counted: dict[str, int] = {}
        """The partition counts of the topics that this member watches."""

    @abstractmethod
    def revoke(self, partitions: Collection[TopicPartition]) -> Steps[Collection[TopicPartition]]:
        """Begin a rebalance. Returns those of the consumer's `partitions` that the next `join` gives up."""

    @abstractmethod
    async def join(self) -> Iterable[TopicPartition]:
        """Give up the revoked partitions, and return all that this member has then. Raises ConsumeError."""

    @abstractmethod
    async def is_alone(self) -> bool:
        """Whether the group has no other member, so that the revoked partitions will come back."""

    @abstractmethod
    async def is_replaced(self) -> bool:
        """Whether another member has this one's instance id.

        True if no coordinator answers in time, because a consumer that goes on would fence its successor."""

    @abstractmethod
    def check_topics(self) -> Steps[None]:
        """Act if subscribed topics were created, deleted or given more partitions."""

    @abstractmethod
    async def stop(self) -> None:
        """Stop the heartbeats. A static member keeps its partitions until its session times out."""

    @abstractmethod
    async def leave(self, reason: str) -> None:
        """Leave the group, if the coordinator can be reached."""

    def _rebalance_timeout_ms(self, margin_ms: int) -> int:
        """Return how long the coordinator is to wait: the client's whole timeout, and a margin for the node's work."""
        return min(self._subscription.rebalance_timeout_ms + margin_ms, _INT32_MAX)

    async def _ask(
        self, request: Request[_Response], timeout_s: float = REQUEST_TIMEOUT_S, *, is_join: bool = False
    ) -> tuple[ErrorCode, _Response | None]:
        """Send a request to the coordinator once. Returns the error code, and the response if there is one."""
        context = replace(self._context, liveness=self.liveness) if is_join else self._context
        try:
            response = await self._router.attempt(context, request, after(timeout_s))
        except NoAnswerError:
            return ErrorCode.COORDINATOR_NOT_AVAILABLE, None
        return ErrorCode(response.error_code), response
