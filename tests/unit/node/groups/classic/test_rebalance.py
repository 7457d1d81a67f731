"""Barriers and sessions where a script would hide the point; the rest is in tests/scenarios/group."""

from tests.support.in_process.coordinator_config import coordinator_config
from tests.support.in_process.group_world import World, join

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
