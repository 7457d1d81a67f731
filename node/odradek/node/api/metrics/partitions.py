"""Writes the JMX exporter's metrics of the replicas on this node, and those of the active controller.

A scrape visits every partition of the cluster once, in steps. The metadata image is immutable, so it cannot change
between them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from odradek.common.slices import Steps
from odradek.node.api.metrics.text import Page, labels
from odradek.node.metadata.image import (
    MetadataImage,
    TopicImage,
    is_under_replicated,
)
from odradek.node.node import Node
from odradek.storage.disk.port import DiskError

_REPLICA_COUNTS: Final = {
    "partitioncount": "Replicas on this node",
    "leadercount": "Partitions that this node leads",
    "underreplicatedpartitions": "Partitions led by this node with a replica that is not in sync",
    "underminisrpartitioncount": "Partitions led by this node with fewer in-sync replicas than min.insync.replicas",
    "atminisrpartitioncount": "Partitions led by this node with exactly min.insync.replicas in-sync replicas",
}
_CONTROLLER: Final = "kafka_controller_kafkacontroller_"


class ReplicaMetrics:
    """Writes the metrics of a broker's replicas. It keeps the sizes of unloaded logs, which do not change, so that only
    the first scrape lists their files."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._unloaded_sizes: dict[bytes, dict[int, int]] = {}

    def write(self, page: Page) -> Iterator[None]:
        node, counts, prefix = self._node, Counter[str](), "kafka_cluster_partition_"
        if not node.config.is_broker:  # dashboards count the nodes with these series as brokers
            return
        replicas = page.gauge(
            prefix + "replicascount",
            "Number of replicas of a partition. Only its leader reports the number; followers report 0",
        )
        at_min = page.gauge(
            prefix + "atminisr", "1 if a partition has exactly min.insync.replicas in-sync replicas"
        )
        under_min = page.gauge(
            prefix + "underminisr", "1 if a partition has fewer in-sync replicas than min.insync.replicas"
        )
        sizes = page.gauge("kafka_log_log_size", "Size of a partition on this node, in bytes")
        same_sizes = page.gauge("kafka_log_size", "The same as kafka_log_log_size")
        per_partition, image = node.config.http_metrics_partitions, node.image
        for name, topic in image.topics_by_name.items():
            of_topic, min_isr = labels(topic=name), node.log_config(name).min_insync_replicas
            for index, partition in enumerate(topic.partitions):
                yield
                if node.node_id not in partition.replicas:
                    continue
                series, is_led = f'partition="{index}",{of_topic}', partition.leader == node.node_id
                spare = len(partition.isr) - partition.needed_in_sync(min_isr)
                counts["partitioncount"] += 1
                if is_led:
                    counts["leadercount"] += 1
                    counts["underreplicatedpartitions"] += is_under_replicated(partition)
                    counts["underminisrpartitioncount"] += spare < 0
                    counts["atminisrpartitioncount"] += spare == 0
                if not per_partition:
                    continue
                replicas.add(len(partition.replicas) if is_led else 0, series)
                if is_led:
                    at_min.add(int(spare == 0), series)
                    under_min.add(int(spare < 0), series)
                if (size := (yield from self._size(topic, index))) is not None:
                    sizes.add(size, series)
                    same_sizes.add(size, series)
        for name, documentation in _REPLICA_COUNTS.items():
            page.gauge(f"kafka_server_replicamanager_{name}", documentation).add(counts[name])
        for deleted in [one for one in self._unloaded_sizes if one not in image.topics_by_id]:
            del self._unloaded_sizes[deleted]

    def _size(self, topic: TopicImage, index: int) -> Steps[int | None]:
        """Return the bytes of a log without loading it, or None if its disk has failed or hangs."""
        log_dirs, name = self._node.log_dirs, f"{topic.name}-{index}"
        log, known = log_dirs.get(topic.name, index), self._unloaded_sizes.setdefault(topic.topic_id, {})
        log_dir = next((one for one in log_dirs.dirs if name in one.names), None)
        if log_dir is None:
            known.pop(index, None)
            return None if any(one.is_unknown for one in log_dirs.dirs) else 0
        with suppress(DiskError):
            if log is not None and log.is_loaded and not log.is_offline:
                known.pop(index, None)
                return (yield from log.size_steps())
            if index not in known and log_dir.responds:
                known[index] = yield from log_dir.size_of(name)
        return known.get(index)


def write_controller(page: Page, node: Node) -> Iterator[None]:
    """Write the metrics of the controller. Only the active one describes the cluster, so that sums are right."""
    image, is_active = node.image, node.controller.is_active
    page.gauge(_CONTROLLER + "activecontrollercount", "1 on the node that is the active controller").add(
        int(is_active)
    )
    if node.config.is_controller:
        page.counter(
            "kafka_controller_controllerstats_uncleanleaderelections",
            "Times that this controller made an out-of-sync replica the leader, which can lose records",
        ).add(node.controller.unclean_elections)
    if is_active:
        yield from _write_counts(page, image)


def _write_counts(page: Page, image: MetadataImage) -> Iterator[None]:
    up = page.gauge("odradek_broker_up", "1 if the broker with this node id is in service, 0 if it is fenced")
    for node_id, broker in sorted(image.brokers.items()):
        up.add(int(not broker.fenced), labels(node_id=node_id))
        yield
    active = len(image.live_brokers)
    counts = image.partition_counts
    for name, documentation, value in (
        ("activebrokercount", "Number of brokers that are in service", active),
        (
            "fencedbrokercount",
            "Brokers that belong to the cluster but are fenced (out of service)",
            len(image.brokers) - active,
        ),
        ("globaltopiccount", "Number of topics in the cluster", len(image.topics_by_name)),
        ("globalpartitioncount", "Number of partitions in the cluster", image.partition_count),
        ("offlinepartitionscount", "Partitions without a leader", counts.offline),
        (
            "preferredreplicaimbalancecount",
            "Partitions whose leader is not their preferred leader",
            sum(counts.displaced.values()),
        ),
    ):
        page.gauge(_CONTROLLER + name, documentation).add(value)
