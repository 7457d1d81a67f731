"""Authenticates and authorizes an HTTP request, by its client certificate or its `Authorization` header."""

from __future__ import annotations

from http import HTTPStatus
from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from odradek.node.api.http.connection import plain
from odradek.node.config.listeners import HTTP_LISTENER
from odradek.node.node import Node
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.node.security.authentication.authenticator import LoginError, TryLaterError

_BASIC: Final = ("www-authenticate", 'Basic realm="odradek", charset="UTF-8"')
_BEARER: Final = ("www-authenticate", 'Bearer realm="odradek"')


async def refusal(node: Node, request: Request) -> Response | None:
    """Return the error response for a client that may not describe the cluster, or None if it may."""
    security, principal = node.config.security_of(HTTP_LISTENER), "User:ANONYMOUS"
    certificate, peer_host = request.state.certificate, request.state.peer_host
    tls = node.certificates.of(HTTP_LISTENER) if security.uses_tls else None
    if tls is not None and tls.client_auth == "required" and certificate is None:
        return plain(HTTPStatus.FORBIDDEN, "this path requires a client certificate\n")
    if security.uses_sasl:
        authorization = ",".join(request.headers.getlist("authorization")) or None
        try:
            principal = (
                await node.authenticator.by_header(HTTP_LISTENER, authorization, peer_host)
            ).principal
        except TryLaterError as error:
            return plain(HTTPStatus.SERVICE_UNAVAILABLE, f"{error}\n")
        except LoginError as error:
            mechanisms = node.authenticator.listeners[HTTP_LISTENER].names
            challenges = {_BEARER if name == "OAUTHBEARER" else _BASIC for name in mechanisms}
            return plain(HTTPStatus.UNAUTHORIZED, f"{error}\n", *sorted(challenges))
    elif tls is not None:
        try:
            principal = tls.principal(certificate)
        except ValueError as error:
            return plain(HTTPStatus.FORBIDDEN, f"the client certificate gives no principal: {error}\n")
    client = RequestContext(None, principal, HTTP_LISTENER, "", 0, "", peer_host)
    path = request.scope["raw_path"].decode()  # the decoded path could put a line break into the audit log
    denied = node.access.refusal(client, f"{request.method} {path}", Operation.DESCRIBE, Resource.CLUSTER)
    return None if denied is None else plain(HTTPStatus.FORBIDDEN, f"{denied.message}\n")
