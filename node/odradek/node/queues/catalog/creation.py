"""Creates a native queue: makes what is missing of a queue's configs, topics and start offsets.

The controller validates all changes before the first is made. Each step is safe to repeat, also concurrently, and is
left out if it would change nothing, so a client that may only read can call it for a queue that exists. The share group
comes last, in one entry with its offsets: a worker that finds the queue finds all of it.
"""

from __future__ import annotations

from functools import partial
from typing import Final, NamedTuple

from odradek.common.slices import collect, run
from odradek.node.calls.call import CallError, ClientCall, check
from odradek.node.calls.topic_creation import TopicSpec
from odradek.node.metadata import guards
from odradek.node.metadata.awaited_topics import awaited_by
from odradek.node.metadata.image import ResourceType
from odradek.node.metadata.topic_names import INTERNAL_TOPIC_IDS
from odradek.node.queues.catalog import bindings, lookup, mistaken_names, topics
from odradek.node.queues.catalog.configs import change_configs
from odradek.node.queues.catalog.deletion import finish_deletion
from odradek.node.queues.catalog.spec import QueueCreation, QueueSpec
from odradek.node.queues.catalog.start import find_start
from odradek.node.queues.dead_letters.topic_names import default_dead_letter_topic
from odradek.node.queues.limits import permissions
from odradek.node.queues.limits.limited_topics import listed_topics
from odradek.node.requests.api import Operation, Resource
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.share import AlterShareGroupOffsetsRequest
from odradek.proto.queue_configs import (
    BACKOFF,
    BACKOFF_MAX,
    BINDINGS,
    COPIES_RECORDS,
    DEAD_LETTER_TOPIC,
    ISOLATION_LEVEL,
    LIMITED_TOPICS,
    MAX_BYTES,
    MAX_DELIVERIES,
    MAX_MESSAGES,
    ORDERED,
    QUEUE_MARK,
    RULES,
    has_limit,
    is_ordered,
)

_NEW_BACKOFF_MS: Final = 1_000
"""Without a pause, a short outage of what the workers call would use up the attempts of the whole backlog."""
_invalid = partial(CallError, ErrorCode.INVALID_REQUEST)


class _GroupConfigs(NamedTuple):
    """What a creation sets in the queue's group."""

    named: dict[str, str]
    """Those that the client has asked for."""
    defaults: dict[str, str]
    """Those that are set only if the group lacks them."""
    removed: list[str]
    """Those of the rules that the client turns off."""
    dead_letter_topic: str
    is_ordered: bool


async def create_queue(call: ClientCall, spec: QueueSpec, *, validate_only: bool = False) -> QueueCreation:
    """Create the queue for a client that may read its group, or only check that it could. Raises CallError."""
    had = await _topics_so_far(call, spec.name)
    is_new = had is None
    had = had or []
    await call.ports.router.catch_up()
    topic = _choose_topic(call, spec, had, is_new=is_new)
    if is_new:
        mistaken_names.require_no_namesake(call, spec.name, topic)
        await _free_name(call, spec.name, validate_only=validate_only)
    configs = _plan_configs(call, spec, topic, is_new=is_new)
    start = None
    if topic not in had:
        start = await find_start(call, spec, topic, is_first=not had)
        configs.defaults.update(start.configs)
    source = await _topic_spec(call, spec, topic, configs)
    limited = _plan_limit(call, spec, configs, had, topic)
    await _apply(call, spec, configs, source, validate_only=True)
    if validate_only:
        return QueueCreation(topic, configs.dead_letter_topic)
    added = await _count_added(call, spec, configs, topic) if spec.bindings and topic in had else None
    await _apply(call, spec, configs, source, validate_only=False)
    created = QueueCreation(topic, configs.dead_letter_topic, added)
    if start is not None:
        await _set_offsets(call, spec.name, topic, start.offsets, is_new=is_new)
        created = created._replace(
            is_created=is_new, is_topic_added=not is_new, skipped=start.skipped, included=start.included
        )
    # Only now, because a publisher makes the leader load a limited queue, which would then choose its own start.
    await permissions.add_topics(call, spec.name, limited)
    return created


# -- the plan


async def _topics_so_far(call: ClientCall, name: str) -> list[str] | None:
    """Return the topics that the queue reads, or None if there is no such queue."""
    if not await lookup.queue_exists(call, name):
        return None
    had = [one.topic_name for one in await lookup.offsets_by_topic(call, name, as_node=True)]
    if not had and not await lookup.queue_exists(call, name):  # it was deleted meanwhile
        return None
    return had


