"""Changes the bindings of a queue, and refuses new ones that would drop its waiting messages.

The controller adds and removes single patterns, so that concurrent calls do not undo each other.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from typing import Final

from odradek.node.calls.call import CallError, ClientCall, check
from odradek.node.config.group_configs import group_configs
from odradek.node.controller.configs.configs import ConfigAlteration, ConfigOperation, changed
from odradek.node.metadata import guards
from odradek.node.metadata.image import NO_LEADER, ResourceType
from odradek.node.queues.catalog import lookup
from odradek.node.queues.catalog.spec import BindingChange, ChangedBindings
from odradek.node.requests.api import Operation
from odradek.proto.kafka.config_types import split_list
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    ManageSharePartitionRequest,
    ManageSharePartitionResponse,
    ShareAction,
)
from odradek.proto.kafka.messages.configs import IncrementalAlterConfigsRequest
from odradek.proto.queue_configs import BINDINGS
from odradek.proto.routes import Bindings, parse_bindings

_REQUESTS_AT_ONCE: Final = 16
_LEADERS_S: Final = 3.0
_TIMEOUT_PART: Final = 0.25
"""The leaders get `_LEADERS_S` to answer, but at most this part of the call's time."""


async def bind_queue(call: ClientCall, change: BindingChange) -> ChangedBindings:
    """Change the bindings of a queue that exists. Raises CallError."""
    name = change.queue
    topic = await _bound_topic(call, change)
    added = set(patterns_in(change.add))
    removed = set(patterns_in(change.remove))
    old = set(lookup.patterns_of(lookup.settings_of(call, name)).get(topic, []))
    patterns = sorted((added if change.replace else old | added) - removed)
    if not patterns:
        state = "would have no binding, and so get" if old else "has no binding, and so gets"
        message = f"queue '{name}' {state} every message: bind another pattern first, or '#'"
        raise CallError(ErrorCode.INVALID_REQUEST, message)
    await _alter(call, name, topic, ConfigOperation.SET, entries_of(topic, patterns), validate_only=True)
    gained = await count_added(call, name, topic, patterns)
    if not change.validate_only:
        operation = ConfigOperation.SET if change.replace else ConfigOperation.APPEND
        await _alter(call, name, topic, operation, entries_of(topic, sorted(added - removed)))
        await _alter(call, name, topic, ConfigOperation.SUBTRACT, _stored_entries(call, name, topic, removed))
    return ChangedBindings(topic, patterns, gained, missing=sorted(removed - old))


async def _bound_topic(call: ClientCall, change: BindingChange) -> str:
    """Return the topic that a change is about, if its bindings may be changed."""
    name = change.queue
    had = [one.topic_name for one in await lookup.offsets_by_topic(call, name, as_node=True)]
    topic = change.topic or (had[0] if len(had) == 1 else name)
    call.require("BindQueue", Operation.READ, topic)
    if topic not in had:
        message = f"queue '{name}' does not read topic '{topic}': name one of its topics"
        raise CallError(ErrorCode.INVALID_REQUEST, message, field="topic")
    await call.ports.router.catch_up()
    if refusal := guards.config_change(call.ports.image(), (ResourceType.GROUP, name), {BINDINGS: topic}):
        raise CallError(ErrorCode.INVALID_REQUEST, refusal.message)
    return topic


def _stored_entries(call: ClientCall, name: str, topic: str, patterns: Collection[str]) -> str:
    """Return the entries of these patterns as they are stored, because `config set` allows spaces around the colon."""
    stored = split_list(call.ports.image().config(ResourceType.GROUP, name).get(BINDINGS, ""))
    wanted = {(topic, ":", pattern) for pattern in patterns}
    return ",".join(one for one in stored if tuple(map(str.strip, one.partition(":"))) in wanted)


def patterns_in(given: Collection[str]) -> list[str]:
    """Return the distinct patterns of a request. Raises CallError."""
    if any("," in pattern for pattern in given):
        message = "bindings: a pattern cannot have a comma; give each pattern by itself"
        raise CallError(ErrorCode.INVALID_REQUEST, message, field="bindings")
    return sorted({pattern.strip() for pattern in given})


def entries_of(topic: str, patterns: Iterable[str]) -> str:
    """Return patterns as the value of the config `odradek.share.bindings`."""
    return ",".join(f"{topic}:{pattern}" for pattern in patterns)


async def count_added(call: ClientCall, name: str, topic: str, patterns: list[str]) -> int | None:
    """Return how many earlier messages a queue would gain with these bindings, if all leaders respond."""
    responses = await _ask_leaders(call, name, topic, patterns)
    return None if any(one.unbound < 0 for one in responses) else sum(one.added for one in responses)


