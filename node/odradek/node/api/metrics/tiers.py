"""Writes the cluster's metrics of tiered storage. A cluster that has never used it has none."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from odradek.node.api.metrics.text import Page, labels
from odradek.node.history.tiers import TierState
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.tiers import TierKey


def write_tiers(page: Page, image: MetadataImage, states: Mapping[TierKey, TierState]) -> Iterator[None]:
    if not image.remote_storage_url:
        return
    families = _TopicFamilies(page)
    for topic in image.topics_by_id.values():
        if (topic.topic_id, 0) in states:
            keys = ((topic.topic_id, index) for index in range(len(topic.partitions)))
            partitions = [states[key] for key in keys if key in states]  # the topic may just have grown
            families.write(topic.name, partitions)
        yield
    dropped_bytes = 0
    for row in image.tiers.values():
        dropped_bytes += sum(one.objects.size for one in row.dropped)
        yield
    page.gauge(
        "odradek_tier_dropped_bytes",
        "Size of the objects that are no longer needed, and wait for their deletion",
    ).add(dropped_bytes)


class _TopicFamilies:
    """The metrics with a series for each tiered topic."""

    def __init__(self, page: Page) -> None:
        self._remote = page.gauge("odradek_tier_remote_bytes", "Size of a topic's objects in the store")
        self._local = page.gauge(
            "odradek_tier_local_bytes",
            "Size of a tiered topic on the disks of its leaders, without the followers",
        )
        self._waiting = page.gauge(
            "odradek_tier_waiting_bytes", "Size of a topic's closed segments that wait for their upload"
        )
        self._oldest = page.gauge(
            "odradek_tier_oldest_waiting_seconds",
            "Age of a topic's oldest closed segment that waits for its upload, or 0",
        )
        self._unreadable = page.gauge(
            "odradek_tier_unreadable_offsets",
            "Offsets of a topic that are in objects which cannot be read, or in neither tier",
        )

    def write(self, topic: str, partitions: list[TierState]) -> None:
        series = labels(topic=topic)
        self._remote.add(sum(one.row.stored.size for one in partitions), series)
        ranges = (lost for one in partitions for lost in one.unreadable)
        self._unreadable.add(sum(one.end_offset - one.start_offset for one in ranges), series)
        leaders = [one.leader for one in partitions if one.leader is not None]
        if leaders:
            self._oldest.add(max(one.waiting_ms for one in leaders) / 1000, series)
        if len(leaders) == len(partitions):  # a part would look like a smaller topic
            self._local.add(sum(one.local_bytes for one in leaders), series)
            self._waiting.add(sum(one.waiting_bytes for one in leaders), series)
