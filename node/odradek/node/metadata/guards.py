"""Says what a request may not do to the topics and groups of queues, the registry, tiered storage and a standby.

Each function returns why a change is refused, or None. The Kafka handlers and the controller call them, so the rules
hold for gRPC and HTTP too. A gRPC call of several steps also asks before its first step, so that a refusal leaves
nothing half done.

The rules depend on the change, and not on who asks: `is_node` is also set when a proxy passes on a client's request,
and is lost when a node sends its own without an Envelope. Only requests for the controller always arrive with their
sender's identity.

The handlers of CreateTopics and Produce themselves let only the registry create and write its topic, and
`controller/configs/effective_configs` keeps a queue's topic from compaction and from tiered storage.
`tests/sim/guards` tries every API.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from odradek.node.metadata import amqp_guard
from odradek.node.metadata.image import MIGRATION_NOTES, ConfigResource, MetadataImage, ResourceType
from odradek.node.metadata.queue_kinds import kind_of
from odradek.node.metadata.tiers import REMOTE_STORAGE_ENABLE
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.queue_configs import DEAD_LETTER_TOPIC, DELETING, QUEUE_MARK, is_queue
from odradek.proto.schemas import SCHEMAS_TOPIC
from odradek.proto.standby import FOLLOWED, StandbyNote, is_standby


class Refusal(NamedTuple):
    """The error for a refused change. Clients do not retry it."""

    error: ErrorCode
    message: str


_QUEUE_CONFIG_PREFIXES: Final = ("odradek.", "errors.deadletterqueue.")
_OF_CREATED_QUEUE: Final = (DEAD_LETTER_TOPIC, "share.isolation.level")
"""CreateQueue of every release sets both."""


def is_kept_queue(own: Mapping[str, str]) -> bool:
    """Whether a group with the configs `own` is a queue whose deletion nobody has begun (`queues/catalog/deletion`)."""
    return is_queue(own) and DELETING not in own


# -- topics


def topic_creation(image: MetadataImage, restore_id: str) -> Refusal | None:
    """A topic that a client creates in a standby would keep out the source's topic of that name."""
    notes = image.config(*MIGRATION_NOTES)
    if restore_id.startswith(FOLLOWED) and StandbyNote.PROMOTING in notes:
        return Refusal(ErrorCode.POLICY_VIOLATION, "the cluster follows no more backups since its promotion")
    if not restore_id and is_standby(notes):
        message = "the cluster is a standby, and takes no topics before `odradek standby promote`"
        return Refusal(ErrorCode.POLICY_VIOLATION, message)
    return None


def topic_deletion(image: MetadataImage, name: str) -> Refusal | None:
    """A declared queue goes with its topic. Any other queue waits for its topic to come back."""
    if name == SCHEMAS_TOPIC and image.has_schemas:
        return Refusal(
            ErrorCode.INVALID_TOPIC_EXCEPTION, "the topic of the schema registry cannot be deleted"
        )
    return None


def transactional_write(image: MetadataImage, name: str) -> Refusal | None:
    """An open transaction would hold back the confirmed messages of all other publishers."""
    if queue := image.declared_queue_of(name):
        message = f"topic '{name}' is an {queue.protocol} queue, which takes no Kafka transactions: write without one"
        return Refusal(ErrorCode.POLICY_VIOLATION, message)
    return None


def record_deletion(name: str) -> Refusal | None:
    if name == SCHEMAS_TOPIC:
        message = "the topic of the schema registry keeps all its records: use `odradek schema delete`"
        return Refusal(ErrorCode.INVALID_TOPIC_EXCEPTION, message)
    return None


def partition_creation(image: MetadataImage, name: str) -> Refusal | None:
    if name == SCHEMAS_TOPIC:
        return Refusal(
            ErrorCode.INVALID_TOPIC_EXCEPTION, "the topic of the schema registry has one partition"
        )
    if queue := image.declared_queue_of(name):
        message = f"topic '{name}' is an {queue.protocol} queue, which has one partition"
        return Refusal(ErrorCode.INVALID_PARTITIONS, message)
    return None


# -- configs


def config_change(
    image: MetadataImage, resource: ConfigResource, changes: Mapping[str, str | None]
) -> Refusal | None:
    """`changes` has the configs that get another value, and None for those that are removed."""
    kind, _ = resource
    if resource == (ResourceType.TOPIC, SCHEMAS_TOPIC) and image.has_schemas:
        if all(config.endswith(".throttled.replicas") for config in changes):
            return None
        return Refusal(
            ErrorCode.INVALID_CONFIG, "the settings of the schema registry's topic cannot be changed"
        )
    if resource == (ResourceType.BROKER, "") and amqp_guard.is_dropped_by(image, changes):
        message = (
            f"{amqp_guard.AMQP_AUTHORIZATION}={amqp_guard.GUARDED} cannot be removed: {amqp_guard.REFUSAL}"
        )
        return Refusal(ErrorCode.INVALID_CONFIG, message)
    dead_letter_topic = (changes.get(DEAD_LETTER_TOPIC) or "").strip()
    if kind == ResourceType.GROUP and image.is_tiered(dead_letter_topic):
        message = (
            f"topic '{dead_letter_topic}' has tiered storage ({REMOTE_STORAGE_ENABLE}=true),"
            " and cannot take dead letters: name another dead-letter topic"
        )
        return Refusal(ErrorCode.INVALID_CONFIG, message)
    return _fixed_config_change(image, resource, changes)


