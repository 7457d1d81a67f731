"""Elects partition leaders and computes each partition's next ISR and eligible leader replicas (ELR).

`next_state` does this for one partition, and all other controller rules call it. `elect_leaders` serves ElectLeaders.

The current leader stays if it may lead. Otherwise the first replica in assignment order is chosen from the ISR, then
from the ELR; if both are empty, the last known leader; and last, only in an unclean election, any replica. A broker may
lead if it is neither fenced nor shutting down and its replica's log directory is usable. A replica on a full or hanging
disk, even the current leader, is chosen only if no other of the ISR and the ELR can lead. An unclean election chooses
a replica whose directory is LOST only if no other replica can lead. Kafka never elects a LOST replica, but does not
mark a replaced disk as LOST either, so it may prefer an empty replica to one with records.

Members that leave an ISR which is then below `min.insync.replicas` become eligible leader replicas: they hold every
committed record, because the high watermark does not move below that size. Without that feature (KIP-966) the last
member of an ISR stays in it instead. The size is `PartitionImage.needed_in_sync`, which a reassignment may change. That
is safe, because a leader also commits nothing while its metadata has an ELR.

Invariants: the leader is in the ISR, or there is none; ISR and ELR have no member in common, and the ELR is empty when
the ISR has `min.insync.replicas` members; the leader epoch grows exactly when the leader changes or a replica is
removed, the partition epoch with every change.

Source: KIP-966, KIP-841, KIP-460; Kafka 4.3 PartitionChangeBuilder and ReplicationControlManager, for the outcomes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Final, NamedTuple

from odradek.common.slices import Steps, in_order
from odradek.node.metadata.image import (
    LOST_DIRECTORY,
    NO_LEADER,
    PARTITIONS_PER_STEP,
    UNASSIGNED_DIRECTORY,
    BrokerImage,
    MetadataImage,
    PartitionImage,
    ResourceType,
    TopicImage,
)
from odradek.node.metadata.partition_changes import Ids, PartitionChanges
from odradek.node.metadata.records import ConfigRecord, ControllerResult, Record
from odradek.proto.kafka.errors import ErrorCode

ELR_FEATURE: Final = "eligible.leader.replicas.version"

_RULE_CONFIGS: Final = frozenset(("min.insync.replicas", "unclean.leader.election.enable"))
_RESERVED_DIRECTORIES: Final = 100
"""Directory ids below this number are reserved, and name no real directory."""


class ElectionType(Enum):
    """The kind of leader election: any in-sync replica, the preferred replica if possible, or any replica at all."""

    CLEAN = "clean"
    PREFERRED = "preferred"
    UNCLEAN = "unclean"


class TopicRules(NamedTuple):
    """The topic configs that elections obey: `min.insync.replicas` and `unclean.leader.election.enable`."""

    min_insync_replicas: int = 1
    """0 if it follows the number of replicas (`PartitionImage.needed_in_sync`)."""
    unclean: bool = False
    is_trimmed_by_queue: bool = False

    def needs_full_followers(self, partition: PartitionImage, writers: Ids) -> bool:
        """Whether a queue needs its followers on full disks to take dead letters, without which no space is freed."""
        return self.is_trimmed_by_queue and len(writers) < partition.needed_in_sync(self.min_insync_replicas)


RulesOf = Callable[[str], TopicRules]
"""A function that returns a topic's election settings (minimum ISR size, unclean elections), given its name."""


class PartitionTarget(NamedTuple):
    """The requested new state of a partition; None leaves a field unchanged. `directories` has directory ids by broker.
    The broker `ineligible` may lack committed records, and is kept out of the ELR."""

    isr: Ids | None = None
    replicas: Ids | None = None
    adding: Ids | None = None
    removing: Ids | None = None
    directories: Mapping[int, bytes] | None = None
    ineligible: int | None = None


_NO_TARGET: Final = PartitionTarget()


