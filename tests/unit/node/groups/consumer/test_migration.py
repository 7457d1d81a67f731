import pytest
from tests.support.in_process.modern_world import REBALANCE_MS, ModernWorld, numbers

from odradek.node.groups.commands import GroupProtocol, LeaveGroup, LeavingMember
from odradek.node.groups.shard import GroupShard
from odradek.proto.kafka.codec import encode_to_bytes
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.consumer_protocol import ConsumerProtocolSubscription

OK, REJOIN = ErrorCode.NONE, ErrorCode.REBALANCE_IN_PROGRESS
POLICY = "group.consumer.migration.policy"


def mixed(settings=(), **joins):
    """Returns a consumer group of a classic member and the member "new", and the id of the first."""
    world = ModernWorld(settings)
    old = world.classic_group()
    world.join("new", **joins)
    world.classic_join(old)
    world.confirm("new")
    return world, old


def test_an_empty_group_changes_its_type_and_keeps_its_offsets():
    world = ModernWorld()
    world.commit("", -1)
    assert world.join("a").epoch == 2
    world.beat("a", -1)
    assert world.classic_join().generation == 1
    world.restart()
    assert (world.group.TYPE, world.shard.committed_offsets("g")["t"][0].offset) == ("classic", 7)


def test_a_cooperative_classic_member_hands_partitions_over_in_two_joins():
    world = ModernWorld()
    old = world.classic_group()
    assert (world.join("new").epoch, world.assigned["new"], world.group.TYPE) == (2, {}, "consumer")
    assert (world.classic_beat(old), world.commit(old, 1, has_member_epoch=False)) == (REJOIN, OK)
    assert world.classic_join(old, range(4)).generation == 1
    kept = world.classic_sync(old)
    assert (len(kept), world.confirm("new"), world.classic_beat(old)) == (2, [[]], REJOIN)
    assert (world.classic_join(old, kept).generation, world.classic_sync(old), world.classic_beat(old)) == (
        2,
        kept,
        OK,
    )
    assert sorted(kept + world.confirm("new")[0]) == [0, 1, 2, 3]


def test_a_classic_member_joins_again_when_its_partitions_are_free():
    world = ModernWorld()
    world.join("new")
    old = world.classic_join().member_id
    assert (world.classic_sync(old), world.classic_beat(old)) == ([], OK)
    world.confirm("new")
    assert world.classic_beat(old) is REJOIN
    world.classic_join(old)
    assert len(world.classic_sync(old)) == 2


def test_what_a_cooperative_member_still_reads_during_a_classic_rebalance_is_not_given_away():
    world = ModernWorld()
    old = world.classic_group()
    world.do(GroupShard.join, world.join_command())
    world.classic_join(old, range(4))
    parked = world.do(GroupShard.join, world.join_command())  # in CompletingRebalance: drops the assignments
    assert not world.group.members[old].assignment
    world.join("new")
    assert (world.answer(parked).error, world.confirm("new")) == (REJOIN, [[]])


def test_a_classic_member_that_does_not_join_again_is_removed():
    world = ModernWorld()
    old = world.classic_group()
    world.join("new")
    assert world.classic_beat(old) is REJOIN
    world.advance(REBALANCE_MS)
    assert (world.classic_beat(old), world.confirm("new")) == (ErrorCode.UNKNOWN_MEMBER_ID, [[0, 1, 2, 3]])


@pytest.mark.parametrize("restarts", [False, True])
def test_the_group_is_classic_again_when_the_last_other_member_leaves(restarts):
    world, old = mixed()
    world.beat("new", -1)
    if restarts:
        world.restart()
    assert (world.group.TYPE, world.classic_beat(old)) == ("classic", REJOIN)
    joined = world.classic_join(old)
    assert (joined.generation, joined.leader_id) == (3, old)


def test_a_static_member_changes_its_protocol_in_both_directions_without_a_rebalance():
    world = ModernWorld()
    world.classic_group(instance_id="i")
    new = world.join("new", instance_id="i")
    assert (new.epoch, numbers(new.assigned)) == (1, [0, 1, 2, 3])
    world.beat("new", -2, instance_id="i")
    back = world.classic_join(instance_id="i")
    assert (world.group.TYPE, back.generation, world.classic_sync(back.member_id)) == (
        "classic",
        1,
        [0, 1, 2, 3],
    )


def test_a_downgrade_gives_a_member_that_has_yet_to_sync_its_target():
    world = ModernWorld()
    world.join("new", instance_id="i")
    waiting = world.classic_join().member_id
    back = world.classic_join(instance_id="i").member_id
    assert sorted([world.classic_sync(back), world.classic_sync(waiting)]) == [[0, 1], [2, 3]]
    assert (world.group.TYPE, world.group.rebalance) == ("classic", None)


