"""Serves CreateQueue: makes what is missing of a queue's configs, topics and start offsets.

The controller validates all changes before the first is made. Each step is safe to repeat, also concurrently, and is
left out if it would change nothing, so a client that may only read can call it for a queue that exists. The share group
comes last, in one entry with its offsets: a worker that finds the queue finds all of it.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from itertools import zip_longest
from typing import Final, NamedTuple

from odradek.common.slices import collect, run
from odradek.node.config import ConfigError
from odradek.node.controller.configs import ConfigOperation
from odradek.node.controller.features import SHARE_VERSION
from odradek.node.gateway.admin.topic_creation import create_topic
from odradek.node.gateway.call import CallError, ClientCall, check
from odradek.node.metadata import guards
from odradek.node.metadata.awaited_topics import awaited_by
from odradek.node.metadata.image import ResourceType
from odradek.node.metadata.topic_names import INTERNAL_TOPIC_IDS
from odradek.node.queues.catalog import lookup, queue_bindings
from odradek.node.queues.catalog.event_times import timestamp_configs
from odradek.node.queues.catalog.queue_deletion import finish_deletion
from odradek.node.queues.catalog.queue_start import find_start
from odradek.node.queues.letters.dead_letter_limits import follows, higher_limits
from odradek.node.requests.api import Operation, Resource
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.configs import IncrementalAlterConfigsRequest
from odradek.proto.kafka.messages.share import AlterShareGroupOffsetsRequest
from odradek.proto.queue_configs import BINDINGS, DEAD_LETTER_TOPIC, QUEUE_MARK
from odradek.v1 import queue_service_pb2 as pb
from odradek.v1.topic_service_pb2 import CreateTopicRequest

_FIELDS: Final = {
    "max_deliveries": "odradek.share.max.deliveries",
    "backoff_ms": "odradek.share.backoff.ms",
    "backoff_max_ms": "odradek.share.backoff.max.ms",
    "lock_duration_ms": "share.record.lock.duration.ms",
    "dead_letter_topic": DEAD_LETTER_TOPIC,
}
_COPIES_RECORDS: Final = "errors.deadletterqueue.copy.record.enable"
_ISOLATION_LEVEL: Final = "share.isolation.level"
_invalid = partial(CallError, ErrorCode.INVALID_REQUEST)


class _NeededTopic(NamedTuple):
    """A topic of a queue: how to create it, and the config that must be true if it exists."""

    creation: CreateTopicRequest
    switch: str
    is_on: bool


async def create_queue(call: ClientCall, request: pb.CreateQueueRequest) -> pb.CreateQueueResponse:
    """Create the queue for a client that may read its group. Raises CallError."""
    name = request.queue
    is_new = not await lookup.queue_exists(call, name)
    had = (
        [] if is_new else [one.topic_name for one in await lookup.offsets_by_topic(call, name, as_node=True)]
    )
    if not (is_new or had):  # it may have been deleted meanwhile
        is_new = not await lookup.queue_exists(call, name)
    await call.ports.router.catch_up()
    awaited = [] if is_new else awaited_by(call.ports.image(), name)
    if (topic := _topic_of(request, had or awaited)) in INTERNAL_TOPIC_IDS:
        raise _invalid(f"topic '{topic}' is internal, and cannot have a queue", field="topic")
    call.require("CreateQueue", Operation.READ, topic)
    if refusal := guards.share_subscription(call.ports.image(), name, topic):
        raise CallError(*refusal, field="topic")
    if is_new and guards.is_reserved_for_share_group(call.ports.image(), name):
        raise _invalid(f"'{name}' is an AMQP queue whose declaration has not ended: declare it again")
    if is_new:
        await finish_deletion(call, name)
    named = _named_configs(call, request, topic)
    own = call.ports.image().config(ResourceType.GROUP, name)
    defaults = {}
    if is_new:
        defaults = {
            DEAD_LETTER_TOPIC: lookup.default_dead_letter_topic(call, name),
            _ISOLATION_LEVEL: "read_committed",
        }
    if call.ports.access.allows(call.context, Operation.ALTER_CONFIGS, Resource.GROUP, name):
        defaults.update(QUEUE_MARK)
    configs = {**defaults, **own, **named}
    changes = {config: value for config, value in configs.items() if own.get(config) != value}
    if refusal := guards.config_change(call.ports.image(), (ResourceType.GROUP, name), changes):
        raise _invalid(refusal.message)
    if dead_letter_topic := configs.get(DEAD_LETTER_TOPIC, ""):
        _check_dead_letter_topic(call, dead_letter_topic, topic)
        if is_new or DEAD_LETTER_TOPIC in named:
            defaults[_COPIES_RECORDS] = "true"
    start = None if topic in had else await find_start(call, request, topic, is_first=not had)
    defaults.update(start.configs if start else {})
    bound_topic = topic if request.bindings else ""
    if call.ports.image().topic(topic) is None:
        request.topic_configs.update({**await timestamp_configs(call), **request.topic_configs})
    is_rebound = bound_topic in had and BINDINGS in named
    dropped = added = 0 if bound_topic in had else None
    for validate_only in (True, False):
        if is_rebound and not validate_only:
            patterns = queue_bindings.patterns_in(request.bindings)
            dropped, added = await queue_bindings.count_changes(call, name, topic, patterns)
        # The configs come first, so that a leader that knows a new topic also knows the queue's bindings.
        await _change_configs(
            call, ResourceType.GROUP, name, named, defaults, bound_topic, validate_only=validate_only
        )
        for needed in _needed_topics(call, request, topic, dead_letter_topic):
            await _provide(call, needed, validate_only=validate_only)
    if is_rebound:
        await queue_bindings.drop_taken(call, name, topic)
    response = pb.CreateQueueResponse(
        topic=topic, dead_letter_topic=dead_letter_topic, dropped=dropped, added=added
    )
    if start is not None:
        await _set_offsets(call, name, topic, start.offsets, is_new=is_new)
        response.created, response.skipped, response.included = True, start.skipped, start.included
    return response


def _topic_of(request: pb.CreateQueueRequest, had: list[str]) -> str:
    if request.topic or not had or request.queue in had:
        return request.topic or request.queue
    if len(had) > 1 and request.bindings:
        raise _invalid(f"topic is empty, and queue '{request.queue}' has several: name that of the bindings")
    return had[0]


def _named_configs(call: ClientCall, request: pb.CreateQueueRequest, topic: str) -> dict[str, str]:
    """Return the group configs that the request sets. Its field `bindings` gives only those of `topic`."""
    if request.HasField("max_deliveries") and request.max_deliveries < 1:
        raise _invalid(f"max_deliveries {request.max_deliveries}: must be at least 1", field="max_deliveries")
    named = {
        config: str(getattr(request, field)) for field, config in _FIELDS.items() if request.HasField(field)
    }
    if patterns := queue_bindings.patterns_in(request.bindings):
        named[BINDINGS] = queue_bindings.entries_of(topic, patterns)
    if twice := sorted(named.keys() & request.configs.keys()):
        raise _invalid(
            f"configs has {twice[0]}, which another field of the request sets too", field="configs"
        )
    settings = lookup.settings_of(call, request.queue)
    if patterns == lookup.patterns_of(settings).get(topic):
        del named[BINDINGS]
    named.update(request.configs)
    if request.backoff_ms > settings.backoff_max_ms:
        named.setdefault(_FIELDS["backoff_max_ms"], str(request.backoff_ms))
    return named


def _check_dead_letter_topic(call: ClientCall, name: str, topic: str) -> None:
    """Refuse what the group's config accepts, but what would keep all dead letters from being written."""
    if call.ports.image().features.get(SHARE_VERSION, 0) < 2:
        message = f"dead letters need {SHARE_VERSION} 2: run `odradek cluster features upgrade`"
        raise CallError(ErrorCode.UNSUPPORTED_VERSION, message)
    if name == topic:
        raise _invalid(f"dead_letter_topic '{name}' is the queue's own topic", field="dead_letter_topic")
    if not name.startswith(prefix := lookup.dead_letter_prefix(call)):
        message = (
            f"dead_letter_topic '{name}' must begin with '{prefix}', the cluster's {lookup.PREFIX_SETTING}"
        )
        raise _invalid(message, field="dead_letter_topic")


