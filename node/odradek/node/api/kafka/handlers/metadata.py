"""Handles Metadata and DescribeTopicPartitions.

An empty list of topics asks for all in Metadata 0, and for none later. Versions 10 and 11 have topic ids that must not
be used. Version 0 has no offline replicas: it leaves them out, with REPLICA_NOT_AVAILABLE.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from itertools import chain
from typing import Final

from odradek.common.slices import Steps, collect, in_order, run
from odradek.node.cluster.auto_topics import INTERNAL_TOPICS
from odradek.node.cluster.partition_descriptions import ListenerView
from odradek.node.metadata.image import MetadataImage, PartitionImage
from odradek.node.metadata.topic_names import name_error
from odradek.node.node import Node
from odradek.node.requests.api import Answer, Resource
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.error_responses import error_response_steps
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.metadata import (
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse,
    MetadataRequest,
    MetadataResponse,
)
from odradek.proto.kafka.schema import ZERO_UUID

_UNFENCING_S: Final = 3.0
_RECHECK_S: Final = 0.25
_Broker = MetadataResponse.MetadataResponseBroker
_Topic = MetadataResponse.MetadataResponseTopic


def metadata(
    node: Node, context: RequestContext, request: MetadataRequest, version: int
) -> Steps[Answer[MetadataResponse]]:
    """Answer at once, unless a client would be told a leader that this node has just lost (`cluster/lost_brokers`),
    or that there is no broker."""
    fences = node.lost_brokers.fences(context)
    response = yield from _describe(node, context, request, version)
    if response.controller_id < 0 and node.lifecycle is not None:
        return _when_unfenced(node, context, request, version)
    awaited: set[asyncio.Future[None]] = set()
    for topic in response.topics if fences else ():
        awaited.update(fences[one.leader_id] for one in topic.partitions if one.leader_id in fences)
        yield

    async def later() -> MetadataResponse:
        await asyncio.wait(awaited)
        return await run(_describe(node, context, request, version))

    return later() if awaited else response


async def _when_unfenced(
    node: Node, context: RequestContext, request: MetadataRequest, version: int
) -> MetadataResponse:
    """Hold the response for a moment while every broker is fenced. A Kafka client that would be told no broker waits
    until one is unfenced, because librdkafka's admin client would not ask again for minutes."""
    assert node.lifecycle is not None
    with suppress(TimeoutError):
        async with asyncio.timeout(_UNFENCING_S):
            await node.lifecycle.serving()
            await node.current()
    if context.is_of_kafka_client and not _list_brokers(node, context, request):
        # This polls, because no event reports a close while the connection does not read.
        while context.is_waiting() and not node.image.live_brokers:  # noqa: ASYNC110
            await asyncio.sleep(_RECHECK_S)
    return await run(_describe(node, context, request, version))


def _describe(
    node: Node, context: RequestContext, request: MetadataRequest, version: int
) -> Steps[MetadataResponse]:
    """Build the whole response from the present metadata image."""
    image = node.image
    brokers = _list_brokers(node, context, request)
    controller_id = node.cluster.controller_id(avoids_own_host=node.service_state.may_be_replaced())
    topics = yield from _TopicDescriber(node, context, request, version).describe_asked()
    asks_operations = request.include_cluster_authorized_operations
    return MetadataResponse(
        brokers=brokers,
        cluster_id=image.cluster_id,
        controller_id=controller_id,
        topics=topics,
        cluster_authorized_operations=Resource.CLUSTER.authorized_operations(asks_operations),
    )


def _list_brokers(node: Node, context: RequestContext, request: MetadataRequest) -> list[_Broker]:
    """List the unfenced brokers and those just lost. If none is unfenced, a Kafka client that asks for topics is
    told this node too.

    On topics without brokers, librdkafka closes all its connections, and at times never opens one again
    (https://github.com/confluentinc/librdkafka/issues/5301). An admin client that asks only for the brokers would
    keep the list of one node after the recovery, and take that node's groups for all groups."""
    registered = node.cluster.brokers(context, include_fenced=True)
    # Admin clients ask for no topics or for all, and then send requests to every broker in the list.
    lost = node.lost_brokers.still_listed(context) if request.topics else ()
    listed_although_fenced = set(lost)
    is_kafka_client = context.connected_ms is not None
    asks_for_topics = request.topics is None or bool(request.topics)
    if is_kafka_client and asks_for_topics and all(one.fenced for one in registered):
        listed_although_fenced.add(node.config.node_id)
    listed = [one for one in registered if not one.fenced or one.broker_id in listed_although_fenced]
    return [_Broker(node_id=one.broker_id, host=one.host, port=one.port, rack=one.rack) for one in listed]


