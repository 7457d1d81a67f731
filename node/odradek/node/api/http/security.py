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
from odradek.node.security.authentication.authenticator import Login, LoginError, TryLaterError

_BEARER: Final = 'Bearer realm="odradek"'


class NotIdentifiedError(Exception):
    """A request has no valid certificate or login, or the node cannot tell yet. The client may see the text."""

    def __init__(self, status: HTTPStatus, text: str) -> None:
        super().__init__(text)
        self.status = status


def authorization_of(request: Request) -> str | None:
    return ",".join(request.headers.getlist("authorization")) or None


def challenges(node: Node, basic_realm: str = "odradek") -> list[str]:
    """Return the values of `WWW-Authenticate` for a listener with logins."""
    mechanisms = node.authenticator.listeners[HTTP_LISTENER].names
    basic = f'Basic realm="{basic_realm}", charset="UTF-8"'
    return sorted({_BEARER if name == "OAUTHBEARER" else basic for name in mechanisms})


async def identify(node: Node, request: Request, authorization: str | None) -> Login:
    """Authenticate the client of a request. Raises NotIdentifiedError."""
    security, certificate = node.config.security_of(HTTP_LISTENER), request.state.certificate
    tls = node.certificates.of(HTTP_LISTENER) if security.uses_tls else None
    if tls is not None and tls.client_auth == "required" and certificate is None:
        raise NotIdentifiedError(HTTPStatus.FORBIDDEN, "this path requires a client certificate")
    if security.uses_sasl:
        try:
            return await node.authenticator.by_header(HTTP_LISTENER, authorization, request.state.peer_host)
        except TryLaterError as error:
            raise NotIdentifiedError(HTTPStatus.SERVICE_UNAVAILABLE, str(error)) from None
        except LoginError as error:
            raise NotIdentifiedError(HTTPStatus.UNAUTHORIZED, str(error)) from None
    try:
        return Login("User:ANONYMOUS" if tls is None else tls.principal(certificate))
    except ValueError as error:
        text = f"the client certificate gives no principal: {error}"
        raise NotIdentifiedError(HTTPStatus.FORBIDDEN, text) from None


async def refusal(node: Node, request: Request) -> Response | None:
    """Return the error response for a client that may not describe the cluster, or None if it may."""
    try:
        login = await identify(node, request, authorization_of(request))
    except NotIdentifiedError as error:
        offered = challenges(node) if error.status is HTTPStatus.UNAUTHORIZED else []
        return plain(error.status, f"{error}\n", *(("www-authenticate", one) for one in offered))
    client = RequestContext(None, login.principal, HTTP_LISTENER, "", 0, "", request.state.peer_host)
    path = request.scope["raw_path"].decode()  # the decoded path could put a line break into the audit log
    denied = node.access.refusal(client, f"{request.method} {path}", Operation.DESCRIBE, Resource.CLUSTER)
    return None if denied is None else plain(HTTPStatus.FORBIDDEN, f"{denied.message}\n")
