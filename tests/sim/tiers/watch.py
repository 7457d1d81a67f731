"""Checks the invariants T of tests/sim/README.md on the servers, after each turn of a node.

A partition's twin gets each batch that a leader's high watermark passes. With unclean elections only stored records are
safe, so such a partition's twin gets the batches of its stored objects.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection
from typing import TYPE_CHECKING, Final

from tests.sim.client import Address
from tests.sim.clocks import EPOCH_MS
from tests.sim.cluster import Node
from tests.sim.history import TopicPartition
from tests.sim.loop import HostLoop
from tests.sim.tiers.faulty_bucket import FaultyBucket
from tests.sim.tiers.twin import Twin, WholeBatch, batches_in

from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.remote_objects import RemoteObject
from odradek.node.metadata.tiers import NO_TIER, TierImage, TierKey
from odradek.node.partition.partition import LocalPartition
from odradek.node.tiers.object_format import read_trailer
from odradek.proto.kafka.record_batch import iter_headers

if TYPE_CHECKING:
    from tests.sim.world import World

KEPT: Final = "archive"
"""Keeps all records."""
EXPIRING: Final = "recent"
"""Loses records by retention and DeleteRecords."""
UNCLEAN: Final = "risky"
"""Has unclean elections."""
PASSING: Final = "passing"
"""Is deleted and created again."""


class TierWatch:
    """Follows the rows, the replicas and the bucket of the tiered partitions."""

    def __init__(
        self, world: World, bucket: FaultyBucket, partitions: Collection[TopicPartition], delete_delay_ms: int
    ) -> None:
        self.image: MetadataImage | None = None
        """The newest metadata of any node."""
        self.twins: dict[TierKey, Twin] = defaultdict(Twin)
        self.retention_ms = -1
        self.retention_bytes = -1
        self.deletion_asked = 0
        """The highest offset of a DeleteRecords request. This and the retentions are those of EXPIRING."""
        self._world = world
        self._verdict = world.verdict
        self._bucket = bucket
        self._partitions = partitions
        self._delete_delay_ms = delete_delay_ms
        self._dropped_ms: dict[str, int] = {}
        self._seen: dict[LocalPartition, tuple[tuple[bool, int], int, int]] = {}
        """For each replica: its role, log start and high watermark at the last look."""
        self._other_checks = world.scheduler.on_turn
        world.scheduler.on_turn = self._on_turn
        bucket.on_delete = self._on_delete

    def key_of(self, tp: TopicPartition) -> TierKey | None:
        topic = self.image.topic(tp[0])
        return None if topic is None else (topic.topic_id, tp[1])

    def row(self, key: TierKey) -> TierImage:
        return self.image.tiers.get(key, NO_TIER)

    def exists(self, key: TierKey) -> bool:
        return key[0] in self.image.topics_by_id

    def ends_known_to_nodes(self, tp: TopicPartition) -> dict[Address, int]:
        """Return the committed end by node. A deposed leader answers by its own until it learns of its successor."""
        leader_epoch = self.image.partition(*tp).leader_epoch
        committed_end = self.twins[self.key_of(tp)].end_offset
        ends = {}
        for node in self._world.cluster.brokers:
            partition = None if node.broker is None else node.broker._node.replicas.get(*tp)
            is_deposed = (
                partition and partition.replica.is_leader and partition.replica.leader_epoch < leader_epoch
            )
            ends[node.address] = (
                min(committed_end, partition.replica.high_watermark) if is_deposed else committed_end
            )
        return ends

    def latest_ms(self) -> int:
        """Return a time that no node's clock has passed."""
        ahead_ms = max(offset_ms for node in self._world.cluster.nodes for _, offset_ms in node.clock.offsets)
        return EPOCH_MS + self._world.scheduler.now_ms + ahead_ms

    def _on_turn(self, loop: HostLoop) -> None:
        self._other_checks(loop)
        node: Node | None = loop.owner
        if node is None or node.broker is None:
            return
        services = node.broker._node
        image = services.controller.image
        if self.image is None or image.applied_index > self.image.applied_index:
            self._on_image(image)
        opened = services.replicas.opened()
        for tp in self._partitions:
            if (partition := opened.get(tp)) is not None and not partition.log.is_offline:
                self._look_at(node, partition)

    # -- rows

    def _on_image(self, image: MetadataImage) -> None:
        before = self.image
        self.image = image
        if before is None or image.tiers is before.tiers:
            return
        for key, row in image.tiers.items():
            old = before.tiers.get(key, NO_TIER)
            if row == old:
                continue
            for dropped in row.dropped:
                for remote in dropped.objects:
                    self._dropped_ms.setdefault(remote.name(*key), dropped.dropped_ms)
            if self.exists(key):
                self._check_row(image.topics_by_id[key[0]].name, key, row, old)

    def _check_row(self, topic: str, key: TierKey, row: TierImage, old: TierImage) -> None:
        check = self._verdict.check
        check(
            row.end_offset >= old.end_offset, "T1 stored records stay", topic, old.end_offset, row.end_offset
        )
        if row.stored:
            first = row.stored.first
            check(
                first.base_offset <= row.first_offset,
                "T1 stored records stay",
                topic,
                row.first_offset,
                first,
            )
        end = max(old.end_offset, row.first_offset)
        for remote in row.stored.following(old.end_offset):
            check(remote.base_offset <= end, "T1 the stored objects have no gap", topic, end, remote)
            self._check_object(topic, key, remote)
            end = remote.end_offset
        if row.first_offset != old.first_offset:
            self._verdict.count("first offsets raised")
            is_due = topic == EXPIRING and self._may_delete(self.twins[key], row, old.first_offset)
            name = "T4 only retention and DeleteRecords raise the first offset"
            check(is_due, name, topic, old.first_offset, row.first_offset)

    def _check_object(self, topic: str, key: TierKey, remote: RemoteObject) -> None:
        data = self._bucket.objects.get(remote.name(*key))
        self._verdict.check(data is not None, "T1 the bucket has each stored object", topic, remote)
        places = read_trailer(data[-remote.trailer_size :], remote.trailer_crc)
        batches = batches_in(b"".join(data[one.position : one.position + one.batches_size] for one in places))
        twin = self.twins[key]
        for batch in batches if topic == UNCLEAN else ():
            self._commit(topic, twin, batch)
        is_same = batches == twin.between(remote.base_offset, remote.end_offset)
        self._verdict.check(is_same, "T1 an object has the committed records", topic, remote, batches)
        self._verdict.count("objects stored")
        if len(places) > 1:
            self._verdict.count("objects with several blocks")

    def _may_delete(self, twin: Twin, row: TierImage, old_first: int) -> bool:
        start = max(old_first, self.deletion_asked)
        if row.first_offset <= start:
            return True
        if self.retention_ms >= 0:
            due_ms = self.latest_ms() - self.retention_ms
            return all(
                batch.header.max_timestamp <= due_ms for batch in twin.between(start, row.first_offset)
            )
        only_local = twin.between(row.end_offset, twin.end_offset)
        kept_bytes = row.stored.size + sum(len(batch.data) for batch in only_local)
        # The leader also counts the records above its high watermark, which the twin lacks.
        return 0 <= self.retention_bytes <= 2 * kept_bytes

    def _on_delete(self, name: str) -> None:
        if name.startswith("probes/"):
            return
        self._verdict.check(name in self._dropped_ms, "T5 only dropped objects are deleted", name)
        waited_ms = self.latest_ms() - self._dropped_ms[name]
        self._verdict.check(
            waited_ms >= self._delete_delay_ms, "T5 a dropped object stays for the delay", name, waited_ms
        )

    # -- replicas

    def _look_at(self, node: Node, partition: LocalPartition) -> None:
        replica = partition.replica
        role = replica.is_leader, replica.leader_epoch
        start = partition.log.log_start_offset
        before = self._seen.get(partition)
        now = self._seen[partition] = role, start, replica.high_watermark
        key = partition.topic_id, partition.index
        if now == before or not self.exists(key):
            return
        twin = self.twins[key]
        if replica.is_leader and (before is None or role != before[0]):
            self._check_new_leader(node, partition, twin)
        if replica.is_leader and partition.topic != UNCLEAN and replica.high_watermark > twin.end_offset:
            for batch in local_batches(node, partition, twin.end_offset):
                if batch.header.last_offset < replica.high_watermark:
                    self._commit(partition.topic, twin, batch)
        self._check_producers(node, partition, twin)
        end = self.row(key).end_offset
        name = "T1 no record leaves a disk before it is stored"
        self._verdict.check(start <= end, name, node, partition, start, end)

    def _check_new_leader(self, node: Node, partition: LocalPartition, twin: Twin) -> None:
        if (
            partition.replica.leader_epoch
            != self.image.partition(partition.topic, partition.index).leader_epoch
        ):
            return  # it does not know of its successor yet
        end = partition.log.log_end_offset
        if 0 < end == partition.log.log_start_offset:
            self._verdict.count("leaders with an empty local log")
        differing = twin.first_difference(local_batches(node, partition, partition.log.log_start_offset))
        self._verdict.check(
            end >= twin.end_offset and differing is None,
            "T6 a leader continues the stored and the committed records",
            node,
            partition,
            (end, twin.end_offset),
            differing,
        )

    def _check_producers(self, node: Node, partition: LocalPartition, twin: Twin) -> None:
        log = partition.log
        if not log.is_loaded or log.damaged_offset >= 0:
            return
        for producer_id, header in twin.last_batches.items():
            if header.last_offset < log.log_start_offset:
                entry = log.producers.state.entry(producer_id)
                is_known = entry is not None and entry.last_sequence >= header.last_sequence
                name = "I3 a replica knows the producers before its local log"
                self._verdict.check(is_known, name, node, partition, header)

    def _commit(self, topic: str, twin: Twin, batch: WholeBatch) -> None:
        is_next = batch.header.base_offset == twin.end_offset
        self._verdict.check(is_next, "P5 offsets have no holes", topic, twin.end_offset, batch)
        self._verdict.check(
            twin.is_in_sequence(batch.header), "I1 a record is stored once (I2)", topic, batch
        )
        twin.append(batch)


def segment_files(node: Node, partition: LocalPartition) -> dict[int, str]:
    """Return the paths of a replica's segments, by base offset."""
    folder = f"{partition.log.log_dir.path}/{partition.log.name}/"
    paths = node.disk.segments(folder, durable=False)
    return {int(path.removeprefix(folder).removesuffix(".log")): path for path in paths}


def local_batches(node: Node, partition: LocalPartition, start: int) -> list[WholeBatch]:
    """Return the batches in a replica's files that end after `start`."""
    files = segment_files(node, partition)
    first = max((base for base in files if base <= start), default=0)
    end = partition.log.log_end_offset
    batches = []
    for base, path in files.items():
        if not first <= base < end:
            continue
        data = bytes(node.disk.view(path))
        for at, header in iter_headers(data):
            if start <= header.last_offset < end:
                batches.append(WholeBatch(header, data[at : at + header.size]))
            if header.last_offset + 1 >= end:
                break  # a large batch may follow, whose header is written last
    return batches
