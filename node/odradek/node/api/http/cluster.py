"""Collects and writes the series of kafka_exporter for the whole cluster: brokers, topics, offsets and lag.

Its dashboards select one instance and sum over partitions, so a page has all partitions of a topic or none: a part
would look like a smaller lag. The metadata comes from this node's image. The offsets come from the leaders of the
partitions and of the coordinator shards, which each scrape asks with ReportOffsets.

Source: kafka_exporter's `collect`, for names, labels and meanings.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final

from prometheus_client import Metric

from odradek.common.addresses import format_address
from odradek.common.slices import Steps, release
from odradek.node.api.http.text import Page, labels
from odradek.node.metadata.image import MetadataImage, TopicImage, is_under_replicated
from odradek.node.node import Node
from odradek.node.requests.router import NoAnswerError, after
from odradek.proto.kafka.messages.between_nodes import ReportOffsetsRequest, ReportOffsetsResponse

WAIT_S: Final = 3.0
"""How long a scrape waits for a node. Prometheus gives up after 10 s by default."""

Reports = Mapping[int, ReportOffsetsResponse]
"""The responses of the nodes that have answered, by node id."""


async def collect_reports(node: Node) -> Reports:
    """Ask all live brokers and all leaders of shards for their offsets."""
    reports, deadline = {}, after(WAIT_S)

    async def ask(node_id: int) -> None:
        with suppress(NoAnswerError):
            request = ReportOffsetsRequest()
            reports[node_id] = await node.router.attempt(node.router.own, request, deadline, to=node_id)

    asked = {broker.broker_id for broker in node.image.live_brokers}
    asked.update(leader for leader in node.coordinators.leaders() if leader is not None)
    await asyncio.gather(*map(ask, sorted(asked)))
    return reports


def write_cluster(page: Page, node: Node, reports: Reports) -> Iterator[None]:
    image, per_partition = node.image, node.config.http_metrics_partitions
    _write_brokers(page, image)
    yield from _write_replicas(page, image, per_partition)
    high_watermarks = yield from _write_offsets(page, image, reports, per_partition)
    groups = _GroupFamilies(page, image, high_watermarks, per_partition)
    unknown = dict(enumerate(node.coordinators.leaders()))
    for node_id, report in reports.items():
        for shard in report.shards:
            if unknown.get(shard.number) == node_id:  # a replaced leader may not know of it yet
                del unknown[shard.number]
                for group in shard.groups:
                    yield from groups.write(group)
            yield from release(shard.groups)
    page.gauge(
        "odradek_cluster_unknown_shards",
        "Coordinator shards whose groups are left out, because no leader answered",
    ).add(len(unknown))


def _write_brokers(page: Page, image: MetadataImage) -> None:
    # Only live brokers, because kafka_exporter counts the brokers that it can reach.
    page.gauge("kafka_brokers", "Brokers that serve clients").add(len(image.live_brokers))
    info = page.family(Metric("kafka_broker", "A broker's node id and address", "info"))
    for node_id, broker in sorted(image.brokers.items()):
        endpoint = next(iter(broker.endpoints.values()), None)
        address = "" if endpoint is None else format_address(endpoint.host, endpoint.port)
        info.add(1, labels(address=address, id=node_id))


def _write_replicas(page: Page, image: MetadataImage, per_partition: bool) -> Iterator[None]:
    prefix = "kafka_topic_partition_"
    sizes = page.gauge("kafka_topic_partitions", "Number of partitions of a topic")
    leader = page.gauge(prefix + "leader", "Node id of the leader of a partition, -1 for none")
    replicas = page.gauge(prefix + "replicas", "Number of replicas of a partition")
    in_sync = page.gauge(prefix + "in_sync_replica", "Number of in-sync replicas")
    preferred = page.gauge(
        prefix + "leader_is_preferred", "1 if the leader of a partition is its preferred leader"
    )
    under_replicated = page.gauge(
        prefix + "under_replicated_partition", "1 if a replica of a partition is not in sync"
    )
    for name, topic in image.topics_by_name.items():
        of_topic = labels(topic=name)
        sizes.add(len(topic.partitions), of_topic)
        for index, partition in enumerate(topic.partitions if per_partition else ()):
            series = f'partition="{index}",{of_topic}'
            leader.add(partition.leader, series)
            replicas.add(len(partition.replicas), series)
            in_sync.add(len(partition.isr), series)
            preferred.add(int(partition.leader == partition.replicas[0]), series)
            under_replicated.add(int(is_under_replicated(partition)), series)
            yield
        yield


def _write_offsets(
    page: Page, image: MetadataImage, reports: Reports, per_partition: bool
) -> Steps[dict[bytes, dict[int, int]]]:
    """Write the offsets of the topics whose leaders have all answered. Return their high watermarks by topic id."""
    starts: dict[bytes, dict[int, int]] = {}
    ends: dict[bytes, dict[int, int]] = {}
    for node_id, report in reports.items():
        for led in report.topics:
            topic = image.topics_by_id.get(led.topic_id)
            for index, start, end in zip(led.partitions, led.log_start_offsets, led.high_watermarks):
                if _leader(topic, index) == node_id:
                    starts.setdefault(led.topic_id, {})[index] = start
                    ends.setdefault(led.topic_id, {})[index] = end
                yield
    current = page.gauge("kafka_topic_partition_current_offset", "High watermark of a partition")
    oldest = page.gauge("kafka_topic_partition_oldest_offset", "Log start offset of a partition")
    unknown = page.gauge(
        "odradek_cluster_unknown_partitions",
        "Partitions for which no leader answered. While a topic has some, its offsets and lag are left out",
    )
    for topic_id, topic in image.topics_by_id.items():
        of_topic, missing = labels(topic=topic.name), len(topic.partitions) - len(ends.get(topic_id, ()))
        unknown.add(missing, of_topic)
        if missing:
            ends.pop(topic_id, None)
        for index in range(len(topic.partitions) if per_partition and not missing else 0):
            current.add(ends[topic_id][index], f'partition="{index}",{of_topic}')
            oldest.add(starts[topic_id][index], f'partition="{index}",{of_topic}')
            yield
        yield
    return ends


def _leader(topic: TopicImage | None, index: int) -> int | None:
    return topic.partitions[index].leader if topic is not None and index < len(topic.partitions) else None


class _GroupFamilies:
    """The members, committed offsets and lag of the groups on one page."""

    def __init__(
        self,
        page: Page,
        image: MetadataImage,
        high_watermarks: Mapping[bytes, Mapping[int, int]],
        per_partition: bool,
    ) -> None:
        prefix = "kafka_consumergroup_"
        self._image, self._high_watermarks, self._per_partition = image, high_watermarks, per_partition
        self._members = page.gauge(prefix + "members", "Members of a group")
        self._offsets = page.gauge(prefix + "current_offset", "Committed offset of a group in a partition")
        self._lags = page.gauge(prefix + "lag", "Records between the committed offset and the high watermark")
        # The type is "unknown", because linters reserve the suffix _sum for histograms.
        self._offset_sums = page.family(
            Metric(prefix + "current_offset_sum", "Sum of a group's committed offsets in a topic", "unknown")
        )
        self._lag_sums = page.family(Metric(prefix + "lag_sum", "Sum of a group's lag in a topic", "unknown"))

    def write(self, group: ReportOffsetsResponse.Group) -> Iterator[None]:
        self._members.add(group.members, labels(consumergroup=group.group_id))
        yield
        for committed in group.topics:
            if (topic := self._image.topics_by_id.get(committed.topic_id)) is None:
                continue
            of_topic = labels(consumergroup=group.group_id, topic=topic.name)
            ends, total_lag = self._high_watermarks.get(topic.topic_id, {}), 0
            has_lag = max(committed.partitions) < len(ends)
            for index, offset in zip(committed.partitions, committed.offsets):
                lag = max(0, ends.get(index, 0) - offset)  # the commit may be newer than the leader's answer
                total_lag += lag
                if self._per_partition:
                    self._offsets.add(offset, f'{of_topic},partition="{index}"')
                    if has_lag:
                        self._lags.add(lag, f'{of_topic},partition="{index}"')
                yield
            self._offset_sums.add(sum(committed.offsets), of_topic)
            if has_lag:
                self._lag_sums.add(total_lag, of_topic)
