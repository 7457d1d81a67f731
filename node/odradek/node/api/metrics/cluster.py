"""Collects and writes the series of the whole cluster: those of kafka_exporter, and the lag of `history/lag`.

Dashboards select one instance and sum over partitions, so a page has all partitions of a topic or none: a part
would look like a smaller lag. The metadata comes from this node's image. The offsets come from the leaders of the
partitions and of the coordinator shards, which each scrape asks with ReportOffsets.

At `/metrics`, only one node reports each of these series, so that sums over all nodes are correct.

Source: kafka_exporter's `collect`, for names, labels and meanings.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from prometheus_client import Metric

from odradek.common.addresses import format_address
from odradek.common.slices import Steps, release, run
from odradek.node.api.metrics.progress import write_progress
from odradek.node.api.metrics.text import Page, labels
from odradek.node.api.metrics.tiers import write_tiers
from odradek.node.gateway.admin.unread_records import (
    FirstUnread,
    SearchResults,
    UnreadSearch,
    certain_search,
    find_unread,
)
from odradek.node.history.lag import (
    HeldOffsets,
    ReportedGroup,
    TopicProgress,
    ask_nodes,
    progress_of,
    take_groups,
    take_offsets,
)
from odradek.node.history.tiers import TierState, collect_tiers, tiered_topics
from odradek.node.metadata.image import MetadataImage, TopicImage, is_under_replicated
from odradek.node.metadata.tiers import TierKey
from odradek.node.node import Node
from odradek.node.requests.router import after
from odradek.proto.kafka.messages.between_nodes import ReportOffsetsRequest

WAIT_S: Final = 3.0
"""How long a scrape waits for a node. Prometheus gives up after 10 s by default."""
SEARCH_S: Final = 0.5
"""How long a scrape lets the leaders search for unread records."""


class ClusterOffsets(NamedTuple):
    """What a scrape has learned. `read` has the topics that groups read and whose leaders have all answered."""

    image: MetadataImage
    held: Mapping[bytes, HeldOffsets]
    groups: list[ReportedGroup]
    unknown_shards: int
    read: list[TopicProgress]
    unread: SearchResults
    tiers: Mapping[TierKey, TierState]


class UnreadFinder:
    """Searches for unread records, and remembers where it has found none.

    Otherwise each scrape would run out of time at the same place, and always guess for the same groups."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._empty: set[tuple[bytes, UnreadSearch]] = set()  # with the topic's id

    async def find(self, image: MetadataImage, read: list[TopicProgress]) -> SearchResults:
        def searches() -> Iterator[tuple[bytes, UnreadSearch]]:
            return ((one.topic.topic_id, search) for one in read for search in _searches(one) if search)

        def remember() -> Steps[set[tuple[bytes, UnreadSearch]]]:
            empty = set()
            for topic_id, search in searches():
                if (topic_id, search) in known or (search.offsets and found.get(search) == FirstUnread()):
                    found[search] = FirstUnread()
                    empty.add((topic_id, search))
                yield
            return empty

        known, router = self._empty, self._node.router
        new = (None if (topic_id, search) in known else search for topic_id, search in searches())
        found = await find_unread(router, router.own, image, new, after(WAIT_S), SEARCH_S)
        self._empty = await run(remember())
        return found


async def collect_offsets(node: Node, finder: UnreadFinder) -> ClusterOffsets:
    """Ask all live brokers and all leaders of shards for their offsets."""
    asked = [*(broker.broker_id for broker in node.image.live_brokers), *node.coordinators.leaders()]
    tiered = await run(tiered_topics(node.image))
    reports, tiers = await asyncio.gather(
        ask_nodes(node.router, asked, ReportOffsetsRequest(), after(WAIT_S)),
        collect_tiers(node.router, node.image, tiered, after(WAIT_S)),
    )
    image = node.image
    groups, unknown = take_groups(reports, node.coordinators.leaders())
    held = await run(take_offsets(reports, image, image.topics_by_id))
    read: list[TopicProgress] = []

    def find_read() -> Steps[None]:
        for group in groups:
            topics = yield from progress_of(group, image, held)
            read.extend(one for one in topics if _is_whole(one.topic, one.held) and not one.is_abandoned)

    await run(find_read())
    unread = await finder.find(image, read if node.config.http_metrics_partitions else [])
    return ClusterOffsets(image, held, groups, len(unknown), read, unread, tiers)


def _is_whole(topic: TopicImage, held: HeldOffsets) -> bool:
    return len(held.partitions) == len(topic.partitions)


def _searches(progress: TopicProgress) -> Iterator[UnreadSearch | None]:
    for index in progress.commits if progress.assigned_ms < 0 else progress.held.partitions:
        yield certain_search(progress, index)


def write_cluster(page: Page, node: Node, offsets: ClusterOffsets) -> Iterator[None]:
    image, per_partition = offsets.image, node.config.http_metrics_partitions
    _write_brokers(page, image)
    write_progress(page, image, node.wall_ms())
    yield from write_tiers(page, image, offsets.tiers)
    yield from _write_replicas(page, image, per_partition)
    yield from _write_offsets(page, image, offsets.held, per_partition)
    groups = _GroupFamilies(page, image, offsets.held, per_partition)
    for group in offsets.groups:
        yield from groups.write(group)
    yield from release(offsets.groups)
    yield from _write_lag(page, offsets, per_partition)
    page.gauge(
        "odradek_cluster_unknown_shards",
        "Number of coordinator shards (the logs that store groups) that could not be read. The groups in those"
        " shards are missing from this scrape",
    ).add(offsets.unknown_shards)


