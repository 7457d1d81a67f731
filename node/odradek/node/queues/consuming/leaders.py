"""Gives a member the `Leader` for each node: a direct one for this node, and requests for any other."""

from __future__ import annotations

from odradek.node.controller.controller import Controller
from odradek.node.metadata.image import PartitionImage
from odradek.node.queues.consuming.held import PartitionId
from odradek.node.queues.consuming.leader import Leader
from odradek.node.queues.consuming.membership import ShareMember
from odradek.node.queues.consuming.remote_leader import RemoteLeader


class Leaders:
    """The leaders of one member."""

    __slots__ = ("_by_node", "_controller", "_member")

    def __init__(self, member: ShareMember, controller: Controller) -> None:
        self._member = member
        self._controller = controller
        self._by_node: dict[int, Leader] = {}

    def at(self, node_id: int) -> Leader:
        leader = self._by_node.get(node_id)
        if leader is None:
            leader = RemoteLeader(self._member, node_id)
            self._by_node[node_id] = leader
        return leader

    def used(self) -> list[Leader]:
        """Return the leaders at which the member may have a session."""
        return list(self._by_node.values())

    def partition(self, partition: PartitionId) -> PartitionImage | None:
        """Return what the metadata says of a partition and its leader. None if it was deleted."""
        topic_id, index = partition
        topic = self._controller.image.topics_by_id.get(topic_id)
        if topic is None or index >= len(topic.partitions):
            return None
        return topic.partitions[index]
