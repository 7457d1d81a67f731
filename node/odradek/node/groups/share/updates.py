"""Serves UpdateShareStates on a coordinator shard, for a partition's leader on this node or on another.

The changes of all groups of a request share one entry of the Raft log. Its commit also shows that this node is still
the shard's leader, so the checks in the same request need no confirmation of their own.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

from odradek.node.coordinator.runtime import Shard
from odradek.node.groups.group import SHARE
from odradek.node.groups.shard import GroupShard
from odradek.node.groups.share.state import LOAD, WRITE, ShareStates
from odradek.node.runtime.deferred import Deferred
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    UpdateShareStateRequest,
    UpdateShareStateResponse,
    UpdateShareStatesResponse,
)

Requests = Sequence[UpdateShareStateRequest]


def update_share_states(
    shard: Shard, requests: Requests
) -> Deferred[UpdateShareStatesResponse] | Awaitable[UpdateShareStatesResponse]:
    answer: Deferred[UpdateShareStatesResponse] = Deferred()
    return answer if write_at_once(shard, requests, answer.resolve) else _after_confirming(shard, requests)


async def update_share_state(shard: Shard, request: UpdateShareStateRequest) -> UpdateShareStateResponse:
    """Serve the request of one group, with which a node of 0.6.0 hands over a single share partition."""
    answer = update_share_states(shard, [request])
    response = await (answer.wait() if isinstance(answer, Deferred) else answer)
    if response.error_code:
        return UpdateShareStateResponse(error_code=response.error_code)
    return response.groups[0]


def write_at_once(
    shard: Shard, requests: Requests, respond: Callable[[UpdateShareStatesResponse], None]
) -> bool:
    """Serve requests, unless the shard's leader must be confirmed first. Return False then."""
    served = _of_share_groups(shard, requests)
    for request in served:
        for update in request.updates:
            if update.kind in (WRITE, LOAD):
                written = shard.write(ShareStates, ShareStates.update, served)
                written.then(lambda error: respond(_response(shard, requests, served, error)))
                return True
    if not shard.is_confirmed:
        return False
    respond(_response(shard, requests, served, ErrorCode.NONE))
    return True


def is_owner_now(shard: Shard, group_id: str, key: tuple[bytes, int], owner: int, version: int) -> bool:
    """Serve a CHECK of this node without a request. False also if that would need a confirmation of the leader."""
    if not shard.is_confirmed:
        return False
    group = shard.machine(GroupShard).groups.get(group_id)
    if group is None or group.TYPE != SHARE:
        return False
    return shard.machine(ShareStates).owned(group_id, key, owner, version) is not None


async def _after_confirming(shard: Shard, requests: Requests) -> UpdateShareStatesResponse:
    """Confirm the leader first: an answer without a write could come from one that was replaced."""
    error = await shard.confirm() or shard.error
    served = _of_share_groups(shard, requests)  # a group may have been created meanwhile
    if not error:
        error = await shard.write(ShareStates, ShareStates.update, served).wait()
    return _response(shard, requests, served, error)


def _of_share_groups(shard: Shard, requests: Requests) -> list[UpdateShareStateRequest]:
    """Return the requests whose group is a share group that this node coordinates."""
    served: list[UpdateShareStateRequest] = []
    if not shard.is_leading:
        return served
    groups = shard.machine(GroupShard).groups
    for request in requests:
        group = groups.get(request.group_id)
        if group is not None and group.TYPE == SHARE:
            served.append(request)
    return served


def _response(
    shard: Shard, requests: Requests, served: Requests, error: ErrorCode
) -> UpdateShareStatesResponse:
    response = UpdateShareStatesResponse(error_code=error)
    if error:
        return response
    states = shard.machine(ShareStates)
    served_ids = set(map(id, served))
    for request in requests:
        if id(request) in served_ids:
            response.groups.append(states.outcomes(request))
        else:
            response.groups.append(UpdateShareStateResponse(error_code=ErrorCode.GROUP_ID_NOT_FOUND))
    return response
