"""Tells the page who its user is, or how to log in, at /console/session."""

from __future__ import annotations

from typing import Any

from grpc import StatusCode
from starlette.requests import Request

from odradek.common.addresses import format_address, is_wildcard
from odradek.common.version import VERSION
from odradek.node.api.grpc.refusal import StatusError
from odradek.node.api.http.logins import HttpLogins
from odradek.node.api.http.security import authorization_of
from odradek.node.config.listeners import AWS_LISTENER, GRPC_LISTENER, HTTP_LISTENER
from odradek.node.node import Node
from odradek.node.requests.api import Operation, Resource


async def describe_session(node: Node, logins: HttpLogins, request: Request) -> dict[str, Any]:
    """Return the user, the ways to log in, and what the node offers. To ask without a login is no failed login."""
    client = None
    refusal = why_ended = ""
    try:
        logins.check_serving()
        if not logins.uses_sasl or authorization_of(request):
            client = await logins.admit(request)
    except StatusError as error:
        if error.status is StatusCode.UNAUTHENTICATED:
            why_ended = error.message
        else:
            refusal = error.message
    mechanisms = node.authenticator.listeners[HTTP_LISTENER].names if logins.uses_sasl else ()
    brokers = sorted(node.image.live_brokers, key=lambda one: one.broker_id != node.node_id)
    grpc = client and next(filter(None, (one.endpoints.get(GRPC_LISTENER) for one in brokers)), None)
    return {
        "principal": client and client.principal,
        "logins": sorted({"token" if name == "OAUTHBEARER" else "password" for name in mechanisms}),
        "refusal": refusal,
        "whyEnded": why_ended,
        "readOnly": node.http_access.is_read_only,
        "hasAuthorizer": node.access.is_enabled,
        "hasRegistry": node.registry_access.is_served,
        "mayDescribeCluster": bool(
            client and node.access.allows(client, Operation.DESCRIBE, Resource.CLUSTER)
        ),
        "nodeId": node.node_id if client else None,
        "version": VERSION if client else "",
        "grpcAddress": format_address(grpc.host, grpc.port) if grpc else "",
        "grpcTls": bool(grpc and grpc.security_protocol.endswith("SSL")),
        "awsEndpoint": _aws_endpoint(node, request) if client else "",
    }


def _aws_endpoint(node: Node, request: Request) -> str:
    """Return the URL of this node's listener for SQS and SNS, if it has one. A wildcard takes the page's host."""
    listener = node.aws_listener
    if listener is None:
        return ""
    host = listener.host
    if is_wildcard(host):
        host = request.url.hostname or "localhost"
    scheme = "https" if node.config.security_of(AWS_LISTENER).uses_tls else "http"
    return f"{scheme}://{format_address(host, listener.port)}"
