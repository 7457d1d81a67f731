"""Turns broker registrations, heartbeats, fencing and shutdowns into metadata records.

The resulting changes of leaders and ISRs go into the same log entry. `sessions` detects that a broker is gone.

A broker registers fenced. Until it has caught up with the metadata, it leads nothing and is in no ISR that has another
member. Unlike in Kafka, a crashed broker stays in an ISR where no other could take over, because acknowledged records
are synced. Topics that set `flush.messages` can lose records in a power cut: the broker lists them when it registers,
and leaves their ISRs and ELRs, even if the other members are not back yet. If all have lost power, the last member
stays and leads, and what it lacks is lost.

A new active controller may have had no heartbeat from any member of an ISR, because all may be restarting. Removing
them one by one would leave only the last as a possible leader, though all hold the same records. So an ISR shrinks only
while it has another member that has contacted this controller, and that has not come back with a new disk.
`shrink_deferred_isrs` removes the inactive members later.

A replica whose log directory is full or hangs leaves the ISR and the leadership if another member can write. If none
can, nothing changes: reads go on, and writes resume as soon as one member has room.

Source: KIP-631, KIP-841, KIP-858, KIP-966; Kafka 4.3 ClusterControlManager, for the outcomes.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from odradek.common.slices import Steps
from odradek.node.controller.partitions.elections import (
    EligibleBrokers,
    PartitionTarget,
    RulesOf,
    TopicRules,
    change_partitions,
    next_state,
    unclean_if_allowed,
)
from odradek.node.controller.topics.default_replicas import note_of_new_cluster
from odradek.node.metadata import amqp_guard
from odradek.node.metadata.image import (
    CORDON,
    NO_LEADER,
    BrokerImage,
    MetadataImage,
    PartitionImage,
    ResourceType,
)
from odradek.node.metadata.records import (
    BrokerChangeRecord,
    ClusterRecord,
    ConfigRecord,
    ControllerResult,
    FeatureLevelRecord,
    Record,
    RegisterBrokerRecord,
    UnregisterBrokerRecord,
)
from odradek.proto.kafka.errors import ErrorCode

NOBODY: Final[frozenset[int]] = frozenset()


class ClusterMismatchError(Exception):
    """The metadata log belongs to another cluster. The message is meant for the operator."""


@dataclass(frozen=True, slots=True)
class Registration:
    """A starting broker's request to register. The epoch and the fencing state in `broker` are ignored.

    `features` has the lowest and highest supported level of each feature, and is not checked if empty. `shortened` has
    topic id and partition (-1 for all) of the logs that may lack records which the broker acknowledged."""

    broker: BrokerImage
    cluster_id: str
    features: Mapping[str, tuple[int, int]] = field(default_factory=dict)
    shortened: frozenset[tuple[bytes, int]] = frozenset()

    def is_shortened(self, topic_id: bytes, partition: int) -> bool:
        return (topic_id, -1) in self.shortened or (topic_id, partition) in self.shortened


@dataclass(frozen=True, slots=True)
class RegistrationOutcome:
    """The response to BrokerRegistration."""

    error: ErrorCode = ErrorCode.NONE
    broker_epoch: int = -1
    message: str | None = None


@dataclass(frozen=True, slots=True)
class BrokerHeartbeat:
    """A broker's heartbeat to the controller. `metadata_offset` is the last metadata entry that it has applied. A
    response lets the broker act as partition leader for `lease_ms`, counted from when it sent the heartbeat."""

    broker_id: int
    broker_epoch: int
    metadata_offset: int
    want_fence: bool = False
    want_shut_down: bool = False
    offline_directories: Sequence[bytes] = ()
    lease_ms: int = 0
    unwritable_directories: Sequence[bytes] = ()
    slow_directories: Sequence[bytes] = ()
    sync_ms: int = 0
    """How long a sync usually takes on the broker's slowest disk, or 0 if it has too few."""
    unreachable_nodes: Sequence[int] = ()
    bound_clients: int = 0
    """The connections of AMQP and SQS, whose clients may know no other node."""
    set_aside_id: int = 0
    """That of the last response. With it the broker says that it has dropped its lease."""


