"""Reads what a snapshot says about its topics and queues."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, MutableMapping

from odradek.client.filling.settings import GROUP, effective, is_tiered, is_true
from odradek.proto.aws.names import queue_key
from odradek.proto.kafka.codec import decode_exactly
from odradek.proto.kafka.config_types import split_list
from odradek.proto.kafka.messages.between_nodes import RestoreShareGroupRequest
from odradek.proto.queue_configs import BINDINGS, LIMITED_TOPICS
from odradek.proto.schemas import SCHEMAS_TOPIC
from odradek.v1.backup_service_pb2 import ClusterSnapshot, GroupPartitionSnapshot, TopicSnapshot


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


def compacted_topics(snapshot: ClusterSnapshot) -> set[str]:
    default = snapshot.topic_defaults.get("cleanup.policy", "")
    # Most topics are ruled out without all their settings.
    likely = (one for one in snapshot.topics if "compact" in one.configs.get("cleanup.policy", default))
    return {one.name for one in likely if has_policy(snapshot, one, "compact")}


def tiered_topics(snapshot: ClusterSnapshot) -> list[str]:
    return [one.name for one in snapshot.topics if is_tiered(one.configs)]


def takes_dead_letters(snapshot: ClusterSnapshot, topic: TopicSnapshot) -> bool:
    return is_true(effective(snapshot, topic), "errors.deadletterqueue.group.enable")


def queue_topics(snapshot: ClusterSnapshot) -> set[str]:
    """Return the names of the topics and groups that belong to the queues of AMQP and SQS."""
    of_amqp = {one.key for one in snapshot.amqp.queues if not one.target_topic}
    return of_amqp | {queue_key(one.name) for one in snapshot.aws.queues}


def position_of(state: GroupPartitionSnapshot) -> int:
    """Return the offset below which a group or a queue has finished all records."""
    if not state.share_state:
        return state.offset
    return decode_exactly(RestoreShareGroupRequest, 0, state.share_state).states[0].start_offset


def has_topics(snapshot: ClusterSnapshot) -> bool:
    """Whether a snapshot has a topic besides the registry's, which outlasts the deletion of all others."""
    return any(one.name != SCHEMAS_TOPIC for one in snapshot.topics)


def topic_ids(*topics: Iterable[TopicSnapshot]) -> set[bytes]:
    return {topic.topic_id for some in topics for topic in some}


def is_continued(earlier: ClusterSnapshot, later: ClusterSnapshot) -> bool:
    """Whether a later snapshot has some of an earlier one's topics. A successor has none, even with the same id."""
    ids, later_ids = (topic_ids(one.topics, one.offline_topics) for one in (earlier, later))
    # The registry's topic also outlasts the deletion of all topics.
    ids = ids - topic_ids(one for one in earlier.topics if one.name == SCHEMAS_TOPIC) or ids
    return earlier.cluster_id == later.cluster_id and (not ids or not ids.isdisjoint(later_ids))
