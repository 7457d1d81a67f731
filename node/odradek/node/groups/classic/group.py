"""Models one classic consumer group: its members, its legal state transitions, and its choice of protocol and leader.

It has no records or timers. `protocol` answers the requests, and `rebalance` drives the transitions.

Invariants: `leader_id` names a member, or nobody is left; `generation` never falls; every member's instance id is in
`static_members` and the other way round; all members share `protocol_type` and at least one protocol.

Source: KIP-62, KIP-345; Kafka's `ClassicGroup` for the edge cases.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass
from enum import Enum
from itertools import groupby
from typing import Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.coordinator.result import Token
from odradek.node.groups.classic.consumer_protocol import CONSUMER_PROTOCOL_TYPE, subscribed_topics_steps
from odradek.node.groups.commands import (
    NO_MEMBER_ID,
    CommitOffsets,
    CommittedOffset,
    GroupDescription,
    GroupProtocol,
    JoinedMember,
    MemberDescription,
)
from odradek.node.groups.group import CLASSIC, AnyGroup, Holdings, MemberIdentity
from odradek.proto.kafka.errors import ErrorCode


class GroupState(Enum):
    """The state of a classic group. The values are the names that DescribeGroups and ListGroups show."""

    EMPTY = "Empty"
    PREPARING_REBALANCE = "PreparingRebalance"
    COMPLETING_REBALANCE = "CompletingRebalance"
    STABLE = "Stable"
    DEAD = "Dead"


TRANSITIONS: Final[dict[GroupState, frozenset[GroupState]]] = {
    GroupState.EMPTY: frozenset({GroupState.PREPARING_REBALANCE, GroupState.DEAD}),
    GroupState.PREPARING_REBALANCE: frozenset(
        {GroupState.EMPTY, GroupState.COMPLETING_REBALANCE, GroupState.DEAD}
    ),
    GroupState.COMPLETING_REBALANCE: frozenset(
        {GroupState.PREPARING_REBALANCE, GroupState.STABLE, GroupState.DEAD}
    ),
    GroupState.STABLE: frozenset({GroupState.PREPARING_REBALANCE, GroupState.DEAD}),
    GroupState.DEAD: frozenset(),
}


@dataclass(slots=True)
class ClassicMember:
    """A member of a classic group. `join_token` and `sync_token` are its parked JoinGroup and SyncGroup requests.
    `is_new` means that its first join is still parked, so it cannot heartbeat yet and has a fixed timeout.
    `was_assigned` is false for a member that has joined here and has completed no rebalance: it owns no partitions."""

    member_id: str
    instance_id: str | None
    client_id: str
    client_host: str
    rebalance_timeout_ms: int
    session_timeout_ms: int
    protocols: tuple[GroupProtocol, ...]
    assignment: bytes = b""
    join_token: Token | None = None
    sync_token: Token | None = None
    is_new: bool = False
    was_assigned: bool = True
    is_connected: Callable[[], bool] | None = None  # that of its parked JoinGroup

    def has_abandoned_join(self) -> bool:
        """Whether the client has closed the connection of its parked JoinGroup."""
        return self.is_connected is not None and not self.is_connected()

    def metadata(self, protocol_name: str | None) -> bytes:
        for protocol in self.protocols:
            if protocol.name == protocol_name:
                return protocol.metadata
        return b""

    def vote(self, candidates: Collection[str]) -> str:
        for protocol in self.protocols:
            if protocol.name in candidates:
                return protocol.name
        raise AssertionError(f"{self.member_id} supports none of {sorted(candidates)}")


class InitialDelay(NamedTuple):
    """The wait of an empty group's first rebalance: `delay_ms`, and up to `remaining_ms` more while members arrive."""

    delay_ms: int
    remaining_ms: int


