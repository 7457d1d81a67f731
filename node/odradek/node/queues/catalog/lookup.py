"""Finds whether a queue exists, and its topics and settings."""

from __future__ import annotations

from odradek.node.calls.call import CallError, ClientCall, check
from odradek.node.queues.state.settings import ShareSettings, share_settings
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.classic_group import DescribeGroupsRequest
from odradek.proto.kafka.messages.share import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
)


async def queue_exists(call: ClientCall, name: str) -> bool:
    """Whether there is a share group of this name. Refuses the call if there is a group of another type."""
    (group,) = (await call.send(DescribeGroupsRequest(groups=[name], include_rebalances=True))).groups
    if group.group_type == "share":
        return True
    if group.error_code != ErrorCode.GROUP_ID_NOT_FOUND:
        check(group.error_code, group.error_message, queue=name)
    elif not group.group_type:
        return False
    message = f"'{name}' is a {group.group_type or 'classic'} group, and not a queue: choose another name"
    raise CallError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, message, queue=name)


async def offsets_by_topic(
    call: ClientCall, name: str, *, as_node: bool, include_counts: bool = False, only_stored: bool = False
) -> list[DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseTopic]:
    """Return the topics of DescribeShareGroupOffsets. Unless `as_node`, only those that the client may describe."""
    asked = DescribeShareGroupOffsetsRequest(include_counts=include_counts, only_stored=only_stored)
    asked.groups = [asked.DescribeShareGroupOffsetsRequestGroup(group_id=name, topics=None)]
    (group,) = (await (call.send_as_node if as_node else call.send)(asked)).groups
    check(group.error_code, group.error_message, queue=name)
    return sorted(group.topics, key=lambda topic: topic.topic_name)


async def stored_topics(call: ClientCall, name: str) -> list[str]:
    """Return the topics in which a share group has a state. There are none if the group does not exist."""
    try:
        found = await offsets_by_topic(call, name, as_node=True, include_counts=True, only_stored=True)
    except CallError as refusal:
        if refusal.error is not ErrorCode.GROUP_ID_NOT_FOUND:
            raise
        return []
    return [one.topic_name for one in found]


def settings_of(call: ClientCall, name: str) -> ShareSettings:
    return share_settings(call.ports.config(), call.ports.image(), name)


def patterns_of(settings: ShareSettings) -> dict[str, list[str]]:
    """Return the patterns of a queue's bindings, by topic."""
    return {topic: sorted(map(bytes.decode, bound.patterns)) for topic, bound in settings.bindings.items()}
