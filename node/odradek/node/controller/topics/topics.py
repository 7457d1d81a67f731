"""Turns CreateTopics, CreatePartitions and DeleteTopics requests into metadata records, as pure functions.

Each topic of a request succeeds or fails alone. A topic is also checked against the earlier ones of its request, so
that two new names cannot collide.

Source: Kafka 4.3 ControllerApis and ReplicationControlManager, observed from outside.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from random import Random
from typing import Final
from zlib import crc32

from odradek.common.slices import Steps, collect
from odradek.node.controller.item_error import ItemError
from odradek.node.controller.partitions.placement import (
    BrokerLoad,
    PlacementError,
    place_replicas,
    shared_host,
)
from odradek.node.controller.topics.opening_epochs import first_epoch, notes_on_deletion
from odradek.node.metadata import guards
from odradek.node.metadata.image import (
    RESTORE_ID,
    MetadataImage,
    PartitionImage,
    ResourceType,
    TopicImage,
    collision_key,
    may_collide,
)
from odradek.node.metadata.records import (
    ConfigRecord,
    ControllerResult,
    PartitionRun,
    PartitionsRecord,
    Record,
    RemoveTopicRecord,
    TopicRecord,
    runs_of,
)
from odradek.node.metadata.topic_names import INTERNAL_TOPIC_IDS, METADATA_LOG_NAME, name_error
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.queue_configs import DECLARED_PREFIXES
from odradek.proto.schemas import SCHEMAS_TOPIC
from odradek.proto.topic_ids import marked_as_temporary
from odradek.storage.log_config import topic_definitions

PARTITIONS_PER_REQUEST_MAX: Final = 10_000
_QUEUE_SWITCHES: Final = ("odradek.queue.enable", "errors.deadletterqueue.group.enable")

Assignments = Sequence[tuple[int, Sequence[int]]]
"""A manual replica assignment: (partition index, broker ids) pairs in the order of the request."""


@dataclass(frozen=True, slots=True)
class NewTopic:
    """A topic to create. A count of -1 means the broker's default, and with `assignments` both counts must be -1."""

    name: str
    num_partitions: int = -1
    replication_factor: int = -1
    assignments: Assignments = ()
    configs: Mapping[str, str | None] = field(default_factory=dict)
    is_temporary: bool = False
    """See `proto/topic_ids`."""
    preferred_leader: int | None = None
    """A broker that leads all partitions, unless it is fenced, shutting down or cordoned."""


@dataclass(frozen=True, slots=True)
class TopicOutcome:
    """The result for one topic of a request. The counts and `configs` (overrides) are set for a created topic."""

    name: str | None
    error: ErrorCode = ErrorCode.NONE
    message: str | None = None
    topic_id: bytes = bytes(16)
    num_partitions: int = -1
    replication_factor: int = -1
    configs: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class TopicDefaults:
    """What a new topic gets if its creator names no number of partitions, or no replicas."""

    num_partitions: int
    plain_replicas: int = 1
    queue_replicas: int = 1
    """For a queue's topic or dead-letter topic."""


@dataclass(frozen=True, slots=True)
class NewPartitions:
    """A request to grow a topic to `count` partitions. Without `assignments`, the controller places the new ones."""

    name: str
    count: int
    assignments: Sequence[Sequence[int]] | None = None


CheckConfigs = Callable[[Mapping[str, str]], str | None]
"""Validates a topic's configs, and returns the error message or None."""


