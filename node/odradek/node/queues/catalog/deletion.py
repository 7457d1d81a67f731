"""Deletes a queue with its group's configs, because the next queue of that name would inherit its bindings.

The group and the configs are in different Raft logs, and a CreateQueue can come between their removals. So the configs
get a mark first, and the controller removes them only while they have it. A CreateQueue that finds the mark and no
group removes them itself, before it sets its own. A refused deletion leaves the mark, as another one may need it.

Kafka's DeleteGroups only sets the mark. As in Kafka, a share consumer that joins the group again finds its configs.
"""

from __future__ import annotations

from collections.abc import Iterable

from odradek.node.controller.configs import ConfigOperation
from odradek.node.gateway.call import ClientCall, check
from odradek.node.metadata.image import ResourceType
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.classic_group import DeleteGroupsRequest
from odradek.proto.kafka.messages.configs import AlterConfigsRequest, IncrementalAlterConfigsRequest
from odradek.proto.queue_configs import DELETING


async def delete_queue(call: ClientCall, name: str) -> None:
    """Serve DeleteGroup for a share group that the client may delete. Raises CallError."""
    error = (await mark_queues(call, [name]))[name]
    if error != ErrorCode.INVALID_CONFIG:  # a queue whose configs are outside new bounds goes without a mark
        check(error, group_id=name)
    (result,) = (await call.send(DeleteGroupsRequest(groups_names=[name]))).results
    check(result.error_code, group_id=name)
    await _remove_configs(call, name, only_with="" if error else DELETING)


async def finish_deletion(call: ClientCall, name: str) -> None:
    """Remove the configs of a group that does not exist, if they are marked. Raises CallError."""
    if DELETING in call.ports.image().config(ResourceType.GROUP, name):
        await _remove_configs(call, name, only_with=DELETING)
        await call.ports.router.catch_up()


async def mark_queues(call: ClientCall, names: Iterable[str]) -> dict[str, ErrorCode]:
    """Mark the configs of these groups as those of deleted queues, and return the error code of each."""
    asked = IncrementalAlterConfigsRequest()
    mark = asked.AlterableConfig(name=DELETING, config_operation=ConfigOperation.SET, value="true")
    asked.resources = [
        asked.AlterConfigsResource(resource_type=ResourceType.GROUP, resource_name=name, configs=[mark])
        for name in names
    ]
    response = await call.send_as_node(asked)
    return {one.resource_name: ErrorCode(one.error_code) for one in response.responses}


async def _remove_configs(call: ClientCall, name: str, *, only_with: str) -> None:
    asked = AlterConfigsRequest()
    asked.resources = [
        asked.AlterConfigsResource(resource_type=ResourceType.GROUP, resource_name=name, only_with=only_with)
    ]
    message = f"queue '{name}' is deleted, but its group may still have configs"
    (result,) = (await call.send_as_node(asked)).responses
    check(result.error_code, message, group_id=name)
