"""`__consumer_offsets` and `__transaction_state` as clients see them: always listed, and closed to writes.

Offsets and transactions are stored in Raft groups (coordinator shards), so these topics have no metadata or files. Each
shard appears as a partition, led by its coordinator. `offsets_view` has the records of the first, and the second is
empty. A stored topic with one of these names, which an earlier release could create, stays an ordinary topic."""

from __future__ import annotations

from collections.abc import Callable

from odradek.node.coordinator.runtime import CoordinatorRuntime
from odradek.node.groups.shard import GroupShard
from odradek.node.metadata.image import MetadataImage, PartitionImage, TopicImage
from odradek.node.metadata.topic_names import CONSUMER_OFFSETS, INTERNAL_TOPIC_IDS, TRANSACTION_STATE
from odradek.node.offsets_view.view import OffsetsView
from odradek.node.requests.coordinator_proxy import proxy_of
from odradek.node.transactions.shard import TransactionShard


class InternalTopics:
    """Presents the coordinator shards to clients as the partitions of Kafka's two internal topics."""

    def __init__(
        self, coordinators: CoordinatorRuntime, image: Callable[[], MetadataImage], view: OffsetsView
    ) -> None:
        self._coordinators = coordinators
        self._image = image
        self.view = view
        self._used = set(INTERNAL_TOPIC_IDS)

    def hide_until_used(self) -> None:
        """Leave the topics out of lists until a request needs them, as Kafka does. This is for `odradek.testing`, whose
        users compare lists of topics. In a cluster, the other nodes would not learn of the use."""
        self._used.clear()

    def note_use(self, name: str) -> None:
        self._used.add(name)

    def listed(self) -> list[str]:
        for shard in self._coordinators.state_machines():
            if shard.machine(GroupShard).stored.groups:
                self.note_use(CONSUMER_OFFSETS)
            if shard.machine(TransactionShard).stored:
                self.note_use(TRANSACTION_STATE)
        return [name for name in self.names() if name in self._used]

    def names(self) -> list[str]:
        return [name for name in INTERNAL_TOPIC_IDS if self._image().topic(name) is None]

    def topic(self, name: str | None, topic_id: bytes = b"") -> TopicImage | None:
        for known in self.names():
            if known == name or INTERNAL_TOPIC_IDS[known] == topic_id:
                # Name this node during an election: it answers with an error that all clients retry, or as a proxy.
                alive, own = self._image().brokers, self._coordinators.node_id
                leaders = [
                    one if one is not None and one in alive and not alive[one].fenced else own
                    for one in (proxy_of(self._image(), leader) for leader in self._coordinators.leaders())
                ]
                partition_images = tuple(PartitionImage((one,), (one,), one) for one in leaders)
                return TopicImage(known, INTERNAL_TOPIC_IDS[known], partition_images)
        return None

    def has(self, name: str | None, index: int, topic_id: bytes = b"") -> bool:
        if name not in INTERNAL_TOPIC_IDS and topic_id not in INTERNAL_TOPIC_IDS.values():
            return False
        topic = self.topic(name, topic_id)
        return topic is not None and 0 <= index < len(topic.partitions)