class EligibleBrokers:
    """Determines which brokers may become partition leaders, and whose log directories accept writes. The controller
    builds it from the broker registrations and feature levels as they will be after the change that it is making."""

    def __init__(self, brokers: Mapping[int, BrokerImage], features: Mapping[str, int]) -> None:
        self._brokers = brokers
        self._active = frozenset(broker_id for broker_id, broker in brokers.items() if broker.is_active)
        self.uses_elr = features.get(ELR_FEATURE, 0) > 0

    @classmethod
    def of(cls, image: MetadataImage, *changed: BrokerImage) -> EligibleBrokers:
        """Use the brokers of `image`, with the registrations in `changed` replacing their current ones."""
        brokers = image.brokers
        if changed:
            brokers = {**brokers, **{broker.broker_id: broker for broker in changed}}
        return cls(brokers, image.features)

    def is_active(self, broker_id: int) -> bool:
        return broker_id in self._active

    def may_lead(self, broker_id: int, directory: bytes) -> bool:
        return broker_id in self._active and has_directory(self._brokers[broker_id], directory)

    def may_lead_partition(self, broker_id: int, partition: PartitionImage) -> bool:
        """Whether the broker may lead the partition: it is not fenced or shutting down, and its replica is online."""
        if not partition.directories:
            return self.is_active(broker_id)
        return self.may_lead(broker_id, partition.directories[partition.replicas.index(broker_id)])

    def can_write(self, broker_id: int, directory: bytes) -> bool:
        """Whether the broker may lead and the log directory currently accepts writes."""
        return self.may_lead(broker_id, directory) and directory not in self._brokers[broker_id].unwritable

    def writers(self, partition: PartitionImage, members: Ids) -> Ids:
        """Return those of the replicas `members` that may lead and whose log directory accepts writes."""
        if not partition.directories:
            return tuple(one for one in members if self.is_active(one))
        where = dict(zip(partition.replicas, partition.directories))
        return tuple(one for one in members if self.can_write(one, where[one]))

    def directory(self, broker_id: int) -> bytes:
        """Return the log directory for a new replica: the broker's only one, or UNASSIGNED so that it chooses."""
        broker = self._brokers.get(broker_id)
        known = () if broker is None else broker.directories
        return known[0] if len(known) == 1 else UNASSIGNED_DIRECTORY


def has_directory(broker: BrokerImage, directory: bytes) -> bool:
    """Whether a replica in this log directory of the broker is online: the directory has not failed or been lost."""
    if directory in broker.directories or directory == UNASSIGNED_DIRECTORY:
        return True
    if directory == LOST_DIRECTORY:
        return False
    # A broker that registered without directories has not said which are lost.
    return not broker.directories or int.from_bytes(directory, "big") < _RESERVED_DIRECTORIES


def next_state(
    before: PartitionImage,
    eligible_brokers: EligibleBrokers,
    rules: TopicRules,
    target: PartitionTarget = _NO_TARGET,
    election: ElectionType = ElectionType.CLEAN,
) -> PartitionImage:
    """Return a partition's state after the requested change and any election, or `before` itself if nothing changes."""
    draft = _PartitionDraft(before, target, eligible_brokers)
    draft.complete_reassignment()
    draft.keep_last_in_sync()
    draft.assign_directories(target.directories)
    needed = draft.needed_in_sync(rules)
    draft.choose_elr(needed, target.ineligible)
    draft.elect(election)
    draft.fit_to_leader(needed)
    after = draft.image()
    assert after.leader == NO_LEADER or after.leader in after.isr, after
    assert set(after.isr).isdisjoint(after.eligible_leader_replicas), after
    assert len(after.isr) < needed or not after.eligible_leader_replicas, (after, needed)
    if after == before:
        return before
    return after._replace(partition_epoch=before.partition_epoch + 1)


