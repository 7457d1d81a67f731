"""Reads all records of a topic inside the test broker, without a client and without faults.

The partitions are read one after another, each from its start to its current end. Batches are decompressed, and
transaction markers are left out.
"""

from __future__ import annotations

import asyncio
from typing import Final, Protocol

from odradek.client.errors import OdradekError, UnknownTopicError, from_reason
from odradek.client.records import ConsumerRecord
from odradek.node.gateway.consume.reading import marked_batches
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchRequest, FetchResponse
from odradek.proto.kafka.messages.list_offsets import ListOffsetsRequest
from odradek.proto.kafka.messages.metadata import MetadataRequest
from odradek.proto.kafka.record_batch import check_crc, iter_records
from odradek.proto.kafka.schema import Request, ResponseT
from odradek.proto.kafka.timestamps import EARLIEST, LATEST

_FETCH_BYTES: Final = 8 * 1024 * 1024
_PAUSE_S: Final = 0.01


class Ask(Protocol):
    """Sends a Kafka request of a given version to the node, and returns the response."""

    async def __call__(self, request: Request[ResponseT], version: int) -> ResponseT: ...


async def stored_records(ask: Ask, topic: str, *, committed: bool) -> list[ConsumerRecord]:
    """Return all records of a topic, or those that a read_committed consumer gets. Raises UnknownTopicError."""
    request = MetadataRequest(allow_auto_topic_creation=False)
    request.topics = [request.MetadataRequestTopic(name=topic)]
    (found,) = (await ask(request, 12)).topics
    _check(found.error_code, topic)
    partitions = sorted(one.partition_index for one in found.partitions)
    records: list[ConsumerRecord] = []
    for partition in partitions:
        position = await _offset(ask, topic, partition, EARLIEST)
        end = await _offset(ask, topic, partition, LATEST)
        while position < end:
            fetched = await _fetch(ask, topic, partition, position, committed)
            batches = bytes(fetched.records or b"")
            aborted = [(one.first_offset, one.producer_id) for one in fetched.aborted_transactions or ()]
            for at, header, is_hidden in marked_batches(batches, aborted):
                check_crc(batches, at, header)
                records += [
                    ConsumerRecord(topic, partition, *one[:4], tuple(one.headers))
                    for one in (() if is_hidden else iter_records(batches, at))
                    if one.offset >= position
                ]
                position = max(position, header.last_offset + 1)
            readable_end = fetched.last_stable_offset if committed else fetched.high_watermark
            if not batches and position >= readable_end:  # below it, tiered storage is only slow
                break
    return records


async def awaited_records(
    ask: Ask, topic: str, n: int, timeout_ms: int, *, committed: bool
) -> list[ConsumerRecord]:
    """Wait until a topic exists and has at least `n` records, and return all of them. Raises TimeoutError."""
    loop = asyncio.get_running_loop()
    deadline_s = loop.time() + timeout_ms / 1000
    while True:
        begun_s = loop.time()
        try:
            records = await stored_records(ask, topic, committed=committed)
            if len(records) >= n:
                return records
            found = f"it has {len(records)}"
        except OdradekError as error:
            if not error.is_retriable:
                raise
            found = "it does not exist" if isinstance(error, UnknownTopicError) else str(error)
        if begun_s >= deadline_s:
            raise TimeoutError(f"expected {n} records in topic '{topic}' within {timeout_ms} ms, but {found}")
        # Pause longer after a slow read, so that polling a large topic does not starve the producer.
        await asyncio.sleep(_PAUSE_S + 2 * (loop.time() - begun_s))


async def _offset(ask: Ask, topic: str, partition: int, which: int) -> int:
    request = ListOffsetsRequest(replica_id=-1)
    part = request.ListOffsetsPartition(partition_index=partition, timestamp=which)
    request.topics = [request.ListOffsetsTopic(name=topic, partitions=[part])]
    answer = (await ask(request, 6)).topics[0].partitions[0]
    _check(answer.error_code, topic)
    return answer.offset


async def _fetch(
    ask: Ask, topic: str, partition: int, position: int, committed: bool
) -> FetchResponse.PartitionData:
    request = FetchRequest(max_bytes=_FETCH_BYTES, isolation_level=int(committed))
    part = request.FetchPartition(
        partition=partition, fetch_offset=position, partition_max_bytes=_FETCH_BYTES
    )
    request.topics = [request.FetchTopic(topic=topic, partitions=[part])]
    answer = (await ask(request, 11)).responses[0].partitions[0]
    _check(answer.error_code, topic)
    return answer


def _check(code: int, topic: str) -> None:
    error = ErrorCode(code)
    if error is not ErrorCode.NONE:
        raise from_reason(error.name, f"topic '{topic}'")
