"""CreateTopics, DeleteTopics, CreatePartitions. Each topic succeeds or fails alone (`controller/topics`).

CreateTopics takes -1 for the broker's defaults also before version 4, as Kafka 4 does.
"""

from __future__ import annotations

from functools import lru_cache

from odradek.node.app.context import RequestContext
from odradek.node.config.describe import ConfigEntry
from odradek.node.controller.operations import ControllerError
from odradek.node.controller.topics import MorePartitions, NewTopic, TopicOutcome
from odradek.node.kafka_api.handlers.configs import SHARED_ENTRIES_MAX, described_topic
from odradek.node.services import Services
from odradek.proto import slices
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.topics import (
    CreatePartitionsRequest,
    CreatePartitionsResponse,
    CreateTopicsRequest,
    CreateTopicsResponse,
    DeleteTopicsRequest,
    DeleteTopicsResponse,
)
from odradek.proto.kafka.schema import ZERO_UUID
from odradek.proto.slices import Steps, collect, release


async def create_topics(
    node: Services, context: RequestContext, request: CreateTopicsRequest, version: int
) -> CreateTopicsResponse:
    topics = await slices.run(
        collect(
            NewTopic(
                topic.name,
                topic.num_partitions,
                topic.replication_factor,
                [(one.partition_index, one.broker_ids) for one in topic.assignments],
                {config.name: config.value for config in topic.configs},
            )
            for topic in request.topics
        )
    )
    outcomes = await node.controller.create_topics(
        topics, validate_only=request.validate_only, timeout_ms=request.timeout_ms
    )
    await slices.run(release(topics))
    return await slices.run(_created(node, outcomes, version))


def _created(node: Services, outcomes: list[TopicOutcome], version: int) -> Steps[CreateTopicsResponse]:
    config, shared = node.node_config, lru_cache(SHARED_ENTRIES_MAX)(_config)
    defaults = list(map(shared, described_topic({}, config)))  # one list for all topics without configs
    response = CreateTopicsResponse()
    for outcome in outcomes:
        yield
        result = response.CreatableTopicResult(
            name=outcome.name or "",
            topic_id=outcome.topic_id,
            error_code=outcome.error,
            error_message=outcome.message,
            num_partitions=outcome.num_partitions,
            replication_factor=outcome.replication_factor,
        )
        if outcome.error is ErrorCode.NONE and version >= 5:
            result.configs = (
                list(map(shared, described_topic(outcome.configs, config))) if outcome.configs else defaults
            )
        response.topics.append(result)
    return response


def _config(entry: ConfigEntry) -> CreateTopicsResponse.CreatableTopicConfigs:
    return CreateTopicsResponse.CreatableTopicConfigs(
        name=entry.name,
        value=entry.value,
        read_only=entry.is_read_only,
        config_source=entry.source,
        is_sensitive=entry.is_sensitive,
    )


async def delete_topics(
    node: Services, context: RequestContext, request: DeleteTopicsRequest, version: int
) -> DeleteTopicsResponse:
    if not node.config.delete_topic_enable:
        raise ControllerError(ErrorCode.TOPIC_DELETION_DISABLED, "delete.topic.enable is false")
    names, topic_ids, outcomes = await slices.run(_to_delete(request))
    outcomes += await node.controller.delete_topics(names, topic_ids, timeout_ms=request.timeout_ms)
    result = DeleteTopicsResponse.DeletableTopicResult
    results = collect(
        result(name=one.name, topic_id=one.topic_id, error_code=one.error, error_message=one.message)
        for one in outcomes
    )
    return DeleteTopicsResponse(responses=await slices.run(results))


def _to_delete(request: DeleteTopicsRequest) -> Steps[tuple[list[str], list[bytes], list[TopicOutcome]]]:
    """Names, ids, and the errors of topics that have both or neither."""
    names, topic_ids, outcomes = list(request.topic_names), [], []
    for topic in request.topics:
        yield
        if topic.name is not None and topic.topic_id != ZERO_UUID:
            message = "name the topic by its name or by its id, not by both"
            outcomes.append(TopicOutcome(topic.name, ErrorCode.INVALID_REQUEST, message, topic.topic_id))
        elif topic.name is not None:
            names.append(topic.name)
        elif topic.topic_id != ZERO_UUID:
            topic_ids.append(topic.topic_id)
        else:
            message = "the request has neither a name nor an id for a topic"
            outcomes.append(TopicOutcome(None, ErrorCode.INVALID_REQUEST, message))
    return names, topic_ids, outcomes


async def create_partitions(
    node: Services, context: RequestContext, request: CreatePartitionsRequest, version: int
) -> CreatePartitionsResponse:
    topics = await slices.run(collect(map(_more_partitions, request.topics)))
    outcomes = await node.controller.create_partitions(
        topics, validate_only=request.validate_only, timeout_ms=request.timeout_ms
    )
    result = CreatePartitionsResponse.CreatePartitionsTopicResult
    results = collect(
        result(name=one.name or "", error_code=one.error, error_message=one.message) for one in outcomes
    )
    return CreatePartitionsResponse(results=await slices.run(results))


def _more_partitions(topic: CreatePartitionsRequest.CreatePartitionsTopic) -> MorePartitions:
    replicas = None if topic.assignments is None else [one.broker_ids for one in topic.assignments]
    return MorePartitions(topic.name, topic.count, replicas)
