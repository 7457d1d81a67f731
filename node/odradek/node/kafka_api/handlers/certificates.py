"""The check of AlterConfigs and IncrementalAlterConfigs that only the broker can make, because it has the files."""

from __future__ import annotations

from typing import Any

from odradek.node.app.api import Operation, Resource
from odradek.node.app.context import RequestContext
from odradek.node.config import ConfigError
from odradek.node.controller.configs import ConfigOperation
from odradek.node.controller.image import ResourceType
from odradek.node.services import Services
from odradek.proto import slices
from odradek.proto.kafka.error_responses import error_response_steps
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.configs import AlterConfigsRequest


async def check_stores(node: Services, context: RequestContext, request: Any) -> Any:
    """The response if this node's listeners could not use the new `ssl.*` settings, else None."""
    own = ResourceType.BROKER, str(node.node_id)
    resource = next((one for one in request.resources if (one.resource_type, one.resource_name) == own), None)
    if resource is None or not node.access.allows(context, Operation.ALTER_CONFIGS, Resource.CLUSTER):
        return None
    after = {} if isinstance(request, AlterConfigsRequest) else dict(node.image.config(*own))
    for change in resource.configs:
        operation = getattr(change, "config_operation", ConfigOperation.SET)
        if operation == ConfigOperation.DELETE or change.value is None:
            after.pop(change.name, None)
        elif operation == ConfigOperation.SET:
            after[change.name] = change.value
    try:
        config = node.config.with_dynamic(node.image.config(ResourceType.BROKER, ""), after)
    except ConfigError:
        return None  # the controller refuses it
    try:
        await node.certificates.check(config, {change.name for change in resource.configs})
    except ConfigError as error:
        return await slices.run(error_response_steps(request, ErrorCode.INVALID_REQUEST, str(error)))
    return None