@dataclass(frozen=True, slots=True)
class HeartbeatOutcome:
    """The controller's response to a broker heartbeat."""

    error: ErrorCode = ErrorCode.NONE
    is_caught_up: bool = False
    is_fenced: bool = True
    should_shut_down: bool = False
    set_aside_id: int = 0
    """Not 0 while the broker is set aside (`set_aside`)."""
    set_aside_reason: str = ""
    others_sync_ms: int = 0
    """The `sync_ms` that is usual on the other hosts, or 0."""


@dataclass(frozen=True, slots=True)
class UnregisterOutcome:
    """The controller's response to UnregisterBroker."""

    error: ErrorCode = ErrorCode.NONE
    message: str | None = None


def bootstrap_cluster(
    image: MetadataImage, cluster_id: str, features: Mapping[str, int]
) -> ControllerResult[str]:
    """Write the id and features of a new cluster, or check an existing cluster's id. Raises `ClusterMismatchError`."""
    if image.cluster_id:
        if image.cluster_id != cluster_id:
            raise ClusterMismatchError(
                f"the metadata log belongs to cluster {image.cluster_id}, this node to cluster {cluster_id}"
            )
        return ControllerResult([], image.cluster_id)
    records: list[Record] = [ClusterRecord(cluster_id=cluster_id)]
    records += [
        FeatureLevelRecord(name=name, feature_level=level) for name, level in sorted(features.items())
    ]
    records += [note_of_new_cluster(), amqp_guard.note_of_check()]
    return ControllerResult(records, cluster_id)


def registration_error(image: MetadataImage, registration: Registration) -> RegistrationOutcome | None:
    """Return the refusal for a broker with the wrong cluster id or unsupported feature levels, or None."""
    if registration.cluster_id != image.cluster_id:
        message = f"the id of this cluster is {image.cluster_id}, not {registration.cluster_id}"
        return RegistrationOutcome(ErrorCode.INCONSISTENT_CLUSTER_ID, message=message)
    for name, level in image.features.items() if registration.features else ():
        lowest, highest = registration.features.get(name, (0, 0))
        if not lowest <= level <= highest:
            message = f"the broker supports levels {lowest} to {highest} of {name}, the cluster is at {level}"
            return RegistrationOutcome(ErrorCode.UNSUPPORTED_VERSION, message=message)
    return None


def register_broker(
    image: MetadataImage,
    registration: Registration,
    rules_of: RulesOf,
    *,
    heard: Container[int] = NOBODY,
    is_alone: bool = False,
) -> Steps[ControllerResult[RegistrationOutcome]]:
    """Register a broker. A new broker epoch is not in the response: it will be the index of the log entry.

    A repeated registration of the same incarnation keeps its epoch and state. With `is_alone`, the broker is the only
    node of its cluster: it is unfenced at once, and its partitions stay as they are, unless it gave up their leadership
    while the cluster had other nodes."""
    refused = registration_error(image, registration)
    if refused is not None:
        return ControllerResult([], refused)
    broker = registration.broker
    known = image.brokers.get(broker.broker_id)
    if known is not None and known.incarnation_id == broker.incarnation_id:
        again = replace(
            broker,
            epoch=known.epoch,
            fenced=known.fenced,
            in_controlled_shutdown=known.in_controlled_shutdown,
            lease_ms=known.lease_ms,
            unwritable=known.unwritable,
        )
        records: list[Record] = [] if again == known else [RegisterBrokerRecord.of(again)]
        return ControllerResult(records, RegistrationOutcome(broker_epoch=known.epoch))
    fresh = replace(broker, epoch=-1, fenced=not is_alone, in_controlled_shutdown=False)
    records = [RegisterBrokerRecord.of(fresh)]
    if not is_alone:
        if known is not None and not known.fenced:
            records += yield from _leave_isrs(
                image, fresh, rules_of, heard, lambda *key: not registration.is_shortened(*key)
            )
        if registration.shortened:
            records += yield from _leave_shortened(image, fresh, rules_of, heard, registration.is_shortened)
    elif known is not None and not known.is_active:
        records += yield from _elect_where_leaderless(image, fresh, rules_of)
    return ControllerResult(records, RegistrationOutcome())