def create_topics(
    image: MetadataImage,
    topics: Sequence[NewTopic],
    defaults: TopicDefaults,
    check_configs: CheckConfigs,
    random: Random,
    ignores_case: bool = False,
) -> Steps[ControllerResult[list[TopicOutcome]]]:
    """Create the valid topics, with one outcome per distinct name in the order of the request.

    On a disk that `ignores_case`, two names that differ only in case would share their folders."""
    by_folder: dict[str, str] = {}
    for known in image.topics_by_id.values() if ignores_case else ():
        by_folder[known.name.lower()] = known.name
        yield
    repeated = yield from _repeated(topic.name for topic in topics)
    records: list[Record] = []
    outcomes: list[TopicOutcome] = []
    new_names: dict[str, str] = {}
    too_many = (yield from _partitions_asked(topics, defaults)) > PARTITIONS_PER_REQUEST_MAX
    seen: set[str] = set()
    load = load_of(image)
    for topic in topics:
        yield
        if topic.name in seen:
            continue
        seen.add(topic.name)
        try:
            if topic.name in repeated:
                raise ItemError(
                    ErrorCode.INVALID_REQUEST, f"topic '{topic.name}' is in the request more than once"
                )
            _check_new_name(image, topic.name, new_names)
            if ignores_case and (other := by_folder.get(topic.name.lower())):
                raise ItemError(
                    ErrorCode.INVALID_TOPIC_EXCEPTION,
                    f"topic '{topic.name}' collides with topic '{other}': the cluster's disk ignores case",
                )
            if too_many:
                raise _too_many_partitions()
            created, outcome = yield from _create(image, topic, defaults, check_configs, random, load)
        except ItemError as refused:
            outcomes.append(TopicOutcome(topic.name, refused.error, refused.message))
            continue
        if may_collide(topic.name):
            new_names[collision_key(topic.name)] = topic.name
        by_folder[topic.name.lower()] = topic.name
        records.extend(created)
        outcomes.append(outcome)
    return ControllerResult(records, outcomes)


def delete_topics(
    image: MetadataImage, names: Sequence[str], topic_ids: Sequence[bytes]
) -> Steps[ControllerResult[list[TopicOutcome]]]:
    """Serve DeleteTopics, with one outcome per distinct name and then one per distinct id. A topic that the request
    lists twice, by name or by id, is not deleted."""
    found: list[tuple[str | None, bytes, TopicImage | None]] = []
    for name in dict.fromkeys(names):
        yield
        topic = image.topics_by_name.get(name)
        found.append((name, bytes(16) if topic is None else topic.topic_id, topic))
    by_name = len(found)
    for topic_id in dict.fromkeys(topic_ids):
        yield
        topic = image.topics_by_id.get(topic_id)
        found.append((None if topic is None else topic.name, topic_id, topic))
    repeated = (yield from _repeated(names)) | (yield from _repeated(topic_ids))
    repeated |= yield from _repeated(topic.topic_id for _, _, topic in found if topic is not None)
    outcomes: list[TopicOutcome] = []
    records: list[Record] = []
    for position, (given, topic_id, topic) in enumerate(found):
        yield
        if given in repeated or topic_id in repeated:
            message = "this topic is in the request more than once"
            outcomes.append(TopicOutcome(given, ErrorCode.INVALID_REQUEST, message, topic_id))
        elif given and (refusal := guards.topic_deletion(image, given)):
            outcomes.append(TopicOutcome(given, refusal.error, refusal.message, topic_id))
        elif topic is not None:
            records.append(RemoveTopicRecord(topic_id=topic_id))
            records += yield from notes_on_deletion(image, topic)
            outcomes.append(TopicOutcome(given, topic_id=topic_id))
        elif given in INTERNAL_TOPIC_IDS or topic_id in INTERNAL_TOPIC_IDS.values():
            message = "an internal topic cannot be deleted"
            outcomes.append(TopicOutcome(given, ErrorCode.INVALID_TOPIC_EXCEPTION, message, topic_id))
        elif position < by_name:
            message = f"there is no topic '{given}'"
            outcomes.append(TopicOutcome(given, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, message))
        else:
            message = "there is no topic with this id"
            outcomes.append(TopicOutcome(None, ErrorCode.UNKNOWN_TOPIC_ID, message, topic_id))
    return ControllerResult(records, outcomes)


