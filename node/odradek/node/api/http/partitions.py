"""Writes the metrics of topics and partitions: kafka_exporter's series, and the JMX exporter's counts of replicas.

Each series comes from exactly one node, so that sums over all nodes are right. The leader reports a partition. The
active controller reports topics, brokers, and partitions without a leader.

A scrape visits every partition of the cluster once, in steps. The metadata image is immutable, so it cannot change
between them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final

from prometheus_client import Metric

from odradek.node.api.http.text import Page, labels
from odradek.node.metadata.image import NO_LEADER, MetadataImage, PartitionImage
from odradek.node.node import Node

_REPLICA_COUNTS: Final = {
    "partitioncount": "Replicas on this node",
    "leadercount": "Partitions that this node leads",
    "underreplicatedpartitions": "Partitions led by this node with a replica that is not in sync",
    "underminisrpartitioncount": "Partitions led by this node with fewer in-sync replicas than min.insync.replicas",
    "atminisrpartitioncount": "Partitions led by this node with exactly min.insync.replicas in-sync replicas",
}
_CONTROLLER: Final = "kafka_controller_kafkacontroller_"


class PartitionFamilies:
    """Writes the topic and partition metrics of one scrape."""

    def __init__(self, page: Page, node: Node) -> None:
        self.high_watermarks: dict[tuple[str, int], int] = {}
        """The known high watermarks of the partitions that this node leads."""
        self._page = page
        self._node = node
        self._per_partition = node.config.http_metrics_partitions
        self._opened = node.replicas.opened()
        self._counts: Counter[str] = Counter()
        prefix = "kafka_topic_partition_"
        self._current_offset = page.gauge(prefix + "current_offset", "High watermark of a partition")
        self._oldest_offset = page.gauge(prefix + "oldest_offset", "Log start offset of a partition")
        self._leader = page.gauge(prefix + "leader", "Node id of the leader of a partition, -1 for none")
        self._replicas = page.gauge(prefix + "replicas", "Number of replicas of a partition")
        self._in_sync = page.gauge(prefix + "in_sync_replica", "Number of in-sync replicas")
        self._preferred = page.gauge(
            prefix + "leader_is_preferred", "1 if the leader of a partition is its preferred leader"
        )
        self._under_replicated = page.gauge(
            prefix + "under_replicated_partition", "1 if a replica of a partition is not in sync"
        )
        self._log_size = page.gauge("kafka_log_size", "Bytes of a replica's log on this node")

    def write(self) -> Iterator[None]:
        page, node, counts = self._page, self._node, self._counts
        node_id, image, is_controller = (
            node.node_id,
            node.controller.image,
            node.controller.is_active,
        )
        reported_leaders = (node_id, NO_LEADER) if is_controller else (node_id,)
        sizes = page.gauge("kafka_topic_partitions", "Number of partitions of a topic")
        for name, topic in image.topics_by_name.items():
            of_topic = labels(topic=name)
            if is_controller:
                sizes.add(len(topic.partitions), of_topic)
            min_isr = node.log_config(name).min_insync_replicas
            for index, partition in enumerate(topic.partitions):
                series = f'partition="{index}",{of_topic}'
                counts["offline"] += partition.leader == NO_LEADER
                counts["not preferred"] += partition.leader != partition.replicas[0]
                if node_id in partition.replicas:
                    counts["partitioncount"] += 1
                    if self._per_partition:
                        self._write_size(name, index, series)
                if partition.leader == node_id:
                    counts["leadercount"] += 1
                    counts["underreplicatedpartitions"] += _is_under_replicated(partition)
                    counts["underminisrpartitioncount"] += len(partition.isr) < min_isr
                    counts["atminisrpartitioncount"] += len(partition.isr) == min_isr
                    self._write_offsets(name, index, series)
                if partition.leader in reported_leaders and self._per_partition:
                    self._write_replicas(partition, series)
                yield
        for name, documentation in _REPLICA_COUNTS.items():
            page.gauge(f"kafka_server_replicamanager_{name}", documentation).add(counts[name])
        active = page.gauge(
            _CONTROLLER + "activecontrollercount", "1 on the node that is the active controller"
        )
        active.add(int(is_controller))
        if is_controller:
            self._write_cluster(image)

    def _write_offsets(self, topic: str, index: int, series: str) -> None:
        partition = self._opened.get((topic, index))
        if partition is not None and partition.log.is_loaded:
            high_watermark = partition.replica.high_watermark
            if self._per_partition:
                self._oldest_offset.add(partition.log.log_start_offset, series)
        else:
            # A scrape must not load unused logs. The checkpoint is exact after a clean shutdown. After any other
            # it is too low until the partition is used.
            high_watermark = self._node.log_dirs.last_high_watermark(topic, index)
            if high_watermark < 0:
                return
        self.high_watermarks[topic, index] = high_watermark
        if self._per_partition:
            self._current_offset.add(high_watermark, series)

    def _write_replicas(self, partition: PartitionImage, series: str) -> None:
        self._leader.add(partition.leader, series)
        self._replicas.add(len(partition.replicas), series)
        self._in_sync.add(len(partition.isr), series)
        self._preferred.add(int(partition.leader == partition.replicas[0]), series)
        self._under_replicated.add(int(_is_under_replicated(partition)), series)

    def _write_size(self, topic: str, index: int, series: str) -> None:
        partition = self._opened.get((topic, index))
        if partition is not None and partition.log.is_loaded:
            self._log_size.add(partition.log.size_bytes, series)
            return
        location = self._node.log_dirs.where(topic, index)
        if location is None or not location[1]:  # otherwise there is a log, which is not loaded for this
            self._log_size.add(0, series)

    def _write_cluster(self, image: MetadataImage) -> None:
        page, active = self._page, len(image.live_brokers)
        # Only live brokers, because kafka_exporter counts the brokers that it can reach.
        page.gauge("kafka_brokers", "Brokers that serve clients").add(active)
        info = page.family(Metric("kafka_broker", "A broker's node id and address", "info"))
        for node_id, broker in sorted(image.brokers.items()):
            endpoint = next(iter(broker.endpoints.values()), None)
            address = "" if endpoint is None else f"{endpoint.host}:{endpoint.port}"
            info.add(1, labels(address=address, id=node_id))
        for name, documentation, value in (
            ("activebrokercount", "Brokers that serve clients", active),
            ("fencedbrokercount", "Brokers that are registered and fenced", len(image.brokers) - active),
            ("globaltopiccount", "Topics of the cluster", len(image.topics_by_name)),
            ("globalpartitioncount", "Partitions of all topics of the cluster", image.partition_count),
            ("offlinepartitionscount", "Partitions without a leader", self._counts["offline"]),
            (
                "preferredreplicaimbalancecount",
                "Partitions whose leader is not their preferred leader",
                self._counts["not preferred"],
            ),
        ):
            page.gauge(_CONTROLLER + name, documentation).add(value)


def _is_under_replicated(partition: PartitionImage) -> bool:
    """Whether a replica is out of the ISR. As in Kafka, those that a reassignment adds do not count."""
    if len(partition.isr) == len(partition.replicas):
        return False
    return any(
        replica not in partition.isr
        for replica in partition.replicas
        if replica not in partition.adding_replicas
    )
