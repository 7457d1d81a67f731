"""TLS between a socket and a protocol."""

from __future__ import annotations

import asyncio

from odradek.node.net.connection import Connection
from odradek.node.security.tls import Certificates


def serve(certificates: Certificates, listener: str, connection: Connection) -> asyncio.BaseProtocol:
    """The protocol for an accepted socket. It sets `connection.principal` before the first bytes arrive."""
    raise NotImplementedError


async def connect(
    certificates: Certificates, listener: str, protocol: asyncio.BaseProtocol, host: str, port: int
) -> None:
    """Connects `protocol` to that listener of another node. Raises OSError."""
    raise NotImplementedError