def create_partitions(
    image: MetadataImage, topics: Sequence[NewPartitions]
) -> Steps[ControllerResult[list[TopicOutcome]]]:
    """Serve CreatePartitions, with one outcome per distinct topic name, in the order of the request."""
    repeated = yield from _repeated(topic.name for topic in topics)
    records: list[Record] = []
    outcomes: list[TopicOutcome] = []
    load = load_of(image)
    budget = PARTITIONS_PER_REQUEST_MAX
    for topic in {topic.name: topic for topic in topics}.values():
        yield
        try:
            if topic.name in repeated:
                raise ItemError(
                    ErrorCode.INVALID_REQUEST, f"topic '{topic.name}' is in the request more than once"
                )
            record, added = yield from _grow(image, topic, budget, load)
        except ItemError as refused:
            outcomes.append(TopicOutcome(topic.name, refused.error, refused.message))
            continue
        budget -= added
        records.append(record)
        outcomes.append(TopicOutcome(topic.name, topic_id=record.topic_id, num_partitions=topic.count))
    return ControllerResult(records, outcomes)


def new_topic_id(random: Random, *, is_temporary: bool = False) -> bytes:
    """Return a random topic id. Its base64 form never starts with '-', which tools would read as an option."""
    while True:
        raw = bytearray(random.randbytes(16))
        raw[6] = raw[6] & 0x0F | 0x40
        raw[8] = raw[8] & 0x3F | 0x80
        if raw[0] >> 2 != 62:
            return marked_as_temporary(bytes(raw)) if is_temporary else bytes(raw)


def _partitions_asked(topics: Sequence[NewTopic], defaults: TopicDefaults) -> Steps[int]:
    counts = yield from collect(
        len(topic.assignments)
        or (defaults.num_partitions if topic.num_partitions == -1 else max(topic.num_partitions, 0))
        for topic in topics
    )
    return sum(counts)


def _too_many_partitions() -> ItemError:
    return ItemError(
        ErrorCode.POLICY_VIOLATION, f"a request creates at most {PARTITIONS_PER_REQUEST_MAX} partitions"
    )


def _check_new_name(image: MetadataImage, name: str, new_names: Mapping[str, str]) -> None:
    if name == METADATA_LOG_NAME:
        raise ItemError(ErrorCode.INVALID_REQUEST, f"topic '{name}' belongs to the cluster itself")
    wrong = name_error(name)
    if wrong is not None:
        raise ItemError(ErrorCode.INVALID_TOPIC_EXCEPTION, wrong)
    if name in image.topics_by_name or name in INTERNAL_TOPIC_IDS:
        raise ItemError(ErrorCode.TOPIC_ALREADY_EXISTS, f"topic '{name}' already exists")
    # Programs for AMQP and SQS have both a.b and a_b, and no client's topic may stand in the registry's way.
    if may_collide(name) and not name.startswith(DECLARED_PREFIXES) and name != SCHEMAS_TOPIC:
        key = collision_key(name)
        existing = image.collisions.get(key)
        other = existing[0] if existing else new_names.get(key)
        if other is not None:
            raise ItemError(
                ErrorCode.INVALID_TOPIC_EXCEPTION,
                f"topic '{name}' collides with topic '{other}': '.' and '_' are the same in metric names",
            )


def _create(
    image: MetadataImage,
    topic: NewTopic,
    defaults: TopicDefaults,
    check_configs: CheckConfigs,
    random: Random,
    load: BrokerLoad,
) -> Steps[tuple[list[Record], TopicOutcome]]:
    """Validate and place one topic, and add it to `load`, which includes the earlier topics of the request."""
    configs = _configs(topic, check_configs)
    if refusal := guards.topic_creation(image, configs.get(RESTORE_ID, "")):
        raise ItemError(refusal.error, refusal.message)
    if topic.replication_factor == -1 and not topic.assignments:
        factor = defaults.queue_replicas if _is_for_queues(configs) else defaults.plain_replicas
        topic = replace(topic, replication_factor=factor)
    placements = yield from _placements(image, topic, defaults, load)
    for placement, count in Counter(placements).items():
        load.add(placement, count)
    topic_id = new_topic_id(random, is_temporary=topic.is_temporary)
    while topic_id in image.topics_by_id:
        topic_id = new_topic_id(random, is_temporary=topic.is_temporary)
    if not topic.assignments:
        # In an even cluster all topics are placed alike, and some clients write only to partition 0.
        first = crc32(topic_id) % len(placements)
        placements = placements[first:] + placements[:first]
    runs = yield from _runs(image, placements, first_epoch(image, topic.name))
    records: list[Record] = [TopicRecord(name=topic.name, topic_id=topic_id, partitions=runs)]
    if configs:
        records.append(ConfigRecord.of(ResourceType.TOPIC, topic.name, configs))
    outcome = TopicOutcome(
        topic.name,
        topic_id=topic_id,
        num_partitions=len(placements),
        replication_factor=len(placements[0]),
        configs=configs,
    )
    return records, outcome