async def require_no_loss(call: ClientCall, asked: ConfigAlteration, *, replaces: bool) -> None:
    """Refuse a change of a group's configs after which its bindings would not match a waiting message.

    Every change of bindings passes here, on the controller. A message that is published after the count is concurrent
    with the change, so the new bindings may decide about it. Raises CallError."""
    name = asked.resource_name
    image = call.ports.image()
    before = image.config(ResourceType.GROUP, name)
    changes = [change for change in asked.changes if change.name == BINDINGS]
    after = changed({} if replaces else before, changes, lambda config: group_configs()[config].definition)
    narrowed = _narrowed(_bindings_in(before), _bindings_in(after or {}))
    # A declared queue takes no bindings at all, and a restore brings a queue's progress after its configs.
    topics = {one for one in narrowed if image.topic(one) and not image.is_being_restored(one)}
    if not topics or image.declared_queue_of(name):
        return
    for topic in sorted(topics.intersection(await lookup.stored_topics(call, name))):
        patterns = sorted(map(bytes.decode, narrowed[topic].patterns))
        await _require_none_unbound(call, name, topic, patterns)


def _bindings_in(configs: Mapping[str, str]) -> Mapping[str, Bindings]:
    with suppress(ValueError):  # the controller refuses such a value
        return parse_bindings(split_list(configs.get(BINDINGS, "")))
    return {}


def _narrowed(before: Mapping[str, Bindings], after: Mapping[str, Bindings]) -> dict[str, Bindings]:
    """Return the new bindings of each topic that loses a pattern or gets its first, and so may match less."""
    return {
        topic: bindings
        for topic, bindings in after.items()
        if topic not in before or not before[topic].patterns <= bindings.patterns
    }


async def _require_none_unbound(call: ClientCall, name: str, topic: str, patterns: list[str]) -> None:
    counts = [one.unbound for one in await _ask_leaders(call, name, topic, patterns)]
    if silent := [index for index, count in enumerate(counts) if count < 0]:
        message = (
            f"the new bindings of queue '{name}' might drop waiting messages, which {topic}-{silent[0]} cannot"
            " count now: repeat the change when that partition has a working leader"
        )
        raise CallError(ErrorCode.POLICY_VIOLATION, message)
    if count := sum(counts):
        message = (
            f"the new bindings of queue '{name}' would drop {count} waiting message{'s' * (count > 1)} of topic"
            f" '{topic}': keep the old patterns too ('#' if it has none) until its workers have finished them,"
            " or run `odradek queue purge` first"
        )
        raise CallError(ErrorCode.POLICY_VIOLATION, message)


async def _ask_leaders(
    call: ClientCall, name: str, topic: str, patterns: list[str]
) -> list[ManageSharePartitionResponse]:
    """Return each partition's count for these bindings. One that was not asked in time has the default response."""
    if (found := call.ports.image().topic(topic)) is None:
        return []
    router = call.ports.router
    responses = [ManageSharePartitionResponse()] * len(found.partitions)
    indexes = (index for index, partition in enumerate(found.partitions) if partition.leader != NO_LEADER)
    deadline_s = call.now_s() + min(_LEADERS_S, _TIMEOUT_PART * call.timeout_ms() / 1000)

    async def ask() -> None:
        while call.now_s() < deadline_s and (index := next(indexes, None)) is not None:
            asked = ManageSharePartitionRequest(
                group_id=name,
                topic=topic,
                topic_id=found.topic_id,
                partition=index,
                action=ShareAction.COUNT_UNBOUND,
                patterns=patterns,
            )
            responses[index] = await router.send(router.own, asked, deadline_s)

    await asyncio.gather(*(ask() for _ in range(_REQUESTS_AT_ONCE)))
    return responses


async def _alter(
    call: ClientCall,
    name: str,
    topic: str,
    operation: ConfigOperation,
    entries: str,
    *,
    validate_only: bool = False,
) -> None:
    """Apply an operation to the queue's bindings in one topic, unless `entries` is empty."""
    if not entries:
        return
    asked = IncrementalAlterConfigsRequest(validate_only=validate_only)
    change = asked.AlterableConfig(name=BINDINGS, config_operation=operation, value=entries, only_key=topic)
    asked.resources = [
        asked.AlterConfigsResource(resource_type=ResourceType.GROUP, resource_name=name, configs=[change])
    ]
    (result,) = (await call.send(asked)).responses
    check(result.error_code, result.error_message, queue=name)
