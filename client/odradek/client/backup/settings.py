"""Reads the settings of topics and queues in a snapshot."""

from __future__ import annotations

from collections.abc import Mapping, MutableMapping

from odradek.client.filling.settings import GROUP, effective, is_true
from odradek.proto.kafka.config_types import split_list
from odradek.proto.queue_configs import BINDINGS, LIMITED_TOPICS
from odradek.v1.backup_service_pb2 import ClusterSnapshot, TopicSnapshot


def group_settings(snapshot: ClusterSnapshot) -> dict[str, MutableMapping[str, str]]:
    return {one.name: one.values for one in snapshot.settings if one.resource_type == GROUP}


def bindings_of(settings: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return the topic and the pattern of each binding in a queue's settings."""
    parts = (one.partition(":") for one in split_list(settings.get(BINDINGS, "")))
    return [(topic.strip(), pattern) for topic, _, pattern in parts]


def limited_topics_of(settings: Mapping[str, str]) -> list[str]:
    """Return the topics to which a queue's length limit applies."""
    return list(split_list(settings.get(LIMITED_TOPICS, "")))


def has_policy(snapshot: ClusterSnapshot, topic: TopicSnapshot, policy: str) -> bool:
    return policy in effective(snapshot, topic)["cleanup.policy"]


def takes_dead_letters(snapshot: ClusterSnapshot, topic: TopicSnapshot) -> bool:
    return is_true(effective(snapshot, topic), "errors.deadletterqueue.group.enable")
