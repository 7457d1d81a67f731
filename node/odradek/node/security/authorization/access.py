"""Decides whether a principal may do an operation on a resource, and records the decision.

The module `rules` calls it for every request, on the node that handles the request. Other code that shows the node's
state to a client must call it too. The module `authorizer` matches the ACLs, and `exclusive_queues` keeps some
operations for a queue's owner.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable
from typing import Final, NamedTuple

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import Steps
from odradek.node.config import ConfigError, NodeConfig
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.topic_names import INTERNAL_TOPIC_NAMES
from odradek.node.requests.api import Api, Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.node.security.audit import Audit
from odradek.node.security.authorization.acls import CLUSTER_NAME, WILDCARD
from odradek.node.security.authorization.authorizer import BY_DEFAULT, EVERYTHING, Authorizer, WriteGrants
from odradek.node.security.authorization.exclusive_queues import OF_OWNER, withheld
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.schema import ZERO_UUID

STANDARD_AUTHORIZER: Final = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
_ERRORS: Final = {
    Resource.TOPIC: ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    Resource.GROUP: ErrorCode.GROUP_AUTHORIZATION_FAILED,
    Resource.CLUSTER: ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
    Resource.TRANSACTIONAL_ID: ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    Resource.DELEGATION_TOKEN: ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED,
    Resource.USER: ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED,
}

log = logging.getLogger(__name__)


class Denial(NamedTuple):
    """The error code and the message with which a request, or a part of it, is denied."""

    error: ErrorCode
    message: str


class Access:
    """Authorizes operations against the ACLs, and audits the decisions. Bad settings raise ConfigError."""

    def __init__(
        self, config: NodeConfig, image: Callable[[], MetadataImage], wall_ms: Callable[[], int]
    ) -> None:
        self.config = config
        self.image = image
        self.is_enabled = _has_authorizer(config)
        self.authorizer = Authorizer(config, image)
        self.audit = Audit(config, wall_ms)
        self.denials: Counter[str] = Counter()
        """The number of denials, by the name of the resource type."""
        self._between_nodes = {config.inter_broker_listener_name, *config.controller_listener_names}
        self._warnings = RateLimitedLog(log)

    def on_current(self) -> None:
        """Starts to authorize by the ACLs, now that the node has applied all metadata committed before it started."""
        self.authorizer.is_current = True

    def stop(self) -> None:
        self.audit.stop()

    # -- checks that are neither counted nor audited

    def operations(self, context: RequestContext, resource: Resource, name: str = CLUSTER_NAME) -> int:
        """Returns the operations that the client may do on a resource, as a bit mask of `Operation` values."""
        if not self.is_enabled or context.is_node:
            return EVERYTHING
        client = context.principal, context.client_host
        permitted = self.authorizer.operations(*client, resource, name)
        return permitted & ~withheld(self.authorizer, self.image(), *client, resource, name)

    def allows(
        self,
        context: RequestContext,
        operation: Operation,
        resource: Resource,
        name: str = CLUSTER_NAME,
        *,
        only_acls: bool = False,
    ) -> bool:
        """Whether a client may do something. With `only_acls`, the owner of an exclusive queue is not checked.

        That is for AMQP: an exchange may have the name of such a queue, and AMQP has its own error for one."""
        if not self.is_enabled or context.is_node:
            return True
        if only_acls or not OF_OWNER >> operation & 1:
            permitted = self.authorizer.operations(context.principal, context.client_host, resource, name)
        else:
            permitted = self.operations(context, resource, name)
        return bool(permitted >> operation & 1)

    def may_match(self, principal: str, host: str, topic: str) -> bool:
        """Whether the pattern of a consumer with this principal and host may match a topic.

        Another user's exclusive queue would stop the consumer, and no ACL could help that."""
        if not self.is_enabled:
            return True
        asked = principal, host, Resource.TOPIC, topic
        may_describe = self.authorizer.operations(*asked) >> Operation.DESCRIBE & 1
        return bool(may_describe) and not withheld(self.authorizer, self.image(), *asked)

    def write_grants(self, context: RequestContext) -> Steps[WriteGrants]:
        if not self.is_enabled or context.is_node:
            return WriteGrants([WILDCARD], [])
        return (yield from self.authorizer.write_grants(context.principal, context.client_host))

    def refused_name(
        self, context: RequestContext, operation: Operation, resource: Resource, prefix: str
    ) -> Steps[str | None]:
        """Returns None if the client may do an operation on every name with a prefix, or else one that is refused."""
        if not self.is_enabled or context.is_node:
            return None
        client = context.principal, context.client_host
        return (yield from self.authorizer.refused_name(*client, operation, resource, prefix))

    def fast_path_allows(self, api: Api, context: RequestContext, name: str) -> bool:
        """Whether a fast path may serve the request. It leaves denials, and all that is audited, to the router."""
        assert api.operation is not None and api.resource is not None
        return self.allows(context, api.operation, api.resource, name) and "allowed" not in self.audit.events

    def is_node(self, context: RequestContext) -> bool:
        """Whether the client may send inter-broker requests.

        While `inter.broker.listener.name` changes, nodes also connect to a client listener. There the client needs to
        be a super user or have a ClusterAction ACL; without an authorizer, it must have identified itself as a broker.
        """
        if context.is_node:
            return True
        is_between_nodes = context.listener in self._between_nodes
        if not self.is_enabled:
            return is_between_nodes or context.is_of_broker(self.image())
        may_act = self.allows(context, Operation.CLUSTER_ACTION, Resource.CLUSTER)
        return may_act and (is_between_nodes or not self.operations(context, Resource.CLUSTER) & BY_DEFAULT)

    def topic_name(self, name: str | None, topic_id: bytes) -> str | None:
        """The name of a topic that a request gives by name or by id. None for an id that is unknown."""
        if topic_id == ZERO_UUID:
            return name or ""
        topic = self.image().topics_by_id.get(topic_id)
        return INTERNAL_TOPIC_NAMES.get(topic_id) if topic is None else topic.name

    # -- decisions, which are counted and audited

    def refusal(
        self,
        context: RequestContext,
        api: str,
        operation: Operation,
        resource: Resource,
        name: str = CLUSTER_NAME,
        *,
        only_acls: bool = False,
    ) -> Denial | None:
        """Why the client may not do the operation, or None. `api` names the request for the audit log."""
        if operation is Operation.CLUSTER_ACTION:
            is_allowed = self.is_node(context)
        else:
            is_allowed = self.allows(context, operation, resource, name, only_acls=only_acls)
        if is_allowed:
            if "allowed" in self.audit.events and self.is_enabled:
                self.audit.decision("allowed", context, api, operation, resource, name)
            return None
        self.denials[resource.name] += 1
        self.audit.decision("denied", context, api, operation, resource, name)
        is_of_owner = resource is not Resource.CLUSTER and self.allows(
            context, operation, resource, name, only_acls=True
        )
        why = ", which is another user's exclusive queue" if is_of_owner else ""
        text = "denied %r at %s: %s needs %s on %s %.300r%s"
        what = context.principal, context.client_host, api, operation.name, resource.name
        self._warnings.warn(str(what), text, *what, name, why)
        # Without the resource's name, which a client that has named a topic by its id must not learn.
        kind = resource.name.lower().replace("_", " ")
        message = f"Authorization failed: {context.principal} lacks {operation.name} on this {kind}{why}"
        return Denial(_ERRORS[resource], message)

    def topic_refusal(
        self, context: RequestContext, api: str, operation: Operation, name: str | None, topic_id: bytes
    ) -> Denial | None:
        """Authorizes an operation on a topic given by name or id. Refuses an unknown id, which may resolve later."""
        if (name := self.topic_name(name, topic_id)) is None:
            return Denial(ErrorCode.UNKNOWN_TOPIC_ID, "there is no topic with this id")
        return self.refusal(context, api, operation, Resource.TOPIC, name)

    def creation_refusal(self, context: RequestContext, api: str, topic: str) -> Denial | None:
        operation = Operation.CREATE
        if self.allows(context, operation, Resource.CLUSTER):
            return self.refusal(context, api, operation, Resource.CLUSTER)
        return self.refusal(context, api, operation, Resource.TOPIC, topic)

    def can_decide(self, context: RequestContext) -> bool:
        """False while the node loads its ACLs, unless the client is a super user."""
        return self.authorizer.is_current or context.principal in self.authorizer.super_users


def _has_authorizer(config: NodeConfig) -> bool:
    name = config.value("authorizer.class.name")
    if name and name != STANDARD_AUTHORIZER:
        raise ConfigError(f"authorizer.class.name={name} is not supported: use {STANDARD_AUTHORIZER}")
    return bool(name)