def _write_brokers(page: Page, image: MetadataImage) -> None:
    # Only live brokers, because kafka_exporter counts the brokers that it can reach.
    page.gauge("kafka_brokers", "Number of brokers that are in service").add(len(image.live_brokers))
    info = page.family(Metric("kafka_broker", "Always 1. The labels give a broker's ID and address", "info"))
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
    page: Page, image: MetadataImage, held: Mapping[bytes, HeldOffsets], per_partition: bool
) -> Iterator[None]:
    """Write the offsets of the topics whose leaders have all answered."""
    current = page.gauge(
        "kafka_topic_partition_current_offset",
        "Offset after the last readable record of a partition (the high watermark)",
    )
    oldest = page.gauge("kafka_topic_partition_oldest_offset", "Oldest offset that a partition still stores")
    unknown = page.gauge(
        "odradek_cluster_unknown_partitions",
        "Number of partitions whose leader did not report their offsets in time. Their topic's offsets and lag"
        " are missing from this scrape",
    )
    for topic_id, topic in image.topics_by_id.items():
        known = held[topic_id].partitions
        of_topic, missing = labels(topic=topic.name), len(topic.partitions) - len(known)
        unknown.add(missing, of_topic)
        for index in range(len(topic.partitions) if per_partition and not missing else 0):
            current.add(known[index].stop, f'partition="{index}",{of_topic}')
            oldest.add(known[index].start, f'partition="{index}",{of_topic}')
            yield
        yield


def _write_lag(page: Page, offsets: ClusterOffsets, per_partition: bool) -> Iterator[None]:
    records = page.gauge(
        "odradek_group_lag_records",
        "Consumer lag of a group in a topic, including partitions in which the group has never committed",
    )
    uncertain = page.gauge(
        "odradek_group_lag_uncertain_records",
        "The part of odradek_group_lag_records from partitions in which the group has never committed",
    )
    has_unread = page.gauge(
        "odradek_group_has_unread",
        "1 if a partition has a record that the group still has to read and commit",
    )
    for progress in offsets.read:
        of_topic = labels(consumergroup=progress.group_id, topic=progress.topic.name)
        lag = yield from progress.lag()
        records.add(lag.records, of_topic)
        uncertain.add(lag.uncertain_records, of_topic)
        for search in filter(None, _searches(progress) if per_partition else ()):
            if first := offsets.unread.get(search):
                is_unread = first.offset >= 0
            else:  # there was no time to look, and a transaction's marker leaves a lag of 1
                is_unread = search.partition in progress.commits and len(search.offsets) > 1
            has_unread.add(int(is_unread), f'{of_topic},partition="{search.partition}"')
            yield
    yield from release(offsets.read)


class _GroupFamilies:
    """The members, committed offsets and lag of the groups on one page, as kafka_exporter defines them."""

    def __init__(
        self,
        page: Page,
        image: MetadataImage,
        held: Mapping[bytes, HeldOffsets],
        per_partition: bool,
    ) -> None:
        prefix = "kafka_consumergroup_"
        self._image, self._held, self._per_partition = image, held, per_partition
        self._members = page.gauge(prefix + "members", "Number of members of a group")
        self._offsets = page.gauge(prefix + "current_offset", "Committed offset of a group in a partition")
        self._lags = page.gauge(
            prefix + "lag",
            "Lag of a group in one partition: the offset at which the partition ends, minus the group's committed"
            " offset",
        )
        # The type is "unknown", because linters reserve the suffix _sum for histograms.
        self._offset_sums = page.family(
            Metric(prefix + "current_offset_sum", "Sum of a group's committed offsets in a topic", "unknown")
        )
        self._lag_sums = page.family(
            Metric(prefix + "lag_sum", "A group's lag, summed over the partitions of a topic", "unknown")
        )

    def write(self, group: ReportedGroup) -> Iterator[None]:
        self._members.add(group.members, labels(consumergroup=group.group_id))
        yield
        for committed in group.topics:
            if (topic := self._image.topics_by_id.get(committed.topic_id)) is None:
                continue
            of_topic = labels(consumergroup=group.group_id, topic=topic.name)
            held, total_lag = self._held[topic.topic_id], 0
            has_lag = _is_whole(topic, held) and max(committed.partitions) < len(held.partitions)
            for index, offset in zip(committed.partitions, committed.offsets):
                # The commit may be newer than the leader's answer.
                lag = max(0, held.partitions[index].stop - offset) if has_lag else 0
                total_lag += lag
                if self._per_partition:
                    self._offsets.add(offset, f'{of_topic},partition="{index}"')
                    if has_lag:
                        self._lags.add(lag, f'{of_topic},partition="{index}"')
                yield
            self._offset_sums.add(sum(committed.offsets), of_topic)
            if has_lag:
                self._lag_sums.add(total_lag, of_topic)
