"""Handles CreateTopics, DeleteTopics and CreatePartitions. Each topic succeeds or fails alone (`controller/topics`).

CreateTopics takes -1 for the broker's defaults also before version 4, as Kafka 4 does.

Each partition that is created or deleted counts against `controller_mutation_rate` (KIP-599). While the client is in
debt, new versions get THROTTLING_QUOTA_EXCEEDED for further topics. Old versions get only the throttle time.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import lru_cache
from itertools import chain, compress

from odradek.common import slices
from odradek.common.slices import Steps, collect, release
from odradek.node.api.kafka.handlers.configs import SHARED_ENTRIES_MAX, deciding_suffix, described_topic
from odradek.node.calls.call import ClientCall
from odradek.node.config.describe import ConfigEntry
from odradek.node.controller.operations import ControllerError
from odradek.node.controller.topics import topics as rules
from odradek.node.controller.topics.topics import NewPartitions, NewTopic, TopicOutcome
from odradek.node.metadata.awaited_topics import QUEUE_ENABLE
from odradek.node.metadata.image import RESTORE_ID
from odradek.node.metadata.topic_names import SCHEMAS_CONFIGS
from odradek.node.node import Node
from odradek.node.queues.catalog.mistaken_names import may_be_mistaken, refusal_of_topic
from odradek.node.queues.catalog.ordered_topics import ordered_queues_by_topic
from odradek.node.quotas.buckets import QuotaType
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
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
from odradek.proto.schemas import SCHEMAS_TOPIC


class _MutationQuota:
    """Charges the partitions that one request creates or deletes to its client's `controller_mutation_rate`."""

    def __init__(self, node: Node, context: RequestContext, is_strict: bool) -> None:
        self._node = node
        self._bucket = node.quotas.buckets_of(context).get(QuotaType.MUTATION)
        self._is_strict = is_strict
        self.refused: list[TopicOutcome] = []
        self.throttle_ms = 0

    async def charge(
        self, trial: Callable[[], Awaitable[list[TopicOutcome]]], cost: Callable[[TopicOutcome], int]
    ) -> set[str | bytes | None]:
        """Charge the topics that pass the dry run `trial`. Returns the names and ids of those that exceed the quota."""
        return set() if self._bucket is None else await slices.run(self._charge(await trial(), cost))

    def _charge(
        self, outcomes: list[TopicOutcome], cost: Callable[[TopicOutcome], int]
    ) -> Steps[set[str | bytes | None]]:
        quotas, bucket = self._node.quotas, self._bucket
        assert bucket is not None
        left_out: set[str | bytes | None] = set()
        for one in outcomes:
            yield
            if one.error:
                continue
            if self._is_strict and (self.refused or bucket.wait_ms(quotas.now_ms())):
                message = (
                    "the client is above its controller_mutation_rate: try again after the throttle time"
                )
                topic_id = one.topic_id if one.topic_id in self._node.image.topics_by_id else ZERO_UUID
                self.refused.append(
                    TopicOutcome(one.name, ErrorCode.THROTTLING_QUOTA_EXCEEDED, message, topic_id)
                )
                left_out |= {one.name, one.topic_id}
            else:
                bucket.take(cost(one), quotas.now_ms())
        if self.refused or not self._is_strict:
            self.throttle_ms = bucket.throttle_ms(quotas.now_ms())
            quotas.throttled_ms[QuotaType.MUTATION] += self.throttle_ms
        return left_out


def _partitions(node: Node, name: str | None) -> int:
    topic = node.image.topic(name or "")
    return 0 if topic is None else len(topic.partitions)