def test_a_downgrade_rebalances_if_a_member_has_synced_without_its_target():
    world = ModernWorld()
    world.join("new", instance_id="i")
    waiting = world.classic_join().member_id
    assert world.classic_sync(waiting) == []
    world.do(GroupShard.join, world.join_command(instance_id="i"))
    assert (world.group.TYPE, world.classic_beat(waiting)) == ("classic", REJOIN)


def test_a_static_member_that_converts_a_group_before_its_first_assignment_gets_partitions():
    world = ModernWorld()
    world.classic_join(instance_id="i")
    assert numbers(world.join("new", instance_id="i").assigned) == [0, 1, 2, 3]


def test_without_downgrade_the_classic_members_take_over_in_a_consumer_group():
    world, old = mixed({POLICY: "upgrade"}, instance_id="i")
    left = world.ask(GroupShard.leave, LeaveGroup("g", (LeavingMember("", "i"), LeavingMember("who", None))))
    assert [one.error for one in left.members] == [OK, ErrorCode.UNKNOWN_MEMBER_ID]
    assert (world.group.TYPE, world.classic_beat(old)) == ("consumer", REJOIN)
    world.classic_join(old)
    assert world.classic_sync(old) == [0, 1, 2, 3]


@pytest.mark.parametrize(
    ("settings", "fields", "assignment", "reason"),
    [
        ({POLICY: "downgrade"}, {}, b"", "online upgrade is disabled"),
        ({}, {"protocol_type": "connect"}, b"", "does not use the consumer embedded protocol"),
        ({}, {}, b"\0\1junk", "malformed"),
        ({}, {"name": "own"}, bytes(6) + b"\0\0\0\1x", "custom assignor"),
    ],
)
def test_a_group_that_cannot_be_converted_stays_as_it_is(settings, fields, assignment, reason):
    world = ModernWorld(settings)
    old = world.classic_join(**fields).member_id
    world.classic_sync(old, {old: bytes(6) + b"\xff" * 4})
    world.group.members[old].assignment = assignment
    refused = world.join("new")
    assert refused.error is ErrorCode.GROUP_ID_NOT_FOUND and reason in refused.message
    assert (world.group.TYPE, world.classic_beat(old)) == ("classic", OK)


def test_a_static_member_with_only_a_pattern_takes_the_place_of_a_classic_one():
    world = ModernWorld()
    world.classic_group(instance_id="i")
    world.beat("new", 0, (), instance_id="i", pattern="t", rebalance_timeout_ms=REBALANCE_MS)
    assert world.confirm("new") == [[0, 1, 2, 3]]


def test_a_group_is_not_converted_if_the_first_protocol_of_a_member_is_malformed():
    world = ModernWorld()
    old = world.classic_group()
    protocols = (GroupProtocol("custom", b""), *world.join_command().protocols)
    world.do(GroupShard.join, world.join_command(protocols=protocols))
    world.classic_join(old)
    assert (world.join("new").error, world.group.TYPE) == (ErrorCode.GROUP_ID_NOT_FOUND, "classic")


def test_classic_members_that_are_too_large_for_one_entry_stay_in_a_consumer_group():
    world = ModernWorld()
    world.join("new")
    ((name, metadata),) = world.join_command().protocols
    errors = [
        world.classic_join(protocols=(GroupProtocol(name, metadata + bytes(mib << 20)),)).error
        for mib in (1, 1, 1, 2)
    ]
    assert errors == [OK, OK, OK, ErrorCode.INVALID_REQUEST]
    assert (world.beat("new", -1).error, world.group.TYPE, world.group.size) == (OK, "consumer", 3)


def test_a_classic_group_whose_names_are_too_large_for_one_entry_is_not_converted():
    world = ModernWorld()
    world.shard._protocol._new_member_id = lambda _: "m" * (2 << 20)
    world.classic_group()
    assert "exceed 3 MiB" in world.join("new").message and world.group.TYPE == "classic"


def test_a_join_finds_new_topics_if_only_classic_members_are_left():
    world, old = mixed({POLICY: "upgrade"})
    world.beat("new", -1)
    subscription = b"\0\0" + encode_to_bytes(ConsumerProtocolSubscription(topics=["late"]), 0)
    protocols = (GroupProtocol("range", subscription),)
    world.classic_join(old, protocols=protocols)
    world.create("late", 2)
    world.classic_join(old, protocols=protocols)
    assert sorted(world.group.members[old].current.assigned) == [(b"late".ljust(16, b"-"), n) for n in (0, 1)]


@pytest.mark.parametrize("is_name", [True, False])
def test_names_and_ids_count_towards_the_size_of_a_classic_group(is_name):
    world = ModernWorld()
    world.join("new")
    (first,) = world.join_command().protocols
    long = "x" * (1 << 20)  # stands for many of the longest strings
    fields = {"protocols": (first, GroupProtocol(long, b""))} if is_name else {"client_id": long}
    assert [world.classic_join(**fields).error for _ in range(3)] == [OK] * 3
    assert (world.beat("new", -1).error, world.group.TYPE) == (OK, "consumer")
