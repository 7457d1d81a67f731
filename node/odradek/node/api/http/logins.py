"""Finds out who the client of a request is, and begins and ends the sessions of browsers."""

from __future__ import annotations

from collections.abc import Callable
from http import HTTPStatus
from typing import Final

from starlette.requests import Request

from odradek.common.addresses import format_address
from odradek.node.api.grpc.refusal import refused
from odradek.node.api.http import policy
from odradek.node.api.http.security import NotIdentifiedError, authorization_of, identify
from odradek.node.api.http.sessions import BrowserLogin, BrowserSessions
from odradek.node.config.listeners import HTTP_LISTENER
from odradek.node.node import Node
from odradek.node.requests.context import RequestContext
from odradek.node.security.http_access import HttpAccess
from odradek.proto.kafka.errors import ErrorCode

_PASSWORD_CHANGED: Final = "your password has changed"
_USER_DELETED: Final = "your user has been deleted"
_DISCONNECTED: Final = "an administrator has ended your session"
_TOKEN_ENDED: Final = "your token has expired, or was revoked"


class HttpLogins:
    """Admits clients to the API, by a certificate, a password, a token or a session."""

    def __init__(self, node: Node, is_joined: Callable[[], bool]) -> None:
        self._node = node
        self._is_joined = is_joined
        self._sessions = BrowserSessions()
        self.uses_sasl = node.config.security_of(HTTP_LISTENER).uses_sasl
        node.authenticator.open_logins.add(self._end_sessions)

    def _end_sessions(self, principal: str) -> int:
        return self._sessions.end_all_of(principal, self._node.elapsed_ms(), _DISCONNECTED)

    async def admit(self, request: Request, access: HttpAccess | None = None) -> RequestContext:
        """Return the context for the calls of a request's client, by default to the HTTP API. Raises StatusError."""
        node = self._node
        self.check_serving(access)
        policy.check_origin(access or node.http_access, request)
        session = _session_of(request) if self.uses_sasl else ""
        of_session = self._login_of(session) if session else None
        authorization = of_session.authorization if of_session else authorization_of(request)
        try:
            login = await identify(node, request, authorization)
        except NotIdentifiedError as error:
            if error.status is HTTPStatus.SERVICE_UNAVAILABLE:
                raise refused(ErrorCode.BROKER_NOT_AVAILABLE, str(error)) from None
            if error.status is HTTPStatus.FORBIDDEN:
                raise policy.denied(str(error)) from None
            cause = str(error)
            if of_session:
                cause = _PASSWORD_CHANGED if of_session.salts else _TOKEN_ENDED
                self._sessions.end(session, cause)
            raise refused(ErrorCode.SASL_AUTHENTICATION_FAILED, cause) from None
        local_host, local_port = request.scope["server"] or ("", 0)
        client_id = request.headers.get("client-id")
        return RequestContext(
            client_id=client_id and client_id.encode("latin-1").decode(errors="replace"),
            principal=login.principal,
            listener=HTTP_LISTENER,
            local_host=local_host,
            local_port=local_port,
            connection_id=f"http:{format_address(*request.scope['client'] or ('', 0))}",
            client_host=request.state.peer_host,
            is_token_login=login.is_token,
        )

    def _login_of(self, session: str) -> BrowserLogin:
        """Return the login that began a session. Raises StatusError, with the cause, if the session has ended."""
        login = self._sessions.find(session, self._node.elapsed_ms())
        if login is not None:
            salts = self._salts_of(login.principal)
            # One is enough, because the mechanisms get a new password one after the other.
            if not login.salts or login.salts & salts:
                return login
            self._sessions.end(session, _PASSWORD_CHANGED if salts else _USER_DELETED)
        raise refused(ErrorCode.SASL_AUTHENTICATION_FAILED, self._sessions.why_ended(session))

    def _salts_of(self, principal: str) -> frozenset[bytes]:
        """Return the salts of a SCRAM user. They change whenever a password is set, also an earlier one."""
        authenticator, user = self._node.authenticator, principal.removeprefix("User:")
        found = (authenticator.users.find(user, one) for one in authenticator.listeners[HTTP_LISTENER].scram)
        return frozenset(credential.salt for credential in found if credential)

    def check_serving(self, access: HttpAccess | None = None) -> None:
        """Raise StatusError if this node has not joined its cluster, or does not offer the API."""
        if not self._is_joined():  # until then it knows neither the ACLs nor the listeners of the cluster
            message = "this node has not joined its cluster yet, or is leaving it"
            raise refused(ErrorCode.BROKER_NOT_AVAILABLE, message)
        policy.check_offered(access or self._node.http_access)

    async def begin_session(self, request: Request) -> str:
        """Return a session that stands for the request's password or token. Raises StatusError."""
        if not self.uses_sasl:
            raise refused(ErrorCode.SECURITY_DISABLED, "the HTTP listener of this node has no logins")
        if _session_of(request):  # or a session could live for ever
            raise refused(ErrorCode.SASL_AUTHENTICATION_FAILED, "log in with a password or a token")
        client = await self.admit(request)
        authorization = authorization_of(request) or ""
        has_password = authorization.lower().startswith("basic") and not client.is_token_login
        salts = self._salts_of(client.principal) if has_password else frozenset()
        return self._sessions.begin(client.principal, authorization, self._node.elapsed_ms(), salts)

    def end_session(self, request: Request) -> None:
        self._sessions.end(_session_of(request), "you have logged out")


def _session_of(request: Request) -> str:
    scheme, _, value = (authorization_of(request) or "").partition(" ")
    return value.strip() if scheme.lower() == "session" else ""
