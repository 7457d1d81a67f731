"""Chooses the one active member of a queue with a single active consumer. Pure.

The waiting members are ordered by priority, and then by when they have joined. The first becomes active when no other
is. The time for which it is active is a term, as in Raft, and its number is the group epoch at its start. The term is
stored in the member's record, so it outlasts the coordinator, and the queue's leader has no part in it.
`queues/members/single_active` is the consumer's side.

Invariant: a term begins only when the last active member delivers no more. That member has left, has yielded its term,
has timed out (it counts its own session too), or has ended with its node, which then has no lease.

To learn who is active, send ShareGroupDescribe: that member has `is_active`, which gRPC shows as `active`.

The coordinator chooses, because it already stores the members and notices their loss. The queue's leader would have to
learn that from the nodes after each failover, and could not tell a slow node from a dead one. The cost is that a node
which keeps its lease but cannot reach the coordinator holds the queue up for a session timeout.
"""

from __future__ import annotations

from enum import IntEnum
from typing import NamedTuple

from odradek.node.groups.modern.group import ModernMember
from odradek.node.groups.share.group import ShareGroup
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.node_bound import has_ended_with_node


class Activation(IntEnum):
    """When a member becomes the active one."""

    NONE = 0
    """The queue has no single active consumer."""
    WAITS = 1
    """When the active member has ended."""
    DISPLACES = 2
    """Also when an active member of a lower priority has finished its messages."""


class ActiveChanged(NamedTuple):
    """Tells the shard to wake a member, once the change that may concern it is committed."""

    group_id: str
    member_id: str


def active_member(group: ShareGroup) -> ModernMember | None:
    active = [one for one in group.members.values() if one.profile.active_term]
    assert len(active) <= 1, (group.group_id, [one.profile for one in active])
    return active[0] if active else None


def next_active(group: ShareGroup, image: MetadataImage) -> ModernMember | None:
    candidates = [
        member
        for member_id, member in group.members.items()
        if member.profile.activation and not has_ended_with_node(image, member_id)
    ]
    return max(candidates, key=lambda one: one.profile.priority, default=None)  # the earliest of equal ones


def must_yield(group: ShareGroup, member: ModernMember, image: MetadataImage) -> bool:
    """Whether a member is active, and one of a higher priority waits for it to finish its messages."""
    if not member.profile.active_term:
        return False
    first = next_active(group, image)
    if first is None or first.profile.activation != Activation.DISPLACES:
        return False
    return first.profile.priority > member.profile.priority