def _needed_topics(
    call: ClientCall, request: pb.CreateQueueRequest, topic: str, dead_letter_topic: str
) -> list[_NeededTopic]:
    replicas = request.replication_factor if request.HasField("replication_factor") else None
    creation = CreateTopicRequest(
        name=topic,
        partition_count=request.partition_count if request.HasField("partition_count") else None,
        replication_factor=replicas,
        configs=request.topic_configs,
    )
    needed = [_NeededTopic(creation, "odradek.queue.enable", call.ports.log_config(topic).queue_enable)]
    if dead_letter_topic:
        creation = _dead_letter_creation(call, request.queue, dead_letter_topic, creation)
        is_on = call.ports.log_config(dead_letter_topic).dead_letter_group_enable
        needed.append(_NeededTopic(creation, "errors.deadletterqueue.group.enable", is_on))
    return needed


def _dead_letter_creation(
    call: ClientCall, queue: str, name: str, source: CreateTopicRequest
) -> CreateTopicRequest:
    """Return how to create a dead-letter topic that is as safe as the queue's topic, which may exist already."""
    image, defaults = call.ports.image(), call.ports.config().topic_defaults
    creation, config = CreateTopicRequest(name=name, partition_count=1), call.ports.log_config(source.name)
    if (found := image.topic(source.name)) is None:
        with suppress(ConfigError):  # the controller refuses the topic
            config = call.ports.config().topic_log_config(dict(source.configs))
    if source.HasField("replication_factor"):
        creation.replication_factor = source.replication_factor
    elif found is not None:
        first = found.partitions[0]
        hosts = [one.host_id for one in image.brokers.values() if not image.is_cordoned(one.broker_id)]
        most = len(set(hosts)) if len(set(hosts)) > 1 else max(len(hosts), 1)
        creation.replication_factor = min(len(first.replicas) - len(first.removing_replicas), most)
    creation.configs.update(higher_limits(defaults, config))
    # Only one that follows may begin below the default, because a later queue may need more.
    if config.retention_ms != defaults.retention_ms and follows(call.ports.config(), name, queue):
        creation.configs["retention.ms"] = str(config.retention_ms)
    if config.min_insync_replicas != defaults.min_insync_replicas:
        creation.configs["min.insync.replicas"] = str(config.min_insync_replicas)
    return creation


