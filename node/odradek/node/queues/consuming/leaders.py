"""Gives a member the `Leader` for each node: a direct one for this node, and requests for any other."""

from __future__ import annotations

from typing import Final

from odradek.node.metadata.image import PartitionImage
from odradek.node.queues.consuming.leader import Leader
from odradek.node.queues.consuming.local_leader import LocalLeader
from odradek.node.queues.consuming.remote_leader import RemoteLeader
from odradek.node.queues.consuming.share_member import ShareMember
from odradek.node.queues.leader.ownership import PartitionId
from odradek.node.queues.leader.service import ShareService

NO_LEADER: Final = -1


class MemberLeaders:
    """The leaders of one member."""

    __slots__ = ("_by_node", "_shares", "member", "own_id")

    def __init__(self, member: ShareMember, shares: ShareService, own_id: int) -> None:
        self.member = member
        self.own_id = own_id
        """The id of this node."""
        self._shares = shares
        self._by_node: dict[int, Leader] = {}

    def at(self, node_id: int) -> Leader:
        leader = self._by_node.get(node_id)
        if leader is None:
            if node_id == self.own_id:
                leader = LocalLeader(self.member, self._shares)
            else:
                leader = RemoteLeader(self.member, node_id)
            self._by_node[node_id] = leader
        return leader

    def used(self) -> list[Leader]:
        """Return the leaders at which the member may have a session."""
        return list(self._by_node.values())

    def partition(self, partition: PartitionId) -> PartitionImage | None:
        """Return what the metadata says of a partition and its leader. None if it was deleted."""
        topic_id, index = partition
        topic = self._shares.ports.image().topics_by_id.get(topic_id)
        if topic is None or index >= len(topic.partitions):
            return None
        return topic.partitions[index]
