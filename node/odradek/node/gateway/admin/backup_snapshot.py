"""Takes the snapshot for a backup while the cluster serves: metadata, groups, and the offsets up to which to copy.

The parts are on different nodes, and are read in an order that makes them fit together:

1. The log start offsets, so that no record is missing which a group has yet to read.
2. The transactions that are decided, once their markers are written.
3. The groups. Their offsets show the transactions of step 2, and maybe later ones, which count too.
4. When these have their markers as well: the metadata, and the high watermarks. So the logs have all that the groups
   have read, and all of each transaction that counts.
5. The producers that have begun since step 2. None of their other transactions counts.
"""

from __future__ import annotations

import asyncio
from typing import NamedTuple

from odradek.common.slices import Steps, collect, run
from odradek.node.gateway.admin.leader_offsets import Listed, list_offsets
from odradek.node.gateway.call import ClientCall, check
from odradek.node.gateway.consume.subscription import EARLIEST, LATEST
from odradek.node.metadata.image import MetadataImage
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    ExportShardRequest,
    ExportShardResponse,
    ShardExport,
)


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


async def read_parts(own: ClientCall) -> SnapshotParts:
    """Read the cluster by a call that has the node's own permissions. Raises CallError."""
    await own.ports.current()
    before = own.ports.image()
    starts = await list_offsets(own, await run(_partitions(before)), EARLIEST)
    decided = await _export(own, ShardExport.TRANSACTIONS)
    groups = await _export(own, ShardExport.GROUPS)
    await _export(own, ShardExport.TRANSACTIONS)
    await own.ports.current()
    image = own.ports.image()
    time_ms = own.ports.wall_ms()
    ends = await list_offsets(own, await run(_partitions(image)), LATEST)
    producers = await _export(own, ShardExport.PRODUCERS)
    await own.ports.current()  # for the ids of producers that have begun meanwhile
    return SnapshotParts(before, starts, decided, groups, image, time_ms, ends, producers)


def _partitions(image: MetadataImage) -> Steps[list[tuple[str, int]]]:
    topics = image.topics_by_name.values()
    return collect((topic.name, index) for topic in topics for index in range(len(topic.partitions)))


async def _export(own: ClientCall, part: ShardExport) -> list[ExportShardResponse]:
    shards = range(own.ports.coordinators.shard_count)
    responses = await asyncio.gather(
        *(own.send(ExportShardRequest(shard=shard, part=part)) for shard in shards)
    )
    for response in responses:
        # A node closes the connection at an unknown API.
        if response.error_code == ErrorCode.REQUEST_TIMED_OUT:
            response.error_message = "a coordinator does not answer: do all nodes run release 0.3.0 or later?"
        check(response.error_code, response.error_message)
    return responses
