"""The table of the management API's routes. A route for GET changes nothing, and all others count as changes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import Final, NamedTuple
from urllib.parse import unquote

from odradek.node.amqp.json_forms import NAME_BYTES_MAX
from odradek.node.api.management import (
    bindings,
    definitions,
    exchanges,
    health,
    overview,
    policies,
    queues,
    vhosts,
)
from odradek.node.api.management.answer import LongAnswer, ShortAnswer
from odradek.node.api.management.call import ManagementCall
from odradek.node.api.management.errors import ManagementError, bad_request, missing
from odradek.proto.definitions import DEFINITIONS_BYTES_MAX

BODY_BYTES_MAX: Final = 64 * 1024


class ApiRoute(NamedTuple):
    """A method and a path below `/api/`. A part of the path in capitals is variable."""

    method: str
    path: str
    handler: Callable[[ManagementCall], Awaitable[ShortAnswer | LongAnswer]]
    takes_file: bool = False
    """Whether its body is a definitions file, which may be large, in YAML, or the upload of a form."""

    @property
    def body_bytes_max(self) -> int:
        return DEFINITIONS_BYTES_MAX if self.takes_file else BODY_BYTES_MAX


ROUTES: Final = (
    ApiRoute("GET", "overview", overview.get_overview),
    ApiRoute("GET", "cluster-name", overview.get_cluster_name),
    ApiRoute("GET", "feature-flags", overview.list_feature_flags),
    ApiRoute("GET", "whoami", overview.who_am_i),
    ApiRoute("GET", "aliveness-test/VHOST", health.check_aliveness),
    ApiRoute("GET", "health/checks/alarms", health.check_alarms),
    ApiRoute("GET", "health/checks/local-alarms", health.check_local_alarms),
    ApiRoute("GET", "health/checks/is-in-service", health.check_serving),
    ApiRoute("GET", "health/checks/ready-to-serve-clients", health.check_serving),
    ApiRoute("GET", "health/checks/virtual-hosts", health.check_serving),
    ApiRoute("GET", "vhosts", vhosts.list_vhosts),
    ApiRoute("GET", "vhosts/VHOST", vhosts.get_vhost),
    ApiRoute("PUT", "vhosts/VHOST", vhosts.put_vhost),
    ApiRoute("DELETE", "vhosts/VHOST", vhosts.delete_vhost),
    ApiRoute("GET", "vhost-limits", vhosts.list_limits),
    ApiRoute("GET", "vhost-limits/VHOST", vhosts.list_limits),
    ApiRoute("GET", "queues", queues.list_queues),
    ApiRoute("GET", "queues/detailed", queues.list_queues),
    ApiRoute("GET", "queues/VHOST", queues.list_queues),
    ApiRoute("GET", "queues/VHOST/NAME", queues.get_queue),
    ApiRoute("PUT", "queues/VHOST/NAME", queues.put_queue),
    ApiRoute("DELETE", "queues/VHOST/NAME", queues.delete_queue),
    ApiRoute("DELETE", "queues/VHOST/NAME/contents", queues.purge_queue),
    ApiRoute("GET", "queues/VHOST/NAME/bindings", bindings.list_to_queue),
    ApiRoute("GET", "exchanges", exchanges.list_exchanges),
    ApiRoute("GET", "exchanges/VHOST", exchanges.list_exchanges),
    ApiRoute("GET", "exchanges/VHOST/NAME", exchanges.get_exchange),
    ApiRoute("PUT", "exchanges/VHOST/NAME", exchanges.put_exchange),
    ApiRoute("DELETE", "exchanges/VHOST/NAME", exchanges.delete_exchange),
    ApiRoute("GET", "exchanges/VHOST/NAME/bindings/source", bindings.list_from_exchange),
    ApiRoute("GET", "exchanges/VHOST/NAME/bindings/destination", bindings.list_to_exchange),
    ApiRoute("GET", "bindings", bindings.list_bindings),
    ApiRoute("GET", "bindings/VHOST", bindings.list_bindings),
    ApiRoute("GET", "bindings/VHOST/e/SOURCE/q/QUEUE", bindings.list_between),
    ApiRoute("POST", "bindings/VHOST/e/SOURCE/q/QUEUE", bindings.post_binding),
    ApiRoute("GET", "bindings/VHOST/e/SOURCE/q/QUEUE/KEY", bindings.get_binding),
    ApiRoute("DELETE", "bindings/VHOST/e/SOURCE/q/QUEUE/KEY", bindings.delete_binding),
    ApiRoute("GET", "bindings/VHOST/e/SOURCE/e/EXCHANGE", bindings.list_between),
    ApiRoute("POST", "bindings/VHOST/e/SOURCE/e/EXCHANGE", bindings.post_binding),
    ApiRoute("GET", "bindings/VHOST/e/SOURCE/e/EXCHANGE/KEY", bindings.get_binding),
    ApiRoute("DELETE", "bindings/VHOST/e/SOURCE/e/EXCHANGE/KEY", bindings.delete_binding),
    ApiRoute("GET", "policies", policies.list_policies),
    ApiRoute("GET", "policies/VHOST", policies.list_policies),
    ApiRoute("GET", "policies/VHOST/NAME", policies.get_policy),
    ApiRoute("PUT", "policies/VHOST/NAME", policies.put_policy),
    ApiRoute("DELETE", "policies/VHOST/NAME", policies.delete_policy),
    ApiRoute("GET", "definitions", definitions.get_definitions),
    ApiRoute("POST", "definitions", definitions.post_definitions, takes_file=True),
    ApiRoute("GET", "definitions/VHOST", definitions.get_definitions),
    ApiRoute("POST", "definitions/VHOST", definitions.post_definitions, takes_file=True),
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

    route: ApiRoute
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


def _variable_parts(route: ApiRoute, values: list[str]) -> dict[str, str] | None:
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
