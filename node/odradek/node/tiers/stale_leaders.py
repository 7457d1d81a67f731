"""Empties the log of an elected replica that lacks records which the store has, so that it goes on at their end.

That happens after an unclean election or a lost disk. The replica would otherwise give the offsets of stored records to
new ones. It leads only once its log fits (`partition/tier_fit`).
"""

from __future__ import annotations

import logging
from functools import partial

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.metadata.image import MetadataImage
from odradek.node.partition.partition import LocalPartition
from odradek.node.tiers.ports import TierPorts
from odradek.storage.partition.truncation import start_over
from odradek.storage.producers.producer_state import ProducerState

log = logging.getLogger(__name__)


class StaleLeaders:
    """The replicas of this broker whose logs are being emptied."""

    def __init__(self, ports: TierPorts) -> None:
        self._ports = ports
        self._emptying: dict[LocalPartition, Steps[None]] = {}

    def begin(self, partition: LocalPartition) -> None:
        if partition not in self._emptying:
            work = self._empty(partition)
            self._emptying[partition] = work
            slices.later(slices.as_long_as(lambda: self._emptying.get(partition) is work, work))

    def on_image(self, image: MetadataImage) -> None:
        """Give up the logs that this broker is no longer to lead, before their replicas begin to follow."""
        for partition in list(self._emptying):
            topic = image.topics_by_id.get(partition.topic_id)
            if topic is None or topic.partitions[partition.index].leader != self._ports.config.node_id:
                self._emptying.pop(partition).close()

    def stop(self) -> None:
        while self._emptying:
            self._emptying.popitem()[1].close()

    def _empty(self, partition: LocalPartition) -> Steps[None]:
        end = self._ports.replicas.tier_of(partition).end_offset
        text = "%s: leads from offset %d, where the stored records end: its log, which ends at %d, lacks some of them"
        log.error(text, partition, end, partition.log.log_end_offset)
        no_producers = ProducerState().snapshot()
        error = yield from start_over(partition.log, end, partial(_on_cut, partition), no_producers)
        del self._emptying[partition]
        if not error:  # otherwise the next check of retention tries again
            self._ports.apply_role(partition.topic_id, partition.index)


def _on_cut(partition: LocalPartition) -> None:
    partition.replica.on_truncated(partition.log.offsets.log_end)
    partition.replica.on_log_start_moved()
