"""Sends Kafka requests to the controller listener of another node, over the connection that Raft has to it.

That connection is used because `advertised.listeners` may be reachable only for clients.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from odradek.common import slices
from odradek.node.net.peer import (
    CLIENT_ID,
    PeerNotReachedError,
    decode_response,
    encode_request,
    is_listening,
)
from odradek.node.net.reachability import Reachability
from odradek.proto.kafka.messages.between_nodes import FindQuorumRequest
from odradek.proto.kafka.schema import Request, ResponseT
from odradek.raft.ports import Address, NotAskedError


class ControllerRequests:
    """Sends Kafka requests to other controllers over the Raft transport's connections (`ask`)."""

    def __init__(
        self,
        ask: Callable[[int, bytes, int], Awaitable[bytes]],
        address_of: Callable[[int], Address | None],
        reachability: Reachability,
    ) -> None:
        self._ask = ask
        self._address_of = address_of
        self._reachability = reachability

    async def request(
        self, node_id: int, message: Request[ResponseT], version: int, timeout_ms: int
    ) -> ResponseT:
        """Send a Kafka request to a controller and return the response. Raises ConnectionError or TimeoutError."""
        frame = await slices.run(encode_request(message, version, CLIENT_ID))
        try:
            answer = await self._ask(node_id, frame, timeout_ms)
        except NotAskedError as error:
            raise PeerNotReachedError(f"{error} (controller.quorum.bootstrap.servers or .voters)") from None
        return await slices.run(decode_response(answer, message.RESPONSE, version))

    async def is_listening(self, node_id: int) -> bool:
        """Probe a node's controller listener, as its others may be unreachable. False only if its process is gone.

        A firewall may refuse new connections too, but leaves the old ones open."""
        address = self._address_of(node_id)
        if address is None or await is_listening(self._reachability.resolved(address)):
            return True
        return not await self._reachability.has_closed_all(address)

    async def has_vanished(self, node_id: int) -> bool:
        """Whether a node's controller listener accepts no connection. False for a node without one."""
        address = self._address_of(node_id)
        return address is not None and not await self._reachability.accepts(address)

    async def unreachable_from(self, node_id: int, timeout_ms: int) -> list[int]:
        """Ask another controller which nodes it cannot reach. Empty if it is no controller, or does not say."""
        if self._address_of(node_id) is None:
            return []
        try:
            response = await self.request(node_id, FindQuorumRequest(), 0, timeout_ms)
        except (ConnectionError, TimeoutError):
            return []
        if response.condition is None:
            return []
        return [peer.node_id for peer in response.condition.unreachable_peers]
