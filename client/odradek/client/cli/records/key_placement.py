"""Finds out where a topic has its keys, because Kafka's clients do not agree on the partition of a key."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

from odradek.client.cli.main import complain, target_of
from odradek.client.cli.records.partitioners import PARTITIONERS
from odradek.client.connection import ClusterConnection, rpc_of
from odradek.client.errors import OdradekError, from_proto
from odradek.proto.kafka.partitioner import partition_for
from odradek.v1.record_service_pb2 import ReadRecordsRequest, RecordFilter

SEARCH_S: Final = 10
_SAMPLE_S: Final = 2
_SAMPLE_RECORDS: Final = 50
_SAMPLE_KEY_BYTES: Final = 1024


async def tombstone_partitions(options: argparse.Namespace, key: bytes, count: int) -> list[int]:
    """Return those of the topic's `count` partitions in which a tombstone deletes the key.

    That includes the partition of the key's hash if the search finds nothing, or does not end."""
    by_hash, found, token = partition_for(key, count), set[int](), ""
    try:
        async with _reading(options, SEARCH_S) as read:
            while rest := [one for one in range(count) if one not in found]:
                page = await read(
                    partitions=rest, filter=RecordFilter(key=key), max_field_bytes=1, page_token=token
                )
                found.update(one.partition for one in page.records)
                token = "" if page.records else page.next_page_token  # a token is for one set of partitions
                if not page.remaining_offsets:
                    if page.unread:
                        raise from_proto(page.unread[0].error)
                    break
    except (OdradekError, TimeoutError) as error:
        found.add(by_hash)
        complain(
            f"could not search all partitions for the key ({str(error) or f'not done after {SEARCH_S} s'}), so it is"
            f" deleted only in partition {_listed(found)}: if another client has placed it, give -p or --partitioner"
        )
    else:
        if found - {by_hash}:
            complain(f"the tombstone goes to partition {_listed(found)}, where the key is")
    return sorted(found) or [by_hash]


async def warn_of_other_partitioner(options: argparse.Namespace, count: int) -> None:
    """Warn if one of the topic's newest keys is not where this command would put it."""
    placed: list[tuple[bytes, int]] = []
    with suppress(OdradekError, TimeoutError):  # a producer need not be allowed to read
        async with _reading(options, _SAMPLE_S) as read:
            page = await read(limit=_SAMPLE_RECORDS, max_field_bytes=_SAMPLE_KEY_BYTES)
        placed = [
            (one.record.key, one.partition) for one in page.records if 0 < one.key_bytes <= _SAMPLE_KEY_BYTES
        ]
    fitting = [
        name for name, choose in PARTITIONERS.items() if all(choose(key, count) == at for key, at in placed)
    ]
    if "murmur2" not in fitting:
        advice = (
            f"--partitioner {' or '.join(fitting)} fits the newest keys"
            if fitting
            else "give -p or --partitioner"
        )
        complain(
            f"topic {options.topic} has keys in other partitions than murmur2 chooses, so these records may not"
            f" follow, replace or delete the earlier ones of their keys: {advice}"
        )


@asynccontextmanager
async def _reading(
    options: argparse.Namespace, seconds: float
) -> AsyncIterator[Callable[..., Awaitable[Any]]]:
    """Give a function that reads a page of the topic, newest first. Raises TimeoutError after `seconds`."""
    servers, client_id, security = target_of(options)
    connection = ClusterConnection(servers, client_id=client_id, security=security)
    try:
        async with asyncio.timeout(seconds):
            yield lambda **fields: connection.call(
                rpc_of(ReadRecordsRequest), ReadRecordsRequest(topic=options.topic, backward=True, **fields)
            )
    finally:
        await connection.close()


def _listed(partitions: set[int]) -> str:
    return ", ".join(map(str, sorted(partitions)))