def unregister_broker(
    image: MetadataImage, broker_id: int, rules_of: RulesOf
) -> Steps[ControllerResult[UnregisterOutcome]]:
    """Remove a broker from the cluster. Its replicas stay assigned to it, and are offline. Its cordon goes, because
    the next broker with this id would inherit it."""
    broker = image.brokers.get(broker_id)
    if broker is None:
        message = f"broker {broker_id} is not registered"
        return ControllerResult([], UnregisterOutcome(ErrorCode.BROKER_ID_NOT_REGISTERED, message))
    records: list[Record] = []
    if not broker.fenced:
        records += yield from _leave_isrs(image, replace(broker, fenced=True), rules_of, image.brokers)
    if image.is_cordoned(broker_id):
        records.append(ConfigRecord.of(ResourceType.BROKER, str(broker_id), {CORDON: None}))
    return ControllerResult([*records, UnregisterBrokerRecord(broker_id=broker_id)], UnregisterOutcome())


def fence_broker(
    image: MetadataImage, broker_id: int, epoch: int, rules_of: RulesOf, heard: Container[int]
) -> Steps[ControllerResult[bool]]:
    """Fence a broker and move its leaderships to others. The response says whether anything changed."""
    broker = image.brokers.get(broker_id)
    if broker is None or broker.epoch != epoch or broker.fenced:
        return ControllerResult([], False)
    fenced = replace(broker, fenced=True)
    record = BrokerChangeRecord(broker_id=broker_id, broker_epoch=epoch, fenced=1)
    return ControllerResult([record, *(yield from _leave_isrs(image, fenced, rules_of, heard))], True)


def on_heartbeat(
    image: MetadataImage,
    heartbeat: BrokerHeartbeat,
    rules_of: RulesOf,
    *,
    heard: Container[int] = NOBODY,
    may_shut_down: bool = True,
    is_alone: bool = False,
) -> Steps[ControllerResult[HeartbeatOutcome]]:
    """Process a broker heartbeat. `may_shut_down`: the other brokers have seen that this one leads no partition."""
    outcome = outcome_if_unchanged(image, heartbeat, may_shut_down=may_shut_down, is_alone=is_alone)
    if outcome is not None:
        return ControllerResult([], outcome)
    broker = image.brokers[heartbeat.broker_id]
    is_caught_up = heartbeat.metadata_offset >= broker.epoch
    after = _next_broker(broker, heartbeat, is_caught_up)
    records = yield from _partition_changes(image, broker, after, rules_of, heard)
    if not records:
        records = yield from leave_if_unwritable(image, after, rules_of, heard)
    outcome = HeartbeatOutcome(
        ErrorCode.NONE, is_caught_up, after.fenced, heartbeat.want_shut_down and after.fenced
    )
    return ControllerResult([_broker_change(broker, after), *records], outcome)


def outcome_if_unchanged(
    image: MetadataImage, heartbeat: BrokerHeartbeat, *, may_shut_down: bool, is_alone: bool
) -> HeartbeatOutcome | None:
    """Return the response to a broker heartbeat, or None if the heartbeat would change the metadata."""
    broker = image.brokers.get(heartbeat.broker_id)
    if broker is None or broker.epoch != heartbeat.broker_epoch:
        return HeartbeatOutcome(ErrorCode.STALE_BROKER_EPOCH)
    is_caught_up = heartbeat.metadata_offset >= broker.epoch
    if not is_alone and _next_broker(broker, heartbeat, is_caught_up) is not broker:
        return None
    should_shut_down = heartbeat.want_shut_down and (is_alone or broker.fenced or may_shut_down)
    return HeartbeatOutcome(ErrorCode.NONE, is_caught_up, broker.fenced, should_shut_down)


def asks_for_fence(broker: BrokerImage, heartbeat: BrokerHeartbeat) -> bool:
    return _next_broker(replace(broker, fenced=False), heartbeat, is_caught_up=False).fenced


def shrink_deferred_isrs(
    image: MetadataImage, broker_id: int, rules_of: RulesOf
) -> Steps[ControllerResult[None]]:
    """Remove inactive members from the ISRs that contain `broker_id`, after its first heartbeat to this controller."""
    eligible_brokers = EligibleBrokers.of(image)

    def shrink(before: PartitionImage, rules: TopicRules) -> PartitionImage:
        if not eligible_brokers.may_lead_partition(broker_id, before):
            return before
        isr = tuple(member for member in before.isr if eligible_brokers.is_active(member))
        return next_state(before, eligible_brokers, rules, PartitionTarget(isr=isr))

    changes = yield from change_partitions(image.topics_by_id.values(), rules_of, shrink, member=broker_id)
    return ControllerResult(changes, None)


