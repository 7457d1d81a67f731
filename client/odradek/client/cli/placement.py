"""Looks up the replicas and min.insync.replicas of partitions, for `odradek cluster` and `odradek doctor`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from odradek.client.admin import Admin
    from odradek.client.cli.diagnosis import PartitionFact
    from odradek.client.descriptions import Cluster

_TOPICS_AT_ONCE: Final = 16


def cluster_counts(cluster: Cluster) -> dict[str, Any]:
    return {
        "cluster_id": cluster.cluster_id,
        "version": cluster.version,
        "controller": cluster.controller_id if cluster.controller_id >= 0 else None,
        "topics": cluster.topic_count,
        "partitions": cluster.partition_count,
        "leaderless_partitions": cluster.leaderless_partition_count,
        "under_replicated_partitions": cluster.under_replicated_partition_count,
        "under_min_in_sync_partitions": cluster.under_min_in_sync_partition_count,
    }


async def min_in_sync_of(admin: Admin, topics: Iterable[str]) -> dict[str, int]:
    """Look up min.insync.replicas by topic. Topics that ACLs hide are omitted, and a deleted topic gets 1."""
    import asyncio

    from odradek.client.descriptions import ConfigResource
    from odradek.client.errors import AccessDeniedError, UnknownTopicError

    found: dict[str, int] = {}

    async def look_up(topic: str) -> None:
        try:
            async for config in admin.list_configs(ConfigResource.topic(topic), ["min.insync.replicas"]):
                found[topic] = int(config.value or 1)
        except UnknownTopicError:
            found[topic] = 1
        except AccessDeniedError:
            return

    names = sorted(topics)
    for first in range(0, len(names), _TOPICS_AT_ONCE):
        await asyncio.gather(*map(look_up, names[first : first + _TOPICS_AT_ONCE]))
    return found


async def partition_facts(admin: Admin) -> tuple[PartitionFact, ...]:
    """Look up all partitions. As on the nodes, min.insync.replicas is capped at the replicas before any move."""
    from odradek.client.cli.diagnosis import PartitionFact

    partitions = [one async for one in admin.list_partitions()]
    replicated = {one.topic for one in partitions if len(one.replicas) > 1}
    needed = {one.topic: 1 for one in partitions if one.topic not in replicated}
    needed |= await min_in_sync_of(admin, replicated)
    return tuple(
        PartitionFact(
            one.topic,
            one.partition,
            one.leader_id,
            one.replicas,
            one.in_sync_replicas,
            min(needed[one.topic], len(one.replicas) - len(one.adding_replicas))
            if one.topic in needed
            else None,
            one.adding_replicas,
        )
        for one in partitions
    )
