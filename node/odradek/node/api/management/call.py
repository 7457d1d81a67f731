"""One request to the management API: its parameters, its body, and what its client may do."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

from odradek.node.amqp.policies.client import ClientPolicies
from odradek.node.amqp.topology import ClientTopology
from odradek.node.amqp.vhosts import ClientVhosts
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.management.errors import bad_request, not_permitted
from odradek.node.requests.api import Operation, Resource

_API: Final = "ManagementApi"


class ManagementCall:
    """A request of an admitted client. `parts` has the variable parts of its path, such as VHOST, decoded.

    `claim` counts the memory of the request until its response is sent."""

    def __init__(
        self,
        transfer: GrpcCall,
        parts: Mapping[str, str],
        query: Mapping[str, str],
        body: bytes,
        user_agent: str,
    ) -> None:
        self.node = transfer.node
        self.context = transfer.context
        self.claim = transfer.claim
        self.parts = parts
        self.query = query
        self.body = body
        self.user_agent = user_agent

    @property
    def vhost(self) -> str:
        return self.parts["VHOST"]

    @property
    def listed_vhost(self) -> str | None:
        """The virtual host of a list, or None for a list of all."""
        return self.parts.get("VHOST")

    def flag(self, name: str) -> bool:
        return self.query.get(name) == "true"

    def json_body(self) -> dict[str, Any]:
        """Parse a small body. An empty one counts as an empty object, as in RabbitMQ. Raises ManagementError."""
        try:
            value = json.loads(self.body or b"{}")
        except (ValueError, RecursionError) as error:
            raise bad_request(f"not_json: {error}") from None
        if not isinstance(value, dict):
            raise bad_request("not_json: the body must be an object")
        return value

    def topology(self) -> ClientTopology:
        """Return the virtual host of the path, as a connection of this client that has no exclusive queue sees it."""
        return ClientTopology(self.node.amqp, self.context, self.vhost, self.context.connection_id)

    def policies(self) -> ClientPolicies:
        return ClientPolicies(self.node.amqp, self.context)

    def vhosts(self) -> ClientVhosts:
        return ClientVhosts(self.node.amqp, self.context)

    def allows(self, operation: Operation, name: str, resource: Resource = Resource.TOPIC) -> bool:
        """Check an ACL for the entry of a list, without a line in the audit log."""
        return self.node.access.allows(self.context, operation, resource, name)

    def denial(self, operation: Operation, name: str, resource: Resource = Resource.TOPIC) -> str:
        """Check an ACL, and audit the decision. Return why it refuses, in words that do not name the resource."""
        denial = self.node.access.refusal(self.context, _API, operation, resource, name, only_acls=True)
        return "" if denial is None else denial.message

    def require(self, operation: Operation, name: str, resource: Resource = Resource.TOPIC) -> None:
        """Check an ACL, and audit the decision. Raises ManagementError."""
        if denial := self.denial(operation, name, resource):
            raise not_permitted(f"access to '{name}' refused: {denial}")
