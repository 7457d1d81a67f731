"""Implements gRPC's LogService, which produces and fetches raw record batches. The client must find the leader."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from functools import cache
from itertools import compress
from typing import Final

from odradek.common.slices import Steps, collect, later, release, run, run_if_long
from odradek.node.api.grpc.arguments import non_empty, one_of, short_id
from odradek.node.api.grpc.methods import RESPONSE_COPIES, GrpcCall
from odradek.node.api.grpc.records.log_messages import ProduceBatches, encode_fetched
from odradek.node.api.grpc.refusal import check, error_of, invalid, refused
from odradek.node.calls.partition_requests import (
    FEW,
    PARTITIONS_MAX,
    SEARCHES_MAX,
    ask_leaders,
    drained,
    fetch_within_limit,
    limit_searches,
)
from odradek.node.gateway.publish import INTERNAL_TOPIC
from odradek.node.metadata.awaited_topics import awaited_configs
from odradek.node.metadata.image import MetadataImage, TopicImage
from odradek.node.metadata.topic_names import name_error
from odradek.node.partition.replica import LED_ELSEWHERE
from odradek.node.queues.catalog.mistaken_names import may_be_mistaken, refusal_of_new_topic, refusal_of_topic
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.router import NoAnswerError, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchRequest, FetchResponse
from odradek.proto.kafka.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from odradek.proto.kafka.messages.metadata import MetadataRequest, MetadataResponse
from odradek.proto.kafka.messages.produce import ProduceRequest, ProduceResponse
from odradek.proto.kafka.messages.transactions import InitProducerIdRequest
from odradek.proto.kafka.timestamps import EARLIEST, LATEST
from odradek.storage.log_config import LogConfig
from odradek.v1 import log_service_pb2 as pb
from odradek.v1 import record_pb2

FETCH_BYTES_MAX: Final = 3 * 1024 * 1024
RESPONSE_BYTES_MAX: Final = 4 * 1024 * 1024
"""The most record bytes in a response, whatever `max_bytes` says: gRPC blocks the loop while it copies them."""
TIGHT_BYTES_MAX: Final = 256 * 1024
"""Replaces `RESPONSE_BYTES_MAX` while the node is short of memory."""
FETCH_PARTITION_BYTES_MAX: Final = 1024 * 1024
FETCH_WAIT_MS_MAX: Final = 60_000
LEADER_TIMEOUT_S: Final = 2.0
ACKS: Final = {record_pb2.ACKS_UNSPECIFIED: -1, record_pb2.ACKS_ALL: -1, record_pb2.ACKS_LEADER: 1}


def acks_of(acks: int) -> int:
    known = ACKS.get(acks)  # type: ignore[call-overload]
    if known is None:
        raise refused(ErrorCode.INVALID_REQUIRED_ACKS, f"acks {acks}; allowed are ACKS_ALL and ACKS_LEADER")
    return int(known)


def isolation_of(level: int) -> int:
    """Return Kafka's number of an isolation level. A call that names none reads only committed records."""
    one_of(level, dict(record_pb2.IsolationLevel.items()), "isolation_level")
    return 0 if level == record_pb2.ISOLATION_LEVEL_READ_UNCOMMITTED else 1


def timestamp_of(position: record_pb2.Position) -> int:
    """Return the ListOffsets timestamp for a position: a time in ms, EARLIEST or LATEST."""
    kind = position.WhichOneof("kind")
    if kind == "timestamp_ms":
        if position.timestamp_ms < 0:
            raise invalid(f"timestamp_ms {position.timestamp_ms}: must not be negative")
        return int(position.timestamp_ms)
    if kind == "edge":
        one_of(position.edge, dict(record_pb2.Edge.items()), "edge")
        return LATEST if position.edge == record_pb2.EDGE_LATEST else EARLIEST
    raise invalid("position: give a timestamp_ms or an edge")