async def create_topics(
    node: Node, context: RequestContext, request: CreateTopicsRequest, version: int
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
    for name in node.internal_topics.names():
        if any(topic.name == name for topic in topics):
            node.internal_topics.note_use(name)
    reserved = []
    if any(one.name == SCHEMAS_TOPIC and not _may_create_schemas(node, context, one) for one in topics):
        message = f"topic '{SCHEMAS_TOPIC}' belongs to the schema registry"
        reserved = [TopicOutcome(SCHEMAS_TOPIC, ErrorCode.INVALID_TOPIC_EXCEPTION, message)]
        topics = [topic for topic in topics if topic.name != SCHEMAS_TOPIC]
    if mistaken := await _queue_names(node, context, topics):
        reserved += mistaken.values()
        topics = [topic for topic in topics if topic.name not in mistaken]
    mutations = _MutationQuota(node, context, is_strict=version >= 6)
    if not request.validate_only and (
        left_out := await mutations.charge(
            lambda: node.controller.create_topics(topics, validate_only=True), lambda one: one.num_partitions
        )
    ):
        topics = [topic for topic in topics if topic.name not in left_out]
    outcomes = await node.controller.create_topics(
        topics, validate_only=request.validate_only, timeout_ms=request.timeout_ms
    )
    await slices.run(release(topics))
    response = await slices.run(_created(node, outcomes + reserved + mutations.refused, version))
    response.throttle_time_ms = mutations.throttle_ms
    return response


async def _queue_names(
    node: Node, context: RequestContext, topics: list[NewTopic]
) -> dict[str, TopicOutcome]:
    """Refuse the new topics that have the name of a queue which would not read them.

    A queue may get such a topic as a further one, and a restore brings back what there was."""
    call = ClientCall(node.call_ports, context, None)
    doubts = await slices.run(collect(may_be_mistaken(call.ports, topic.name) for topic in topics))
    refused = {}
    for topic in compress(topics, doubts):
        is_meant = topic.configs.get(QUEUE_ENABLE) == "true" or topic.configs.get(RESTORE_ID)
        if is_meant or node.image.topic(topic.name):
            continue
        if refusal := await refusal_of_topic(call, topic.name):
            refused[topic.name] = TopicOutcome(topic.name, refusal.error, refusal.message)
    return refused


def _may_create_schemas(node: Node, context: RequestContext, topic: NewTopic) -> bool:
    is_restore = bool(topic.configs.get(RESTORE_ID)) and SCHEMAS_CONFIGS.items() <= topic.configs.items()
    return context.is_registry or (
        is_restore and node.access.allows(context, Operation.ALTER, Resource.CLUSTER)
    )


def _created(node: Node, outcomes: list[TopicOutcome], version: int) -> Steps[CreateTopicsResponse]:
    config, shared = node.node_config, lru_cache(SHARED_ENTRIES_MAX)(_config)

    @lru_cache(SHARED_ENTRIES_MAX)  # one list for all topics that are alike
    def configs_of(
        overrides: tuple[tuple[str, str], ...], replica_count: int, suffix: str
    ) -> list[CreateTopicsResponse.CreatableTopicConfigs]:
        return list(map(shared, described_topic(dict(overrides), config, replica_count, suffix)))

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
            overrides = tuple(outcome.configs.items())
            result.configs = configs_of(overrides, outcome.replication_factor, deciding_suffix(result.name))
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
    node: Node, context: RequestContext, request: DeleteTopicsRequest, version: int
) -> DeleteTopicsResponse:
    if not node.config.delete_topic_enable:
        raise ControllerError(ErrorCode.TOPIC_DELETION_DISABLED, "delete.topic.enable is false")
    names, topic_ids, outcomes = await slices.run(_to_delete(request))

    async def trial() -> list[TopicOutcome]:
        return (await slices.run(rules.delete_topics(node.image, names, topic_ids))).response

    mutations = _MutationQuota(node, context, is_strict=version >= 5)
    if left_out := await mutations.charge(trial, lambda one: _partitions(node, one.name)):
        names = [name for name in names if name not in left_out]
        topic_ids = [topic_id for topic_id in topic_ids if topic_id not in left_out]
    await node.queues.returning_topics.prepare_deletion(
        chain(names, filter(None, map(node.topic_name, topic_ids)))
    )
    outcomes += await node.controller.delete_topics(names, topic_ids, timeout_ms=request.timeout_ms)
    result = DeleteTopicsResponse.DeletableTopicResult
    results = collect(
        result(name=one.name, topic_id=one.topic_id, error_code=one.error, error_message=one.message)
        for one in outcomes + mutations.refused
    )
    return DeleteTopicsResponse(throttle_time_ms=mutations.throttle_ms, responses=await slices.run(results))


def _to_delete(request: DeleteTopicsRequest) -> Steps[tuple[list[str], list[bytes], list[TopicOutcome]]]:
    """Return the names and the ids to delete, and errors for the topics that have both or neither."""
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
    node: Node, context: RequestContext, request: CreatePartitionsRequest, version: int
) -> CreatePartitionsResponse:
    topics = await slices.run(collect(map(_more_partitions, request.topics)))
    names = (topic.name for topic in topics)
    ordered = await slices.run(ordered_queues_by_topic(node.image, node.coordinators, names))
    refused = [_keys_would_move(one.name, ordered[one.name]) for one in topics if one.name in ordered]
    topics = [topic for topic in topics if topic.name not in ordered]
    mutations = _MutationQuota(node, context, is_strict=version >= 3)
    if not request.validate_only and (
        left_out := await mutations.charge(
            lambda: node.controller.create_partitions(topics, validate_only=True),
            lambda one: one.num_partitions - _partitions(node, one.name),
        )
    ):
        topics = [topic for topic in topics if topic.name not in left_out]
    outcomes = await node.controller.create_partitions(
        topics, validate_only=request.validate_only, timeout_ms=request.timeout_ms
    )
    result = CreatePartitionsResponse.CreatePartitionsTopicResult
    results = collect(
        result(name=one.name or "", error_code=one.error, error_message=one.message)
        for one in outcomes + mutations.refused + refused
    )
    return CreatePartitionsResponse(throttle_time_ms=mutations.throttle_ms, results=await slices.run(results))


def _keys_would_move(topic: str, queue: str) -> TopicOutcome:
    message = (
        f"the ordered queue '{queue}' reads topic '{topic}', and more partitions would move its keys: stop the"
        f" publishers, let the queue drain, and turn its order off meanwhile with `odradek queue create {queue}"
        " --unordered`"
    )
    return TopicOutcome(topic, ErrorCode.INVALID_PARTITIONS, message)


def _more_partitions(topic: CreatePartitionsRequest.CreatePartitionsTopic) -> NewPartitions:
    replicas = None if topic.assignments is None else [one.broker_ids for one in topic.assignments]
    return NewPartitions(topic.name, topic.count, replicas)
