"""The operator of the share workload, who reads counts, offsets and dead letters, and redrives. Calls raise OSError."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from odradek.jepsen.checkers.share.records import EXHAUSTED, EXPIRED, REJECTED
from odradek.jepsen.workloads.share.client import ShareClient, require
from odradek.jepsen.workloads.share.plan import BRIEF, Plan, letter_topic
from odradek.jepsen.workloads.share.publisher import id_of
from odradek.jepsen.workloads.spec import split_key
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.messages.between_nodes import (
    ManageSharePartitionRequest,
    ManageSharePartitionResponse,
    ShareAction,
    ShareCounts,
)
from odradek.proto.kafka.messages.fetch import FetchRequest, FetchResponse
from odradek.proto.kafka.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from odradek.proto.kafka.messages.share import DescribeShareGroupOffsetsRequest as Describe
from odradek.proto.kafka.messages.share import DescribeShareGroupOffsetsResponse
from odradek.proto.kafka.record_batch import Record, iter_headers, iter_records

LATEST, EARLIEST = -1, -2
_REASONS: Final = {
    "Offset rejected by client.": REJECTED,
    "Offset delivery count exceeded the threshold.": EXHAUSTED,
    "Offset expired.": EXPIRED,
    "Message expired (ttl).": EXPIRED,
}


async def administer(client: ShareClient, plan: Plan, is_stopping: Callable[[], bool]) -> None:
    """Watch retention, and redrive now and then. Counts are asked for only because that can load a share partition."""
    random = client.random
    while not is_stopping():
        group, key = random.choice(list(plan.groups)), random.choice(plan.keys)
        try:
            await note_log_start(client, f"{BRIEF}/0")
            if plan.groups[group].has_dead_letters and random.random() < 0.3:
                await redrive(client, group, key)
            elif random.random() < 0.2:
                await counts(client, group, key)
        except OSError:
            client.forget()
        await client.pause(0.1, 0.5)


async def offset_at(client: ShareClient, key: str, timestamp: int, *, read_committed: bool = False) -> int:
    topic, index = split_key(key)
    partition = ListOffsetsRequest.ListOffsetsPartition(partition_index=index, timestamp=timestamp)
    topics = [ListOffsetsRequest.ListOffsetsTopic(name=topic, partitions=[partition])]
    request = ListOffsetsRequest(replica_id=-1, isolation_level=int(read_committed), topics=topics)
    response = await client.ask(await client.leader(key), request, 5, ListOffsetsResponse)
    found = response.topics[0].partitions[0]
    require(found.error_code, response)
    return found.offset


async def note_log_start(client: ShareClient, key: str) -> None:
    asked = client.link.invoke("share-log-start", None)
    client.link.complete(asked, "ok", {key: await offset_at(client, key, EARLIEST)})


async def redrive(client: ShareClient, group: str, key: str) -> int:
    """Redrive the dead letters of a share partition, and return how many remain."""
    (topic, index), address = split_key(key), client.link.among_brokers(await client.leader(key))
    request = ManageSharePartitionRequest(
        group_id=group,
        topic=topic,
        topic_id=client.topic_ids[topic],
        partition=index,
        action=ShareAction.REDRIVE,
    )
    await client.link.connect(address, "")
    asked = client.link.invoke("share-redrive", {"group": group, "key": key})
    response = await client.ask(address, request, 0, ManageSharePartitionResponse)
    if response.error_code in (E.GROUP_ID_NOT_FOUND, E.CLUSTER_AUTHORIZATION_FAILED):
        raise ConnectionError(
            "the group does not exist yet, or the node has another listener for brokers now"
        )
    require(response.error_code, response)
    client.link.complete(asked, "ok", {**asked.value, "count": response.changed})
    return response.remaining


async def counts(client: ShareClient, group: str, key: str) -> dict[str, Any]:
    """Return the fields of `ShareCounts`, with the start offset and the lag that Kafka's clients are told."""
    topic, index = split_key(key)
    topics = [Describe.DescribeShareGroupOffsetsRequestTopic(topic_name=topic, partitions=[index])]
    groups = [Describe.DescribeShareGroupOffsetsRequestGroup(group_id=group, topics=topics)]
    request = Describe(groups=groups, include_counts=True)
    response = await client.ask(
        await client.coordinator(group), request, 1, DescribeShareGroupOffsetsResponse
    )
    require(response.groups[0].error_code, response)
    found = response.groups[0].topics[0].partitions[0]
    require(found.error_code, response)
    if not found.counts:
        raise ConnectionError(f"no counts of {key}: {found}")
    told = decode(ShareCounts, 0, found.counts, 0)
    fields = {field.name: getattr(told, field.name) for field in told.FIELDS}
    return {"group": group, "key": key, **fields, "start_offset": found.start_offset, "lag": found.lag}


async def note_letters(client: ShareClient, group: str) -> None:
    topic, records = letter_topic(group), list[Record]()
    end = await offset_at(client, f"{topic}/0", LATEST)
    while len(records) < end:
        partition = FetchRequest.FetchPartition(fetch_offset=len(records), partition_max_bytes=1 << 20)
        topics = [FetchRequest.FetchTopic(topic=topic, partitions=[partition])]
        request = FetchRequest(max_wait_ms=100, min_bytes=1, topics=topics)
        response = await client.ask(await client.leader(f"{topic}/0"), request, 12, FetchResponse)
        found = response.responses[0].partitions[0]
        require(found.error_code, response)
        data = bytes(found.records or b"")
        records += [record for at, _ in iter_headers(data) for record in iter_records(data, at)]
    told = {"group": group, "letters": [_letter(record) for record in records]}
    client.link.complete(client.link.invoke("share-letters", None), "ok", told)


def _letter(record: Record) -> list[Any]:
    said = {name.removeprefix("__dlq.errors."): (value or b"") for name, value in record.headers}
    key, message = f"{said['topic'].decode()}/{int(said['partition'])}", said["message"].decode()
    return [
        key,
        int(said["offset"]),
        _REASONS.get(message, message),
        int(said["delivery.count"]),
        id_of(record),
    ]