async def produce(call: GrpcCall, request: ProduceBatches) -> pb.ProduceResponse:
    call.require_service()
    non_empty(request.partitions, "partitions")
    asked = ProduceRequest(acks=acks_of(request.acks), timeout_ms=call.timeout_ms())
    asked.transactional_id = (
        short_id(request.transactional_id, "transactional_id") if request.transactional_id else None
    )
    asked.can_divide = request.can_divide

    no_queue: set[tuple[str, int]] = set()

    def add_batches() -> Steps[None]:
        for name, index, batch in drained(request.partitions):
            if (name, index) in request.needs_queue and not call.node.log_config(name).queue_enable:
                # An empty batch is refused as invalid, but only after the checks of permission and leadership.
                no_queue.add((name, index))
                batch.clear()
            partition = asked.PartitionProduceData(index=index, records=batch)
            asked.topic_data.append(asked.TopicProduceData(name=name, partition_data=[partition]))
            yield

    await run_if_long(add_batches(), FEW)
    answer = pb.ProduceResponse()
    response = await (call.forward_to_leader if call.is_for_other_leader else call.handle_locally)(asked)

    def add_results() -> Steps[None]:
        yield from release(asked.topic_data)
        for topic in drained(response.responses):
            for one in topic.partition_responses:
                if one.error_code == ErrorCode.INVALID_RECORD and (topic.name, one.index) in no_queue:
                    one.error_message = f"topic {topic.name} lacks odradek.queue.enable: create a queue on it"
                is_partly_refused = one.record_errors and one.error_code == ErrorCode.POLICY_VIOLATION
                answer.partitions.add(
                    topic=topic.name,
                    partition=one.index,
                    base_offset=one.base_offset,
                    log_append_time_ms=one.log_append_time_ms,
                    log_start_offset=one.log_start_offset,
                    error=error_of(one.error_code, one.error_message),
                    leader=_leader(call, topic.name, one.index, one.error_code),
                    fitting_records=one.record_errors[0].batch_index if is_partly_refused else 0,
                    invalid_records=_invalid_records(one)
                    if one.error_code == ErrorCode.INVALID_RECORD
                    else None,
                )
                yield

    await run_if_long(add_results(), FEW)
    return answer


def _invalid_records(answer: ProduceResponse.PartitionProduceResponse) -> list[pb.InvalidRecord]:
    return [
        pb.InvalidRecord(index=one.batch_index, message=one.batch_index_error_message)
        for one in answer.record_errors
    ]