def _next_broker(broker: BrokerImage, heartbeat: BrokerHeartbeat, is_caught_up: bool) -> BrokerImage:
    """Return the broker's registration after its heartbeat, or the same object if nothing changes."""
    after = broker if heartbeat.lease_ms == broker.lease_ms else replace(broker, lease_ms=heartbeat.lease_ms)
    lost = set(heartbeat.offline_directories).intersection(broker.directories)
    if lost:
        left = tuple(directory for directory in broker.directories if directory not in lost)
        after = replace(after, directories=left, fenced=after.fenced or not left)
    unwritable = tuple(one for one in after.directories if one in heartbeat.unwritable_directories)
    if unwritable != after.unwritable:
        after = replace(after, unwritable=unwritable)
    if after.fenced:
        wants_to_serve = not heartbeat.want_fence and not heartbeat.want_shut_down
        if wants_to_serve and is_caught_up and (after.directories or not heartbeat.offline_directories):
            after = replace(after, fenced=False, in_controlled_shutdown=False)
    elif heartbeat.want_shut_down:
        if not after.in_controlled_shutdown:
            after = replace(after, in_controlled_shutdown=True)
    elif heartbeat.want_fence:
        after = replace(after, fenced=True)
    return after


def _broker_change(before: BrokerImage, after: BrokerImage) -> Record:
    return BrokerChangeRecord(
        broker_id=before.broker_id,
        broker_epoch=before.epoch,
        fenced=-1 if after.fenced == before.fenced else int(after.fenced),
        in_controlled_shutdown=-1
        if after.in_controlled_shutdown == before.in_controlled_shutdown
        else int(after.in_controlled_shutdown),
        directories=None if after.directories == before.directories else list(after.directories),
        lease_ms=-1 if after.lease_ms == before.lease_ms else after.lease_ms,
        unwritable=None if after.unwritable == before.unwritable else list(after.unwritable),
    )


def _partition_changes(
    image: MetadataImage, before: BrokerImage, after: BrokerImage, rules_of: RulesOf, heard: Container[int]
) -> Steps[list[Record]]:
    """Return the records of the leader and ISR changes caused by a broker's change from `before` to `after`."""
    if before.is_active and not after.is_active:
        return (yield from _leave_isrs(image, after, rules_of, heard))
    if after.is_active and not before.is_active:
        return (yield from _elect_where_leaderless(image, after, rules_of))
    if after.is_active and after.directories != before.directories:
        return (yield from _leave_directories(image, before, after, rules_of, heard))
    return []


def _isr_without(
    partition: PartitionImage, broker_id: int, eligible_brokers: EligibleBrokers, heard: Container[int]
) -> tuple[tuple[int, ...], bool]:
    """Return the ISR without a broker, and whether another member is known to be able to lead.

    If one is, the inactive members that were kept before are left out too."""
    rest = tuple(member for member in partition.isr if member != broker_id)
    if any(member in heard and eligible_brokers.may_lead_partition(member, partition) for member in rest):
        return tuple(filter(eligible_brokers.is_active, rest)), True
    return rest, False


def _leave_isrs(
    image: MetadataImage,
    gone: BrokerImage,
    rules_of: RulesOf,
    heard: Container[int],
    where: Callable[[bytes, int], bool] | None = None,
) -> Steps[list[Record]]:
    """Remove the inactive broker `gone` from all ISRs and leaderships, or from those that `where` picks."""
    eligible_brokers = EligibleBrokers.of(image, gone)
    broker_id = gone.broker_id

    def leave(before: PartitionImage, rules: TopicRules) -> PartitionImage:
        rest, is_known = _isr_without(before, broker_id, eligible_brokers, heard)
        target = PartitionTarget(isr=rest) if is_known or not rest else PartitionTarget()
        return next_state(before, eligible_brokers, rules, target, unclean_if_allowed(rules))

    topics = image.topics_by_id.values()
    return (yield from change_partitions(topics, rules_of, leave, member=broker_id, where=where))


