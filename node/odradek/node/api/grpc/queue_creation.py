"""Serves CreateQueue: makes what is missing of a queue's configs, topics and start offsets.

The controller validates all changes before the first is made. Each step is safe to repeat, also concurrently, and is
left out if it would change nothing, so a client that may only read can call it for a queue that exists. The share group
comes last, in one entry with its offsets: a worker that finds the queue finds all of it.

A queue that begins at the start of its topic says so first, in `share.auto.offset.reset`. So a repeated or concurrent
call, which finds that the topic exists, does not skip what was published meanwhile.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import zip_longest
from typing import Final, NamedTuple

from odradek.common.slices import collect, run
from odradek.node.api.grpc import queue_descriptions as queues
from odradek.node.api.grpc.arguments import one_of
from odradek.node.api.grpc.group_service import offsets_of
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.queue_deletion import finish_deletion
from odradek.node.api.grpc.refusal import StatusError, check, invalid, refused
from odradek.node.api.grpc.topic_service import create_topic, require
from odradek.node.controller.configs import ConfigOperation
from odradek.node.controller.features import SHARE_VERSION
from odradek.node.metadata.image import ResourceType
from odradek.node.metadata.topic_names import INTERNAL_TOPIC_IDS
from odradek.node.requests.api import Operation
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.configs import IncrementalAlterConfigsRequest
from odradek.proto.kafka.messages.share import AlterShareGroupOffsetsRequest
from odradek.v1 import queue_service_pb2 as pb
from odradek.v1 import record_pb2
from odradek.v1.group_service_pb2 import GroupPosition
from odradek.v1.topic_service_pb2 import CreateTopicRequest

_METHOD: Final = "CreateQueue"
_BINDINGS: Final = "odradek.share.bindings"
_DEAD_LETTER_TOPIC: Final = "errors.deadletterqueue.topic.name"
_FIELDS: Final = {
    "max_deliveries": "odradek.share.max.deliveries",
    "backoff_ms": "odradek.share.backoff.ms",
    "backoff_max_ms": "odradek.share.backoff.max.ms",
    "lock_duration_ms": "share.record.lock.duration.ms",
    "dead_letter_topic": _DEAD_LETTER_TOPIC,
}
_COPIES_RECORDS: Final = "errors.deadletterqueue.copy.record.enable"
_ISOLATION_LEVEL: Final = "share.isolation.level"
_OFFSET_RESET: Final = "share.auto.offset.reset"
_PREFIX: Final = "errors.deadletterqueue.topic.name.prefix"


class _NeededTopic(NamedTuple):
    """A topic of a queue: how to create it, and the config that must be true if it exists."""

    creation: CreateTopicRequest
    switch: str
    is_on: bool


async def create_queue(call: GrpcCall, request: pb.CreateQueueRequest) -> pb.CreateQueueResponse:
    name = queues.authorized_queue(call, _METHOD, Operation.READ, request.queue)
    one_of(request.start, dict(record_pb2.Edge.items()), "start")
    is_new = not await queues.queue_exists(call, name)
    had = (
        [] if is_new else [one.topic_name for one in await queues.offsets_by_topic(call, name, as_node=True)]
    )
    if not (is_new or had):  # it may have been deleted meanwhile
        is_new = not await queues.queue_exists(call, name)
    await call.node.router.catch_up()
    if (topic := _topic_of(request, had)) in INTERNAL_TOPIC_IDS:
        raise invalid(f"topic '{topic}' is internal, and cannot have a queue", field="topic")
    require(call, _METHOD, Operation.READ, topic)
    if is_new:
        await finish_deletion(call, name)
    named, own = _named_configs(call, request, topic), call.node.image.config(ResourceType.GROUP, name)
    defaults, is_earliest = {}, request.start == record_pb2.EDGE_EARLIEST
    if is_new:
        defaults = {
            _DEAD_LETTER_TOPIC: f"{_prefix(call) or 'dlq.'}{name}",
            _ISOLATION_LEVEL: "read_committed",
        }
    if not had and (is_earliest or call.node.image.topic(topic) is None):
        defaults[_OFFSET_RESET] = "earliest"
    configs = {**defaults, **own, **named}
    if not (had or request.start):
        is_earliest = configs.get(_OFFSET_RESET) == "earliest"
    if dead_letter_topic := configs.get(_DEAD_LETTER_TOPIC, ""):
        _check_dead_letter_topic(call, dead_letter_topic, topic)
        if is_new or _DEAD_LETTER_TOPIC in named:
            defaults[_COPIES_RECORDS] = "true"
    offsets = None if topic in had else await _start_offsets(call, request, topic, is_earliest=is_earliest)
    bound_topic = topic if request.bindings else ""
    for validate_only in (True, False):
        # The configs come first, so that a leader that knows a new topic also knows the queue's bindings.
        await _change_configs(
            call, ResourceType.GROUP, name, named, defaults, bound_topic, validate_only=validate_only
        )
        for needed in _needed_topics(call, request, topic, dead_letter_topic):
            await _provide(call, needed, validate_only=validate_only)
    if offsets is not None:
        await _set_offsets(call, name, topic, offsets, is_new=is_new)
    return pb.CreateQueueResponse(created=topic not in had, topic=topic, dead_letter_topic=dead_letter_topic)


def _topic_of(request: pb.CreateQueueRequest, had: list[str]) -> str:
    if request.topic or not had or request.queue in had:
        return request.topic or request.queue
    if len(had) > 1 and request.bindings:
        raise invalid(f"topic is empty, and queue '{request.queue}' has several: name that of the bindings")
    return had[0]


def _named_configs(call: GrpcCall, request: pb.CreateQueueRequest, topic: str) -> dict[str, str]:
    """Return the group configs that the request sets. Its field `bindings` gives only those of `topic`."""
    if request.HasField("max_deliveries") and request.max_deliveries < 1:
        raise invalid(f"max_deliveries {request.max_deliveries}: must be at least 1", field="max_deliveries")
    named = {
        config: str(getattr(request, field)) for field, config in _FIELDS.items() if request.HasField(field)
    }
    if patterns := sorted(set(request.bindings)):
        if any("," in pattern for pattern in request.bindings):
            raise invalid(
                "bindings: a pattern cannot have a comma; give each pattern by itself", field="bindings"
            )
        named[_BINDINGS] = ",".join(f"{topic}:{one}" for one in patterns)
    if twice := sorted(named.keys() & request.configs.keys()):
        raise invalid(f"configs has {twice[0]}, which another field of the request sets too", field="configs")
    settings = queues.settings_of(call, request.queue)
    if patterns == queues.patterns_of(settings).get(topic):
        del named[_BINDINGS]
    named.update(request.configs)
    if request.backoff_ms > settings.backoff_max_ms:
        named.setdefault(_FIELDS["backoff_max_ms"], str(request.backoff_ms))
    return named


def _prefix(call: GrpcCall) -> str:
    return str(call.node.node_config.value(_PREFIX) or "")


def _check_dead_letter_topic(call: GrpcCall, name: str, topic: str) -> None:
    """Refuse what the group's config accepts, but what would keep all dead letters from being written."""
    if call.node.image.features.get(SHARE_VERSION, 0) < 2:
        message = f"dead letters need {SHARE_VERSION} 2: run `odradek cluster features upgrade`"
        raise refused(ErrorCode.UNSUPPORTED_VERSION, message)
    if name == topic:
        raise invalid(f"dead_letter_topic '{name}' is the queue's own topic", field="dead_letter_topic")
    if not name.startswith(_prefix(call)):
        message = f"dead_letter_topic '{name}' must begin with '{_prefix(call)}', the cluster's {_PREFIX}"
        raise invalid(message, field="dead_letter_topic")


