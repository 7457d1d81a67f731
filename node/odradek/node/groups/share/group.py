"""Models the members of a share group. They hold records and not partitions, so nothing is ever revoked.

Source: KIP-932; Kafka 4.4's `ShareGroup`.
"""

from __future__ import annotations

from collections import Counter

from odradek.node.groups.commands import CommitOffsets, Unit
from odradek.node.groups.consumer.group import SubscribingGroup
from odradek.node.groups.group import SHARE
from odradek.node.groups.modern.group import UNRESOLVED, ModernMember
from odradek.node.groups.records import MemberRecord
from odradek.node.metadata.node_bound import REUSABLE, is_node_bound, node_of
from odradek.proto.kafka.errors import ErrorCode


class ShareGroup(SubscribingGroup):
    """One share group. It has no committed offsets, never changes its type, and never expires."""

    TYPE = SHARE

    def __init__(self, group_id: str, now_wall_ms: int) -> None:
        super().__init__(group_id, now_wall_ms)
        self._following_members = 0
        """How many members must hear of each join and leave."""
        self.reusable_members: Counter[int] = Counter()
        """By node id, how many members may be without a consumer."""

    def count(self, profile: MemberRecord, change: int) -> None:
        super().count(profile, change)
        if _follows_epochs(profile):
            self._following_members += change
        if profile.member_id.endswith(REUSABLE) and (node_id := node_of(profile.member_id)) is not None:
            self.reusable_members += Counter({node_id: change})  # which drops a count of 0

    def needs_new_epoch_for(self, profile: MemberRecord) -> bool:
        """Whether the join or the leave of this member must raise the epoch, so that the others hear of it."""
        if self._following_members or _follows_epochs(profile):
            return True
        return self.resolved_index == UNRESOLVED or self.topics_hash != self.metadata_hash

    @property
    def state_name(self) -> str:
        return "Stable" if self.members else "Empty"

    def is_free(self, member: ModernMember, unit: Unit) -> bool:
        return True

    def check_commit(self, command: CommitOffsets) -> ErrorCode:
        return ErrorCode.GROUP_ID_NOT_FOUND

    def check_fetch(self, member_id: str | None, epoch: int) -> ErrorCode:
        return ErrorCode.NONE


def _follows_epochs(profile: MemberRecord) -> bool:
    """Whether a member's work depends on the others. An AMQP consumer's does only if a single one may be active."""
    return bool(profile.activation) or not is_node_bound(profile.member_id)
