"""Resolves the topics, partitions and positions in a command's arguments to partitions and offsets in the cluster."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from odradek.client.cli.arguments.positions import OffsetSpec, offset_between
from odradek.client.cli.exits import NOT_FOUND, CommandError

if TYPE_CHECKING:
    from odradek.client.admin import Admin
    from odradek.client.records import Position, TopicPartition


async def partitions_of(
    admin: Admin, topic: str, numbers: Iterable[int] | None = None
) -> list[TopicPartition]:
    """Return all partitions of a topic, or those in `numbers`. Raises CommandError for one that does not exist."""
    from odradek.client.records import TopicPartition

    count = (await admin.get_topic(topic)).partition_count
    wanted = list(range(count)) if numbers is None else list(numbers)
    for number in wanted:
        if number >= count:
            raise CommandError(f"topic {topic} has no partition {number}: it has 0 to {count - 1}", NOT_FOUND)
    return [TopicPartition(topic, number) for number in wanted]


async def offset_bounds(
    admin: Admin, partitions: list[TopicPartition]
) -> tuple[dict[TopicPartition, int], dict[TopicPartition, int]]:
    """Look up the log start offsets and the end offsets of partitions."""
    from odradek.client.records import Position

    start = await admin.list_offsets(dict.fromkeys(partitions, Position.earliest()))
    return start, await admin.list_offsets(dict.fromkeys(partitions, Position.latest()))


def position_of(spec: OffsetSpec) -> Position:
    """Convert a parsed --offset argument to a `Position`. It must not be a distance such as +10 or -10."""
    from odradek.client.records import Position

    assert not spec.is_relative, spec
    if spec.kind == "offset":
        return Position.at(spec.value)
    if spec.kind == "timestamp":
        return Position.at_time(spec.value)
    return Position.earliest() if spec.kind == "start" else Position.latest()


async def positions_of(
    admin: Admin, specs: Mapping[TopicPartition, OffsetSpec]
) -> dict[TopicPartition, Position]:
    """Convert parsed --offset arguments to positions. Only distances such as -10 need a look-up in the cluster."""
    from odradek.client.records import Position

    far = {tp: spec for tp, spec in specs.items() if spec.is_relative}
    start, end = await offset_bounds(admin, list(far)) if far else ({}, {})
    return {
        tp: Position.at(offset_between(spec, start[tp], end[tp])) if tp in far else position_of(spec)
        for tp, spec in specs.items()
    }


async def resolve_offsets(
    admin: Admin, specs: Mapping[TopicPartition, OffsetSpec]
) -> dict[TopicPartition, int]:
    """Resolve parsed --offset arguments to offsets. A time after the newest record gives the end offset."""
    from odradek.client.records import Position

    positions = await positions_of(admin, specs)
    offsets = {tp: one.value for tp, one in positions.items() if one.kind == "offset"}
    asked = {tp: one for tp, one in positions.items() if tp not in offsets}
    offsets |= await admin.list_offsets(asked) if asked else {}
    newest = [tp for tp, offset in offsets.items() if offset < 0]
    if newest:
        offsets |= await admin.list_offsets(dict.fromkeys(newest, Position.latest()))
    return offsets
