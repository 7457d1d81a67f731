"""Defines a client's call, for which the node sends Kafka requests until a deadline, and the error that ends it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from odradek.node.config import NodeConfig
from odradek.node.coordinator.runtime import CoordinatorRuntime
from odradek.node.metadata.image import MetadataImage
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import Router
from odradek.node.security.authorization.access import Access
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.request_error import RequestError
from odradek.proto.kafka.schema import Request, ResponseT
from odradek.storage.log_config import LogConfig

TIMEOUT_MS: Final = 30_000
"""The timeout of a call whose client has set no deadline."""
ANSWER_S_MAX: Final = 1.0
ANSWER_PART: Final = 0.2
"""The share of a call's timeout that is kept for sending an error, which would otherwise arrive too late."""


class CallError(RequestError):
    """Ends a call. `metadata` names what the error is about, such as a topic or a field of the request."""

    def __init__(self, error: ErrorCode, message: str | None = None, **metadata: str) -> None:
        super().__init__(error, message)
        self.metadata = metadata


def check(error_code: int, message: str | None = None, **metadata: str) -> None:
    """Raise CallError if a Kafka response has an error."""
    if error_code:
        raise CallError(ErrorCode(error_code), message, **metadata)


@dataclass(frozen=True, slots=True, kw_only=True)
class CallPorts:
    """The parts of a node that a call uses. `current` waits until the node has applied all committed metadata."""

    router: Router
    access: Access
    coordinators: CoordinatorRuntime
    image: Callable[[], MetadataImage]
    current: Callable[[], Awaitable[None]]
    config: Callable[[], NodeConfig]
    log_config: Callable[[str], LogConfig]
    wall_ms: Callable[[], int]


class ClientCall:
    """Sends Kafka requests on behalf of a client. Times are in seconds of the event loop's clock.

    `deadline_s` is the client's deadline, if it has one. The node stops waiting for others earlier, at `give_up_s`."""

    __slots__ = ("context", "deadline_s", "give_up_s", "now_s", "ports")

    def __init__(self, ports: CallPorts, context: RequestContext, deadline_s: float | None) -> None:
        self.ports = ports
        self.context = context
        self.deadline_s = deadline_s
        self.now_s = asyncio.get_running_loop().time
        timeout_s = self.timeout_ms() / 1000
        self.give_up_s = self.now_s() + timeout_s - min(ANSWER_S_MAX, ANSWER_PART * timeout_s)

    def timeout_ms(self) -> int:
        """Return the time until the client's deadline, or `TIMEOUT_MS` without one. It fits Kafka's int32."""
        if self.deadline_s is None:
            return TIMEOUT_MS
        return min(max(1, int((self.deadline_s - self.now_s()) * 1000)), 2**31 - 1)

    async def send(self, request: Request[ResponseT]) -> ResponseT:
        """Send a request to its owner, the active controller or a coordinator, and return the response."""
        return await self.ports.router.send(self.context, request, self.give_up_s)

    async def send_as_node(self, request: Request[ResponseT]) -> ResponseT:
        """Like `send`, but with the node's own permissions."""
        return await self.ports.router.send(self.ports.router.own, request, self.give_up_s)

    def require(self, method: str, operation: Operation, topic: str) -> None:
        """Refuse an unauthorized client. Call it before a topic lookup, so no error reveals if the topic exists."""
        if refusal := self.ports.access.refusal(self.context, method, operation, Resource.TOPIC, topic):
            raise CallError(*refusal, topic=topic)
