"""The step in the request path that decides what a principal may do."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Any

from odradek.node.app.api import Api, Operation, Resource, answer_of
from odradek.node.app.context import RequestContext
from odradek.node.config import NodeConfig
from odradek.node.controller.image import MetadataImage
from odradek.proto.kafka.error_responses import error_response_steps
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.schema import Message

CLUSTER_NAME = "kafka-cluster"


class Access:
    def __init__(
        self, config: NodeConfig, image: Callable[[], MetadataImage], wall_ms: Callable[[], int]
    ) -> None:
        self._between_nodes = {config.inter_broker_listener_name, *config.controller_listener_names}
        self.denials: Counter[str] = Counter()
        """By the name of the resource type."""

    def allows(
        self, context: RequestContext, operation: Operation, resource: Resource, name: str = CLUSTER_NAME
    ) -> bool:
        return True

    def is_node(self, context: RequestContext) -> bool:
        """Whether the client may send the requests between nodes."""
        return context.is_node or context.listener in self._between_nodes

    def guard(
        self,
        api: Api,
        context: RequestContext,
        request: Message,
        version: int,
        carry_out: Callable[[Api, RequestContext, Any, int], Any],
    ) -> Any:
        """The `Answer` to a request, of which `carry_out` gets the part that is allowed."""
        if api.is_inter_broker and not self.is_node(context):
            return answer_of(error_response_steps(request, ErrorCode.CLUSTER_AUTHORIZATION_FAILED))
        return carry_out(api, context, request, version)

    def stop(self) -> None:
        pass