def _needed_topics(
    call: GrpcCall, request: pb.CreateQueueRequest, topic: str, dead_letter_topic: str
) -> list[_NeededTopic]:
    replicas = request.replication_factor if request.HasField("replication_factor") else None
    creation = CreateTopicRequest(
        name=topic,
        partition_count=request.partition_count if request.HasField("partition_count") else None,
        replication_factor=replicas,
        configs={"message.timestamp.type": "LogAppendTime", **request.topic_configs},
    )
    needed = [_NeededTopic(creation, "odradek.queue.enable", call.node.log_config(topic).queue_enable)]
    if dead_letter_topic:
        creation = CreateTopicRequest(name=dead_letter_topic, partition_count=1, replication_factor=replicas)
        is_on = call.node.log_config(dead_letter_topic).dead_letter_group_enable
        needed.append(_NeededTopic(creation, "errors.deadletterqueue.group.enable", is_on))
    return needed


async def _provide(call: GrpcCall, needed: _NeededTopic, *, validate_only: bool) -> None:
    creation, switch, is_on = needed
    if call.node.image.topic(creation.name) is None:
        creation.configs[switch], creation.validate_only = "true", validate_only
        try:
            await create_topic(call, creation)
        except StatusError as refusal:
            if refusal.reason != ErrorCode.TOPIC_ALREADY_EXISTS.name:
                raise
        else:
            return
    if not is_on:
        await _change_configs(
            call, ResourceType.TOPIC, creation.name, {switch: "true"}, {}, validate_only=validate_only
        )


