"""Looks up the replicas and min.insync.replicas of partitions, for `odradek cluster` and `odradek doctor`."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable
from typing import Final, TypeVar

from odradek.client.admin import Admin
from odradek.client.descriptions import ConfigResource, Topic
from odradek.client.doctor.facts import PartitionFact
from odradek.client.errors import AccessDeniedError, UnknownTopicError
from odradek.common.slices import Steps, release, run

T = TypeVar("T")

_TOPICS_AT_ONCE: Final = 16
_ITEMS_A_TURN: Final = 50


async def min_in_sync_of(admin: Admin, topics: Iterable[str]) -> dict[str, int]:
    """Look up min.insync.replicas by topic. Topics that ACLs hide are omitted, and a deleted topic gets 1."""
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


async def partition_facts(admin: Admin) -> tuple[tuple[PartitionFact, ...], list[Topic]]:
    """Look up all partitions, and all topics with their configs.

    As on the nodes, min.insync.replicas is capped at the replicas before any move."""
    partitions = await all_of(admin.list_partitions())
    topics = await all_of(admin.list_topics(include_configs=True))
    needed = {one.name: one.min_in_sync_replicas for one in topics}
    found = []

    def convert() -> Steps[None]:
        for one in partitions:
            least = needed.get(one.topic, 1) if len(one.replicas) > 1 else 1
            capped = None if least < 0 else min(least, len(one.replicas) - len(one.adding_replicas))
            found.append(
                PartitionFact(
                    one.topic, one.partition, one.leader_id, one.replicas, one.in_sync_replicas, capped,
                    one.adding_replicas,
                )
            )  # fmt: skip
            yield
        yield from release(partitions)

    await run(convert())
    return tuple(found), topics


async def all_of(items: AsyncIterator[T]) -> list[T]:
    """Collect one of the admin client's lists. The event loop, which may be a node's, gets turns within a page too."""
    found = []
    async for item in items:
        found.append(item)
        if len(found) % _ITEMS_A_TURN == 0:
            await asyncio.sleep(0)
    return found
