"""Looks up what a command would delete, as tables for the confirmation prompt.

Things that do not exist are left out: the command itself reports them."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from odradek.client.cli.arguments.resolving import offset_bounds
from odradek.client.cli.connecting.target import target_of
from odradek.client.cli.output.rendering import Table

if TYPE_CHECKING:
    from odradek.client.admin import Admin
    from odradek.client.records import TopicPartition

#: How long to wait for the records whose timestamps the preview shows.
_READ_S: Final = 5.0


async def topics_lost(admin: Admin, names: Iterable[str]) -> Table:
    """List topics with their number of records, which is None if a leader does not answer."""
    from odradek.client.errors import OdradekError, UnknownTopicError
    from odradek.client.records import TopicPartition

    rows: list[dict[str, Any]] = []
    for name in names:
        with suppress(UnknownTopicError):
            partitions = [one async for one in admin.list_partitions(name)]
            records: int | None = None
            if all(one.leader_id >= 0 for one in partitions):
                with suppress(OdradekError):
                    start, end = await offset_bounds(
                        admin, [TopicPartition(name, one.partition) for one in partitions]
                    )
                    records = sum(end.values()) - sum(start.values())
            rows.append({"topic": name, "partitions": len(partitions), "records": records})
    return Table(rows, ("topic", "partitions", "records"))


async def records_lost(
    options: argparse.Namespace, admin: Admin, before: Mapping[TopicPartition, int]
) -> Table:
    """List the records that `trim-prefix` would delete. Offsets after the end, which it refuses, are left out."""
    from odradek.client.cli.arguments.times import format_time_ms

    start, end = await offset_bounds(admin, list(before))
    lost = {tp: offset for tp, offset in before.items() if start[tp] < offset <= end[tp]}
    oldest = await _times(options, {tp: start[tp] for tp in lost}, lost)
    newest = await _times(options, {tp: offset - 1 for tp, offset in lost.items()}, lost)
    rows = [
        {
            "partition": f"{tp.topic}/{tp.partition}",
            "from": start[tp],
            "to": offset - 1,
            "records": offset - start[tp],
            "oldest": format_time_ms(oldest[tp]) if tp in oldest else None,
            "newest": format_time_ms(newest[tp]) if tp in newest else None,
        }
        for tp, offset in sorted(lost.items())
    ]
    return Table(rows, ("partition", "from", "to", "records", "oldest", "newest"))


async def _times(
    options: argparse.Namespace, offsets: Mapping[TopicPartition, int], before: Mapping[TopicPartition, int]
) -> dict[TopicPartition, int]:
    """Read the timestamp of each partition's first record in the offset range from `offsets` up to `before`.

    Records that cannot be read have no time: `trim-prefix` is the way past a damaged or lost range."""
    from odradek.client.consumer import Consumer
    from odradek.client.errors import OdradekError
    from odradek.client.records import Position

    if not offsets:
        return {}
    servers, client_id, security = target_of(options)
    found: dict[TopicPartition, int] = {}
    left = set(offsets)
    async with Consumer(
        servers,
        client_id=client_id,
        security=security,
        partitions={tp: Position.at(offset) for tp, offset in offsets.items()},
    ) as consumer:
        with suppress(TimeoutError, OdradekError):
            async with asyncio.timeout(_READ_S):
                while left:
                    for record in await consumer.poll():
                        tp = record.topic_partition
                        if tp in left:
                            left.remove(tp)
                            consumer.pause(tp)
                            if record.offset < before[tp] and record.timestamp_ms >= 0:
                                found[tp] = record.timestamp_ms
                    # The range may hold only transaction markers.
                    left -= {tp for tp in left & consumer.assignment if consumer.position(tp) >= before[tp]}
    return found


async def groups_lost(admin: Admin, group_ids: Iterable[str]) -> Table:
    """List groups with their state, and their numbers of members and committed offsets."""
    from odradek.client.errors import UnknownGroupError

    rows: list[dict[str, Any]] = []
    for group_id in group_ids:
        with suppress(UnknownGroupError):
            group = await admin.get_group(group_id)
            offsets = [one async for one in admin.list_group_offsets(group_id)]
            lost = (
                "none, but it loses its progress as a share group" if group.type == "share" else len(offsets)
            )
            rows.append(
                {
                    "group": group_id,
                    "state": group.state,
                    "members": len(group.members),
                    "committed_offsets": lost,
                }
            )
    return Table(rows, ("group", "state", "members", "committed_offsets"))


async def offsets_lost(admin: Admin, group_id: str, partitions: Sequence[TopicPartition]) -> Table:
    """List the committed offsets that a consumer group would lose in these partitions, with its lag."""
    rows = [
        {"partition": f"{one.topic}/{one.partition}", "committed_offset": one.offset, "lag": one.lag}
        async for one in admin.list_group_offsets(group_id)
        if (one.topic, one.partition) in partitions
    ]
    return Table(rows, ("partition", "committed_offset", "lag"))


async def leaderless(admin: Admin, partitions: Sequence[TopicPartition]) -> Table:
    """List the leaderless ones among `partitions` (or all), which may lose records in an unclean election."""
    rows = [
        {
            "partition": f"{one.topic}/{one.partition}",
            "replicas": list(one.replicas),
            "in_sync_replicas": list(one.in_sync_replicas),
        }
        async for one in admin.list_partitions(only_unhealthy=True)
        if one.leader_id < 0 and (not partitions or (one.topic, one.partition) in partitions)
    ]
    return Table(rows, ("partition", "replicas", "in_sync_replicas:LAST IN SYNC"))
