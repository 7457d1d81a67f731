"""Provides the topics of a native queue: the one that it reads, and the one for its dead letters."""

from __future__ import annotations

from contextlib import suppress
from typing import Final, NamedTuple

from odradek.node.calls.call import CallError, ClientCall
from odradek.node.calls.topic_creation import TopicSpec, create_topic
from odradek.node.config import ConfigError
from odradek.node.controller.features import SHARE_VERSION
from odradek.node.metadata.image import MetadataImage, ResourceType, TopicImage
from odradek.node.queues.catalog.configs import change_configs
from odradek.node.queues.dead_letters.topic_names import PREFIX_SETTING, dead_letter_prefix
from odradek.node.queues.state.settings import DEAD_LETTERS_SHARE_VERSION
from odradek.proto.kafka.config_types import INT64_MAX
from odradek.proto.kafka.errors import ErrorCode

ANY_TIMESTAMP: Final = {f"message.timestamp.{side}.max.ms": str(INT64_MAX) for side in ("before", "after")}
"""The configs with which a queue's topic refuses no timestamp. Its delays count from the arrival."""


class _NeededTopic(NamedTuple):
    """A topic of a queue: how to create it, and the config that must be true if it exists."""

    spec: TopicSpec
    switch: str
    is_on: bool


async def provide_topics(
    call: ClientCall, source: TopicSpec, dead_letter_topic: str, *, validate_only: bool
) -> None:
    """Create each topic, or else make it fit for the queue. Raises CallError."""
    needed = [_NeededTopic(source, "odradek.queue.enable", call.ports.log_config(source.name).queue_enable)]
    if dead_letter_topic:
        dead_letters = _dead_letter_spec(call, dead_letter_topic, source)
        is_on = call.ports.log_config(dead_letter_topic).dead_letter_group_enable
        needed.append(_NeededTopic(dead_letters, "errors.deadletterqueue.group.enable", is_on))
    for one in needed:
        await _provide(call, one, validate_only=validate_only)


async def _provide(call: ClientCall, needed: _NeededTopic, *, validate_only: bool) -> None:
    name = needed.spec.name
    switch = {needed.switch: "true"}
    if call.ports.image().topic(name) is None:
        spec = needed.spec._replace(configs={**needed.spec.configs, **switch})
        try:
            await create_topic(call, spec, validate_only=validate_only)
        except CallError as refusal:
            if refusal.error is not ErrorCode.TOPIC_ALREADY_EXISTS:
                raise
        else:
            return
    if not needed.is_on:
        await change_configs(call, ResourceType.TOPIC, name, switch, {}, validate_only=validate_only)


def check_dead_letter_topic(call: ClientCall, name: str, topic: str) -> None:
    """Refuse what the group's config accepts, but what would keep all dead letters from being written."""
    if call.ports.image().features.get(SHARE_VERSION, 0) < DEAD_LETTERS_SHARE_VERSION:
        needed = f"{SHARE_VERSION} {DEAD_LETTERS_SHARE_VERSION}"
        message = f"dead letters need {needed}: run `odradek cluster features upgrade`"
        raise CallError(ErrorCode.UNSUPPORTED_VERSION, message)
    if name == topic:
        message = f"dead_letter_topic '{name}' is the queue's own topic"
        raise CallError(ErrorCode.INVALID_REQUEST, message, field="dead_letter_topic")
    prefix = dead_letter_prefix(call.ports.config())
    if not name.startswith(prefix):
        message = f"dead_letter_topic '{name}' must begin with '{prefix}', the cluster's {PREFIX_SETTING}"
        raise CallError(ErrorCode.INVALID_REQUEST, message, field="dead_letter_topic")


def _dead_letter_spec(call: ClientCall, name: str, source: TopicSpec) -> TopicSpec:
    """Return how to create a dead-letter topic that is as safe as the queue's topic, which may exist already."""
    defaults = call.ports.config().topic_defaults
    config = call.ports.log_config(source.name)
    replicas = source.replication_factor
    if (found := call.ports.image().topic(source.name)) is None:
        with suppress(ConfigError):  # the controller refuses the topic
            config = call.ports.config().topic_log_config(dict(source.configs))
    elif replicas is None:
        replicas = _replicas_like(call.ports.image(), found)
    configs = {}
    if config.max_message_bytes > defaults.max_message_bytes:
        configs["max.message.bytes"] = str(config.max_message_bytes)
    if config.min_insync_replicas != defaults.min_insync_replicas:
        configs["min.insync.replicas"] = str(config.min_insync_replicas)
    return TopicSpec(name, partition_count=1, replication_factor=replicas, configs=configs)


def _replicas_like(image: MetadataImage, topic: TopicImage) -> int:
    """Return a topic's replication factor, as far as the cluster can place so many replicas."""
    first = topic.partitions[0]
    hosts = [one.host_id for one in image.brokers.values() if not image.is_cordoned(one.broker_id)]
    most = len(set(hosts)) if len(set(hosts)) > 1 else max(len(hosts), 1)
    return min(len(first.replicas) - len(first.removing_replicas), most)
