"""Serves ReadShareGroups: how many members many groups have, and their stored state.

Unlike a leader's LOAD, it writes nothing to the shard's log, and makes nobody the owner of a state.
"""

from __future__ import annotations

from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.coordinator.runtime import Shard
from odradek.node.groups.shard import GroupShard
from odradek.node.groups.share.group import ShareGroup
from odradek.node.groups.share.state import ShareStates
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.node_bound import has_ended_with_node
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    ReadShareGroupsRequest,
    ReadShareGroupsResponse,
    SharePartitionUpdate,
)

_NO_STATE: Final = SharePartitionUpdate()


async def read_share_groups(
    shard: Shard, request: ReadShareGroupsRequest, image: MetadataImage
) -> ReadShareGroupsResponse:
    error = await shard.confirm() or shard.error
    if error:
        return ReadShareGroupsResponse(error_code=error)
    response = await slices.run(slices.as_long_as(lambda: shard.is_leading, _read(shard, request, image)))
    return response or ReadShareGroupsResponse(error_code=ErrorCode.NOT_COORDINATOR)


def _read(
    shard: Shard, request: ReadShareGroupsRequest, image: MetadataImage
) -> Steps[ReadShareGroupsResponse]:
    response = ReadShareGroupsResponse()
    groups = shard.machine(GroupShard).groups
    for group_id in request.group_ids:
        group = groups.of_type(ShareGroup, group_id)
        member_ids = () if group is None else group.members
        response.members.append(sum(not has_ended_with_node(image, one) for one in member_ids))
        yield
    states = shard.machine(ShareStates).groups
    for group_id, topic_id in zip(request.group_ids, request.topic_ids, strict=False):
        partitions = states.get(group_id, {}).get(topic_id, {})
        response.states.append(partitions.get(0, _NO_STATE))
        yield
    return response
