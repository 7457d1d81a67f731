"""Serves UpdateShareState on the shard of its group, for a partition's leader on this node or on another."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from odradek.node.coordinator.runtime import Shard
from odradek.node.groups.group import SHARE
from odradek.node.groups.shard import GroupShard
from odradek.node.groups.share.state import CHECK, ShareStates
from odradek.node.runtime.deferred import Deferred
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import UpdateShareStateRequest, UpdateShareStateResponse


def update_share_state(
    shard: Shard, request: UpdateShareStateRequest
) -> Deferred[UpdateShareStateResponse] | Awaitable[UpdateShareStateResponse]:
    answer: Deferred[UpdateShareStateResponse] = Deferred()
    return answer if write_at_once(shard, request, answer.resolve) else _after_confirming(shard, request)


def write_at_once(
    shard: Shard, request: UpdateShareStateRequest, respond: Callable[[UpdateShareStateResponse], None]
) -> bool:
    """Serve a request that changes a share group which this node coordinates. Return False for any other."""
    for update in request.updates:
        if update.kind != CHECK and _has_share_group(shard, request.group_id):
            written = shard.write(ShareStates, ShareStates.update, request)
            written.then(lambda error: respond(_response(shard, request, error)))
            return True
    return False


async def _after_confirming(shard: Shard, request: UpdateShareStateRequest) -> UpdateShareStateResponse:
    """Confirm the leader first: an answer without a write could come from one that was replaced."""
    error = await shard.confirm() or shard.error
    if not error and not _has_share_group(shard, request.group_id):
        error = ErrorCode.GROUP_ID_NOT_FOUND
    # The group may have been created meanwhile.
    return _response(
        shard, request, error or await shard.write(ShareStates, ShareStates.update, request).wait()
    )


def _has_share_group(shard: Shard, group_id: str) -> bool:
    group = shard.machine(GroupShard).groups.get(group_id) if shard.is_leading else None
    return group is not None and group.TYPE == SHARE


def _response(shard: Shard, request: UpdateShareStateRequest, error: ErrorCode) -> UpdateShareStateResponse:
    return (
        UpdateShareStateResponse(error_code=error) if error else shard.machine(ShareStates).outcomes(request)
    )