class ClassicGroup(AnyGroup):
    """One classic group in its coordinator's memory. Members stay in the order of joining, as in all responses."""

    TYPE = CLASSIC

    def __init__(self, group_id: str, now_wall_ms: int) -> None:
        super().__init__(group_id)
        self.state = GroupState.EMPTY
        self.state_timestamp_ms = now_wall_ms
        self.generation = 0
        self.protocol_name: str | None = None
        self.leader_id: str | None = None
        self.members: dict[str, ClassicMember] = {}
        self.static_members: dict[str, str] = {}
        self.pending_joins: dict[str, None] = {}  # member ids given out, not yet used
        self.pending_syncs: dict[str, None] = {}  # members that joined this generation and have not synced
        self.initial_delay: InitialDelay | None = None  # set while the first rebalance waits for members
        self.new_member_added = False  # a member joined during the initial delay, which extends it
        self.assignment_in_flight = False  # the leader's assignment is proposed, not yet committed
        self.awaiting_joins = 0  # members with a join_token
        self._unread: list[bytes] | None = None  # the subscriptions of this generation
        self._support: dict[str, int] = {}  # protocol name -> how many members support it

    # Queries

    def is_in(self, *states: GroupState) -> bool:
        return self.state in states

    @property
    def state_name(self) -> str:
        return self.state.value

    @property
    def size(self) -> int:
        return len(self.members)

    @property
    def is_empty(self) -> bool:
        return self.state is GroupState.EMPTY

    @property
    def is_awaited(self) -> bool:
        return bool(self.pending_joins)

    @property
    def has_subscriptions(self) -> bool:
        return self.protocol_type == CONSUMER_PROTOCOL_TYPE

    @property
    def rebalance_timeout_ms(self) -> int:
        return max((member.rebalance_timeout_ms for member in self.members.values()), default=0)

    @property
    def all_members_joined(self) -> bool:
        return not self.pending_joins and self.awaiting_joins == len(self.members)

    def supports_protocols(self, protocol_type: str, protocols: tuple[GroupProtocol, ...]) -> bool:
        if self.state is GroupState.EMPTY:
            return bool(protocol_type) and bool(protocols)
        if protocol_type != self.protocol_type:
            return False
        return any(self._support.get(protocol.name, 0) == len(self.members) for protocol in protocols)

    def candidate_protocols(self) -> tuple[str, ...]:
        """Return the protocols that all members support, in the order of the leader's preference."""
        first = self.members.get(self.leader_id or "")
        if first is None:
            return ()
        return tuple(p.name for p in first.protocols if self._support.get(p.name) == len(self.members))

    def select_protocol(self) -> str:
        """Choose the candidate protocol with the most votes. A tie goes to the leader's preference."""
        candidates = self.candidate_protocols()
        votes = dict.fromkeys(candidates, 0)
        for member in self.members.values():
            votes[member.vote(votes)] += 1
        return max(candidates, key=lambda name: votes[name])

    def check_member(self, member_id: str, instance_id: str | None) -> ErrorCode:
        """Return NONE for a current member, FENCED_INSTANCE_ID for a replaced static one, or UNKNOWN_MEMBER_ID."""
        if instance_id is not None:
            current = self.static_members.get(instance_id)
            if current is None:
                return ErrorCode.UNKNOWN_MEMBER_ID
            if current != member_id:
                return ErrorCode.FENCED_INSTANCE_ID
        if member_id not in self.members:
            return ErrorCode.UNKNOWN_MEMBER_ID
        return ErrorCode.NONE

    def check_commit(self, command: CommitOffsets) -> ErrorCode:
        if command.generation < 0 and self.is_empty:
            return ErrorCode.NONE
        if command.generation < 0 and command.member_id == NO_MEMBER_ID and command.instance_id is None:
            # TxnOffsetCommit has no member before version 3. Such a producer is fenced by its epoch alone.
            return ErrorCode.NONE if command.transaction else ErrorCode.UNKNOWN_MEMBER_ID
        error = self.check_member(command.member_id, command.instance_id)
        if error is not ErrorCode.NONE:
            return error
        if command.generation != self.generation:
            return ErrorCode.ILLEGAL_GENERATION
        # In CompletingRebalance the member has no assignment yet, so its offsets are of the old one. Transactional
        # commits pass: producers do not expect that error, and the partitions' next owner waits for their offsets.
        is_early = self.state is GroupState.COMPLETING_REBALANCE and command.transaction is None
        return ErrorCode.REBALANCE_IN_PROGRESS if is_early else ErrorCode.NONE

    def unused_since_ms(self, topic: str, committed: CommittedOffset) -> int | None:
        if self.protocol_type is None:
            return committed.commit_timestamp_ms
        if self.is_empty:
            # Kafka counts from the state alone, and so may drop an offset that an operator has just set.
            return max(committed.commit_timestamp_ms, self.state_timestamp_ms)
        if self.state is GroupState.STABLE and self.has_subscriptions and not self.is_subscribed_to(topic):
            return committed.commit_timestamp_ms
        return None

    def holdings(self) -> Holdings:
        return {name: one.assignment for name, one in self.members.items()} if self.has_subscriptions else {}

    def awaited(self) -> tuple[MemberIdentity, int] | None:
        if self.state is GroupState.PREPARING_REBALANCE:
            member = next((one for one in self.members.values() if one.join_token is None), None)
        else:
            member = self.members.get(self.leader_id or "")
        return None if member is None else (member, self.state_timestamp_ms)

    def joined_members(self) -> tuple[JoinedMember, ...]:
        return tuple(
            JoinedMember(member.member_id, member.instance_id, member.metadata(self.protocol_name))
            for member in self.members.values()
        )

    def describe(self) -> GroupDescription:
        """Describe the group. The protocol and the members' metadata are final, and shown, only when it is Stable."""
        stable = self.state is GroupState.STABLE
        return GroupDescription(
            ErrorCode.NONE,
            self.group_id,
            self.state.value,
            self.protocol_type or "",
            (self.protocol_name or "") if stable else "",
            tuple(
                MemberDescription(
                    member.member_id,
                    member.instance_id,
                    member.client_id,
                    member.client_host,
                    member.metadata(self.protocol_name) if stable else b"",
                    member.assignment,
                )
                for member in self.members.values()
            ),
            self.generation,
        )

    # Changes

    def move_to(self, state: GroupState, now_wall_ms: int) -> None:
        assert state in TRANSITIONS[self.state], f"{self.group_id}: {self.state.value} -> {state.value}"
        self.state = state
        self.state_timestamp_ms = now_wall_ms
        self.assignment_in_flight = False

    def add(self, member: ClassicMember, protocol_type: str) -> None:
        if not self.members:
            self.protocol_type = protocol_type
        assert self.protocol_type == protocol_type, (
            f"{self.group_id}: {protocol_type} in {self.protocol_type}"
        )
        if member.instance_id is not None:
            assert member.instance_id not in self.static_members, f"{member.instance_id} joined twice"
            self.static_members[member.instance_id] = member.member_id
        if self.leader_id is None:
            self.leader_id = member.member_id
        self.members[member.member_id] = member
        self.pending_joins.pop(member.member_id, None)
        self._count_support(member, 1)

    def update(
        self, member: ClassicMember, protocols: tuple[GroupProtocol, ...], timeouts_ms: tuple[int, int]
    ) -> None:
        """Replace a member's protocols and its (rebalance, session) timeouts."""
        self._count_support(member, -1)
        member.protocols = protocols
        member.rebalance_timeout_ms, member.session_timeout_ms = timeouts_ms
        self._count_support(member, 1)

    def park_join(self, member: ClassicMember, token: Token, is_connected: Callable[[], bool] | None) -> None:
        assert member.join_token is None, f"{member.member_id} joins twice"
        member.join_token = token
        member.is_connected = is_connected
        self.awaiting_joins += 1

    def take_join(self, member: ClassicMember) -> Token | None:
        """Remove and return the token of the member's parked JoinGroup, which the caller must answer."""
        token, member.join_token = member.join_token, None
        member.is_connected = None
        self.awaiting_joins -= token is not None
        return token

    def remove(self, member_id: str) -> ClassicMember | None:
        """Forget a member or a pending member id. Its parked requests must have been answered."""
        member = self.members.pop(member_id, None)
        if member is not None:
            assert member.join_token is None and member.sync_token is None, (
                f"{member_id} has a parked request"
            )
            self._count_support(member, -1)
            if member.instance_id is not None:
                self.static_members.pop(member.instance_id, None)
        if self.leader_id == member_id:
            self.leader_id = next(reversed(self.members), None)  # see `elect_joined_leader`
        self.pending_joins.pop(member_id, None)
        self.pending_syncs.pop(member_id, None)
        return member

    def replace_static(self, instance_id: str, new_member_id: str) -> ClassicMember:
        """Give a static member a new member id. It keeps its assignment, position and leadership. Its parked requests
        must have been answered."""
        old_id = self.static_members[instance_id]
        old = self.members[old_id]
        assert old.join_token is None and old.sync_token is None, f"{old_id} has a parked request"
        old.member_id = new_member_id
        old.is_new = False
        self.members = {
            (new_member_id if member_id == old_id else member_id): member
            for member_id, member in self.members.items()
        }
        self.static_members[instance_id] = new_member_id
        if self.leader_id == old_id:
            self.leader_id = new_member_id
        self.pending_syncs.pop(old_id, None)
        return old

    def elect_joined_leader(self) -> bool:
        """Keep the group leader if it waits for its JoinGroup response, or else elect the newest member that does.

        A leader that is gone stops the whole group for a session, and the newest member is the least likely to be gone.
        Returns False if no member has rejoined."""
        joined = [member for member in self.members.values() if member.join_token is not None]
        if not joined:
            return False
        leader = self.members.get(self.leader_id or "")
        if leader is None or leader.join_token is None or leader.has_abandoned_join():
            waiting = (member for member in reversed(joined) if not member.has_abandoned_join())
            self.leader_id = next(waiting, joined[-1]).member_id
        return True

    def start_generation(self, now_wall_ms: int) -> None:
        """Begin the next generation after the join phase. The group becomes Empty if no member is left."""
        self.generation += 1
        self.pending_syncs.clear()
        if self.members:
            self.protocol_name = self.select_protocol()
            self.move_to(GroupState.COMPLETING_REBALANCE, now_wall_ms)
        else:
            self.protocol_name = None
            self.move_to(GroupState.EMPTY, now_wall_ms)
        self.refresh_subscriptions()

    def refresh_subscriptions(self) -> None:
        self.subscribed_topics = self._unread = None
        if self.has_subscriptions:
            self._unread = [member.metadata(self.protocol_name) for member in self.members.values()]

    def read_subscriptions(self) -> Steps[None]:
        while (unread := self._unread) is not None:
            topics = yield from _all_topics(unread)
            if self._unread is unread:
                self.subscribed_topics, self._unread = topics, None

    def _count_support(self, member: ClassicMember, change: int) -> None:
        for name in {protocol.name for protocol in member.protocols}:
            count = self._support.get(name, 0) + change
            if count:
                self._support[name] = count
            else:
                del self._support[name]


def _all_topics(subscriptions: list[bytes]) -> Steps[frozenset[str] | None]:
    topics: set[str] = set()
    for metadata, _ in groupby(subscriptions):  # most members have the same one
        found = yield from subscribed_topics_steps(metadata)
        if found is None:
            return None
        topics |= found
        yield
    return frozenset(topics)
