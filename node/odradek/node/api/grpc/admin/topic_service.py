"""Implements gRPC's TopicService: topics and their partitions. Descriptions come from this node's metadata image."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping

from odradek.common.slices import Steps, collect, in_order, release, run
from odradek.node.api.grpc.admin.partition_tiers import add_tiers
from odradek.node.api.grpc.arguments import distinct_partitions, non_empty, optional, pattern_of, required
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.paging import Paging
from odradek.node.api.grpc.refusal import check, invalid, refused
from odradek.node.calls import topic_creation
from odradek.node.calls.partition_requests import drained
from odradek.node.gateway.admin.topic_growth import check_growth
from odradek.node.metadata.image import (
    NO_LEADER,
    RESTORE_ID,
    MetadataImage,
    PartitionImage,
    ResourceType,
    TopicImage,
    default_min_insync,
    is_under_replicated,
)
from odradek.node.metadata.inherited_retention import chosen_configs
from odradek.node.metadata.topic_names import CONSUMER_OFFSETS
from odradek.node.queues.catalog.mistaken_names import namesake
from odradek.node.requests.api import Operation, Resource
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.topics import (
    CreatePartitionsRequest,
    DeleteRecordsRequest,
    DeleteTopicsRequest,
)
from odradek.v1 import topic_service_pb2 as pb
from odradek.v1.record_pb2 import TopicPartitionOffset


async def list_topics(call: GrpcCall, request: pb.ListTopicsRequest) -> pb.ListTopicsResponse:
    pattern = pattern_of(request.name_pattern, "name_pattern")
    paging = Paging("topics", [request.name_pattern], request.page_size, request.page_token)
    by_name = call.node.image.topics_by_name

    def is_wanted(name: str) -> bool:
        return (pattern is None or bool(pattern.fullmatch(name))) and is_allowed(
            call, Operation.DESCRIBE, name
        )

    page, token = await run(paging.take(by_name, lambda name: (name,), is_wanted))
    answer = pb.ListTopicsResponse(next_page_token=token)

    def describe() -> Steps[None]:
        for name in page:
            topic = _topic(by_name[name])
            if request.include_configs and is_allowed(call, Operation.DESCRIBE_CONFIGS, name):
                topic.configs.update(chosen_configs(call.node.image, name))
                given = call.node.log_config(name).min_insync_replicas
                topic.min_in_sync_replicas = given or default_min_insync(by_name[name].fewest_replicas())
            elif request.include_configs:
                topic.min_in_sync_replicas = -1
            answer.topics.append(topic)
            yield

    await run(describe())
    return answer


async def get_topic(call: GrpcCall, request: pb.GetTopicRequest) -> pb.GetTopicResponse:
    topic = _topic(_existing(call, "GetTopic", required(request.name, "name")))
    if is_allowed(call, Operation.DESCRIBE_CONFIGS, request.name):
        topic.configs.update(chosen_configs(call.node.image, request.name))
    return pb.GetTopicResponse(topic=topic)


async def list_partitions(call: GrpcCall, request: pb.ListPartitionsRequest) -> pb.ListPartitionsResponse:
    filters: list[str | int] = [request.topic, request.only_unhealthy]
    if request.only_tiered:  # the other tokens are also valid on nodes that do not know this field
        filters.append("tiered")
    paging = Paging("partitions", filters, request.page_size, request.page_token)
    image = call.node.image
    page, token = await run(_page_of_partitions(call, image, request, paging))
    alive = {broker.broker_id for broker in image.live_brokers}
    answer = pb.ListPartitionsResponse(next_page_token=token)

    def describe() -> Steps[None]:
        for name, index, partition_image in page:
            answer.partitions.add(
                topic=name,
                partition=index,
                leader_id=partition_image.leader,
                leader_epoch=partition_image.leader_epoch,
                replicas=partition_image.replicas,
                in_sync_replicas=partition_image.isr,
                offline_replicas=[node for node in partition_image.replicas if node not in alive],
                eligible_leader_replicas=partition_image.eligible_leader_replicas,
                adding_replicas=partition_image.adding_replicas,
                removing_replicas=partition_image.removing_replicas,
                under_replicated=is_under_replicated(partition_image),
            )
            yield

    await run(describe())
    if request.only_tiered:
        await add_tiers(call, image, answer.partitions)
    return answer


def _page_of_partitions(
    call: GrpcCall, image: MetadataImage, request: pb.ListPartitionsRequest, paging: Paging
) -> Steps[tuple[list[tuple[str, int, PartitionImage]], str]]:
    topics: Mapping[str, TopicImage] = image.topics_by_name
    if request.topic:
        topics = {request.topic: _existing(call, "ListPartitions", request.topic)}
    last_name, last_index = paging.after or ("", -1)
    page: list[tuple[str, int, PartitionImage]] = []
    for name in (yield from in_order(name for name in topics if name >= str(last_name))):
        is_wanted = not request.only_tiered or image.is_tiered(name)
        images = topics[name].partitions if is_wanted and is_allowed(call, Operation.DESCRIBE, name) else ()
        yield
        for index in range(int(last_index) + 1 if name == last_name else 0, len(images)):
            partition_image = images[index]
            if (
                not request.only_unhealthy
                or len(partition_image.isr) < len(partition_image.replicas)
                or partition_image.leader == NO_LEADER
            ):
                if len(page) == paging.size:
                    return page, paging.token(page[-1][:2])
                page.append((name, index, partition_image))
            yield
    return page, ""


async def create_topic(call: GrpcCall, request: pb.CreateTopicRequest) -> pb.CreateTopicResponse:
    spec = topic_creation.TopicSpec(
        name=request.name,
        partition_count=optional(request, "partition_count"),
        replication_factor=optional(request, "replication_factor"),
        configs=request.configs,
        assignments=(one.node_ids for one in request.assignments),
    )
    created = await topic_creation.create_topic(call, spec, validate_only=request.validate_only)
    topic = pb.Topic(
        name=request.name,
        topic_id=created.topic_id,
        partition_count=max(created.num_partitions, 0),
        replication_factor=max(created.replication_factor, 0),
        configs=request.configs,
    )
    return pb.CreateTopicResponse(topic=topic)


async def _check_restore_id(call: GrpcCall, method: str, names: Iterable[str], restore_id: str) -> None:
    """Refuse a late request for topics that have been opened or taken over since. Raises StatusError."""
    if not restore_id:
        return
    if refusal := call.node.access.refusal(call.context, method, Operation.ALTER, Resource.CLUSTER):
        raise refused(*refusal)
    distinct = set(await run(collect(names)))
    await call.node.current()
    for name in distinct:
        if call.node.image.topic(name) is None:
            raise refused(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no topic {name[:255]}")
        if call.node.image.config(ResourceType.TOPIC, name).get(RESTORE_ID) != restore_id:
            raise refused(
                ErrorCode.POLICY_VIOLATION, f"topic {name[:255]} is not being filled by this restore"
            )


async def delete_topic(call: GrpcCall, request: pb.DeleteTopicRequest) -> pb.DeleteTopicResponse:
    topic = DeleteTopicsRequest.DeleteTopicState(name=required(request.name, "name"))
    await _check_restore_id(call, "DeleteTopic", [request.name], request.restore_id)
    if request.restore_id:  # by its id, as a repetition must not meet a successor
        topic.topic_id = call.node.image.topics_by_name[request.name].topic_id
        topic.name = None
    (deleted,) = (
        await call.send(DeleteTopicsRequest(topics=[topic], timeout_ms=call.timeout_ms()))
    ).responses
    check(deleted.error_code, deleted.error_message, topic=request.name)
    return pb.DeleteTopicResponse()


async def create_partitions(
    call: GrpcCall, request: pb.CreatePartitionsRequest
) -> pb.CreatePartitionsResponse:
    name = required(request.topic, "topic")
    await _check_restore_id(call, "CreatePartitions", [name], request.restore_id)
    asked = CreatePartitionsRequest(timeout_ms=call.timeout_ms(), validate_only=request.validate_only)
    assignments = await run(
        collect(
            asked.CreatePartitionsAssignment(broker_ids=list(one.node_ids)) for one in request.assignments
        )
    )
    asked.topics = [
        asked.CreatePartitionsTopic(name=name, count=request.partition_count, assignments=assignments or None)
    ]
    if not request.restore_id:  # a restore repeats what has happened to its source
        await check_growth(call, asked.topics[0])
    (grown,) = (await call.send(asked)).results
    check(grown.error_code, grown.error_message, topic=name)
    return pb.CreatePartitionsResponse()


async def delete_records(call: GrpcCall, request: pb.DeleteRecordsRequest) -> pb.DeleteRecordsResponse:
    """Ask all partition leaders at once. The call fails with the first error, after all of them have answered."""
    non_empty(request.before, "before")
    await run(distinct_partitions(request.before, "before"))
    await _check_restore_id(call, "DeleteRecords", (one.topic for one in request.before), request.restore_id)
    answer = pb.DeleteRecordsResponse()
    by_leader: dict[int, list[TopicPartitionOffset]] = {}

    def divide() -> Steps[None]:
        for one in request.before:
            if one.offset < -1:
                raise invalid(f"offset {one.offset}: must be 0 or more, or -1 for all readable records")
            answer.log_start_offsets.append(one)
            yield
        for one in answer.log_start_offsets:
            by_leader.setdefault(_leader(call, one.topic, one.partition), []).append(one)
            yield

    await run(divide())
    parts = [_delete_at(call, leader, part) for leader, part in by_leader.items()]
    for failure in await asyncio.gather(*parts, return_exceptions=True):
        if failure is not None:
            raise failure
    return answer


async def _delete_at(call: GrpcCall, leader: int, part: list[TopicPartitionOffset]) -> None:
    """Delete records at one leader, and replace each offset of `part` by the new log start offset."""
    # The leader gives up before this node does, so that the client learns that it waited for replicas.
    asked = DeleteRecordsRequest(timeout_ms=call.timeout_ms() * 3 // 4)

    def add_partitions() -> Steps[None]:
        for one in part:
            partition = asked.DeleteRecordsPartition(partition_index=one.partition, offset=one.offset)
            asked.topics.append(asked.DeleteRecordsTopic(name=one.topic, partitions=[partition]))
            yield

    await run(add_partitions())
    response = await call.send_to(leader, asked, call.timeout_ms() / 1000)
    await run(release(asked.topics))
    results = (at for topic in drained(response.topics) for at in topic.partitions)

    def take_results() -> Steps[None]:
        for one, result in zip(drained(part), results, strict=True):
            name = f"partition {one.partition} of topic '{one.topic}'"
            sentences: dict[int, str] = {
                ErrorCode.OFFSET_OUT_OF_RANGE: f"offset {one.offset} is not in {name}",
                ErrorCode.POLICY_VIOLATION: f"{name} is compacted: its cleanup.policy does not include 'delete'",
                ErrorCode.REQUEST_TIMED_OUT: "not all replicas deleted the records in time",
            }
            error = result.error_code
            check(error, sentences.get(error), topic=one.topic, partition=str(one.partition))
            one.offset = result.low_watermark
            yield

    await run(take_results())


def _leader(call: GrpcCall, topic: str, index: int) -> int:
    call.require("DeleteRecords", Operation.DELETE, topic)
    partition_image = call.node.image.partition(topic, index)
    if partition_image is None:
        message = f"topic '{topic}' has no partition {index}"
        raise refused(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, message, topic=topic, partition=str(index))
    if partition_image.leader == NO_LEADER:
        message = f"partition {index} of topic '{topic}' has no leader at the moment"
        raise refused(ErrorCode.LEADER_NOT_AVAILABLE, message, topic=topic, partition=str(index))
    return partition_image.leader


def is_allowed(call: GrpcCall, operation: Operation, topic: str) -> bool:
    return call.node.access.allows(call.context, operation, Resource.TOPIC, topic)


def _existing(call: GrpcCall, method: str, name: str) -> TopicImage:
    call.require(method, Operation.DESCRIBE, name)
    topic = call.node.image.topic(name)
    if topic is None:
        text = f"there is no topic '{name}'"
        if hint := namesake(call, name):
            text += f": {hint}"
        if name in call.node.internal_topics.names():
            text = f"only Kafka clients, such as kafka-console-consumer, can read '{name}'"
            text += (
                "; `odradek group describe` shows the offsets of a group" if name == CONSUMER_OFFSETS else ""
            )
        raise refused(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, text, topic=name)
    return topic


def _topic(topic: TopicImage) -> pb.Topic:
    return pb.Topic(
        name=topic.name,
        topic_id=topic.topic_id,
        partition_count=len(topic.partitions),
        replication_factor=len(topic.partitions[0].replicas),
    )