class _PartitionDraft:
    """A partition's state while `next_state` changes it step by step, like Kafka's PartitionChangeBuilder."""

    def __init__(self, before: PartitionImage, target: PartitionTarget, brokers: EligibleBrokers) -> None:
        self._before = before
        self._brokers = brokers
        self.replicas = before.replicas if target.replicas is None else target.replicas
        self.isr = before.isr if target.isr is None else target.isr
        self.adding = before.adding_replicas if target.adding is None else target.adding
        self.removing = before.removing_replicas if target.removing is None else target.removing
        self.directories = before.directories
        self.leader = before.leader
        self.elr: Ids = ()
        self.last_known: Ids = ()

    def complete_reassignment(self) -> None:
        """End a reassignment once all replicas that remain are in sync, and one of them could lead."""
        if not (self.adding or self.removing):
            return
        remaining = tuple(broker for broker in self.replicas if broker not in self.removing)
        if set(remaining) <= set(self.isr) and any(map(self._brokers.is_active, remaining)):
            self.replicas = remaining
            self.isr = tuple(broker for broker in self.isr if broker in remaining)
            self.adding = ()
            self.removing = ()

    def keep_last_in_sync(self) -> None:
        """Keep the ISR from becoming empty in a cluster that has no ELR."""
        if self.isr or self._brokers.uses_elr:
            return
        # A partition still has an ELR while that feature is being disabled.
        last = self._before.isr or self._before.eligible_leader_replicas
        self.isr = tuple(broker for broker in last if broker in self.replicas)

    def assign_directories(self, given: Mapping[int, bytes] | None) -> None:
        """Give each replica a log directory: the given one, the one that it had, or one of its broker."""
        before = self._before
        if self.replicas == before.replicas and not given:
            return
        known = dict(zip(before.replicas, before.directories))
        if not known:
            known = dict.fromkeys(before.replicas, UNASSIGNED_DIRECTORY)
        known.update(given or {})
        self.directories = tuple(
            known[broker] if broker in known else self._brokers.directory(broker) for broker in self.replicas
        )

    def needed_in_sync(self, rules: TopicRules) -> int:
        layout = PartitionImage(self.replicas, self.isr, NO_LEADER, adding_replicas=self.adding)
        return layout.needed_in_sync(rules.min_insync_replicas)

    def choose_elr(self, needed: int, ineligible: int | None) -> None:
        """While the ISR is too small to commit, note the replicas outside it that hold every committed record."""
        if not self._brokers.uses_elr or len(self.isr) >= needed:
            return
        before = self._before
        complete = dict.fromkeys((*before.eligible_leader_replicas, *before.isr))
        outside = (broker for broker in complete if broker in self.replicas and broker not in self.isr)
        self.elr = tuple(broker for broker in outside if broker != ineligible)
        self.last_known = before.last_known_elr

    def elect(self, election: ElectionType) -> None:
        directories = self.directories or (UNASSIGNED_DIRECTORY,) * len(self.replicas)
        candidates = Candidates(self.replicas, directories, self.isr, self.elr, self.last_known)
        self.leader = _elect(self._before.leader, candidates, self._brokers, election)
        stays_leaderless = self.leader == self._before.leader == NO_LEADER
        if stays_leaderless and election is ElectionType.UNCLEAN:
            emptied = _elect_emptied(candidates, self._brokers)
            if emptied is not None:
                self.leader, self.directories = emptied

    def fit_to_leader(self, needed: int) -> None:
        """Fit the ISR and the ELR to a leader from outside the ISR, or to the lack of one."""
        if self.leader in self.isr:
            return
        if self.leader != NO_LEADER:
            # After an unclean election the other replicas may have records that the leader lacks, so none is eligible.
            complete = (*self.isr, *self.elr) if self.leader in self.elr else ()
            self.isr = (self.leader,)
            self.elr = tuple(broker for broker in complete if broker != self.leader)
            if not self.elr or needed <= 1:
                self.elr = ()
                self.last_known = ()
        elif not self.isr:
            if self.elr and self._before.leader != NO_LEADER:
                self.last_known = (self._before.leader,)
            elif not self._brokers.uses_elr:
                self.isr = self.replicas  # no replica can lead: the first one that comes back will

    def image(self) -> PartitionImage:
        """Return the new state, which still has the old partition epoch."""
        before = self._before
        # A removed replica deletes its log, and may be added again before its last fetches arrive. The new leader
        # epoch tells these fetches from new ones.
        is_new_epoch = self.leader != before.leader or not set(before.replicas) <= set(self.replicas)
        return PartitionImage(
            replicas=self.replicas,
            isr=self.isr,
            leader=self.leader,
            leader_epoch=before.leader_epoch + 1 if is_new_epoch else before.leader_epoch,
            partition_epoch=before.partition_epoch,
            directories=self.directories,
            adding_replicas=self.adding,
            removing_replicas=self.removing,
            eligible_leader_replicas=self.elr,
            last_known_elr=self.last_known,
            opening_epoch=before.opening_epoch,
        )


class Candidates(NamedTuple):
    """The replicas of a partition as an election sees them: their log directories, the ISR, ELR and last known ELR."""

    replicas: Ids
    directories: tuple[bytes, ...]
    isr: Ids
    elr: Ids
    last_known: Ids