def _leave_shortened(
    image: MetadataImage,
    back: BrokerImage,
    rules_of: RulesOf,
    heard: Container[int],
    is_shortened: Callable[[bytes, int], bool],
) -> Steps[list[Record]]:
    """Remove a restarted broker from the ISRs and ELRs of the partitions in which it may have lost records."""
    eligible_brokers = EligibleBrokers.of(image, back)
    broker_id = back.broker_id

    def leave(before: PartitionImage, rules: TopicRules) -> PartitionImage:
        eligible = before.eligible_leader_replicas if eligible_brokers.uses_elr else ()
        if broker_id not in before.isr and broker_id not in eligible:
            return before
        isr, _ = _isr_without(before, broker_id, eligible_brokers, heard)
        has_others = any(member != broker_id for member in (*isr, *eligible))
        target = PartitionTarget(isr=isr, ineligible=broker_id if has_others else None)
        return next_state(before, eligible_brokers, rules, target, unclean_if_allowed(rules))

    return (yield from change_partitions(image.topics_by_id.values(), rules_of, leave, where=is_shortened))


def _elect_where_leaderless(
    image: MetadataImage, back: BrokerImage, rules_of: RulesOf
) -> Steps[list[Record]]:
    """Elect leaders for the leaderless partitions that have a replica on the newly active broker `back`."""
    if back.broker_id not in image.partition_counts.leaderless:
        return []
    eligible_brokers = EligibleBrokers.of(image, back)

    def serve(before: PartitionImage, rules: TopicRules) -> PartitionImage:
        if before.leader != NO_LEADER or back.broker_id not in before.replicas:
            return before
        active = tuple(member for member in before.isr if eligible_brokers.is_active(member))
        target = PartitionTarget(isr=active or None)
        after = next_state(before, eligible_brokers, rules, target, unclean_if_allowed(rules))
        return before if after.leader == NO_LEADER else after

    return (yield from change_partitions(image.topics_by_id.values(), rules_of, serve))


def _leave_directories(
    image: MetadataImage, before: BrokerImage, after: BrokerImage, rules_of: RulesOf, heard: Container[int]
) -> Steps[list[Record]]:
    """Remove a broker from the ISRs of the replicas whose log directory has just failed."""
    eligible_brokers = EligibleBrokers.of(image, after)
    lost = set(before.directories).difference(after.directories)
    broker_id = after.broker_id

    def leave(partition: PartitionImage, rules: TopicRules) -> PartitionImage:
        if not _is_in(partition, broker_id, lost):
            return partition
        rest, _ = _isr_without(partition, broker_id, eligible_brokers, heard)
        return next_state(
            partition, eligible_brokers, rules, PartitionTarget(isr=rest), unclean_if_allowed(rules)
        )

    return (yield from change_partitions(image.topics_by_id.values(), rules_of, leave, member=broker_id))


def _has_heard_all(image: MetadataImage, heard: Container[int]) -> bool:
    return all(broker.broker_id in heard for broker in image.brokers.values() if broker.is_active)


def leave_if_unwritable(
    image: MetadataImage, full: BrokerImage, rules_of: RulesOf, heard: Container[int]
) -> Steps[list[Record]]:
    """Remove the broker `full` from the ISRs where its log directory is unwritable and another member can write."""
    if not full.unwritable or not full.is_active or not _has_heard_all(image, heard):
        return []
    eligible_brokers = EligibleBrokers.of(image, full)

    def leave(partition: PartitionImage, rules: TopicRules) -> PartitionImage:
        if not _is_in(partition, full.broker_id, full.unwritable):
            return partition
        writers = eligible_brokers.writers(partition, partition.isr)
        if partition.leader in writers and rules.needs_full_followers(partition, writers):
            return partition
        return next_state(partition, eligible_brokers, rules, PartitionTarget(isr=writers or None))

    topics = image.topics_by_id.values()
    return (yield from change_partitions(topics, rules_of, leave, member=full.broker_id))


def _is_in(partition: PartitionImage, broker_id: int, directories: Container[bytes]) -> bool:
    if not partition.directories:
        return False
    return partition.directories[partition.replicas.index(broker_id)] in directories
