"""A coordinator shard in a world without a clock, a network or a disk: what scripts, unit and property tests
drive.

It does what the runtime does (records into a log, applied, told, answered), by hand and in order, and checks
the invariants of the shard after every step.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeVar

from tests.support.in_process.coordinator_config import coordinator_config

from odradek.common.slices import finish
from odradek.node.coordinator.config import CoordinatorConfig
from odradek.node.coordinator.records import encode_entry, record_types, replay_entry
from odradek.node.coordinator.result import MachineContext, Result, Token
from odradek.node.groups.classic.group import ClassicGroup, GroupState
from odradek.node.groups.commands import GroupProtocol, JoinGroup, SyncGroup
from odradek.node.groups.records import GroupTombstone
from odradek.node.groups.shard import GroupShard
from odradek.node.groups.stored import StoredGroups, group_record
from odradek.node.metadata.image import EMPTY_IMAGE
from odradek.proto.kafka.errors import ErrorCode

WALL_MS = 1_700_000_000_000

C = TypeVar("C")
R = TypeVar("R")


def apply_entry(stored, data):
    finish(replay_entry(data, record_types(GroupShard.RECORD_TYPES), stored.apply))


def restored(pieces):
    """The groups of a snapshot that was written and read."""
    stored = StoredGroups()
    apply_entry(stored, encode_entry(()) + b"".join(pieces))
    return stored


@dataclass(frozen=True)
class Answer:
    token: Token
    value: object


class World:
    """`hold = True` keeps proposals from committing until `release()`."""

    image = EMPTY_IMAGE
    ports = None

    def __init__(self, config: CoordinatorConfig | None = None) -> None:
        self.config = config or coordinator_config()
        self.now_ms = 0
        self.hold = False
        self.refused = False
        self.log: list[bytes] = []
        self.answers: list[Answer] = []
        self.due: dict[Token, str] = {}
        self._proposed: deque[tuple[bytes, Result[object]]] = deque()
        self._tokens = 0
        self._ids = 0
        self._generations: dict[str, int] = {}
        self.shard = GroupShard(self.config, self._new_id, self.ports)
        self._finish(finish(self.shard.lead(self.now)))

    def _new_id(self, prefix: str) -> str:
        self._ids += 1
        return f"{prefix}-{self._ids}"

    def now(self) -> MachineContext:
        return MachineContext(self.now_ms, WALL_MS + self.now_ms, self.image)

    # What the runtime does

    def do(self, operation: Callable[[GroupShard, C, Token, MachineContext], Result[R]], command: C) -> Token:
        """Carry out a command; its answer is in `answers` now, or later."""
        self._tokens += 1
        self.due[self._tokens] = type(command).__name__
        result = operation(self.shard, command, self._tokens, self.now())
        self._finish(result if isinstance(result, Result) else finish(result))
        self.check()
        return self._tokens

    def ask(self, operation: Callable[[GroupShard, C, Token, MachineContext], Result[R]], command: C) -> R:
        """A command that is answered at once."""
        token = self.do(operation, command)
        return self.answer(token)  # type: ignore[return-value]  # the operation's type says what it answers

    def answer(self, token: Token) -> object:
        found = [answer.value for answer in self.answers if answer.token == token]
        assert found, f"request {token} has not been answered"
        return found[0]

    def carry_out(self, result: Result[None]) -> None:
        self._finish(result)
        self.check()

    def advance(self, milliseconds: int) -> None:
        """Let time pass, stopping at every deadline on the way."""
        until_ms = self.now_ms + milliseconds
        while (due_ms := self.shard.next_deadline_ms) is not None and due_ms <= until_ms:
            self.now_ms = max(self.now_ms, due_ms)
            self._finish(self.shard.on_deadline(self.now()))
            self.check()
        self.now_ms = until_ms

    def settle(self) -> None:
        """Carry out what is due now."""
        self.advance(0)

    def release(self) -> None:
        """Commit everything proposed, and what follows from it."""
        self.hold = False
        while self._proposed:
            entry, result = self._proposed.popleft()
            self._commit(entry, result)
        self.check()

    def refuse(self, error: ErrorCode) -> None:
        """The log takes none of the entries proposed."""
        self.refused = True
        while self._proposed:
            _, result = self._proposed.popleft()
            follow_up = self.shard.on_refused(result, error, self.now())
            assert follow_up is not None, "the shard would start over"
            for token, _ in result.replies:
                self._answer(token, error)
            self._finish(follow_up)
        self.check()

    def would_start_over(self) -> bool:
        """Refusing what is proposed would cost the leader state, and with it every parked request."""
        return any(isinstance(r, GroupTombstone) for _, result in self._proposed for r in result.records)

    def restart(self) -> list[Token]:
        """The node dies and comes back: what was proposed and not committed is lost. The tokens that got no
        answer.
        """
        lost, self.due = list(self.due), {}
        self._proposed.clear()
        snapshot = encode_entry(()) + b"".join(self.shard.snapshot())
        self.shard = GroupShard(self.config, self._new_id, self.ports)
        apply_entry(self.shard.stored, snapshot)
        self._generations.clear()
        self._finish(finish(self.shard.lead(self.now)))
        return lost

    def _finish(self, result: Result[object]) -> None:
        if not result.records:
            self._settle(result)
        else:
            self._proposed.append((encode_entry(result.records), result))
            if not self.hold:
                while self._proposed:
                    self._commit(*self._proposed.popleft())

    def _commit(self, entry: bytes, result: Result[object]) -> None:
        self.log.append(entry)
        apply_entry(self.shard.stored, entry)
        self._settle(result)

    def _settle(self, result: Result[object]) -> None:
        for stored in result.then:
            self._finish(self.shard.on_committed(stored, self.now()))
        for token, value in result.replies:
            self._answer(token, value)

    def _answer(self, token: Token, value: object) -> None:
        assert self.due.pop(token, None) is not None, f"request {token} is answered twice, now with {value}"
        self.answers.append(Answer(token, value))

    # What must always hold

    def check(self) -> None:
        parked: list[Token] = []
        self._generations = {g: n for g, n in self._generations.items() if g in self.shard.groups}
        for group in self.shard.groups.values():
            self._check_group(group)
            for member in group.members.values():
                parked += [token for token in (member.join_token, member.sync_token) if token is not None]
        assert len(parked) == len(set(parked)), "one request is parked twice"
        waiting = [token for _, result in self._proposed for token, _ in result.replies]
        lost = set(self.due) - set(parked) - set(waiting)
        if not self._proposed:
            assert not lost, f"nobody will answer {[self.due[token] for token in lost]}"

    def _check_group(self, group: ClassicGroup) -> None:
        name = group.group_id
        if group.members:
            assert group.leader_id in group.members, f"{name}: leader {group.leader_id} is no member"
        assert group.generation >= self._generations.get(name, 0), f"{name}: generation fell"
        self._generations[name] = group.generation
        assert group.commits.in_flight >= 0, f"{name}: {group.commits.in_flight} commits in flight"
        statics = {m.instance_id: m.member_id for m in group.members.values() if m.instance_id is not None}
        assert group.static_members == statics, f"{name}: {group.static_members} for {statics}"
        joins = sum(member.join_token is not None for member in group.members.values())
        assert group.awaiting_joins == joins, f"{name}: counts {group.awaiting_joins} of {joins} joins"
        assert set(group.pending_syncs) <= set(group.members), f"{name}: strangers are to sync"
        if group.is_in(GroupState.EMPTY):
            assert not group.members, f"{name}: Empty with members"
        if group.is_in(GroupState.COMPLETING_REBALANCE, GroupState.STABLE):
            assert group.members, f"{name}: {group.state.value} without members"
            assert group.protocol_name in group.candidate_protocols(), f"{name}: nobody's protocol"
        # A join of a Stable group waits for the record of a replaced static member.
        if not group.is_in(GroupState.PREPARING_REBALANCE, GroupState.STABLE):
            assert joins == 0, f"{name}: a join waits in {group.state.value}"
        if not group.is_in(GroupState.COMPLETING_REBALANCE):
            assert all(m.sync_token is None for m in group.members.values()), f"{name}: a sync waits"

    def check_replay(self) -> None:
        """A replica that sees only the log has the same state; finished groups are in it as they are alive."""
        assert not self._proposed
        replica = StoredGroups()
        for entry in self.log:
            apply_entry(replica, entry)
        assert replica.groups == self.shard.stored.groups
        assert restored(self.shard.snapshot()).groups == self.shard.stored.groups
        for group_id, group in self.shard.groups.items():
            stored = replica.groups.get(group_id)
            if group.is_in(GroupState.STABLE):
                assert stored is not None and stored.metadata is not None
                live = group_record(group)
                live.state_timestamp_ms = stored.metadata.state_timestamp_ms
                assert live == stored.metadata
            elif group.is_in(GroupState.EMPTY) and stored is not None and stored.metadata is not None:
                assert self.refused or not stored.metadata.members, f"{group_id}: the dead would come back"


def subscription(topics: str) -> bytes:
    """A consumer's subscription to topics separated by '+'."""
    names = [name.encode() for name in topics.split("+") if name]
    body = b"".join(len(name).to_bytes(2, "big") + name for name in names)
    return b"\0\1" + len(names).to_bytes(4, "big") + body + b"\0\0\0\0"


def join(member_id="", instance=None, metadata=None, **fields):
    protocols = (GroupProtocol("range", metadata or subscription("t")),)
    command = JoinGroup("g", member_id, instance, "c", "/h", 10_000, 30_000, "consumer", protocols, False)
    return command._replace(**fields)


def stable(world, **fields):
    """Makes a Stable group of one member, and returns the answer to its JoinGroup."""
    token = world.do(GroupShard.join, join(**fields))
    world.settle()
    joined = world.answer(token)
    command = SyncGroup("g", joined.generation, joined.member_id, None, None, None, {})
    assert not world.ask(GroupShard.sync, command).error
    return joined
