"""Takes the snapshot for a backup while the cluster serves: metadata, groups, and the offsets up to which to copy.

The parts are on different nodes, and are read in an order that makes them fit together:

1. The log start offsets, so that no record is missing which a group has yet to read.
2. The transactions that are decided, once their markers are written.
3. The groups. Their offsets show the transactions of step 2, and maybe later ones, which count too.
4. When these have their markers as well: the metadata, and the high watermarks. So the logs have all that the groups
   have read, and all of each transaction that counts.
5. The producers that have begun since step 2. None of their other transactions counts.

A topic that is left out as offline gets no markers. A decided transaction counts without them, as it does for the
consumers of its other topics.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import NamedTuple

from odradek.common.slices import Steps, collect, run
from odradek.node.calls.call import CallError, ClientCall, check
from odradek.node.calls.leader_offsets import Listed, list_offsets, look_up
from odradek.node.metadata.image import NO_LEADER, MetadataImage
from odradek.proto.kafka.messages.between_nodes import (
    ExportShardRequest,
    ExportShardResponse,
    ShardExport,
)
from odradek.proto.kafka.timestamps import EARLIEST, LATEST
from odradek.proto.schemas import SCHEMAS_TOPIC


class SnapshotParts(NamedTuple):
    """What the steps have read, in their order. `before` is the metadata that `starts` belongs to."""

    before: MetadataImage
    starts: Listed
    decided: list[ExportShardResponse]
    groups: list[ExportShardResponse]
    image: MetadataImage
    time_ms: int
    ends: Listed
    producers: list[ExportShardResponse]
    offline: set[str]
    """The topics that are left out."""


async def read_parts(own: ClientCall, *, allow_offline: bool) -> SnapshotParts:
    """Read the cluster by a call that has the node's own permissions. Raises CallError."""
    offline: set[str] = set()

    async def offsets(image: MetadataImage, timestamp: int) -> Listed:
        if allow_offline:
            offline.update(await run(_leaderless(image)))
        keys = await run(_partitions(image, offline))
        try:
            return await list_offsets(own, keys, timestamp, include_ids=True)
        except CallError:
            if not allow_offline:
                raise
        found = await look_up(own, ((key, timestamp) for key in keys), include_ids=True)
        offline.update(name for (name, _), one in found.items() if one.error_code)
        return found

    await own.ports.current()
    before = own.ports.image()
    starts = await offsets(before, EARLIEST)
    decided = await _export(own, ShardExport.TRANSACTIONS, offline)
    groups = await _export(own, ShardExport.GROUPS)
    await _export(own, ShardExport.TRANSACTIONS, offline)
    await own.ports.current()
    image = own.ports.image()
    time_ms = own.ports.wall_ms()
    ends = await offsets(image, LATEST)
    if image.has_schemas and SCHEMAS_TOPIC not in offline:  # last, so that no record lacks its schema
        ends = {**ends, **await list_offsets(own, [(SCHEMAS_TOPIC, 0)], LATEST, include_ids=True)}
    producers = await _export(own, ShardExport.PRODUCERS)
    await own.ports.current()  # for the ids of producers that have begun meanwhile
    if own.ports.image().has_schemas and not image.has_schemas:
        return await read_parts(own, allow_offline=allow_offline)
    return SnapshotParts(before, starts, decided, groups, image, time_ms, ends, producers, offline)


def _leaderless(image: MetadataImage) -> Steps[set[str]]:
    names = set()
    for topic in image.topics_by_name.values():
        for partition in topic.partitions:
            if partition.leader == NO_LEADER:
                names.add(topic.name)
            yield
    return names


def _partitions(image: MetadataImage, offline: set[str]) -> Steps[list[tuple[str, int]]]:
    topics = (topic for topic in image.topics_by_name.values() if topic.name not in offline)
    return collect((topic.name, index) for topic in topics for index in range(len(topic.partitions)))


async def _export(
    own: ClientCall, part: ShardExport, offline: Iterable[str] = ()
) -> list[ExportShardResponse]:
    shards = range(own.ports.coordinators.shard_count)
    responses = await asyncio.gather(
        *(
            own.send(ExportShardRequest(shard=shard, part=part, offline_topics=sorted(offline)))
            for shard in shards
        )
    )
    for response in responses:
        check(response.error_code, response.error_message)
    return responses
