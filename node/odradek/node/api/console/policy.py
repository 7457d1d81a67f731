"""Decides by `odradek.http.api` whether the HTTP listener offers the API, and whether only for reading.

This comes before the permissions of the client's principal, which hold in every mode.
"""

from __future__ import annotations

from typing import Any, Final

from grpc import StatusCode

from odradek.common.addresses import is_loopback
from odradek.node.api.grpc.refusal import StatusError
from odradek.node.cluster.addresses import GRPC_NODES_LISTENER
from odradek.node.config.listeners import GRPC_LISTENER, HTTP_LISTENER, PRIVATE_LISTENERS
from odradek.node.node import Node
from odradek.proto.kafka.errors import ErrorCode

READING: Final = frozenset(
    f"odradek.v1.{service}Service/{method}"
    for service, methods in {
        "Cluster": "GetCluster GetHistory GetQuorum ListFeatures ListLogDirs ListNodes ListReassignments",
        "Config": "ListConfigs",
        "Group": "GetGroup ListGroupOffsets ListGroups",
        "Log": "Fetch ListOffsets Metadata",
        "Queue": "DescribeQueue ListQueues PeekQueue",
        "Record": "ReadRecords",
        "Security": "ListAcls ListQuotas ListUsers",
        "Topic": "GetTopic ListPartitions ListTopics",
        "Transaction": "GetTransaction ListTransactions",
    }.items()
    for method in methods.split()
)
"""The methods that change nothing and give no secret. GetSnapshot has the keys of users, ListTokens login names."""


def denied(message: str) -> StatusError:
    """Build the refusal for a request that no ACL could allow."""
    return StatusError(StatusCode.PERMISSION_DENIED, ErrorCode.POLICY_VIOLATION.name, message)


def check_offered(node: Node) -> None:
    """Raise StatusError if the API would be a way around the logins of the cluster, and no setting allows that."""
    if _is_automatic_and_open(node) and (listener := _listener_with_logins(node)):
        raise denied(
            f"the listener {listener} of this cluster is secured, but the HTTP listener of this node has no logins."
            " Give it some, with HTTP:SASL_SSL in listener.security.protocol.map, or set odradek.http.api to read-only"
            " or read-write to admit all clients as User:ANONYMOUS"
        )


def is_read_only(node: Node) -> bool:
    assert node.config.http_listener is not None
    if _is_automatic_and_open(node):
        return not is_loopback(node.config.http_listener[0])
    return node.config.http_api == "read-only"


def check_method(node: Node, name: str, request: Any = None) -> None:
    """Raise StatusError if the API is read-only and the method, or this request of it, is not known to only read."""
    creates = getattr(request, "create_topics", False)
    if is_read_only(node) and (name not in READING or creates):
        why = ", because its listener has no logins and is open to the network" * _is_automatic_and_open(node)
        what = name.partition("/")[2] + " with createTopics" * creates
        raise denied(f"the HTTP API of this node is read-only{why}: {what} needs odradek.http.api=read-write")


def _is_automatic_and_open(node: Node) -> bool:
    security = node.config.security_of(HTTP_LISTENER)
    # ssl.client.auth can change while the node runs, so ask the contexts by which `identify` goes.
    needs_certificate = security.uses_tls and node.certificates.of(HTTP_LISTENER).client_auth == "required"
    return node.config.http_api == "auto" and not (security.uses_sasl or needs_certificate)


def _listener_with_logins(node: Node) -> str | None:
    config = node.config
    own = [
        one.name for one in config.client_listeners or config.listeners if one.name not in PRIVATE_LISTENERS
    ]
    if config.is_broker and config.grpc_listener:
        own.append(GRPC_LISTENER)
    for name in own:
        if any(one.security_of(name).authenticates_clients for one in (config, node.node_config)):
            return name
    for broker in node.image.brokers.values():
        for name, endpoint in broker.endpoints.items():
            # A registration does not say whether TLS requires a certificate. Only a listener of that name here does.
            is_unknown = endpoint.security_protocol == "SSL" and name not in (*own, GRPC_NODES_LISTENER)
            if name not in PRIVATE_LISTENERS and (
                is_unknown or endpoint.security_protocol.startswith("SASL")
            ):
                return name
    return None