def _choose_topic(call: ClientCall, spec: QueueSpec, had: list[str], *, is_new: bool) -> str:
    """Return the topic that the call is about, if the queue and the client may read it."""
    known = had if had or is_new else awaited_by(call.ports.image(), spec.name)
    if spec.topic or not known or spec.name in known:
        topic = spec.topic or spec.name
    elif len(known) > 1 and spec.bindings:
        raise _invalid(f"topic is empty, and queue '{spec.name}' has several: name that of the bindings")
    else:
        topic = known[0]
    if topic in INTERNAL_TOPIC_IDS:
        raise _invalid(f"topic '{topic}' is internal, and cannot have a queue", field="topic")
    call.require("CreateQueue", Operation.READ, topic)
    if refusal := guards.share_subscription(call.ports.image(), spec.name, topic):
        raise CallError(*refusal, field="topic")
    return topic


async def _free_name(call: ClientCall, name: str, *, validate_only: bool) -> None:
    """Refuse a name that a declared queue has, and remove the configs that a deleted queue has left."""
    if declared := call.ports.image().declared_queue_of(name):
        raise _invalid(
            f"'{name}' is an {declared.protocol} queue whose declaration has not ended: declare it again"
        )
    if not validate_only:
        await finish_deletion(call, name)


def _plan_configs(call: ClientCall, spec: QueueSpec, topic: str, *, is_new: bool) -> _GroupConfigs:
    _check_limits(spec)
    named = _named_configs(call, spec, topic)
    removed = spec.removed_configs
    if both := sorted(named.keys() & removed):
        raise _invalid(f"configs has {both[0]}, which another field of the request removes", field="configs")
    own = call.ports.image().config(ResourceType.GROUP, spec.name)
    defaults = {}
    if is_new:
        defaults[DEAD_LETTER_TOPIC] = default_dead_letter_topic(call.ports.config(), spec.name)
        defaults[ISOLATION_LEVEL] = "read_committed"
    if call.ports.access.allows(call.context, Operation.ALTER_CONFIGS, Resource.GROUP, spec.name):
        defaults.update(QUEUE_MARK)
        if is_new:
            defaults[BACKOFF] = str(_default_backoff_ms(spec))
    configs = {**defaults, **own, **named}
    changes = {config: value for config, value in configs.items() if own.get(config) != value}
    if refusal := guards.config_change(call.ports.image(), (ResourceType.GROUP, spec.name), changes):
        raise _invalid(refusal.message)
    if dead_letter_topic := configs.get(DEAD_LETTER_TOPIC, ""):
        topics.check_dead_letter_topic(call, dead_letter_topic, topic)
        if is_new or DEAD_LETTER_TOPIC in named:
            defaults[COPIES_RECORDS] = "true"
    stays_ordered = is_ordered(configs) and ORDERED not in removed
    return _GroupConfigs(named, defaults, removed, dead_letter_topic, stays_ordered)


def _default_backoff_ms(spec: QueueSpec) -> int:
    """Return the backoff of a new queue whose creator names none."""
    longest_ms: int = spec.options.get(BACKOFF_MAX, _NEW_BACKOFF_MS)
    return longest_ms if 0 <= longest_ms < _NEW_BACKOFF_MS else _NEW_BACKOFF_MS


def _plan_limit(
    call: ClientCall, spec: QueueSpec, configs: _GroupConfigs, had: list[str], topic: str
) -> list[str]:
    """Return the topics to which the call extends the queue's length limit, if the client may do that."""
    own = call.ports.image().config(ResourceType.GROUP, spec.name)
    kept = {config: value for config, value in own.items() if config not in configs.removed}
    if LIMITED_TOPICS in configs.named:
        return []
    if has_limit(configs.named):
        configs.defaults[LIMITED_TOPICS] = ""
        topics = [*had, topic]
    else:
        topics = [topic] if has_limit({**kept, **configs.named}) and topic not in had else []
    added = sorted(set(topics).difference(listed_topics(own)))
    permissions.require_topics(call.ports, call.context, "CreateQueue", added)
    return added