def unclean_if_allowed(rules: TopicRules) -> ElectionType:
    return ElectionType.UNCLEAN if rules.unclean else ElectionType.CLEAN


def change_partitions(
    topics: Iterable[TopicImage],
    rules_of: RulesOf,
    change: Callable[[PartitionImage, TopicRules], PartitionImage],
    *,
    member: int | None = None,
    where: Callable[[bytes, int], bool] | None = None,
) -> Steps[list[Record]]:
    """Apply `change` to all partitions of `topics`, or only to those that have `member` in the ISR and for whose topic
    id and number `where` holds. `change` must depend on its arguments alone, because it is called once for equal
    partitions that share one object."""
    collected = PartitionChanges()
    answers: dict[TopicRules, dict[int, PartitionImage]] = {}
    for topic in topics:
        rules = rules_of(topic.name)
        known = answers.setdefault(rules, {})
        for number, before in enumerate(topic.partitions):
            if number % PARTITIONS_PER_STEP == 0:
                yield
            if member is not None and member not in before.isr:
                continue
            if where is not None and not where(topic.topic_id, number):
                continue
            after = known.get(id(before))
            if after is None:
                after = known[id(before)] = change(before, rules)
                yield
            if after is not before:
                collected.add(topic.topic_id, number, before, after)
    return collected.records


def find_partitions(
    image: MetadataImage, is_wanted: Callable[[PartitionImage], bool], count: int
) -> Steps[list[tuple[str, list[int]]]]:
    """Return (topic, partition numbers), sorted by topic, of the `count` partitions that are wanted."""
    found: dict[str, list[int]] = {}
    for topic in image.topics_by_id.values() if count else ():
        for number, partition in enumerate(topic.partitions):
            if number % PARTITIONS_PER_STEP == 0:
                yield
            if is_wanted(partition):
                found.setdefault(topic.name, []).append(number)
    return (yield from in_order(found.items()))


@dataclass(frozen=True, slots=True)
class ElectionOutcome:
    """The result of ElectLeaders for one partition."""

    topic: str
    partition: int
    error: ErrorCode = ErrorCode.NONE
    message: str | None = None


def elect_leaders(
    image: MetadataImage,
    partitions: Sequence[tuple[str, int]] | None,
    rules_of: RulesOf,
    *,
    unclean: bool = False,
) -> Steps[ControllerResult[list[ElectionOutcome]]]:
    """Elect the preferred leaders or, if `unclean`, any available replica for partitions without a leader.

    `partitions` has (topic, partition) pairs, and duplicates count once. None means all that need an election. Outcomes
    are in the request's order of topics, and then by partition.
    """
    election = ElectionType.UNCLEAN if unclean else ElectionType.PREFERRED
    eligible_brokers = EligibleBrokers.of(image)
    changes = PartitionChanges()
    outcomes: list[ElectionOutcome] = []
    if partitions is not None:
        asked = yield from _by_topic(partitions)
    elif unclean:
        asked = yield from find_partitions(
            image, lambda one: one.leader == NO_LEADER, image.partition_counts.offline
        )
    else:
        displaced = sum(image.partition_counts.displaced.values())
        asked = yield from find_partitions(image, lambda one: one.leader != one.replicas[0], displaced)
    for name, numbers in asked:
        topic = image.topic(name)
        rules = rules_of(name)
        for number in numbers:
            yield
            if topic is None or not 0 <= number < len(topic.partitions):
                message = "there is no such topic" if topic is None else "there is no such partition"
                outcomes.append(ElectionOutcome(name, number, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, message))
                continue
            before = topic.partitions[number]
            error, after = _elect_one(before, election, eligible_brokers, rules)
            changes.add(topic.topic_id, number, before, after)
            outcomes.append(ElectionOutcome(name, number, error, _SENTENCES.get(error)))
    return ControllerResult(changes.records, outcomes)


_SENTENCES: Final = {
    ErrorCode.ELECTION_NOT_NEEDED: "no election is needed: the requested leader leads already",
    ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE: "the preferred leader is not in sync, or not available",
    ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE: "no replica can lead: none is available",
}


