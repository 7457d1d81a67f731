"""Moves partition leadership back to the preferred replicas, a few partitions at a time.

The controller runs this at an interval, and only while some partition is not led by its preferred replica.

Source: Kafka's `auto.leader.rebalance.enable`.
"""

from __future__ import annotations

from typing import Final

from odradek.common.slices import Steps
from odradek.node.controller.partitions.elections import ElectionType, EligibleBrokers, RulesOf, next_state
from odradek.node.metadata.image import PARTITIONS_PER_STEP, MetadataImage
from odradek.node.metadata.partition_changes import PartitionChanges
from odradek.node.metadata.records import ControllerResult

ELECTIONS_PER_ENTRY_MAX: Final = 100


def needs_balance(image: MetadataImage) -> bool:
    return bool(image.partition_counts.displaced)


def balance_leaders(
    image: MetadataImage, rules_of: RulesOf, limit: int = ELECTIONS_PER_ENTRY_MAX
) -> Steps[ControllerResult[bool]]:
    """Elect the preferred leaders of at most `limit` partitions. The response says whether more are left."""
    eligible_brokers = EligibleBrokers.of(image)
    ready = set(filter(eligible_brokers.is_active, image.partition_counts.displaced))
    changes = PartitionChanges()
    for topic in image.topics_by_id.values() if ready else ():
        for number, partition in enumerate(topic.partitions):
            if number % PARTITIONS_PER_STEP == 0:
                yield
            preferred = partition.replicas[0]
            if partition.leader == preferred or preferred not in ready or preferred not in partition.isr:
                continue
            if changes.count == limit:
                return ControllerResult(changes.records, True)
            after = next_state(
                partition, eligible_brokers, rules_of(topic.name), election=ElectionType.PREFERRED
            )
            changes.add(topic.topic_id, number, partition, after)
            yield
    return ControllerResult(changes.records, False)