def _check_limits(spec: QueueSpec) -> None:
    """Refuse a limit by the name of its field. The controller checks all other values, as configs."""
    for field, config in (("max_length", MAX_MESSAGES), ("max_bytes", MAX_BYTES)):
        if (limit := spec.options.get(config, 0)) < 0:
            raise _invalid(f"{field} {limit}: must be positive, or 0 for no limit", field=field)
    if (limit := spec.options.get(MAX_DELIVERIES, 1)) < 1:
        raise _invalid(f"max_deliveries {limit}: must be at least 1", field="max_deliveries")


def _named_configs(call: ClientCall, spec: QueueSpec, topic: str) -> dict[str, str]:
    """Return the group configs that the client sets. Its `bindings` are only those of `topic`."""
    named = spec.configs_of_options
    for rule in RULES:
        if rule in named and spec.configs.get(rule) == named[rule]:  # a client of 0.6.0 sends both
            del named[rule]
    if patterns := bindings.patterns_in(spec.bindings):
        named[BINDINGS] = bindings.entries_of(topic, patterns)
    if twice := sorted(named.keys() & spec.configs.keys()):
        raise _invalid(
            f"configs has {twice[0]}, which another field of the request sets too", field="configs"
        )
    settings = lookup.settings_of(call, spec.name)
    if patterns == lookup.patterns_of(settings).get(topic):
        del named[BINDINGS]
    named.update(spec.configs)
    if (backoff_ms := spec.options.get(BACKOFF, 0)) > settings.backoff_max_ms:
        named.setdefault(BACKOFF_MAX, str(backoff_ms))
    return named


async def _topic_spec(call: ClientCall, spec: QueueSpec, topic: str, group: _GroupConfigs) -> TopicSpec:
    partition_count = spec.partition_count
    if partition_count is None and group.is_ordered:
        partition_count = 1  # clients hash keys differently, and the order holds only within a partition
    if partition_count is None and has_limit(group.named):
        partition_count = 1  # one partition would refuse messages while the others have room
    configs = spec.topic_configs
    if call.ports.image().topic(topic) is None:
        configs = {**topics.ANY_TIMESTAMP, **configs}
    return TopicSpec(topic, partition_count, spec.replication_factor, configs)


# -- the changes


async def _count_added(call: ClientCall, spec: QueueSpec, configs: _GroupConfigs, topic: str) -> int | None:
    """Return how many earlier messages of a topic that the queue reads it gains by the call's bindings."""
    if BINDINGS not in configs.named:
        return 0
    return await bindings.count_added(call, spec.name, topic, bindings.patterns_in(spec.bindings))


async def _apply(
    call: ClientCall, spec: QueueSpec, configs: _GroupConfigs, source: TopicSpec, *, validate_only: bool
) -> None:
    # The configs come first, so that a leader that knows a new topic also knows the queue's bindings.
    await change_configs(
        call,
        ResourceType.GROUP,
        spec.name,
        configs.named,
        configs.defaults,
        bound_topic=source.name if spec.bindings else "",
        removed=configs.removed,
        validate_only=validate_only,
    )
    await topics.provide_topics(call, source, configs.dead_letter_topic, validate_only=validate_only)


async def _set_offsets(call: ClientCall, name: str, topic: str, offsets: list[int], *, is_new: bool) -> None:
    """Create the group with its offsets. A concurrent call that came first keeps its own."""
    if call.ports.image().topic(topic) is None:
        await call.ports.router.catch_up()
    if (found := call.ports.image().topic(topic)) is None:
        message = f"this node has not heard of topic '{topic}' yet: repeat the call"
        raise CallError(ErrorCode.LEADER_NOT_AVAILABLE, message, topic=topic)
    asked = AlterShareGroupOffsetsRequest(group_id=name, only_missing=True, only_existing=not is_new)
    count = len(found.partitions)
    starts = offsets[:count] + [0] * (count - len(offsets))  # a partition that is new begins at 0
    partitions = (
        asked.AlterShareGroupOffsetsRequestPartition(partition_index=index, start_offset=offset)
        for index, offset in enumerate(starts)
    )
    asked.topics = [
        asked.AlterShareGroupOffsetsRequestTopic(topic_name=topic, partitions=await run(collect(partitions)))
    ]
    response = await call.send(asked)
    check(response.error_code, response.error_message, queue=name)
    for one in response.responses[0].partitions:
        check(one.error_code, one.error_message, queue=name, topic=topic)
