"""Keeps an image's counts of partitions up to date, at a cost that depends only on the change and on the brokers."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from odradek.common.slices import Steps
from odradek.node.metadata.image import NO_LEADER, Layout, PartitionCounts


def updated_counts(before: PartitionCounts, changes: Mapping[Layout, int]) -> Steps[PartitionCounts]:
    """Return the counts after `changes`, which says how many partitions each layout has gained or lost."""
    if not any(changes.values()):
        return before
    total = before.total
    replicated = before.replicated
    offline = before.offline
    reassigning = before.reassigning
    replicas = Counter(before.replicas)
    preferred = Counter(before.preferred)
    displaced = Counter(before.displaced)
    leaderless = Counter(before.leaderless)
    for (brokers, leader, is_reassigning), count in changes.items():
        total += count
        preferred[brokers[0]] += count
        for broker_id in brokers:
            replicas[broker_id] += count
        if len(brokers) > 1:
            replicated += count
        if is_reassigning:
            reassigning += count
        if leader != brokers[0]:
            displaced[brokers[0]] += count
        if leader == NO_LEADER:
            offline += count
            for broker_id in brokers:
                leaderless[broker_id] += count
        yield
    return PartitionCounts(
        total=total,
        replicated=replicated,
        offline=offline,
        reassigning=reassigning,
        replicas=_without_zeros(replicas),
        preferred=_without_zeros(preferred),
        displaced=_without_zeros(displaced),
        leaderless=_without_zeros(leaderless),
    )


def _without_zeros(counts: Mapping[int, int]) -> dict[int, int]:
    return {broker_id: count for broker_id, count in counts.items() if count}
