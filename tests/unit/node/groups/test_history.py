import logging

from tests.support.in_process.modern_world import REBALANCE_MS, SESSION_MS, ModernWorld

from odradek.node.groups.commands import LeaveGroup, LeavingMember
from odradek.node.groups.shard import GroupShard


def last(world):
    return world.shard.rebalances("g", world.now())[-1]


def moves(record):
    return [(one.name, one.partitions, one.from_member, one.to_member) for one in record.moves]


def test_a_rebalance_names_its_cause_the_slowest_member_and_what_moved(caplog):
    caplog.set_level(logging.INFO)
    world = ModernWorld()
    world.join("a"), world.join("b"), world.beat("a")
    world.advance(7000)
    going = last(world)
    assert (going.is_in_progress, going.waited_for, going.waited_ms) == (True, "a", 7000)
    _, taken = world.confirm("a", "b")
    done = last(world)
    assert (done.is_in_progress, done.cause, done.epoch, done.duration_ms) == (
        False,
        "member_joined",
        3,
        7000,
    )
    assert (done.waited_for, done.waited_ms, done.moved, moves(done)) == (
        "a",
        7000,
        2,
        [("t", taken, "a", "b")],
    )
    assert caplog.messages[-1] == (
        "consumer group 'g' rebalanced: epoch 3 after 7 s, because member b (c at h) joined; "
        "waited 7 s for member a (c at h); partitions moved: 2"
    )
    world.advance(SESSION_MS - 1), world.beat("a"), world.advance(1), world.confirm("a")
    assert last(world).reason == "member b (c at h) sent no heartbeat for 45 s"
    assert moves(last(world)) == [("t", taken, "b", "a")]
    assert world.ports.totals.count == {("consumer", "member_joined"): 2, ("consumer", "session_timeout"): 1}


def test_a_classic_rebalance_names_the_member_that_never_joined():
    world = ModernWorld()
    old = world.classic_group()
    token = world.do(GroupShard.join, world.join_command())
    world.advance(4000)
    assert (last(world).waited_for, last(world).waited_ms) == (old, 4000)
    world.advance(REBALANCE_MS - 4000)
    new = world.answer(token).member_id
    world.epochs[new] = 2
    world.classic_sync(new, {new: range(4)})
    done = last(world)
    assert (done.group_type, done.cause, done.further_causes) == ("classic", "member_joined", 1)
    assert (done.waited_for, done.waited_ms, moves(done)) == (
        old,
        REBALANCE_MS,
        [("t", [0, 1, 2, 3], old, new)],
    )


def test_a_clients_text_stays_on_one_log_line(caplog):
    caplog.set_level(logging.INFO)
    world = ModernWorld()
    old = world.classic_group()
    world.ask(
        GroupShard.leave, LeaveGroup("g", (LeavingMember(old, None, "bye\nERROR forged" + "!" * 30_000),))
    )
    assert "left: bye\\nERROR forged" in caplog.messages[-1] and len(caplog.messages[-1]) < 2000


def test_the_last_five_outlive_the_coordinator():
    world = ModernWorld()
    for _ in range(4):
        world.join("a"), world.beat("a", -1), world.advance(1)
    world.restart()
    assert [one.epoch for one in world.shard.rebalances("g", world.now())] == [5, 6, 7, 8, 9]
