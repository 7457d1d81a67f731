"""Rules of single requests; whole stories are in tests/scenarios/group."""

import pytest
from tests.support.in_process.coordinator_config import coordinator_config
from tests.support.in_process.group_world import World, join, stable

from odradek.node.groups.commands import (
    GroupProtocol,
    JoinResult,
    LeaveGroup,
    LeavingMember,
    MemberHeartbeat,
    SyncGroup,
)
from odradek.node.groups.shard import GroupShard
from odradek.proto.kafka.errors import ErrorCode


def sync(member_id, generation, **checks):
    return SyncGroup(
        "g", generation, member_id, None, checks.get("kind"), checks.get("name"), {member_id: b"all"}
    )


@pytest.fixture
def world():
    return World()


def test_a_member_of_no_group_is_unknown(world):
    assert world.ask(GroupShard.join, join("m")) == JoinResult(ErrorCode.UNKNOWN_MEMBER_ID, "m")
    assert world.ask(GroupShard.sync, sync("m", 1)).error is ErrorCode.UNKNOWN_MEMBER_ID
    assert world.shard.heartbeat(MemberHeartbeat("g", 1, "m", None), 0) is ErrorCode.UNKNOWN_MEMBER_ID
    left = world.ask(GroupShard.leave, LeaveGroup("g", (LeavingMember("m", None), LeavingMember("", "i"))))
    assert left.error is ErrorCode.NONE
    assert [m.error for m in left.members] == [ErrorCode.UNKNOWN_MEMBER_ID] * 2


def test_an_id_for_a_dynamic_member_is_no_static_members(world):
    told = world.ask(GroupShard.join, join(known_member_id_required=True))
    again = world.ask(GroupShard.join, join(told.member_id, instance="i"))
    assert again.error is ErrorCode.UNKNOWN_MEMBER_ID


def test_no_common_protocol(world):
    member = stable(world).member_id
    other = (GroupProtocol("other", b""),)
    for command in (join(protocols=other), join(member, protocols=other), join(protocol_type="connect")):
        answer = world.ask(GroupShard.join, command)
        assert answer == JoinResult(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, command.member_id)


def test_a_full_group_takes_only_its_members():
    world = World(coordinator_config(max_size=1))
    first = stable(world)
    assert world.ask(GroupShard.join, join()) == JoinResult(ErrorCode.GROUP_MAX_SIZE_REACHED, "")
    assert world.ask(GroupShard.join, join(first.member_id)).error is ErrorCode.NONE


def test_a_group_that_is_too_large_for_a_new_limit_shrinks_at_once():
    world = World()
    first = stable(world)
    world.do(GroupShard.join, join())
    rejoined = world.ask(GroupShard.join, join(first.member_id))
    world.ask(GroupShard.sync, sync(first.member_id, rejoined.generation))
    world.config = coordinator_config(max_size=1)
    world.restart()
    # The first one back keeps its place, and pushes the other out.
    again = world.do(GroupShard.join, join(first.member_id))
    assert world.ask(GroupShard.join, join("c-2")).error is ErrorCode.GROUP_MAX_SIZE_REACHED
    world.advance(30_000)
    joined = world.answer(again)
    assert [m.member_id for m in joined.members] == [first.member_id]


def test_sync_is_checked(world):
    joined = stable(world)
    member, generation = joined.member_id, joined.generation
    checks = {
        ErrorCode.UNKNOWN_MEMBER_ID: sync("nobody", generation),
        ErrorCode.ILLEGAL_GENERATION: sync(member, generation + 1),
        ErrorCode.INCONSISTENT_GROUP_PROTOCOL: sync(member, generation, kind="connect"),
        ErrorCode.NONE: sync(member, generation, kind="consumer", name="range"),
    }
    for error, command in checks.items():
        assert world.ask(GroupShard.sync, command).error is error
    wrong_name = sync(member, generation, name="rr")
    assert world.ask(GroupShard.sync, wrong_name).error is ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    world.ask(GroupShard.join, join(member))
    assert world.ask(GroupShard.sync, sync(member, generation)).error is ErrorCode.ILLEGAL_GENERATION


def test_members_without_an_assignment_get_an_empty_one(world):
    leader = stable(world)
    other = world.do(GroupShard.join, join())
    rejoined = world.ask(GroupShard.join, join(leader.member_id))
    world.ask(GroupShard.sync, sync(leader.member_id, rejoined.generation))
    joined = world.answer(other)
    command = SyncGroup("g", joined.generation, joined.member_id, None, None, None, {"stranger": b"?"})
    assert world.ask(GroupShard.sync, command).assignment == b""


def test_every_leaving_member_has_its_own_answer(world):
    joined = stable(world)
    pending = world.ask(GroupShard.join, join(known_member_id_required=True))
    asked = (
        LeavingMember("nobody", None),
        LeavingMember(pending.member_id, None),
        LeavingMember(joined.member_id, None, "done"),
        LeavingMember("", "no instance"),
        LeavingMember("", None),
    )
    left = world.ask(GroupShard.leave, LeaveGroup("g", asked))
    unknown = ErrorCode.UNKNOWN_MEMBER_ID
    errors = [member.error for member in left.members]
    assert errors == [unknown, ErrorCode.NONE, ErrorCode.NONE, unknown, unknown]
    assert [member.member_id for member in left.members] == [member.member_id for member in asked]