def _fixed_config_change(
    image: MetadataImage, resource: ConfigResource, changes: Mapping[str, str | None]
) -> Refusal | None:
    kind, name = resource
    queue = image.declared_queue_of(name)
    if queue is None or image.is_being_restored(name):
        return None
    fixed_configs = kind_of(queue).fixed_configs
    for config, value in changes.items():
        fixed = fixed_configs.get((kind, config))
        if fixed is not None and (value or "").strip() != (fixed.value or ""):
            stays = f"has no {config}" if fixed.value is None else f"needs {config}={fixed.value}"
            message = f"'{name}' is an {queue.protocol} queue, which {stays}: {fixed.advice}"
            return Refusal(ErrorCode.INVALID_CONFIG, message)
    return None


def config_replacement(
    image: MetadataImage, resource: ConfigResource, kept: Collection[str]
) -> Refusal | None:
    """A client's AlterConfigs removes all configs but `kept`. It may not know those that a queue was created with."""
    kind, name = resource
    own = image.config(kind, name)
    if kind != ResourceType.GROUP or not is_kept_queue(own):
        return None
    lost = sorted(one for one in own if one.startswith(_QUEUE_CONFIG_PREFIXES) and one not in kept)
    if not lost:
        return None
    message = (
        f"'{name}' is a queue, and AlterConfigs would remove its {', '.join(lost)}:"
        " use IncrementalAlterConfigs or `odradek config set`"
    )
    return Refusal(ErrorCode.INVALID_CONFIG, message)


def config_removal(image: MetadataImage, resource: ConfigResource, left: Mapping[str, str]) -> Refusal | None:
    """A queue that is `left` with only Kafka's configs would be a share group, for which retention does not wait.

    A share group that has only been given a config of queues may lose that again."""
    kind, name = resource
    own = image.config(kind, name)
    if kind != ResourceType.GROUP or not is_kept_queue(own) or is_queue(left):
        return None
    if own.keys().isdisjoint(_OF_CREATED_QUEUE):
        return None
    message = (
        f"'{name}' is a queue, and without these settings it would no longer keep its messages:"
        f" leave {', '.join(QUEUE_MARK)} set, or use `odradek queue delete`"
    )
    return Refusal(ErrorCode.INVALID_CONFIG, message)


# -- groups


def is_reserved_for_share_group(image: MetadataImage, group_id: str) -> bool:
    """Whether no group of another type may take this id. A declared queue exists before its group does."""
    return image.declared_queue_of(group_id) is not None


def share_group_deletion(image: MetadataImage, group_id: str) -> Refusal | None:
    if queue := image.declared_queue_of(group_id):
        message = f"'{group_id}' is an {queue.protocol} queue, which goes with its topic: use `odradek queue delete`"
        return Refusal(ErrorCode.POLICY_VIOLATION, message)
    return None


def deletion_as_group(image: MetadataImage, group_id: str) -> Refusal | None:
    """A deletion that is not meant for queues. A queue has no members while its workers are down, but is in use."""
    if not is_kept_queue(image.config(ResourceType.GROUP, group_id)):
        return None
    message = (
        f"'{group_id}' is a queue, which keeps its messages without workers: use `odradek queue delete` or"
        " `Admin.delete_queue`, of release 0.7.0 or later"
    )
    return Refusal(ErrorCode.POLICY_VIOLATION, message)


def topic_removal(group_id: str, topic: str, *, keeps_a_topic: bool, message_count: int) -> Refusal | None:
    """A deletion of a native queue's offsets, which takes the topic from it. The count includes dead messages."""
    if not keeps_a_topic:
        message = f"'{group_id}' is a queue, and would have no topic left: use `odradek queue delete`"
        return Refusal(ErrorCode.POLICY_VIOLATION, message)
    if message_count:
        message = (
            f"'{group_id}' is a queue, and has unfinished or dead messages in topic '{topic}':"
            " let its workers finish them, or use `odradek queue purge`"
        )
        return Refusal(ErrorCode.POLICY_VIOLATION, message)
    return None


def share_reading(image: MetadataImage, topic: str) -> Refusal | None:
    """Share groups read only the local log, and would skip the records that have left it."""
    if not image.is_tiered(topic):
        return None
    message = (
        f"topic '{topic}' has tiered storage ({REMOTE_STORAGE_ENABLE}=true), which queues and share groups cannot"
        " read: use a consumer group"
    )
    return Refusal(ErrorCode.INVALID_REQUEST, message)


def share_subscription(image: MetadataImage, group_id: str, topic: str) -> Refusal | None:
    """A declared queue's topic and group go only with each other, and a tiered topic goes with no share group."""
    if refusal := share_reading(image, topic):
        return refusal
    if group_id == topic:
        return None
    if queue := image.declared_queue_of(topic):
        message = (
            f"topic '{topic}' is an {queue.protocol} queue, which deletes the messages that it has finished and"
            f" would not wait for '{group_id}': {kind_of(queue).fan_out_advice}"
        )
        return Refusal(ErrorCode.INVALID_REQUEST, message)
    if queue := image.declared_queue_of(group_id):
        message = (
            f"'{group_id}' is an {queue.protocol} queue, which has only its own topic:"
            f" read '{topic}' with another queue"
        )
        return Refusal(ErrorCode.INVALID_REQUEST, message)
    return None


def share_offset_change(image: MetadataImage, group_id: str, topic: str) -> Refusal | None:
    """A reset or a deletion of start offsets. It would skip waiting messages, or return some of the finished ones."""
    if group_id == topic and (queue := image.declared_queue_of(group_id)):
        message = (
            f"'{group_id}' is an {queue.protocol} queue, whose offsets cannot be changed:"
            " use `odradek queue purge`"
        )
        return Refusal(ErrorCode.POLICY_VIOLATION, message)
    return None
