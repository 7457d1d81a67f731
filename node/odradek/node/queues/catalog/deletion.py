"""Deletes a queue with its group's configs, because the next queue of that name would inherit its bindings.

The group and the configs are in different Raft logs, and a CreateQueue can come between their removals. So the configs
get a mark first, and the controller removes them only while they have it. A CreateQueue that finds the mark and no
group removes them itself, before it sets its own. A refused deletion leaves the mark, as another one may need it.

A coordinator deletes a queue's group only for a request with `deletes_queues`, or if the configs have the mark. So a
queue that has workers is refused before it gets the mark.
"""

from __future__ import annotations

from odradek.node.calls.call import ClientCall, check
from odradek.node.controller.configs.configs import ConfigOperation
from odradek.node.metadata.image import ResourceType
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.classic_group import DeleteGroupsRequest
from odradek.proto.kafka.messages.configs import AlterConfigsRequest, IncrementalAlterConfigsRequest
from odradek.proto.kafka.messages.share import ShareGroupDescribeRequest
from odradek.proto.queue_configs import DELETING


async def delete_queue(call: ClientCall, name: str) -> None:
    """Delete a queue or another share group, which the client may delete. Raises CallError."""
    (group,) = (await call.send_as_node(ShareGroupDescribeRequest(group_ids=[name]))).groups
    if group.members:
        check(ErrorCode.NON_EMPTY_GROUP, group_id=name)
    error = await _mark(call, name)
    if error != ErrorCode.INVALID_CONFIG:  # a queue whose configs are outside new bounds goes without a mark
        check(error, group_id=name)
    (result,) = (await call.send(DeleteGroupsRequest(groups_names=[name], deletes_queues=True))).results
    check(result.error_code, group_id=name)
    await _remove_configs(call, name, only_with="" if error else DELETING)


async def finish_deletion(call: ClientCall, name: str) -> None:
    """Remove the configs of a group that does not exist, if they are marked. Raises CallError."""
    if DELETING in call.ports.image().config(ResourceType.GROUP, name):
        await _remove_configs(call, name, only_with=DELETING)
        await call.ports.router.catch_up()


async def _mark(call: ClientCall, name: str) -> ErrorCode:
    """Mark the configs of a group as those of a deleted queue."""
    asked = IncrementalAlterConfigsRequest()
    mark = asked.AlterableConfig(name=DELETING, config_operation=ConfigOperation.SET, value="true")
    asked.resources = [
        asked.AlterConfigsResource(resource_type=ResourceType.GROUP, resource_name=name, configs=[mark])
    ]
    (result,) = (await call.send_as_node(asked)).responses
    return ErrorCode(result.error_code)


async def _remove_configs(call: ClientCall, name: str, *, only_with: str) -> None:
    asked = AlterConfigsRequest()
    asked.resources = [
        asked.AlterConfigsResource(resource_type=ResourceType.GROUP, resource_name=name, only_with=only_with)
    ]
    message = f"queue '{name}' is deleted, but its group may still have configs"
    (result,) = (await call.send_as_node(asked)).responses
    check(result.error_code, message, group_id=name)
