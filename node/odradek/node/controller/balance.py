"""Moves partition leadership back to the preferred replicas, a few partitions at a time.

The controller runs this at an interval, and only while some partition is not led by its preferred replica.

Source: Kafka's `auto.leader.rebalance.enable` and `leader.imbalance.per.broker.percentage`.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

from odradek.common.slices import Steps
from odradek.node.controller.elections import ElectionType, EligibleBrokers, RulesOf, next_state
from odradek.node.metadata.image import PARTITIONS_PER_STEP, MetadataImage
from odradek.node.metadata.partition_changes import PartitionChanges
from odradek.node.metadata.records import ControllerResult

ELECTIONS_PER_ENTRY_MAX: Final = 100


def needs_balance(image: MetadataImage) -> bool:
    return any(leader != replicas[0] for replicas, leader, _ in image.layouts)


def balance_leaders(
    image: MetadataImage, percentage: int, rules_of: RulesOf, limit: int = ELECTIONS_PER_ENTRY_MAX
) -> Steps[ControllerResult[bool]]:
    """Move leadership back to each broker that does not lead over `percentage` percent of its preferred partitions.
    Changes at most `limit` partitions. The response says whether more are left."""
    eligible_brokers = EligibleBrokers.of(image)
    wanted: Counter[int] = Counter()
    lost: Counter[int] = Counter()
    for (replicas, leader, _), count in image.layouts.items():
        wanted[replicas[0]] += count
        lost[replicas[0]] += count * (leader != replicas[0])
    over = {
        one for one in lost if lost[one] * 100 > percentage * wanted[one] and eligible_brokers.is_active(one)
    }
    changes = PartitionChanges()
    for topic in image.topics_by_id.values() if over else ():
        for number, partition in enumerate(topic.partitions):
            if number % PARTITIONS_PER_STEP == 0:
                yield
            preferred = partition.replicas[0]
            if partition.leader == preferred or preferred not in over or preferred not in partition.isr:
                continue
            if changes.count == limit:
                return ControllerResult(changes.records, True)
            after = next_state(
                partition, eligible_brokers, rules_of(topic.name), election=ElectionType.PREFERRED
            )
            changes.add(topic.topic_id, number, partition, after)
            yield
    return ControllerResult(changes.records, False)
