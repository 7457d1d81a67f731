"""Finds the partitions that have a key, for its tombstone. Kafka's clients do not agree on the partition of a key."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import AsyncIterator
from typing import Final

from odradek.client.cli import exits
from odradek.client.cli.connecting.target import target_of
from odradek.client.cli.output.printing import complain
from odradek.client.cli.records.partitioners import PARTITIONERS
from odradek.client.connection.cluster import ClusterConnection
from odradek.client.connection.rpc import rpc_of
from odradek.client.errors import AccessDeniedError, OdradekError, from_proto
from odradek.proto.kafka.partitioner import partition_for
from odradek.v1.record_pb2 import ISOLATION_LEVEL_READ_UNCOMMITTED
from odradek.v1.record_service_pb2 import ReadRecordsRequest, RecordFilter

SEARCH_S: Final = 10


async def tombstone_partitions(options: argparse.Namespace, key: bytes, count: int) -> tuple[list[int], int]:
    """Return those of the topic's `count` partitions in which a tombstone deletes the key, and the exit code.

    They include murmur2's partition if the search finds nothing, or ends before it has read that one."""
    if count == 1:
        return [0], exits.OK
    default, found, unsearched = {partition_for(key, count)}, set[int](), set(range(count))
    # Where clients put the key comes first, because the time does not suffice for all of a large topic.
    likely = {choose(key, count) for choose in PARTITIONERS.values()}
    servers, client_id, security = target_of(options)
    connection = ClusterConnection(servers, client_id=client_id, security=security)
    code = exits.OK
    try:
        async with asyncio.timeout(SEARCH_S):
            for some in likely, unsearched - likely:
                async for partition in _having(connection, options.topic, key, some):
                    found.add(partition)
                unsearched -= some
    except (OdradekError, TimeoutError) as error:
        # Without the right to read, the hash decides, as in any producer.
        if not found and not isinstance(error, AccessDeniedError):
            code = exits.PARTLY
        found = found | (default & unsearched) or default
        complain(
            f"could not search all partitions for the key ({str(error) or f'not done after {SEARCH_S} s'}), so it is"
            f" deleted only in partition {_listed(found)}: if another client has placed it, give -p or --partitioner"
        )
    else:
        if found - default:
            complain(f"the tombstone goes to partition {_listed(found)}, where the key is")
    finally:
        await connection.close()
    return sorted(found or default), code


async def _having(
    connection: ClusterConnection, topic: str, key: bytes, rest: set[int]
) -> AsyncIterator[int]:
    """Yield each partition of `rest` that has the key with a value. Raises OdradekError."""
    request = ReadRecordsRequest(topic=topic, backward=True, filter=RecordFilter(key=key), max_field_bytes=1)
    request.isolation_level = ISOLATION_LEVEL_READ_UNCOMMITTED  # an open transaction must not hide a key
    while rest:
        request.partitions[:] = rest
        page = await connection.call(rpc_of(ReadRecordsRequest), request)
        # A tombstone does not count, because an earlier attempt may have put it in the wrong partition.
        having = {one.partition for one in page.records if one.record.HasField("value")}
        for partition in having:
            rest = rest - {partition}
            yield partition
        request.page_token = "" if having else page.next_page_token  # it is for one set of partitions
        if not page.remaining_offsets:
            if page.unread:
                raise from_proto(page.unread[0].error)
            return


def _listed(partitions: set[int]) -> str:
    return ", ".join(map(str, sorted(partitions)))
