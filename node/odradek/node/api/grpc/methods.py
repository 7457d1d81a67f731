"""Defines a gRPC method of the node, and the call object that each method receives.

A method is a function `(call, request)` that returns a response or raises `StatusError`. A method with streams takes
a `Stream` instead of the request. It does its work by sending Kafka's requests through the call.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from enum import Enum
from typing import Any, Final, NamedTuple, Protocol, TypeVar

from odradek.node.api.grpc.refusal import refused
from odradek.node.calls.call import ClientCall
from odradek.node.cluster.addresses import GRPC_NODES_LISTENER
from odradek.node.metadata.image import ListenerEndpoint
from odradek.node.node import Node
from odradek.node.requests.api import settled
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import NoAnswerError
from odradek.node.runtime.memory_limit import MemoryClaim
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.schema import Request, ResponseT

NODE_TIMEOUT_S: Final = 5.0
LATE_REQUEST_S: Final = 1.0
"""If a client begins a call and sends its request later than this, its login is checked again."""
RESPONSE_COPIES: Final = 2
"""Until a response is sent, gRPC keeps its bytes and a copy of them."""

_Request_co = TypeVar("_Request_co", covariant=True)


class GrpcCall(ClientCall):
    """The context of one gRPC call, which its method receives.

    `claim` accounts for the memory of the current request, and at the end for that of the response. The server releases
    it. `request_bytes` is the size of the current request.
    `is_internal`: the call came to `odradek.grpc.internal.listener`.
    `is_for_other_leader`: the client cannot reach the leader of the call's partitions, and asks this node to forward.
    `needs_service`: the server ends the call if the node goes out of service, and then sets `why_sent_away`.
    A method that streams records sets `on_throttle` to learn when its client exceeds a quota, and when that ends.
    """

    __slots__ = (
        "claim",
        "is_for_other_leader",
        "is_internal",
        "is_login_over",
        "needs_service",
        "node",
        "on_throttle",
        "request_bytes",
        "why_sent_away",
    )

    def __init__(
        self,
        node: Node,
        context: RequestContext,
        deadline_s: float | None = None,
        *,
        is_internal: bool = False,
        is_for_other_leader: bool = False,
    ) -> None:
        super().__init__(node.call_ports, context, deadline_s)
        self.node = node
        self.claim = MemoryClaim(node.memory)
        self.request_bytes = 0
        self.is_internal = is_internal
        self.is_for_other_leader = is_for_other_leader
        self.is_login_over = False
        self.needs_service = False
        self.why_sent_away = ""
        self.on_throttle: Callable[[bool], None] | None = None

    def require_service(self) -> None:
        """Raise StatusError if the node is out of service, and else have the call end as soon as it is."""
        if why_out := self.node.service_state.why_out:
            raise refused(ErrorCode.BROKER_NOT_AVAILABLE, why_out)
        self.needs_service = True

    def internal_endpoint(self, node_id: int) -> ListenerEndpoint | None:
        """Return the gRPC address of a broker for a client of the internal listener, and None for other clients."""
        broker = self.node.image.brokers.get(node_id)
        return broker.endpoints.get(GRPC_NODES_LISTENER) if broker and self.is_internal else None

    async def handle_locally(self, request: Request[ResponseT]) -> ResponseT:
        """Run the handler of a request on this node, and return the response."""
        return await settled(self.node.router.handle_locally(self.context, request))

    async def forward_to_leader(self, request: Request[ResponseT]) -> ResponseT:
        """Send a request once to the leader of its first partition. Raises StatusError if its outcome is unknown."""
        try:
            return await self.node.router.attempt(self.context, request, self.give_up_s)
        except NoAnswerError as failure:
            if failure.error is ErrorCode.REQUEST_TIMED_OUT:
                raise refused(failure.error, f"the forwarded request got no response: {failure}") from None
        # Nothing was sent. This node's handler checks the permissions, and gives each partition its error.
        return await self.handle_locally(request)

    async def send_to(
        self, node_id: int, request: Request[ResponseT], timeout_s: float = NODE_TIMEOUT_S
    ) -> ResponseT:
        """Send a request to the given node, in one attempt. The request must be safe to repeat.

        Raises StatusError: UNAVAILABLE if the node does not answer, DEADLINE_EXCEEDED if the call's time ends first.
        """
        deadline_s = min(self.now_s() + timeout_s, self.give_up_s)
        try:
            return await self.node.router.attempt(self.context, request, deadline_s, to=node_id)
        except NoAnswerError as failure:
            if failure.error is not ErrorCode.REQUEST_TIMED_OUT:
                error, message = ErrorCode.BROKER_NOT_AVAILABLE, f"node {node_id} cannot be reached"
            elif self.now_s() < deadline_s - 0.01:  # timers may fire a tick early
                error = ErrorCode.NETWORK_EXCEPTION
                message = f"the connection to node {node_id} broke: {failure}"
            elif deadline_s < self.give_up_s:
                error = ErrorCode.BROKER_NOT_AVAILABLE
                message = f"node {node_id} did not answer within {timeout_s:g} s"
            else:
                error, message = ErrorCode.REQUEST_TIMED_OUT, f"node {node_id} did not answer in time"
            raise refused(error, message) from None


class Stream(Protocol[_Request_co]):
    """The two directions of a streaming gRPC call. The server implements it, and `odradek.testing` wraps it."""

    async def read(self) -> _Request_co | None:
        """Return the next request, or None when the client has no more."""

    async def write(self, response: object) -> None:
        """Send a response, which is a message or its bytes. Blocks while the client does not read."""


class MethodType(Enum):
    """The kind of a gRPC method, as a pair: whether the client streams, and whether the node does."""

    UNARY = (False, False)
    CLIENT_STREAM = (True, False)
    BIDIRECTIONAL = (True, True)


class GrpcMethod(NamedTuple):
    """One rpc of a gRPC service, with the function that implements it and the parser of its requests.

    `parse` may be a generator that yields to the event loop. A request above `bytes_max` is never parsed.
    """

    name: str
    call: Callable[[GrpcCall, Any], Awaitable[Any]]
    type: MethodType
    parse: Callable[[bytes], Any]
    bytes_max: int | None = None


class Servicer(NamedTuple):
    """A gRPC service with its methods. `service` is the full name, such as "odradek.v1.LogService"."""

    service: str
    methods: list[GrpcMethod]
