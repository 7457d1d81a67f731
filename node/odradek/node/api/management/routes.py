"""The table of the management API's routes. A route for GET changes nothing, and all others count as changes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import Final, NamedTuple
from urllib.parse import unquote

from odradek.node.amqp.json_forms import NAME_BYTES_MAX
from odradek.node.api.management import bindings, exchanges, health, overview, queues, vhosts
from odradek.node.api.management.answer import Answer, LongAnswer
from odradek.node.api.management.call import ManagementCall
from odradek.node.api.management.errors import ManagementError, bad_request, missing

BODY_BYTES_MAX: Final = 64 * 1024


class Route(NamedTuple):
    """A method and a path below `/api/`. A part of the path in capitals is variable."""

    method: str
    path: str
    handler: Callable[[ManagementCall], Awaitable[Answer | LongAnswer]]
    body_bytes_max: int = BODY_BYTES_MAX


ROUTES: Final = (
    Route("GET", "overview", overview.get_overview),
    Route("GET", "cluster-name", overview.get_cluster_name),
    Route("GET", "feature-flags", overview.list_feature_flags),
    Route("GET", "whoami", overview.who_am_i),
    Route("GET", "aliveness-test/VHOST", health.check_aliveness),
    Route("GET", "health/checks/alarms", health.check_alarms),
    Route("GET", "health/checks/local-alarms", health.check_local_alarms),
    Route("GET", "health/checks/is-in-service", health.check_serving),
    Route("GET", "health/checks/ready-to-serve-clients", health.check_serving),
    Route("GET", "health/checks/virtual-hosts", health.check_serving),
    Route("GET", "vhosts", vhosts.list_vhosts),
    Route("GET", "vhosts/VHOST", vhosts.get_vhost),
    Route("PUT", "vhosts/VHOST", vhosts.put_vhost),
    Route("DELETE", "vhosts/VHOST", vhosts.delete_vhost),
    Route("GET", "vhost-limits", vhosts.list_limits),
    Route("GET", "vhost-limits/VHOST", vhosts.list_limits),
    Route("GET", "queues", queues.list_queues),
    Route("GET", "queues/detailed", queues.list_queues),
    Route("GET", "queues/VHOST", queues.list_queues),
    Route("GET", "queues/VHOST/NAME", queues.get_queue),
    Route("PUT", "queues/VHOST/NAME", queues.put_queue),
    Route("DELETE", "queues/VHOST/NAME", queues.delete_queue),
    Route("DELETE", "queues/VHOST/NAME/contents", queues.purge_queue),
    Route("GET", "queues/VHOST/NAME/bindings", bindings.list_to_queue),
    Route("GET", "exchanges", exchanges.list_exchanges),
    Route("GET", "exchanges/VHOST", exchanges.list_exchanges),
    Route("GET", "exchanges/VHOST/NAME", exchanges.get_exchange),
    Route("PUT", "exchanges/VHOST/NAME", exchanges.put_exchange),
    Route("DELETE", "exchanges/VHOST/NAME", exchanges.delete_exchange),
    Route("GET", "exchanges/VHOST/NAME/bindings/source", bindings.list_from_exchange),
    Route("GET", "exchanges/VHOST/NAME/bindings/destination", bindings.list_to_exchange),
    Route("GET", "bindings", bindings.list_bindings),
    Route("GET", "bindings/VHOST", bindings.list_bindings),
    Route("GET", "bindings/VHOST/e/SOURCE/q/QUEUE", bindings.list_between),
    Route("POST", "bindings/VHOST/e/SOURCE/q/QUEUE", bindings.post_binding),
    Route("GET", "bindings/VHOST/e/SOURCE/q/QUEUE/KEY", bindings.get_binding),
    Route("DELETE", "bindings/VHOST/e/SOURCE/q/QUEUE/KEY", bindings.delete_binding),
    Route("GET", "bindings/VHOST/e/SOURCE/e/EXCHANGE", bindings.list_between),
    Route("POST", "bindings/VHOST/e/SOURCE/e/EXCHANGE", bindings.post_binding),
    Route("GET", "bindings/VHOST/e/SOURCE/e/EXCHANGE/KEY", bindings.get_binding),
    Route("DELETE", "bindings/VHOST/e/SOURCE/e/EXCHANGE/KEY", bindings.delete_binding),
)
_INSTEAD: Final = {
    "users": "`odradek user`",
    "permissions": "`odradek acl`",
    "topic-permissions": "`odradek acl`",
    "nodes": "`odradek cluster` or /metrics",
    "connections": "/metrics",
    "channels": "/metrics",
    "consumers": "`odradek queue describe`",
}
"""What to use in place of some of RabbitMQ's routes, by the first part of their path."""


class FoundRoute(NamedTuple):
    """The route of a request, with the values of its variable parts."""

    route: Route
    parts: dict[str, str]


def find_route(method: str, raw_path: bytes) -> FoundRoute:
    """Find the route of a path that begins with `/api`. Raises ManagementError."""
    values = _split(raw_path)
    methods = []
    for route in ROUTES:
        parts = _variable_parts(route, values)
        if parts is None:
            continue
        if route.method == method or (route.method == "GET" and method == "HEAD"):
            _check_names(parts)
            return FoundRoute(route, parts)
        methods.append(route.method)
    if methods:
        allowed = ", ".join(dict.fromkeys(methods))
        reason = f"this path takes {allowed}"
        raise ManagementError(HTTPStatus.METHOD_NOT_ALLOWED, reason, allowed_methods=allowed)
    if values[0] in _INSTEAD:
        raise missing(f"Odradek does not serve RabbitMQ's routes for {values[0]}: use {_INSTEAD[values[0]]}")
    raise missing("Odradek does not serve this path. If it has the virtual host '/', write that as %2F")


def _split(raw_path: bytes) -> list[str]:
    """Split a path before it is decoded, because names have slashes. Flower and others end a path with slashes."""
    below_api = raw_path.strip(b"/").partition(b"/")[2]
    try:
        return [unquote(part, errors="strict") for part in below_api.split(b"/")]
    except UnicodeDecodeError:
        raise bad_request("the path is not in UTF-8") from None


def _variable_parts(route: Route, values: list[str]) -> dict[str, str] | None:
    """Return the values of a route's variable parts, or None if the path is not that of the route."""
    names = route.path.split("/")
    if len(names) != len(values):
        return None
    parts = {}
    for name, value in zip(names, values, strict=True):
        if name.isupper() and value:
            parts[name] = value
        elif name != value:
            return None
    return parts


def _check_names(parts: dict[str, str]) -> None:
    for part, value in parts.items():
        if part != "KEY" and len(value.encode()) > NAME_BYTES_MAX:
            raise bad_request(f"a name may have {NAME_BYTES_MAX} bytes, and one in the path has more")
