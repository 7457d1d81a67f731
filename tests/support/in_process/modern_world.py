"""A coordinator shard with topics, for consumer and streams groups. After every step it checks that nothing has two
owners, and that a new leader would load what this one has in memory.
"""

from tests.support.in_process.group_world import World
from tests.support.in_process.image_world import ImageWorld

from odradek.common.slices import finish
from odradek.node.config import NodeConfig
from odradek.node.coordinator.config import CoordinatorConfig
from odradek.node.groups.classic.group import ClassicGroup
from odradek.node.groups.commands import (
    CommitOffsets,
    GroupHeartbeat,
    GroupProtocol,
    JoinGroup,
    MemberHeartbeat,
    OffsetToCommit,
    SyncGroup,
)
from odradek.node.groups.consumer.conversion import classic_assignment
from odradek.node.groups.modern.group import ModernGroup
from odradek.node.groups.ports import GroupPorts
from odradek.node.groups.records import STANDBY
from odradek.node.groups.shard import GroupShard
from odradek.proto.kafka.codec import decode, encode_to_bytes
from odradek.proto.kafka.messages.consumer_protocol import (
    ConsumerProtocolAssignment,
    ConsumerProtocolSubscription,
)

T = b"t".ljust(16, b"-")
REBALANCE_MS = 10_000
SESSION_MS = 45_000
AT_ONCE = {
    "group.consumer.assignment.interval.ms": "0",
    "group.streams.assignment.interval.ms": "0",
    "group.streams.initial.rebalance.delay.ms": "0",
}


def numbers(units):
    return None if units is None else sorted(number for _, number in units)


