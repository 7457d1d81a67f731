"""Creates, grows, configures and trims the topics that are being filled. Its functions raise OdradekError."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from odradek.client.errors import TopicExistsError
from odradek.client.filling.calls import Calls
from odradek.client.filling.restore_id import RESTORE_ID, RestoreId
from odradek.client.filling.settings import TOPIC
from odradek.v1.backup_service_pb2 import ReserveProducerIdsRequest, RestoreSettingsRequest
from odradek.v1.cluster_service_pb2 import GetClusterRequest
from odradek.v1.topic_service_pb2 import CreatePartitionsRequest, CreateTopicRequest, DeleteRecordsRequest

_PARTITIONS_AT_ONCE: Final = 10_000


async def host_count(calls: Calls) -> int:
    """Count the machines with brokers, also those that are down."""
    brokers = (await calls.send(GetClusterRequest())).nodes
    return len({min([one.node_id, *one.same_host_ids]) for one in brokers})


async def reserve_producer_ids(calls: Calls, count: int) -> int:
    """Set aside ids for the source's producers, and return the first."""
    reserved = await calls.send(ReserveProducerIdsRequest(count=count))
    return int(reserved.first_producer_id)


async def validate_topic(calls: Calls, wanted: CreateTopicRequest) -> None:
    """Raise the error with which the cluster would refuse to create a topic."""
    request = _first_step(wanted)
    request.validate_only = True
    await calls.send(request)


async def create_topic(calls: Calls, wanted: CreateTopicRequest, count: int) -> None:
    """Create or grow a topic that has `count` partitions so far. The caller must check its restore id afterwards."""
    if not count:
        request = _first_step(wanted)
        count = request.partition_count
        with suppress(TopicExistsError):  # by an attempt without an answer
            await calls.send(request)
    while count < wanted.partition_count:
        count = min(count + _PARTITIONS_AT_ONCE, wanted.partition_count)
        restore_id = wanted.configs.get(RESTORE_ID, "")
        await calls.send(
            CreatePartitionsRequest(topic=wanted.name, partition_count=count, restore_id=restore_id)
        )


def _first_step(wanted: CreateTopicRequest) -> CreateTopicRequest:
    request = CreateTopicRequest()
    request.CopyFrom(wanted)
    request.partition_count = min(wanted.partition_count, _PARTITIONS_AT_ONCE)
    return request


async def set_topics(
    calls: Calls, settings: Mapping[str, Mapping[str, str]], *, keep_others: bool = False
) -> None:
    """Give each named topic these settings, in one change. It loses all others, unless `keep_others` is set."""
    request = RestoreSettingsRequest(keep_others=keep_others)
    for name, values in settings.items():
        request.resources.add(resource_type=TOPIC, name=name, values=values)
    if request.resources:
        await calls.send(request)


async def trim(
    calls: Calls, start_offsets: Mapping[tuple[str, int], int], restore_id: RestoreId | None = None
) -> None:
    """Raise the log start offsets of partitions, given by topic and index, but only while they have `restore_id`."""
    request = DeleteRecordsRequest(restore_id=str(restore_id or ""))
    for (topic, index), offset in start_offsets.items():
        request.before.add(topic=topic, partition=index, offset=offset)
    if request.before:
        await calls.send(request)
