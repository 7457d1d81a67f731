from tests.support.in_process.modern_world import ModernWorld

from odradek.node.groups.commands import DeleteOffsets
from odradek.node.groups.shard import GroupShard
from odradek.proto.kafka.errors import ErrorCode


def topics(world, member):
    return sorted({topic_id.rstrip(b"-").decode() for topic_id, _ in world.assigned[member]})


def test_a_topic_is_assigned_once_it_exists():
    world = ModernWorld()
    assert not world.join("a", ["late"]).assigned
    world.create("other", 1)
    assert world.beat("a").epoch == 2
    world.create("late", 2)
    assert (world.beat("a").epoch, topics(world, "a")) == (3, ["late"])


def test_a_pattern_matches_whole_names_with_the_permissions_of_its_member():
    world = ModernWorld()
    for name in ("t2", "at2", "t22"):
        world.create(name, 2)
    world.hidden = {("User:bob", "t2")}
    world.join("bob", [], pattern="t.?", principal="User:bob")
    world.join("alice", [], pattern="t.?", principal="User:alice")
    world.restart()
    world.create("t3", 8)
    world.confirm("alice", "bob")
    assert "t2" not in topics(world, "bob")
    assert {"t", "t2", "t3"} == {*topics(world, "alice"), *topics(world, "bob")}
    assert len(world.assigned["alice"]) == len(world.assigned["bob"]) == 7


def test_a_member_gives_up_a_topic_as_soon_as_it_unsubscribes():
    world = ModernWorld({"group.consumer.assignment.interval.ms": "1000"})
    world.create("u", 1)
    world.join("a", ["t", "u"])
    assert (world.beat("a", topics=["u"]).epoch, topics(world, "a")) == (2, ["u"])


def test_the_assignor_that_most_members_ask_for_is_used():
    world = ModernWorld()
    world.create("u", 4)
    world.join("a", ["t", "u"]), world.join("b", ["t", "u"])
    world.beat("b", assignor="range")
    assert world.confirm("a", "b") == [[0, 0, 1, 1], [2, 2, 3, 3]] and world.group.epoch == 4


def test_a_new_coordinator_keeps_the_offsets_that_a_pattern_may_match():
    world = ModernWorld()
    world.join("a", [], pattern="t")
    world.commit("a", 2)
    world.restart()
    for _ in ("before", "after the first heartbeat"):
        deleted = world.ask(GroupShard.delete_offsets, DeleteOffsets("g", (("t", 0),)))
        assert deleted.errors == (ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC,)
        world.beat("a")


def test_a_topic_follows_its_permission_from_one_member_to_another():
    world = ModernWorld()
    world.hidden = {("User:bob", "t")}
    for name in ("alice", "bob"):
        world.join(name, [], pattern="t", principal=f"User:{name}")
    world.hidden = {("User:alice", "t")}
    world.create("other", 1)  # as a change of ACLs, it has the patterns matched again
    assert world.confirm("alice", "bob") == [[], [0, 1, 2, 3]]


def test_a_static_member_with_a_pattern_comes_back_from_another_host_without_a_rebalance():
    world = ModernWorld()
    world.join("a", [], pattern="t", instance_id="i")
    world.beat("a", -2, instance_id="i")
    command = world.command("a2", 0, (), "i", topics=[], pattern="t")
    moved = command._replace(changes={**command.changes, "client_host": "/other"})
    assert world.ask(GroupShard.consumer_heartbeat, moved).epoch == 2