async def _provide(call: ClientCall, needed: _NeededTopic, *, validate_only: bool) -> None:
    creation, switch, is_on = needed
    if call.ports.image().topic(creation.name) is None:
        creation.configs[switch], creation.validate_only = "true", validate_only
        try:
            await create_topic(call, creation)
        except CallError as refusal:
            if refusal.error is not ErrorCode.TOPIC_ALREADY_EXISTS:
                raise
        else:
            return
    if not is_on:
        await _change_configs(
            call, ResourceType.TOPIC, creation.name, {switch: "true"}, {}, validate_only=validate_only
        )


async def _change_configs(
    call: ClientCall,
    kind: ResourceType,
    name: str,
    configs: Mapping[str, str],
    defaults: Mapping[str, str],
    bound_topic: str = "",
    *,
    validate_only: bool,
) -> None:
    """Set `configs`, and those `defaults` that the controller finds missing: a concurrent call may have set them.

    With `bound_topic`, the controller keeps the bindings of all other topics."""
    asked = IncrementalAlterConfigsRequest(validate_only=validate_only)
    own = call.ports.image().config(kind, name)
    changes = [
        asked.AlterableConfig(
            name=config,
            config_operation=ConfigOperation.SET,
            value=value,
            only_missing=config not in configs,
            only_key=bound_topic if config == BINDINGS else "",
        )
        for config, value in sorted({**defaults, **own, **configs}.items())
        if own.get(config) != value
    ]
    if changes:
        asked.resources = [
            asked.AlterConfigsResource(resource_type=kind, resource_name=name, configs=changes)
        ]
        (result,) = (await call.send(asked)).responses
        check(result.error_code, result.error_message, name=name)


async def _set_offsets(call: ClientCall, name: str, topic: str, offsets: list[int], *, is_new: bool) -> None:
    """Create the group with its offsets. A concurrent call that came first keeps its own."""
    if call.ports.image().topic(topic) is None:
        await call.ports.router.catch_up()
    if (found := call.ports.image().topic(topic)) is None:
        message = f"this node has not heard of topic '{topic}' yet: repeat the call"
        raise CallError(ErrorCode.LEADER_NOT_AVAILABLE, message, topic=topic)
    asked = AlterShareGroupOffsetsRequest(group_id=name, only_missing=True, only_existing=not is_new)
    partitions = (
        asked.AlterShareGroupOffsetsRequestPartition(partition_index=index, start_offset=offset)
        for index, offset in zip_longest(
            range(len(found.partitions)), offsets[: len(found.partitions)], fillvalue=0
        )
    )
    asked.topics = [
        asked.AlterShareGroupOffsetsRequestTopic(topic_name=topic, partitions=await run(collect(partitions)))
    ]
    response = await call.send(asked)
    check(response.error_code, response.error_message, queue=name)
    for one in response.responses[0].partitions:
        check(one.error_code, one.error_message, queue=name, topic=topic)