async def fetch(call: GrpcCall, request: pb.FetchRequest) -> bytes:
    """Serve a Fetch call, and return its response already encoded.

    A node that is out of service returns the records that it has, and refuses the call instead of waiting for more."""
    if request.max_wait_ms < 0 or request.min_bytes < 0 or request.max_bytes < 0:
        raise invalid("max_wait_ms, min_bytes and max_bytes must not be negative")
    bytes_max = TIGHT_BYTES_MAX if call.node.memory.is_tight else RESPONSE_BYTES_MAX
    asked = FetchRequest(
        topics=await run_if_long(collect(map(_to_fetch, request.partitions)), FEW),
        max_wait_ms=min(request.max_wait_ms, FETCH_WAIT_MS_MAX),
        min_bytes=request.min_bytes or 1,
        max_bytes=request.max_bytes or FETCH_BYTES_MAX,
        isolation_level=isolation_of(request.isolation_level),
        rack_id=request.rack_id,
    )
    if asked.max_bytes > bytes_max:
        # min_bytes is at most half of the limit, because whole batches rarely fill a response.
        asked.min_bytes, asked.max_bytes = min(asked.min_bytes, bytes_max // 2), bytes_max
    ask = call.handle_locally
    if call.is_for_other_leader:
        ask = call.forward_to_leader
        # The leader's response must be back before this node gives up.
        asked.max_wait_ms = min(asked.max_wait_ms, call.timeout_ms() // 2)
    why_out = call.node.service_state.why_out
    if why_out and not call.is_for_other_leader:
        asked.max_wait_ms = 0
    else:
        call.require_service()
    response = await fetch_within_limit(ask, asked, call.claim, RESPONSE_COPIES)
    check(response.error_code)
    if why_out and request.max_wait_ms and _is_empty(response):
        raise refused(ErrorCode.BROKER_NOT_AVAILABLE, why_out)
    partitions = (
        (_fetched(call, topic.topic, one), one.records or b"")
        for topic in drained(response.responses)
        for one in drained(topic.partitions)
    )
    return await run_if_long(encode_fetched(partitions), FEW)


def _is_empty(response: FetchResponse) -> bool:
    return not any(one.records or one.error_code for topic in response.responses for one in topic.partitions)


def _to_fetch(one: pb.FetchPartition) -> FetchRequest.FetchTopic:
    if one.max_bytes < 0:
        raise invalid(
            f"max_bytes {one.max_bytes} of a partition: allowed are 1 and more, and 0 for the default"
        )
    partition = FetchRequest.FetchPartition(
        partition=one.partition,
        fetch_offset=one.offset,
        partition_max_bytes=one.max_bytes or FETCH_PARTITION_BYTES_MAX,
        current_leader_epoch=one.leader_epoch if one.HasField("leader_epoch") else -1,
        last_fetched_epoch=one.last_fetched_epoch if one.HasField("last_fetched_epoch") else -1,
    )
    return FetchRequest.FetchTopic(topic=one.topic, partitions=[partition])


def _fetched(call: GrpcCall, topic: str, one: FetchResponse.PartitionData) -> pb.FetchedPartition:
    answer = pb.FetchedPartition(
        topic=topic,
        partition=one.partition_index,
        high_watermark=one.high_watermark,
        last_stable_offset=one.last_stable_offset,
        log_start_offset=one.log_start_offset,
        error=error_of(one.error_code),
        leader=_leader(call, topic, one.partition_index, one.error_code),
    )
    for aborted in one.aborted_transactions or ():
        answer.aborted_transactions.add(producer_id=aborted.producer_id, first_offset=aborted.first_offset)
    if one.preferred_read_replica >= 0:
        answer.preferred_read_replica = one.preferred_read_replica
    if one.diverging_epoch.end_offset >= 0:
        answer.diverging.epoch = one.diverging_epoch.epoch
        answer.diverging.end_offset = one.diverging_epoch.end_offset
    return answer


def _leader(call: GrpcCall, topic: str, index: int, error: int) -> pb.Leader | None:
    """Return the partition's current leader if `error` says that the client asked the wrong node."""
    partition_image = call.node.image.partition(topic, index) if error in LED_ELSEWHERE else None
    return (
        None
        if partition_image is None
        else pb.Leader(node_id=partition_image.leader, leader_epoch=partition_image.leader_epoch)
    )


async def metadata(call: GrpcCall, request: pb.MetadataRequest) -> pb.MetadataResponse:
    names, refused_topics = await run(_topics_to_look_up(call, request))
    asked = MetadataRequest(
        topics=names if request.topics else None, allow_auto_topic_creation=request.create_topics
    )
    response = await call.handle_locally(asked)
    if not request.topics:  # the gRPC API has no internal topics
        internal = call.node.internal_topics.names()
        response.topics = [topic for topic in response.topics if topic.name not in internal]
    answer = await run(_described(call, response))
    if names and request.create_topics:
        await _refuse_queue_names(call, answer)
    answer.topics.extend(refused_topics)
    return answer


def _topics_to_look_up(
    call: GrpcCall, request: pb.MetadataRequest
) -> Steps[tuple[list[MetadataRequest.MetadataRequestTopic], Iterable[pb.TopicMetadata]]]:
    """Return the topics to ask for, and the answers for those that the request must not create."""
    names, refusals = [], {}
    for name in request.topics:
        if request.create_topics and (refusal := refusal_of_new_topic(call, name)):
            refusals[name] = pb.TopicMetadata(name=name, error=error_of(refusal.error, refusal.message))
        else:
            names.append(MetadataRequest.MetadataRequestTopic(name=name))
        yield
    return names, refusals.values()


async def _refuse_queue_names(call: GrpcCall, answer: pb.MetadataResponse) -> None:
    """Give a producer an error for each topic by whose name it would mean a queue."""
    doubts = await run(collect(may_be_mistaken(call.ports, topic.name) for topic in answer.topics))
    topics = list(compress(answer.topics, doubts))
    refusals = await asyncio.gather(*(refusal_of_topic(call, topic.name) for topic in topics))
    for topic, refusal in zip(topics, refusals, strict=True):
        if refusal is not None:
            topic.CopyFrom(pb.TopicMetadata(name=topic.name, error=error_of(refusal.error, refusal.message)))


def _log_config(call: GrpcCall, image: MetadataImage, name: str, error: int) -> LogConfig | None:
    """Return the configs of a topic that was looked up with `error`. An awaited topic has those it will get."""
    if not error:
        return call.node.log_config(name)
    if error == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION and (awaited := awaited_configs(image, name)):
        return call.node.config.topic_log_config(awaited | {"cleanup.policy": "delete"})
    return None


def _described(call: GrpcCall, response: MetadataResponse) -> Steps[pb.MetadataResponse]:
    answer = pb.MetadataResponse(cluster_id=response.cluster_id, controller_id=response.controller_id)
    for broker in response.brokers:
        address = call.internal_endpoint(broker.node_id) or broker
        answer.nodes.add(node_id=broker.node_id, host=address.host, port=address.port, rack=broker.rack)
    image = call.node.image
    alive = {broker.broker_id for broker in image.live_brokers}
    internal = call.node.internal_topics.names()
    for one in response.topics:
        yield
        if one.name in internal:
            answer.topics.add(
                name=one.name, error=error_of(ErrorCode.INVALID_TOPIC_EXCEPTION, INTERNAL_TOPIC)
            )
            continue
        known = None if one.error_code else image.topics_by_id.get(one.topic_id)
        # The topic may have been deleted since the handler described it.
        error = ErrorCode.NONE if known else one.error_code or ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        wrong = name_error(one.name) if one.error_code and one.name else None
        topic = answer.topics.add(name=one.name, topic_id=one.topic_id, error=error_of(error, wrong))
        config = _log_config(call, image, one.name or "", error)
        if config and config.queue_enable:
            topic.queue.max_delay_ms, topic.queue.time_ms = config.queue_max_delay_ms, call.node.wall_ms()
        # Use the metadata image: Kafka's response would count a node without a gRPC listener as offline.
        for index, partition_image in enumerate(known.partitions if known else ()):
            topic.partitions.add(
                partition=index,
                leader_id=partition_image.leader,
                leader_epoch=partition_image.leader_epoch,
                replicas=partition_image.replicas,
                in_sync_replicas=partition_image.isr,
                offline_replicas=[node for node in partition_image.replicas if node not in alive],
            )
            yield
    return answer


async def list_offsets(call: GrpcCall, request: pb.ListOffsetsRequest) -> pb.ListOffsetsResponse:
    answer = pb.ListOffsetsResponse()

    def add_results(response: ListOffsetsResponse) -> Steps[None]:
        for topic in response.topics:
            (found,) = topic.partitions
            answer.partitions.add(
                topic=topic.name,
                partition=found.partition_index,
                offset=found.offset,
                timestamp_ms=found.timestamp,
                leader_epoch=found.leader_epoch,
                error=error_of(found.error_code),
            )
            yield

    requests = await run(_to_list(request))
    silent: set[int] = set()
    asks_leaders = request.ask_leaders or call.is_for_other_leader
    for asked in drained(requests):
        limit_searches(asked, call.give_up_s)
        response = await (_from_leaders(call, asked, silent) if asks_leaders else call.handle_locally(asked))
        adding = add_results(response)
        await (later(adding) if requests else run(adding))  # yield, even if each request is short
    return answer


async def _from_leaders(call: GrpcCall, request: ListOffsetsRequest, silent: set[int]) -> ListOffsetsResponse:
    """Answer a request of `_to_list` by asking the leaders. `silent` collects those that are not asked again."""
    node = call.node

    @cache
    def visible(name: str) -> TopicImage | None:
        is_allowed = node.access.allows(call.context, Operation.DESCRIBE, Resource.TOPIC, name)
        return (node.image.topic(name) or node.internal_topics.topic(name)) if is_allowed else None

    def leader_of(name: str, index: int) -> int:
        topic = visible(name)  # this node refuses the others, without telling whether a hidden topic exists
        return (
            topic.partitions[index].leader if topic and 0 <= index < len(topic.partitions) else node.node_id
        )

    async def ask(leader: int, part: ListOffsetsRequest) -> ListOffsetsResponse:
        if leader == node.node_id:
            limit_searches(part, call.give_up_s)
            return await call.handle_locally(part)
        if leader in silent:
            raise NoAnswerError(ErrorCode.NETWORK_EXCEPTION, f"node {leader} does not answer")
        silent.add(leader)
        deadline = min(after(LEADER_TIMEOUT_S), call.give_up_s)
        limit_searches(part, deadline)
        response = await node.router.attempt(call.context, part, deadline, to=leader)
        silent.remove(leader)
        return response

    asked = [(topic.name, topic.partitions[0]) for topic in request.topics]
    most = SEARCHES_MAX if any(one.timestamp >= 0 for _, one in asked) else PARTITIONS_MAX
    found = await ask_leaders(ask, leader_of, asked, request.isolation_level, most)
    response = ListOffsetsResponse()
    for name, one in asked:
        listed = found[name, one.partition_index]
        listed.partition_index = one.partition_index
        response.topics.append(response.ListOffsetsTopicResponse(name=name, partitions=[listed]))
    return response


def _to_list(request: pb.ListOffsetsRequest) -> Steps[list[ListOffsetsRequest]]:
    """Split the call into ListOffsets requests, because it may name a partition twice, which Kafka's API rejects."""
    isolation_level = isolation_of(request.isolation_level)
    requests: list[ListOffsetsRequest] = []
    named: set[tuple[str, int]] = set()
    for one in request.partitions:
        if not requests or (one.topic, one.partition) in named or len(named) == PARTITIONS_MAX:
            requests.append(ListOffsetsRequest(replica_id=-1, isolation_level=isolation_level))
            named.clear()
        named.add((one.topic, one.partition))
        partition = ListOffsetsRequest.ListOffsetsPartition(
            partition_index=one.partition,
            timestamp=timestamp_of(one.position),
            current_leader_epoch=one.leader_epoch if one.HasField("leader_epoch") else -1,
        )
        requests[-1].topics.append(
            ListOffsetsRequest.ListOffsetsTopic(name=one.topic, partitions=[partition])
        )
        yield
    return requests


async def init_producer_id(call: GrpcCall, request: pb.InitProducerIdRequest) -> pb.InitProducerIdResponse:
    call.require_service()
    fresh = await call.handle_locally(InitProducerIdRequest(transactional_id=None))
    check(fresh.error_code)
    return pb.InitProducerIdResponse(producer_id=fresh.producer_id, producer_epoch=fresh.producer_epoch)
