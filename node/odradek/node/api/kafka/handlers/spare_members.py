"""Has the spares of `queues/members/spares` leave a group, before its coordinator counts the members."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

from odradek.common.slices import Steps, Wait
from odradek.node.groups.shard import GroupShard
from odradek.node.groups.share.group import ShareGroup
from odradek.node.node import Node
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.amqp_clients import AwaitClientsRequest

_RELEASE_S: Final = 5.0
"""The spares of a process that takes longer count as consumers, as its consumers do until it is fenced."""


def led_group(node: Node, group_id: str) -> ShareGroup | None:
    """Return a share group, if it exists and this node is its coordinator."""
    shard = node.coordinators.read(GroupShard, group_id)
    return None if isinstance(shard, ErrorCode) else shard.groups.of_type(ShareGroup, group_id)


def release_spares(node: Node, group_ids: Iterable[str], wait_s: float = _RELEASE_S) -> Steps[None]:
    """Pause until the spares of these groups have left. Most groups have no member that could be one."""
    if groups_by_node := (yield from _groups_by_node(node, group_ids)):
        released = Wait()
        node.queues.spawn(_release(node, groups_by_node, wait_s)).add_done_callback(lambda _: released.end())
        yield released


def _groups_by_node(node: Node, group_ids: Iterable[str]) -> Steps[dict[int, list[str]]]:
    """Return the groups in which each live node has reusable members."""
    found: dict[int, list[str]] = defaultdict(list)
    for group_id in group_ids:
        if (group := led_group(node, group_id)) is not None:
            for node_id in group.reusable_members:
                if (broker := node.image.brokers.get(node_id)) is not None and not broker.fenced:
                    found[node_id].append(group_id)
        yield
    return found


async def _release(node: Node, groups_by_node: Mapping[int, list[str]], wait_s: float) -> None:
    router = node.router
    deadline = after(wait_s)
    with suppress(TimeoutError):
        async with asyncio.timeout_at(deadline):  # a request's own deadline does not cover the connect
            await asyncio.gather(
                *(
                    router.send(router.own, AwaitClientsRequest(spare_groups=group_ids), deadline, to=node_id)
                    for node_id, group_ids in groups_by_node.items()
                )
            )