class ModernWorld(World):
    """Has the topic t. The group is g. `hidden` has the (principal, topic) pairs that ACLs deny."""

    def __init__(self, settings=(), partitions=4):
        self.cluster, self.hidden = ImageWorld(), set()
        self.cluster.create("t", *[[1]] * partitions)
        self.ports = GroupPorts(
            may_match=lambda principal, host, topic: (principal, topic) not in self.hidden,
        )
        self.epochs, self.assigned = {}, {}
        super().__init__(CoordinatorConfig(NodeConfig(AT_ONCE | dict(settings)), self.image))

    @property
    def image(self):
        return self.cluster.image

    @property
    def group(self):
        return self.shard.groups["g"]

    def create(self, name, partitions):
        self.cluster.create(name, *[[1]] * partitions)
        self.carry_out(self.shard.on_image(self.cluster.published[-1], self.now()))

    def ask(self, operation, command):
        token = self.do(operation, command)
        self.settle()
        return self.answer(token)

    # Members that send heartbeats

    def command(self, member, epoch=None, owned=None, instance_id=None, fields=(), **changes):
        epoch = self.epochs[member] if epoch is None else epoch
        changes |= {"client_id": "c", "client_host": "/h", "protocols": [], "session_timeout_ms": 0}
        if instance_id is not None:
            changes["instance_id"] = instance_id
        owned = None if owned is None else {(T, one) if isinstance(one, int) else one for one in owned}
        return GroupHeartbeat("g", member, epoch, instance_id, changes, owned, **dict(fields))

    def beat(self, member, epoch=None, owned=None, operation=GroupShard.consumer_heartbeat, **changes):
        result = self.ask(operation, self.command(member, epoch, owned, **changes))
        if not result.error:
            self.epochs[member] = result.epoch
            self.assigned[member] = (
                self.assigned.get(member, ()) if result.assigned is None else result.assigned
            )
        return result

    def join(self, member, topics=("t",), **changes):
        changes = {"rebalance_timeout_ms": REBALANCE_MS, "fields": {"is_full": True}} | changes
        return self.beat(member, 0, (), topics=list(topics), **changes)

    def confirm(self, *members, **more):
        """The members report what they were last given, until the group has settled."""
        for member in members * 3:
            assert not self.beat(member, owned=self.assigned[member], **more).error
        return [numbers(self.assigned[member]) for member in members]

    def commit(self, member, epoch, partition=0, **fields):
        offsets = (OffsetToCommit("t", T, partition, 7, -1, ""),)
        return self.ask(
            GroupShard.commit, CommitOffsets("g", epoch, member, None, -1, offsets, **fields)
        ).errors[0]

    # Classic members

    def join_command(self, member="", owned=(), instance_id=None, name="range", **fields):
        subscription = ConsumerProtocolSubscription(topics=["t"])
        subscription.owned_partitions = [subscription.TopicPartition(topic="t", partitions=list(owned))]
        protocols = (GroupProtocol(name, b"\0\1" + encode_to_bytes(subscription, 1)),)
        command = JoinGroup(
            "g", member, instance_id, "old", "/h", 30_000, REBALANCE_MS, "consumer", protocols, False
        )
        return command._replace(**fields)

    def classic_join(self, member="", owned=(), **fields):
        result = self.ask(GroupShard.join, self.join_command(member, owned, **fields))
        self.epochs[result.member_id] = result.generation
        return result

    def classic_sync(self, member, assignments=()):
        """Returns the member's partitions, or the error."""
        encoded = {
            name: one
            if isinstance(one, bytes)
            else classic_assignment([(T, n) for n in one], b"\0\1", self.now())
            for name, one in dict(assignments).items()
        }
        result = self.ask(
            GroupShard.sync, SyncGroup("g", self.epochs[member], member, None, None, None, encoded)
        )
        if result.error:
            return result.error
        topics = decode(ConsumerProtocolAssignment, 1, result.assignment, 2).assigned_partitions
        return [number for topic in topics for number in topic.partitions]

    def classic_beat(self, member):
        return self.shard.heartbeat(MemberHeartbeat("g", self.epochs[member], member, None), self.now_ms)

    def classic_group(self, **fields):
        """Makes a Stable classic group whose one member has all partitions."""
        member = self.classic_join(**fields).member_id
        assert self.classic_sync(member, {member: range(4)}) == [0, 1, 2, 3]
        return member

    # What must always hold

    def check(self):
        for group in self.shard.groups.values():
            if isinstance(group, ClassicGroup):
                self._check_group(group)
            else:
                _check_owners(group)
                self._generations.pop(group.group_id, None)
        if not self._proposed:
            loaded = GroupShard(self.config, str, self.ports)
            loaded.stored = self.shard.stored
            finish(loaded.lead(self.now))
            assert _records(loaded) == _records(self.shard)
            for group in self.shard.groups.values():
                if isinstance(group, ModernGroup):
                    _check_epochs(group, loaded.groups[group.group_id])


def _records(shard):
    groups = (group for group in shard.groups.values() if isinstance(group, ModernGroup))
    return {
        group.group_id: (
            group.epoch_record(),
            {
                key: (one.profile, one.current._replace(epoch=0, previous_epoch=0), one.target)
                for key, one in group.members.items()
            },
        )
        for group in groups
    }


def _check_epochs(group, loaded):
    """A new leader accepts each epoch that this one accepts."""
    for key, member in group.members.items():
        there = loaded.members[key]
        accepted = {there.current.epoch, *there.possible_epochs}
        assert member.current.epoch in accepted
        assert member.current.previous_epoch in accepted | {there.current.previous_epoch}


def _check_owners(group):
    holders, in_process = {}, {}
    for member in group.members.values():
        for unit in [*member.current.assigned, *member.current.revoking]:
            holders.setdefault(unit, set()).add(member)
            if group.TYPE == "streams":
                assert (
                    in_process.setdefault((member.profile.process_id, unit[0][1:], unit[1]), member) is member
                )
    assert holders == {unit: set(members) for unit, members in group.holders.items()}
    assert all(len(members) == 1 or unit[0].startswith(STANDBY) for unit, members in holders.items()), holders
