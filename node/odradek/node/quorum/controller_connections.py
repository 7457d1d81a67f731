"""Opens connections to the controller listeners of other nodes, and turns accepted ones into Raft's.

After TLS and the login, the request OpenRaftStream switches a connection from Kafka's protocol to Raft's frames.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import closing
from typing import Final

from odradek.node.net.liveness import break_when_silent
from odradek.node.net.peer import PeerConnection
from odradek.node.security.dialer import Dialer
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    FindQuorumRequest,
    FindQuorumResponse,
    OpenRaftStreamRequest,
)
from odradek.proto.kafka.schema import Request, ResponseT
from odradek.raft.ports import Address
from odradek.raft.transport.connection import SocketConnection
from odradek.raft.transport.limits import TransportLimits

_BUFFER_BYTES: Final = 256 * 1024
_CONNECT_TIMEOUT_MS: Final = 2_000
_LIMITS: Final = TransportLimits()


def too_old(node: str) -> str:
    """Return the operator's message for a controller that does not know Raft's frames."""
    return (
        f"{node} runs a release that is too old for a rolling upgrade, which needs 0.6.0 or later:"
        " stop all nodes, and then start them with the new release"
    )


class ControllerConnections:
    """Makes Raft's connections in both directions, and sends one-off Kafka requests to controller listeners.

    `on_connection` gets each connection that another node has opened for Raft, and that node's address.
    """

    def __init__(self, on_connection: Callable[[SocketConnection, str], None]) -> None:
        self.dialer: Dialer | None = None
        self._on_connection = on_connection
        self._buffer = memoryview(bytearray(_BUFFER_BYTES))

    # -- from other nodes

    def accept(self, transport: asyncio.Transport, source: str) -> None:
        """Take over the socket of an authorized node at the address `source`, which sends Raft's frames next."""
        connection = SocketConnection(self._buffer, _LIMITS, is_caller=False)
        break_when_silent(transport.get_extra_info("socket"))
        transport.set_protocol(connection)
        connection.connection_made(transport)
        self._on_connection(connection, source)

    # -- to other nodes

    async def open(self, address: Address) -> SocketConnection:
        """Open a connection for Raft. Raises OSError, and PermissionError if the other node refuses this one."""
        with closing(PeerConnection(self._buffer)) as opening:
            await self._dial(opening, address)
            answer = await opening.request(OpenRaftStreamRequest(uses_frames=True), 0, _CONNECT_TIMEOUT_MS)
            if answer.error_code:
                raise PermissionError(answer.error_message)
            if not answer.uses_frames:
                raise PermissionError(too_old("it"))
            connection = SocketConnection(self._buffer, _LIMITS, is_caller=True)
            opening.hand_over(connection)
            return connection

    async def request(
        self, address: Address, message: Request[ResponseT], version: int, timeout_ms: int
    ) -> ResponseT:
        """Send one request to a controller listener on a new connection, and return the response. Raises OSError."""
        with closing(PeerConnection(self._buffer)) as connection:
            await self._dial(connection, address)
            return await connection.request(message, version, timeout_ms)

    async def find_quorum(self, address: Address) -> FindQuorumResponse:
        """Ask the controller at `address` for its cluster, voters and leader. Raises OSError."""
        answer = await self.request(address, FindQuorumRequest(), 0, _CONNECT_TIMEOUT_MS)
        assert isinstance(answer, FindQuorumResponse), answer
        if answer.error_code == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
            raise ConnectionError("it is still reading its metadata")
        if answer.error_code:
            said = answer.error_message or ErrorCode(answer.error_code).name
            raise PermissionError(
                f"it does not take this node for one of the cluster ({said}):"
                " name the principals of all controllers in super.users"
            )
        return answer

    async def _dial(self, connection: PeerConnection, address: Address) -> None:
        if self.dialer is None:
            raise ConnectionError("the controller listener of this node is not open")
        async with asyncio.timeout(_CONNECT_TIMEOUT_MS / 1000):
            await self.dialer.connect(connection, address)
