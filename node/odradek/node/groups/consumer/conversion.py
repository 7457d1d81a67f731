"""Builds a consumer group from a classic group with members, and the other way round. It changes neither original.

Source: the online migration of KIP-848; Kafka 4.4's `ConsumerGroup` and `ClassicGroup`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from odradek.common.slices import finish
from odradek.node.coordinator.result import MachineContext
from odradek.node.groups.classic.group import ClassicGroup, ClassicMember, GroupState
from odradek.node.groups.commands import GroupProtocol, JoinGroup, Unit
from odradek.node.groups.consumer.group import ConsumerGroup
from odradek.node.groups.group import CONSUMER
from odradek.node.groups.history import topic_name
from odradek.node.groups.modern.group import MemberAssignment, ModernMember, by_scope
from odradek.node.groups.ports import GroupPorts
from odradek.node.groups.records import GroupMetadataRecord, MemberRecord
from odradek.proto.kafka.codec import decode, encode
from odradek.proto.kafka.messages.consumer_protocol import (
    ConsumerProtocolAssignment,
    ConsumerProtocolSubscription,
)
from odradek.proto.kafka.primitives import DecodeError

_LAST_VERSION: Final = 3
CONVERTED_BYTES_MAX: Final = 3 << 20
"""The records of a converted group are one entry of the shard's log, and can be twice as large as the subscriptions."""
_STATELESS_ASSIGNORS: Final = ("range", "roundrobin", "cooperative-sticky")
"""Their members need no user data with an assignment. Some clients add it anyway, as a Consume stream does."""
_MALFORMED: Final = "the embedded consumer protocol is malformed"

_ByTopic = Sequence[ConsumerProtocolSubscription.TopicPartition | ConsumerProtocolAssignment.TopicPartition]


def _version(data: bytes) -> int:
    """Return the version of a subscription or assignment. Later ones only add fields at the end."""
    if len(data) < 2 or data[0] & 0x80:
        raise ValueError(_MALFORMED)
    return min(int.from_bytes(data[:2]), _LAST_VERSION)


def read_subscription(metadata: bytes) -> ConsumerProtocolSubscription:
    """Decode a classic member's subscription. Raises ValueError."""
    try:
        return decode(ConsumerProtocolSubscription, _version(metadata), metadata, 2)
    except DecodeError:
        raise ValueError(_MALFORMED) from None


def partitions_of(topics: _ByTopic, now: MachineContext, ports: GroupPorts) -> list[Unit]:
    known = (
        (now.image.topic(one.topic) or ports.internal_topic(one.topic), one.partitions) for one in topics
    )
    return [(topic.topic_id, number) for topic, numbers in known if topic for number in numbers]


def classic_profile(
    member: ClassicMember | JoinGroup, subscription: ConsumerProtocolSubscription
) -> Mapping[str, object]:
    """Return the fields of the `MemberRecord` of a classic member."""
    return {
        "instance_id": member.instance_id,
        "rack_id": subscription.rack_id or None,
        "client_id": member.client_id,
        "client_host": member.client_host,
        "rebalance_timeout_ms": member.rebalance_timeout_ms,
        "session_timeout_ms": member.session_timeout_ms,
        "topics": sorted(set(subscription.topics)),
        "pattern": "",
        "assignor": None,
        "protocols": [
            GroupMetadataRecord.Protocol(name=name, metadata=data) for name, data in member.protocols
        ],
    }


def classic_assignment(units: Iterable[Unit], metadata: bytes, now: MachineContext) -> bytes:
    """Encode an assignment for a classic member, in the version of its subscription."""
    assignment, version = ConsumerProtocolAssignment(), _version(metadata)
    for topic_id, partitions in by_scope(units).items():
        if (name := topic_name(topic_id, now)) is not None:
            assignment.assigned_partitions.append(
                assignment.TopicPartition(topic=name, partitions=partitions)
            )
    return b"".join([version.to_bytes(2), *encode(assignment, version)])


