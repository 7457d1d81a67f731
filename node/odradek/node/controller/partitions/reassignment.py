"""Starts, cancels and lists partition reassignments (AlterPartitionReassignments, ListPartitionReassignments).

During a reassignment, the replicas are the target replicas followed by those to be removed. It completes in the first
entry that finds all target replicas in sync (`elections.next_state`): usually a leader's AlterPartition, or the request
itself if nothing has to be copied.

A second reassignment of a partition starts from the original replicas. Those that the first one added and the second
does not want are removed at once, so that a cancellation always restores the original replicas.

Source: KIP-455, KIP-860 (replication factor), Kafka 4.3 ReplicationControlManager for the codes.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from odradek.common.slices import Steps, collect, in_order
from odradek.node.controller.item_error import ItemError
from odradek.node.controller.partitions.elections import (
    EligibleBrokers,
    PartitionTarget,
    RulesOf,
    TopicRules,
    find_partitions,
    next_state,
    unclean_if_allowed,
)
from odradek.node.controller.partitions.placement import shared_host
from odradek.node.metadata.image import MetadataImage, PartitionImage
from odradek.node.metadata.partition_changes import Ids, PartitionChanges
from odradek.node.metadata.records import ControllerResult
from odradek.proto.kafka.errors import ErrorCode


class NewReassignment(NamedTuple):
    """The requested replicas of one partition, the preferred leader first. None cancels its reassignment."""

    topic: str
    partition: int
    replicas: Sequence[int] | None


@dataclass(frozen=True, slots=True)
class ReassignmentOutcome:
    """The result of AlterPartitionReassignments for one partition."""

    topic: str
    partition: int
    error: ErrorCode = ErrorCode.NONE
    message: str | None = None


@dataclass(frozen=True, slots=True)
class OngoingReassignment:
    """A reassignment in progress. `replicas` has all current replicas, including those being added or removed."""

    topic: str
    partition: int
    replicas: Ids
    adding: Ids
    removing: Ids


def alter_reassignments(
    image: MetadataImage,
    moves: Sequence[NewReassignment],
    rules_of: RulesOf,
    *,
    allow_replication_factor_change: bool = True,
) -> Steps[ControllerResult[list[ReassignmentOutcome]]]:
    """Serve AlterPartitionReassignments. Outcomes are sorted by partition within each topic; duplicates fail."""
    eligible_brokers = EligibleBrokers.of(image)
    changes = PartitionChanges()
    outcomes: list[ReassignmentOutcome] = []
    grouped: dict[str, list[NewReassignment]] = {}
    for move in moves:
        yield
        grouped.setdefault(move.topic, []).append(move)
    number_of = attrgetter("partition")
    for name, of_topic in grouped.items():
        topic = image.topic(name)
        rules = rules_of(name)
        for number, same in groupby((yield from in_order(of_topic, number_of)), number_of):
            asked = yield from collect(same)
            try:
                if topic is None or not 0 <= number < len(topic.partitions):
                    message = f"there is no partition {number} of topic '{name}'"
                    raise ItemError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, message)
                if len(asked) > 1:
                    raise ItemError(
                        ErrorCode.INVALID_REQUEST, "the partition is in the request more than once"
                    )
                before = topic.partitions[number]
                wanted = asked[0].replicas
                if wanted is None:
                    after = _cancel(before, eligible_brokers, rules)
                else:
                    _check_wanted(image, before, wanted, allow_replication_factor_change)
                    after = _begin(before, tuple(wanted), eligible_brokers, rules)
            except ItemError as refused:
                outcomes.append(ReassignmentOutcome(name, number, refused.error, refused.message))
                continue
            changes.add(topic.topic_id, number, before, after)
            outcomes.append(ReassignmentOutcome(name, number))
    return ControllerResult(changes.records, outcomes)


def list_reassignments(
    image: MetadataImage, topics: Sequence[tuple[str, Sequence[int]]] | None
) -> Steps[list[OngoingReassignment]]:
    """List the ongoing reassignments of the given (topic, partitions), or with None of all partitions."""
    found: list[OngoingReassignment] = []
    if topics is None:
        topics = yield from find_partitions(
            image, lambda one: one.is_reassigning, image.partition_counts.reassigning
        )
    for name, numbers in topics:
        for number in numbers:
            yield
            partition = image.partition(name, number)
            if partition is not None and partition.is_reassigning:
                found.append(
                    OngoingReassignment(
                        name,
                        number,
                        partition.replicas,
                        partition.adding_replicas,
                        partition.removing_replicas,
                    )
                )
    return found


def _check_wanted(
    image: MetadataImage, partition: PartitionImage, wanted: Sequence[int], allow_factor_change: bool
) -> None:
    unknown = [broker for broker in wanted if broker not in image.brokers]
    wrong: str | None = None
    if not wanted:
        wrong = "the list of replicas is empty"
    elif len(set(wanted)) != len(wanted):
        wrong = f"the list of replicas has a broker twice: {list(wanted)}"
    elif unknown:
        wrong = f"the list of replicas names broker {unknown[0]}, which is not registered"
    elif cordoned := [one for one in wanted if one not in partition.replicas and image.is_cordoned(one)]:
        wrong = f"the list of replicas adds broker {cordoned[0]}, which is cordoned"
    elif shared := shared_host(image.brokers, wanted):
        wrong = f"the list of replicas {shared}"
    if wrong is not None:
        raise ItemError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, wrong)
    factor = len(_original(partition))
    if not allow_factor_change and len(wanted) != factor:
        raise ItemError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            f"the replication factor would change from {factor} to {len(wanted)}",
        )


def _original(partition: PartitionImage) -> Ids:
    """Return the replicas that the partition had before its ongoing reassignment, if it has one."""
    return tuple(broker for broker in partition.replicas if broker not in partition.adding_replicas)


def _complete(partition: PartitionImage, eligible_brokers: EligibleBrokers) -> Ids:
    """Return the replicas that can be relied on for all records.

    An eligible leader replica that is down may have lost its disk, so it is no reason to delete one that is in sync."""
    eligible = partition.eligible_leader_replicas
    return (
        *partition.isr,
        *(one for one in eligible if not partition.isr or eligible_brokers.is_active(one)),
    )


def _begin(
    before: PartitionImage, wanted: Ids, eligible_brokers: EligibleBrokers, rules: TopicRules
) -> PartitionImage:
    original = _original(before)
    removing = tuple(broker for broker in original if broker not in wanted)
    staying = {*original, *wanted}
    # Replicas that only an earlier reassignment wanted are removed at once, unless no other has all records.
    complete = _complete(before, eligible_brokers)
    if complete and staying.isdisjoint(complete):
        removing += complete
        staying.update(complete)
    target = PartitionTarget(
        isr=tuple(broker for broker in before.isr if broker in staying),
        replicas=wanted + removing,
        adding=tuple(broker for broker in wanted if broker not in original),
        removing=removing,
    )
    return next_state(before, eligible_brokers, rules, target, unclean_if_allowed(rules))


def _cancel(before: PartitionImage, eligible_brokers: EligibleBrokers, rules: TopicRules) -> PartitionImage:
    if not before.is_reassigning:
        raise ItemError(
            ErrorCode.NO_REASSIGNMENT_IN_PROGRESS, "no reassignment of this partition is under way"
        )
    original = _original(before)
    isr = tuple(broker for broker in before.isr if broker in original)
    complete = set(_complete(before, eligible_brokers))
    if complete and complete.isdisjoint(original):
        if not rules.unclean:
            raise ItemError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                "none of the original replicas is in sync: going back would need an unclean election",
            )
        # An original replica is elected uncleanly now or, if none is active, the first one that comes back.
        isr = () if any(eligible_brokers.is_active(broker) for broker in original) else original
    target = PartitionTarget(isr=isr, replicas=original, adding=(), removing=())
    return next_state(before, eligible_brokers, rules, target, unclean_if_allowed(rules))