def _elect_one(
    before: PartitionImage, election: ElectionType, eligible_brokers: EligibleBrokers, rules: TopicRules
) -> tuple[ErrorCode, PartitionImage]:
    if election is ElectionType.PREFERRED:
        if before.leader == before.replicas[0]:
            return ErrorCode.ELECTION_NOT_NEEDED, before
        after = next_state(before, eligible_brokers, rules, election=election)
        # As in Kafka, electing another replica for a leaderless partition counts as success too.
        done = after.leader != before.leader
        return (ErrorCode.NONE, after) if done else (ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE, before)
    if before.leader != NO_LEADER:
        return ErrorCode.ELECTION_NOT_NEEDED, before
    after = next_state(before, eligible_brokers, rules, election=election)
    if after.leader == NO_LEADER:
        return ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE, before
    return ErrorCode.NONE, after


def _by_topic(partitions: Sequence[tuple[str, int]]) -> Steps[list[tuple[str, list[int]]]]:
    """Group the partitions by topic, without duplicates and in ascending order."""
    merged: dict[str, set[int]] = {}
    for name, number in partitions:
        yield
        merged.setdefault(name, set()).add(number)
    ordered = []
    for name in list(merged):
        ordered.append((name, (yield from in_order(merged.pop(name)))))
        yield
    return ordered


def _elect(current: int, among: Candidates, eligible_brokers: EligibleBrokers, election: ElectionType) -> int:
    """Choose the leader, or NO_LEADER. A leader from outside the ISR and the ELR may lack committed records."""
    replicas, directories, isr, elr, last_known = among
    order = [current] if current in isr else []
    if election is ElectionType.PREFERRED and replicas[0] in isr:
        order.insert(0, replicas[0])
    order += [broker for broker in replicas if broker in isr]
    order += [broker for broker in replicas if broker in elr]

    def first(candidates: Iterable[int], may_lead: Callable[[int, bytes], bool]) -> int:
        for broker in candidates:
            if may_lead(broker, directories[replicas.index(broker)]):
                return broker
        return NO_LEADER

    leader = first(order, eligible_brokers.can_write)
    if leader == NO_LEADER:
        leader = first(order, eligible_brokers.may_lead)
    if leader == NO_LEADER and eligible_brokers.uses_elr and not isr and not elr and len(last_known) == 1:
        leader = first((broker for broker in last_known if broker in replicas), eligible_brokers.may_lead)
    if leader == NO_LEADER and election is ElectionType.UNCLEAN:
        leader = first(replicas, eligible_brokers.may_lead)
    return leader


def _elect_emptied(
    among: Candidates, eligible_brokers: EligibleBrokers
) -> tuple[int, tuple[bytes, ...]] | None:
    """Choose a replica that has lost its log. Return it with the partition's directories, in which it has a new one."""
    places = dict(zip(among.replicas, among.directories))
    for broker, place in places.items():
        if place == LOST_DIRECTORY and broker not in among.isr and eligible_brokers.is_active(broker):
            return broker, tuple((places | {broker: eligible_brokers.directory(broker)}).values())
    return None


def topics_with_new_rules(records: Sequence[Record]) -> Steps[list[str] | None]:
    """Return the topics whose election rules these config records may change, or None for all topics."""
    names: list[str] = []
    for record in records:
        yield
        if isinstance(record, ConfigRecord) and any(
            change.name in _RULE_CONFIGS for change in record.changes
        ):
            if record.resource_type != ResourceType.TOPIC:
                return None
            names.append(record.resource_name)
    return names


def apply_rules(image: MetadataImage, names: Iterable[str] | None, rules_of: RulesOf) -> Steps[list[Record]]:
    """Apply changed election rules to the topics `names` (None: all). `image` and `rules_of` include the change.

    The records belong in the entry that changes the config. If a lower `min.insync.replicas` makes an ISR large enough,
    records are committed without its ELR from then on, so the ELR must be cleared. Leaderless partitions get an unclean
    election if that is now allowed.
    """
    eligible_brokers = EligibleBrokers.of(image)
    topics = image.topics_by_id.values() if names is None else (image.topics_by_name[name] for name in names)

    def follow(before: PartitionImage, rules: TopicRules) -> PartitionImage:
        if before.leader >= 0 and not before.eligible_leader_replicas:
            return before
        return next_state(before, eligible_brokers, rules, election=unclean_if_allowed(rules))

    return (yield from change_partitions(topics, rules_of, follow))