class _TopicDescriber:
    """Describes the topics of one Metadata request. It keeps one image, although the work pauses between topics."""

    def __init__(self, node: Node, context: RequestContext, request: MetadataRequest, version: int) -> None:
        self._node = node
        self._context = context
        self._request = request
        self._version = version
        self._image = node.image
        self._view = ListenerView(node.image.brokers, context.listener)
        self._operations = Resource.TOPIC.authorized_operations(request.include_topic_authorized_operations)

    def describe_asked(self) -> Steps[list[_Topic]]:
        """Describe each topic once, and begin to create the unknown ones if the request allows that."""
        asked = yield from self._asked()
        if self._version < 12 and any(name is None or topic_id != ZERO_UUID for name, topic_id in asked):
            invalid = ErrorCode.INVALID_REQUEST
            refusals = (_Topic(error_code=invalid, name=name or "", topic_id=one) for name, one in asked)
            return (yield from collect(refusals))
        topics = []
        for name, topic_id in dict.fromkeys(asked):
            topics.append((yield from self._topic(name, topic_id)))
            yield
        if self._request.allow_auto_topic_creation:
            unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            names = (one.name for one in topics if one.name and one.error_code == unknown)
            self._node.auto_topics.create(self._context, names)
        return topics

    def _asked(self) -> Steps[Sequence[tuple[str | None, bytes]]]:
        """Return the name and id of each topic that the request asks for."""
        wanted = self._request.topics
        if wanted is not None and (wanted or self._version > 0):
            return (yield from collect((topic.name, topic.topic_id) for topic in wanted))
        names = yield from in_order(chain(self._image.topics_by_name, self._node.internal_topics.listed()))
        visible = (name for name in names if not _is_hidden(self._image, self._context, name))
        return (yield from collect((name, ZERO_UUID) for name in visible))

    def _topic(self, name: str | None, topic_id: bytes) -> Steps[_Topic]:
        image = self._image
        internal = self._node.internal_topics
        if topic_id != ZERO_UUID:
            topic = image.topics_by_id.get(topic_id) or internal.topic(None, topic_id)
            if topic is None:
                return _Topic(error_code=ErrorCode.UNKNOWN_TOPIC_ID, name=None, topic_id=topic_id)
            name = topic.name
        elif name is None:
            return _Topic(error_code=ErrorCode.INVALID_REQUEST, name=None)
        answer = _Topic(
            name=name, is_internal=name in INTERNAL_TOPICS, topic_authorized_operations=self._operations
        )
        if _is_hidden(image, self._context, name):
            answer.error_code = _being_restored(self._node, self._context, self._request)
            return answer
        topic = image.topic(name) or internal.topic(name)
        if topic is None:
            answer.error_code = _missing(name)
            return answer
        answer.topic_id = topic.topic_id
        answer.partitions = yield from self._node.partition_descriptions.describe(topic, self._view)
        if self._version == 0:
            answer.partitions = yield from collect(map(self._view.only_alive, answer.partitions))
        return answer


def describe_topic_partitions(
    node: Node, context: RequestContext, request: DescribeTopicPartitionsRequest, version: int
) -> Steps[DescribeTopicPartitionsResponse]:
    """Return a page of partitions from the cursor on, sorted by topic name. An empty topic list asks for all."""
    cursor = request.cursor or request.Cursor()
    if cursor.partition_index < 0:
        return (yield from error_response_steps(request, ErrorCode.INVALID_REQUEST))
    image = node.image
    view = ListenerView(image.brokers, context.listener)
    budget = max(min(request.response_partition_limit, node.config.max_request_partition_size_limit), 1)
    response = DescribeTopicPartitionsResponse()
    names = {topic.name for topic in request.topics} or chain(
        image.topics_by_name, node.internal_topics.listed()
    )
    for name in (yield from in_order(name for name in names if name >= cursor.topic_name)):
        yield
        answer = response.DescribeTopicPartitionsResponseTopic(
            name=name,
            is_internal=name in INTERNAL_TOPICS,
            topic_authorized_operations=Resource.TOPIC.authorized_operations(True),
        )
        if (topic := image.topic(name) or node.internal_topics.topic(name)) is None:
            answer.error_code = _missing(name)
            response.topics.append(answer)
            continue
        first = cursor.partition_index if name == cursor.topic_name else 0
        end = min(len(topic.partitions), first + budget)
        if first < end:
            answer.topic_id = topic.topic_id
            answer.partitions = yield from collect(
                _with_elr(index, topic.partitions[index], view) for index in range(first, end)
            )
            response.topics.append(answer)
            budget -= end - first
        if end < len(topic.partitions):
            response.next_cursor = response.Cursor(topic_name=name, partition_index=end)
            break
    return response


def _is_hidden(image: MetadataImage, context: RequestContext, name: str) -> bool:
    """Whether a topic is kept from a Kafka client, so that no classic group assigns it during its restore.

    A list of all topics leaves it out: with an error in the list, Sarama does not start, and KafkaJS lists nothing."""
    return context.connected_ms is not None and image.is_being_restored(name)


def _being_restored(node: Node, context: RequestContext, request: MetadataRequest) -> ErrorCode:
    """Return the error for a hidden topic that a client names.

    Producers wait for a leader, but give up on an unknown topic. Most allow auto-creation, except franz-go's.
    librdkafka's consumers do not allow it, and would not join their group while one topic lacks a leader."""
    waits = request.allow_auto_topic_creation or node.client_metrics.software(context)[0] == "kgo"
    return ErrorCode.LEADER_NOT_AVAILABLE if waits else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def _missing(name: str) -> ErrorCode:
    return ErrorCode.INVALID_TOPIC_EXCEPTION if name_error(name) else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def _with_elr(
    index: int, image: PartitionImage, view: ListenerView
) -> DescribeTopicPartitionsResponse.DescribeTopicPartitionsResponsePartition:
    return DescribeTopicPartitionsResponse.DescribeTopicPartitionsResponsePartition(
        partition_index=index,
        leader_id=view.leader(image)[0],  # without an error: leader -1 says it
        leader_epoch=image.leader_epoch,
        replica_nodes=list(image.replicas),
        isr_nodes=list(image.isr),
        eligible_leader_replicas=list(image.eligible_leader_replicas),
        last_known_elr=list(image.last_known_elr),
        offline_replicas=view.offline(image),
    )