def _configs(topic: NewTopic, check_configs: CheckConfigs) -> dict[str, str]:
    configs: dict[str, str] = {}
    for name, value in topic.configs.items():
        if value is None:
            raise ItemError(ErrorCode.INVALID_CONFIG, f"{name} needs a value")
        configs[name] = value
    if configs:
        wrong = check_configs(configs)
        if wrong is not None:
            raise ItemError(ErrorCode.INVALID_CONFIG, wrong)
    return configs


def _is_for_queues(configs: Mapping[str, str]) -> bool:
    return any(topic_definitions()[name].parse(configs[name]) for name in _QUEUE_SWITCHES if name in configs)


def _placements(
    image: MetadataImage, topic: NewTopic, defaults: TopicDefaults, load: BrokerLoad
) -> Steps[list[tuple[int, ...]]]:
    if topic.assignments:
        if topic.num_partitions != -1 or topic.replication_factor != -1:
            raise ItemError(
                ErrorCode.INVALID_REQUEST,
                "with a manual assignment the number of partitions and the replication factor must be -1",
            )
        return (yield from _manual(image, topic.assignments))
    if topic.num_partitions == 0 or topic.num_partitions < -1:
        raise ItemError(
            ErrorCode.INVALID_PARTITIONS,
            f"the number of partitions is {topic.num_partitions}: expected 1 or more, or -1",
        )
    if topic.replication_factor == 0 or topic.replication_factor < -1:
        raise ItemError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            f"the replication factor is {topic.replication_factor}: expected 1 or more, or -1",
        )
    count = defaults.num_partitions if topic.num_partitions == -1 else topic.num_partitions
    return (yield from _placed(image, count, topic.replication_factor, None, load, topic.preferred_leader))


def _placed(
    image: MetadataImage,
    count: int,
    factor: int,
    own: BrokerLoad | None,
    load: BrokerLoad,
    leader: int | None = None,
) -> Steps[list[tuple[int, ...]]]:
    """Place new partitions on the brokers that are not cordoned."""
    cordoned = sorted(filter(image.is_cordoned, image.brokers))
    brokers = [broker for broker in image.brokers.values() if broker.broker_id not in cordoned]
    try:
        return (yield from place_replicas(brokers, count, factor, own, load, leader))
    except PlacementError as error:
        note = f" (not counting the cordoned brokers {cordoned})" if cordoned else ""
        raise ItemError(ErrorCode.INVALID_REPLICATION_FACTOR, f"{error}{note}") from None


def _manual(image: MetadataImage, assignments: Assignments) -> Steps[list[tuple[int, ...]]]:
    by_index: dict[int, tuple[int, ...]] = {}
    for index, brokers in assignments:
        yield
        if index in by_index:
            raise ItemError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT, f"partition {index} is assigned more than once"
            )
        by_index[index] = tuple(brokers)
    if set(by_index) != set(range(len(by_index))):
        raise ItemError(
            ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            f"assigned partitions must be numbered 0 to {len(by_index) - 1} without a gap",
        )
    placements = [by_index[index] for index in range(len(by_index))]
    for index, replicas in enumerate(placements):
        yield
        _check_replicas(image, index, replicas, len(placements[0]))
    return placements


