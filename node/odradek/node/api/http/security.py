"""TLS of the HTTP listener, and who may read the metrics.

The probes of an orchestrator have no certificate. So the handshake only asks for one, and `refusal` requires it.
"""

from __future__ import annotations

import asyncio
import ssl
from http import HTTPStatus
from typing import Final

from odradek.node.api.http.connection import HttpConnection, Request, Response, plain
from odradek.node.config.listeners import HTTP_LISTENER
from odradek.node.node import Node
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.node.security.authentication.authenticator import LoginError, TryLaterError
from odradek.node.security.tls.transport import TlsTransport

_BASIC: Final = ("www-authenticate", 'Basic realm="odradek", charset="UTF-8"')
_BEARER: Final = ("www-authenticate", 'Bearer realm="odradek"')


class HttpSecurity:
    """Raises ConfigError."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._security = node.config.security_of(HTTP_LISTENER)
        self.authenticates_clients = self._security.authenticates_clients
        if self._security.uses_tls:
            node.certificates.of(HTTP_LISTENER)
        if self._security.uses_sasl:
            node.authenticator.prepare(HTTP_LISTENER)

    def wrap(self, connection: HttpConnection) -> asyncio.BaseProtocol:
        """The protocol for an accepted socket."""
        if not self._security.uses_tls:
            return connection
        certificates = self._node.certificates
        tls = certificates.of(HTTP_LISTENER)
        if tls.server_context.verify_mode == ssl.CERT_REQUIRED:
            tls.server_context.verify_mode = ssl.CERT_OPTIONAL

        def on_handshake(certificate: bytes | None) -> None:
            connection.certificate = certificate

        def on_failure(reason: str) -> None:
            certificates.on_failed_handshake(HTTP_LISTENER, connection.peer_host, reason)

        return TlsTransport(tls, None, connection, on_handshake, on_failure)

    async def refusal(self, request: Request) -> Response | None:
        """None if the client may describe the cluster."""
        node, principal = self._node, "User:ANONYMOUS"
        tls = node.certificates.of(HTTP_LISTENER) if self._security.uses_tls else None
        if tls is not None and tls.client_auth == "required" and request.certificate is None:
            return plain(HTTPStatus.FORBIDDEN, "this path requires a client certificate\n")
        if self._security.uses_sasl:
            try:
                login = await node.authenticator.by_header(
                    HTTP_LISTENER, request.authorization, request.peer_host
                )
            except TryLaterError as error:
                return plain(HTTPStatus.SERVICE_UNAVAILABLE, f"{error}\n")
            except LoginError as error:
                return plain(HTTPStatus.UNAUTHORIZED, f"{error}\n")._replace(headers=self._challenges())
            principal = login.principal
        elif tls is not None:
            try:
                principal = tls.principal(request.certificate)
            except ValueError as error:
                return plain(HTTPStatus.FORBIDDEN, f"the client certificate gives no principal: {error}\n")
        client = RequestContext(None, principal, HTTP_LISTENER, "", 0, "", request.peer_host)
        denied = node.access.refusal(
            client, f"{request.method} {request.path}", Operation.DESCRIBE, Resource.CLUSTER
        )
        return None if denied is None else plain(HTTPStatus.FORBIDDEN, f"{denied.message}\n")

    def _challenges(self) -> list[tuple[str, str]]:
        mechanisms = self._node.authenticator.listeners[HTTP_LISTENER].names
        return sorted({_BEARER if name == "OAUTHBEARER" else _BASIC for name in mechanisms})