async def _change_configs(
    call: GrpcCall,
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
    asked, own = (
        IncrementalAlterConfigsRequest(validate_only=validate_only),
        call.node.image.config(kind, name),
    )
    changes = [
        asked.AlterableConfig(
            name=config,
            config_operation=ConfigOperation.SET,
            value=value,
            only_missing=config not in configs,
            only_key=bound_topic if config == _BINDINGS else "",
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


async def _start_offsets(
    call: GrpcCall, request: pb.CreateQueueRequest, topic: str, *, is_earliest: bool
) -> list[int]:
    """Return where the queue begins in each partition that exists. It begins at 0 in all others."""
    found = call.node.image.topic(topic)
    count = 0 if found is None else len(found.partitions)

    async def ends(edge: record_pb2.Edge) -> list[int]:
        position = record_pb2.Position(edge=edge)
        positions = (GroupPosition(topic=topic, partition=index, position=position) for index in range(count))
        return [one.offset for one in await offsets_of(call, _METHOD, await run(collect(positions)))]

    latest = await ends(record_pb2.EDGE_LATEST)
    earliest = await ends(record_pb2.EDGE_EARLIEST) if is_earliest or request.start_offsets else latest
    offsets = list(earliest if is_earliest else latest)
    for index, offset in request.start_offsets.items():
        if not 0 <= index < count:
            raise invalid(f"start_offsets: topic '{topic}' has no partition {index}", field="start_offsets")
        if not 0 <= offset <= latest[index]:
            message = (
                f"start_offsets: partition {index} of topic '{topic}' ends at {latest[index]}, not {offset}"
            )
            raise refused(ErrorCode.OFFSET_OUT_OF_RANGE, message, field="start_offsets")
        offsets[index] = max(offset, earliest[index])
    return offsets


async def _set_offsets(call: GrpcCall, name: str, topic: str, offsets: list[int], *, is_new: bool) -> None:
    """Create the group with its offsets. A concurrent call that came first keeps its own."""
    if call.node.image.topic(topic) is None:
        await call.node.router.catch_up()
    if (found := call.node.image.topic(topic)) is None:
        message = f"this node has not heard of topic '{topic}' yet: repeat the call"
        raise refused(ErrorCode.LEADER_NOT_AVAILABLE, message, topic=topic)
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
