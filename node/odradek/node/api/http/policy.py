"""Refuses the requests that `security/http_access` does not allow."""

from __future__ import annotations

from typing import Final

from grpc import StatusCode
from starlette.requests import Request

from odradek.common.addresses import is_loopback
from odradek.node.api.grpc.refusal import StatusError
from odradek.node.node import Node
from odradek.node.security.http_access import HttpAccess
from odradek.proto.kafka.errors import ErrorCode

_OF_PROXIES: Final = ("forwarded", "x-forwarded-for", "x-real-ip")


def denied(message: str) -> StatusError:
    """Build the refusal for a request that no ACL could allow."""
    return StatusError(StatusCode.PERMISSION_DENIED, ErrorCode.POLICY_VIOLATION.name, message)


def check_offered(access: HttpAccess) -> None:
    """Raise StatusError if the API would be a way around the logins of the cluster, and no setting allows that."""
    if listener := access.bypassed_listener():
        raise denied(
            f"the listener {listener} of this cluster is secured, but the HTTP listener of this node has no logins."
            " Give it some, with HTTP:SASL_SSL in listener.security.protocol.map, or set odradek.http.api to read-only"
            " or read-write to admit all clients as User:ANONYMOUS"
        )


def check_origin(access: HttpAccess, request: Request) -> None:
    """Raise StatusError if a client without a login is on another machine, and no setting allows that."""
    if access.is_for_this_machine and not _is_from_this_machine(request):
        raise denied(
            "the HTTP listener of this node has no logins, so it gives only metrics and health checks to clients"
            " outside its machine or container. Give it logins, or set odradek.http.api to read-only or read-write"
            " (in a container, KAFKA_ODRADEK_HTTP_API) to let everyone who reaches this port read all records"
        )


def _is_from_this_machine(request: Request) -> bool:
    """The node's end of the connection counts too, because a service mesh connects from a loopback address."""
    local_host, _ = request.scope["server"] or ("", 0)
    is_forwarded = any(name in request.headers for name in _OF_PROXIES)
    hosts = local_host, request.state.peer_host
    # A listener on [::] sees the clients of IPv4 with this prefix.
    return not is_forwarded and all(is_loopback(host.removeprefix("::ffff:")) for host in hosts)


def check_writable(node: Node, what: str) -> None:
    """Raise StatusError if the API is read-only. `what` names the change for the client."""
    if node.http_access.is_read_only:
        why = (
            ", because its listener has no logins and is open to the network"
            * node.http_access.is_automatic_and_open
        )
        raise denied(f"the HTTP API of this node is read-only{why}: {what} needs odradek.http.api=read-write")