def to_consumer_group(old: ClassicGroup, now: MachineContext, ports: GroupPorts) -> ConsumerGroup:
    """Convert a classic group. Raises ValueError with the reason if that is impossible."""
    if not old.has_subscriptions:
        raise ValueError("the group does not use the consumer embedded protocol")
    members = old.members.values()
    size = sum(len(one.assignment) + sum(len(data) for _, data in one.protocols) for one in members)
    names = (old.group_id + one.member_id for one in members)  # in each of a member's three records
    if size + sum(2 * len(name.encode()) for name in names) > CONVERTED_BYTES_MAX:
        raise ValueError(
            f"its subscriptions and assignments exceed {CONVERTED_BYTES_MAX >> 20} MiB: stop its members first"
        )
    group, epoch = ConsumerGroup(old.group_id, now.wall_ms), old.generation
    group.epoch = group.assignment_epoch = epoch
    for one in members:
        _version(one.protocols[0].metadata)  # its assignments will be encoded in this version
        subscription = read_subscription(one.metadata(old.protocol_name) or one.protocols[0].metadata)
        assigned = dict.fromkeys(partitions_of(_assigned(old, one), now, ports), epoch)
        # During a rebalance, a cooperative member goes on reading partitions that are not in its stored assignment.
        owned = partitions_of(subscription.owned_partitions, now, ports)
        revoking = {unit: epoch for unit in owned if unit not in assigned}
        profile = MemberRecord(group_id=old.group_id, member_id=one.member_id)
        for name, value in classic_profile(one, subscription).items():
            setattr(profile, name, value)
        group.add(
            ModernMember(profile, MemberAssignment(epoch, epoch, assigned, revoking), dict.fromkeys(assigned))
        )
    finish(group.resolve(now.image, ports))
    # A static member that replaces a classic one causes no new assignment, unless the hash differs.
    counts = {
        topic_id: count for topics in group.selected.values() for topic_id, count in topics.counts.items()
    }
    is_whole = old.is_in(GroupState.STABLE) and sum(len(one.target) for one in group.members.values()) == sum(
        counts.values()
    )
    group.metadata_hash = group.topics_hash if is_whole else -1
    return group


def _assigned(group: ClassicGroup, member: ClassicMember) -> _ByTopic:
    if not member.assignment:
        return ()
    try:
        assignment = decode(ConsumerProtocolAssignment, _version(member.assignment), member.assignment, 2)
    except DecodeError:
        raise ValueError(_MALFORMED) from None
    if assignment.user_data and group.protocol_name not in _STATELESS_ASSIGNORS:
        raise ValueError("an unsupported custom assignor is in use: switch to a default assignor first")
    return assignment.assigned_partitions


def to_classic_group(
    old: ConsumerGroup, generation: int, now: MachineContext, joining: JoinGroup | None = None
) -> ClassicGroup:
    """Convert a consumer group to a Stable classic group. `joining` is to replace its last non-classic member."""
    group = ClassicGroup(old.group_id, now.wall_ms)
    for member_id, member in old.members.items():
        one = member.profile
        if member.is_classic:
            session_ms, protocols = (
                one.session_timeout_ms,
                tuple(GroupProtocol(p.name, p.metadata) for p in one.protocols),
            )
        else:
            assert joining is not None, f"{member_id} is not a classic member"
            session_ms, protocols = joining.session_timeout_ms, joining.protocols
        assignment = classic_assignment(member.current.assigned, protocols[0].metadata, now)
        identity = member_id, one.instance_id, one.client_id, one.client_host
        group.add(
            ClassicMember(*identity, one.rebalance_timeout_ms, session_ms, protocols, assignment), CONSUMER
        )
    group.generation, group.state = generation, GroupState.STABLE
    group.protocol_name = group.select_protocol()
    group.refresh_subscriptions()
    return group
