"""Says what keeps tiered storage from being at rest, once the faults and the writes have ended."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from tests.sim.cluster import Cluster, Node
from tests.sim.history import TopicPartition
from tests.sim.tiers.faulty_bucket import FaultyBucket
from tests.sim.tiers.watch import EXPIRING, TierWatch, local_batches, segment_files

from odradek.node.partition.partition import LocalPartition
from odradek.storage.directory.log_dir import LogDirectory

_BRIEF_MS: Final = 60_000
"""A shorter local retention is over before the end of a seed."""


def replica_on(node: Node, tp: TopicPartition) -> LocalPartition | None:
    return None if node.broker is None else node.broker._node.replicas.opened().get(tp)


def directories_of(node: Node) -> list[LogDirectory]:
    return [] if node.broker is None else node.broker._node.log_dirs.dirs


def stray_objects(watch: TierWatch, bucket: FaultyBucket) -> Iterator[str]:
    """Yield the differences between the bucket and the rows."""
    stored, begun = set(), set()
    for key, row in watch.image.tiers.items():
        if row.dropped or not watch.exists(key):
            yield f"the row {key[0].hex()}/{key[1]} waits for deletions"
        stored.update(remote.name(*key) for remote in row.stored)
        if row.begun is not None:  # it stays until the partition's next upload
            begun.add(row.begun.name(*key))
    if bucket.pending:
        yield "requests are on their way"
    for name in sorted(stored - bucket.objects.keys()):
        yield f"{name} is missing"
    # A write that is later than the delay of deletions leaves its object behind, as the setting says.
    for name in sorted(bucket.objects.keys() - stored - begun - bucket.deleted):
        if not name.startswith("probes/"):
            yield f"{name} has no row"


def excess_records(watch: TierWatch, tp: TopicPartition, segment_bytes: int) -> Iterator[str]:
    """Yield what total retention has yet to delete."""
    key = watch.key_of(tp)
    row, twin = watch.row(key), watch.twins[key]
    kept = twin.between(row.first_offset, twin.end_offset)
    if tp[0] != EXPIRING or not kept:
        return
    size = sum(len(batch.data) for batch in kept)
    if watch.retention_ms >= 0 or 0 <= watch.retention_bytes < size - segment_bytes:
        yield f"{tp} keeps {size} bytes from offset {row.first_offset} on"


def lagging_replicas(watch: TierWatch, cluster: Cluster, tp: TopicPartition) -> Iterator[str]:
    """Yield what the replicas of a partition have yet to upload, delete or copy."""
    place = watch.image.partition(*tp)
    nodes = {node.node_id: node for node in cluster.brokers if node.node_id in place.replicas}
    leader = replica_on(nodes[place.leader], tp) if place.leader in nodes else None
    if leader is None or not leader.replica.is_leader:
        yield f"{tp} has no leader"
        return
    yield from _lagging_leader(watch, nodes[place.leader], leader)
    start = leader.log.log_start_offset
    stored_end = watch.row(watch.key_of(tp)).end_offset
    for node in nodes.values():
        partition = replica_on(node, tp)
        if partition is None:
            yield f"{tp} is not open on {node}"
            continue
        # An earlier leader may have freed stored records that this one still has.
        common = max(start, min(partition.log.log_start_offset, stored_end))
        if local_batches(node, partition, common) != local_batches(nodes[place.leader], leader, common):
            yield f"{tp} differs between {node} and its leader"
        elif any(end <= start for _, end in pairwise(segment_files(node, partition))):
            yield f"{tp} has segments below offset {start} on {node}"


def occupied_replicas(watch: TierWatch, cluster: Cluster, tp: TopicPartition) -> Iterator[str]:
    """Yield the replicas of a partition that have records in their files."""
    for node in cluster.brokers:
        if node.node_id in watch.image.partition(*tp).replicas:
            partition = replica_on(node, tp)
            if partition is None or any(map(node.disk.size, segment_files(node, partition).values())):
                yield f"{tp} has records on {node}"


def _lagging_leader(watch: TierWatch, node: Node, leader: LocalPartition) -> Iterator[str]:
    files = segment_files(node, leader)
    stored_end = watch.row((leader.topic_id, leader.index)).end_offset
    if stored_end < max(files, default=0):
        yield f"{leader} is stored up to {stored_end}, and has closed segments up to {max(files)}"
    sizes = [size for path in files.values() if (size := node.disk.size(path))]
    config = leader.log.config
    is_too_old = 0 <= config.local_retention_ms < _BRIEF_MS
    if len(sizes) > 1 and (is_too_old or 0 <= config.local_retention_bytes <= sum(sizes[1:])):
        yield f"{leader} keeps segments of {sizes} bytes on its leader"
