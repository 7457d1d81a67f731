"""Barriers and sessions where a script would hide the point; the rest is in tests/scenarios/group."""

from tests.support.in_process.coordinator_config import coordinator_config
from tests.support.in_process.group_world import World, join, stable

from odradek.node.coordinator.result import Result
from odradek.node.groups.classic.group import GroupState
from odradek.node.groups.commands import JoinResult, SyncGroup
from odradek.node.groups.shard import GroupShard
from odradek.proto.kafka.errors import ErrorCode


def test_a_parked_first_join_ends_after_the_new_member_timeout():
    """Its sender may have given up long ago; a member that is known and waits is not ended by its session."""
    world = World(coordinator_config(new_member_join_timeout_ms=5_000))
    first = world.do(GroupShard.join, join())
    world.settle()
    joined = world.answer(first)
    assert isinstance(joined, JoinResult)
    parked = world.do(GroupShard.join, join())
    for _ in range(5):
        world.advance(1_000)
        world.shard.groups["g"].members[joined.member_id].session_timeout_ms = 60_000
    world.advance(5_000)
    assert world.answer(parked) == JoinResult(ErrorCode.UNKNOWN_MEMBER_ID, "")


def test_only_static_members_are_left_and_none_comes_back():
    """The barrier waits once more, instead of starting a generation that nobody is in."""
    world = World()
    for instance in ("i1", "i2"):
        world.do(GroupShard.join, join(instance=instance, rebalance_timeout_ms=4_000))
    world.settle()
    world.ask(GroupShard.sync, SyncGroup("g", 1, "i1-1", "i1", None, None, {}))
    world.ask(GroupShard.sync, SyncGroup("g", 1, "i2-2", "i2", None, None, {}))
    dynamic = world.do(GroupShard.join, join(rebalance_timeout_ms=4_000))
    group = world.shard.groups["g"]
    world.shard._rebalances.drop(group, "c-3", out := Result())
    world.carry_out(out)
    assert world.answer(dynamic) == JoinResult(ErrorCode.UNKNOWN_MEMBER_ID, "")
    world.advance(4_000)
    assert group.state is GroupState.PREPARING_REBALANCE and group.generation == 1
    back = world.do(GroupShard.join, join("i2-2", "i2", rebalance_timeout_ms=4_000))
    world.advance(8_000)
    joined = world.answer(back)
    assert isinstance(joined, JoinResult) and joined.leader_id == "i2-2"


def disconnected():
    return False


def test_a_new_member_that_has_disconnected_is_left_out_unless_it_is_static():
    world = World()
    leader = stable(world).member_id
    gone = world.do(GroupShard.join, join(is_connected=disconnected))
    world.do(GroupShard.join, join(instance="static", is_connected=disconnected))
    world.do(GroupShard.join, join(is_connected=lambda: True))
    joined = world.ask(GroupShard.join, join(leader))
    assert [one.member_id for one in joined.members] == [leader, "static-3", "c-4"]
    assert joined.leader_id == leader
    assert world.answer(gone).error is ErrorCode.UNKNOWN_MEMBER_ID


def test_a_leader_that_has_disconnected_stays_a_member_and_another_leads():
    """It may own partitions, and may only have lost its connection."""
    world = World()
    leader = stable(world).member_id
    waiting = world.do(GroupShard.join, join())
    world.do(GroupShard.join, join(instance="static", is_connected=disconnected))
    world.ask(GroupShard.join, join(leader, is_connected=disconnected))
    joined = world.answer(waiting)
    assert joined.leader_id == joined.member_id
    assert leader in [one.member_id for one in joined.members]


def test_the_newest_member_succeeds_a_leader_whose_session_ends():
    world = World()
    stable(world)
    world.do(GroupShard.join, join())
    newest = world.do(GroupShard.join, join())
    world.advance(10_000)
    joined = world.answer(newest)
    assert joined.leader_id == joined.member_id


def test_a_member_whose_first_rebalance_failed_is_left_out_when_it_disconnects():
    world = World()
    leader = stable(world).member_id
    world.do(GroupShard.join, join())
    world.ask(GroupShard.join, join(leader))
    world.do(GroupShard.join, join())
    world.do(GroupShard.join, join("c-2", is_connected=disconnected))
    joined = world.ask(GroupShard.join, join(leader))
    assert [one.member_id for one in joined.members] == [leader, "c-3"]


def test_a_static_member_does_not_learn_an_id_that_a_moving_shard_could_not_store():
    """The next coordinator would fence it."""
    world = World()
    stable(world, instance="i")
    world.hold = True
    refused = world.do(GroupShard.join, join(instance="i"))
    world.refuse(ErrorCode.COORDINATOR_NOT_AVAILABLE)
    assert world.answer(refused) == JoinResult(ErrorCode.COORDINATOR_NOT_AVAILABLE, "")
    world.release()
    joined = world.ask(GroupShard.join, join(instance="i"))
    assert (joined.error, joined.generation) == (ErrorCode.NONE, 1)