def _check_replicas(image: MetadataImage, index: int, replicas: Sequence[int], expected: int) -> None:
    wrong: str | None = None
    unknown = [broker for broker in replicas if broker not in image.brokers]
    if not replicas:
        wrong = "has no replicas"
    elif len(set(replicas)) != len(replicas):
        wrong = f"has a broker twice: {list(replicas)}"
    elif unknown:
        wrong = f"names broker {unknown[0]}, which is not registered"
    elif cordoned := list(filter(image.is_cordoned, replicas)):
        wrong = f"names broker {cordoned[0]}, which is cordoned"
    elif len(replicas) != expected:
        wrong = f"has {len(replicas)} replicas where the others have {expected}"
    elif not any(image.brokers[broker].is_active for broker in replicas):
        wrong = f"has only fenced brokers: {list(replicas)}"
    else:
        wrong = shared_host(image.brokers, replicas)
    if wrong is not None:
        raise ItemError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, f"the assignment of partition {index} {wrong}")


def _grow(
    image: MetadataImage, topic: NewPartitions, budget: int, load: BrokerLoad
) -> Steps[tuple[PartitionsRecord, int]]:
    existing = image.topics_by_name.get(topic.name)
    if existing is None and topic.name in INTERNAL_TOPIC_IDS:
        raise ItemError(
            ErrorCode.INVALID_TOPIC_EXCEPTION, "an internal topic has one partition for each shard"
        )
    if refusal := guards.partition_creation(image, topic.name):
        raise ItemError(*refusal)
    if existing is None:
        raise ItemError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no topic '{topic.name}'")
    before = len(existing.partitions)
    added = topic.count - before
    if added <= 0:
        raise ItemError(
            ErrorCode.INVALID_PARTITIONS,
            f"topic '{topic.name}' has {before} partitions: {topic.count} would not be an increase",
        )
    if added > budget:
        raise _too_many_partitions()
    factor = len(existing.partitions[0].replicas)
    if topic.assignments is None:
        own = BrokerLoad()
        for partition in existing.partitions:
            own.add(partition.replicas)
            yield
        placements = yield from _placed(image, added, factor, own, load)
    else:
        if len(topic.assignments) != added:
            raise ItemError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                f"{len(topic.assignments)} assignments for {added} new partitions",
            )
        placements = [tuple(replicas) for replicas in topic.assignments]
        for index, replicas in enumerate(placements, start=before):
            yield
            _check_replicas(image, index, replicas, factor)
    # The source of a restored topic may have had these partitions, and its consumers their epochs.
    runs = yield from _runs(image, placements, existing.partitions[0].opening_epoch)
    return PartitionsRecord(topic_id=existing.topic_id, first_partition=before, partitions=runs), added


def load_of(image: MetadataImage) -> BrokerLoad:
    """Return the replicas and preferred leaderships of all topics."""
    return BrokerLoad(image.partition_counts.replicas, image.partition_counts.preferred)


def _runs(
    image: MetadataImage, placements: Sequence[tuple[int, ...]], opening_epoch: int
) -> Steps[list[PartitionRun]]:
    partitions = {}
    for replicas in dict.fromkeys(placements):
        in_sync = tuple(broker for broker in replicas if image.brokers[broker].is_active)
        directories = tuple(_directory(image, broker) for broker in replicas)
        partitions[replicas] = PartitionImage(
            replicas,
            in_sync,
            in_sync[0],
            leader_epoch=opening_epoch,
            directories=directories,
            opening_epoch=opening_epoch,
        )
    return (yield from runs_of(map(partitions.__getitem__, placements)))


def _directory(image: MetadataImage, broker_id: int) -> bytes:
    """Return the id of a broker's only log directory, or the zero id (unassigned), so that the broker chooses one."""
    directories = image.brokers[broker_id].directories
    return directories[0] if len(directories) == 1 else bytes(16)


def _repeated(keys: Iterable[str | bytes]) -> Steps[set[str | bytes]]:
    seen: set[str | bytes] = set()
    repeated: set[str | bytes] = set()
    for key in keys:
        (repeated if key in seen else seen).add(key)
        yield
    return repeated
