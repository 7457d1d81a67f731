"""Terminates TLS for a gRPC listener that requires client certificates, and relays the bytes to the gRPC server.

gRPC's TLS tries only the first trusted authority of a name (`security/tls/same_subject`), and does not say why it
refuses a client. gRPC cannot take over a socket either, so the relay connects to a Unix socket with an abstract name,
which only Linux has. Any local user can connect there, but only the relay's own, randomly named sockets are served.
"""

from __future__ import annotations

import asyncio
import secrets
import socket
import ssl
from typing import Final, NamedTuple
from weakref import WeakSet

from odradek.common.addresses import format_address, is_wildcard
from odradek.node.config.listeners import GRPC_LISTENER
from odradek.node.net.listener import NodeConnections, keep_accepted_alive
from odradek.node.net.relay_socket import RelaySocket
from odradek.node.security.tls.certificates import Certificates
from odradek.node.security.tls.transport import TlsTransport

_BUFFER_BYTES: Final = 256 * 1024
_BACKLOG: Final = 4096
_SCHEME: Final = "unix-abstract:"


class Caller(NamedTuple):
    """A client that is connected through the TLS relay."""

    peer: str
    """The client's address, in gRPC's notation."""
    certificate: bytes | None


class TlsRelay:
    """Accepts TLS connections and relays each to gRPC. Call `bind`, let gRPC listen on `address`, then `start`."""

    def __init__(self, certificates: Certificates, connections: NodeConnections) -> None:
        self._certificates = certificates
        self._connections = connections
        self._name = _new_name()
        self.address = _SCHEME + self._name
        self.callers: dict[str, Caller] = {}
        """The connected clients, by the relay's socket address, which gRPC sees as the peer."""
        self._buffer = memoryview(bytearray(_BUFFER_BYTES))
        self._sockets: list[socket.socket] = []
        self._servers: list[asyncio.Server] = []
        self._connecting: set[asyncio.Task[None]] = set()
        self._open: WeakSet[TlsTransport] = WeakSet()

    def bind(self, host: str, port: int, stall_ms: int) -> int:
        """Bind the listening sockets and return the port. As in gRPC, one of the host's addresses is enough.

        The kernel ends a connection whose client takes no bytes for `stall_ms`, as it does for gRPC's own sockets.
        Raises OSError.
        """
        is_dual = is_wildcard(host) and socket.has_dualstack_ipv6()
        found = socket.getaddrinfo("::" if is_dual else host or "0.0.0.0", port, type=socket.SOCK_STREAM)
        for family, address in dict.fromkeys((one[0], one[4]) for one in found):
            try:
                at = address[0], port, *address[2:]
                self._sockets.append(socket.create_server(at, family=family, dualstack_ipv6=is_dual))
                port = self._sockets[-1].getsockname()[1]
            except OSError as error:
                failure = error
        if not self._sockets:
            raise failure
        for one in self._sockets:  # accepted sockets inherit these options
            keep_accepted_alive(one)
            one.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, stall_ms)
            one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return port

    async def start(self) -> None:
        while self._sockets:
            serving = asyncio.get_running_loop().create_server(
                self._accept, sock=self._sockets.pop(), backlog=_BACKLOG
            )
            self._servers.append(await serving)

    def stop_accepting(self) -> None:
        for one in self._sockets + self._servers:
            one.close()

    def close(self) -> None:
        for transport in list(self._open):
            if hasattr(transport.get_protocol(), "transport"):  # the connection is established
                transport.abort()

    def _accept(self) -> asyncio.BaseProtocol:
        self._connections.close_spare_files()
        tls = self._certificates.of(GRPC_LISTENER)
        outer = RelaySocket(self._buffer, lambda end: end.transport.pause_reading())

        def address() -> str:
            host, port, *_ = outer.transport.get_extra_info("peername") or ("", 0)
            return format_address(host.removeprefix("::ffff:"), port)

        def on_handshake(certificate: bytes | None) -> None:
            if certificate is None and tls.client_auth == "requested" and not tls.uses_sasl:
                raise ValueError("it has sent no certificate, and for gRPC requested counts as required")
            peer = ("ipv6:" if address().startswith("[") else "ipv4:") + address()
            task = asyncio.create_task(self._connect(outer, Caller(peer, certificate)))
            self._connecting.add(task)
            task.add_done_callback(self._connecting.discard)

        def on_failure(reason: str) -> None:
            self._certificates.on_failed_handshake(GRPC_LISTENER, address(), reason)

        transport = TlsTransport(tls, None, outer, on_handshake, on_failure)
        # In TLS 1.3 the refusal of a certificate comes after the client's handshake. gRPC's clients report that alert
        # as corrupted data, which earlier Python clients retry. gRPC's own server sends none either.
        transport.sends_alerts = tls.server_context.maximum_version < ssl.TLSVersion.TLSv1_3
        self._open.add(transport)
        return transport

    async def _connect(self, outer: RelaySocket, caller: Caller) -> None:
        self._connections.close_spare_files()
        inner, name = RelaySocket(self._buffer), _new_name()
        inner.on_lost = lambda: self.callers.pop(_SCHEME + name, None)
        try:
            with socket.socket(socket.AF_UNIX) as own:
                own.setblocking(False)
                own.bind("\0" + name)
                own.connect("\0" + self._name)  # on a Unix socket this never blocks
                await asyncio.get_running_loop().create_unix_connection(lambda: inner, sock=own.dup())
        except OSError:
            outer.transport.abort()
            return
        if not inner.transport.is_closing():
            self.callers[_SCHEME + name] = caller
        outer.join(inner)


def _new_name() -> str:
    return f"odradek-{secrets.token_hex(16)}"
