import pytest
from tests.support.in_process.modern_world import REBALANCE_MS, SESSION_MS, ModernWorld, T, numbers

from odradek.node.groups import jobs
from odradek.node.groups.commands import DeleteGroup, DeleteOffsets
from odradek.node.groups.modern import protocol
from odradek.node.groups.shard import GroupShard
from odradek.proto.kafka.errors import ErrorCode

OK, STALE, FENCED = ErrorCode.NONE, ErrorCode.STALE_MEMBER_EPOCH, ErrorCode.FENCED_MEMBER_EPOCH
UNKNOWN = ErrorCode.UNKNOWN_MEMBER_ID
DAY_MS = 86_400_000


@pytest.fixture
def world():
    world = ModernWorld()
    world.join("a")
    return world


def handover(world):
    """b joins, and a is told to give up two partitions. Returns those that a keeps, and the others."""
    world.join("b")
    kept = numbers(world.beat("a").assigned)
    return kept, sorted({0, 1, 2, 3} - set(kept))


def keep_alive(world, member):
    """A heartbeat on the fast path."""
    kept = world.shard.keep_consumer_alive(world.command(member), world.now())
    if kept is not None:
        world.epochs[member] = kept.epoch
    return kept


def one_each(**options):
    """a, b, c and d have one partition each at epoch 5, so that further members move nothing."""
    world = ModernWorld(**options)
    for member in "abcd":
        world.join(member)
    assert sorted(world.confirm(*"abcd")) == [[0], [1], [2], [3]] and set(world.epochs.values()) == {5}
    return world


def test_the_first_member_gets_epoch_2_and_a_heartbeat_without_news_writes_nothing():
    world = ModernWorld()
    joined = world.join("a")
    assert (joined.epoch, numbers(joined.assigned), joined.interval_ms) == (2, [0, 1, 2, 3], 5000)
    entries = len(world.log)
    assert world.beat("a") == joined._replace(assigned=None) == world.beat("a", owned=range(4))
    assert (len(world.log), world.group.state_name) == (entries, "Stable")


def test_a_partition_moves_only_after_its_owner_has_given_it_up(world):
    kept, moved = handover(world)
    assert (len(kept), world.epochs, world.group.state_name) == (2, {"a": 2, "b": 3}, "Reconciling")
    world.beat("a", owned=range(4))
    waiting = world.beat("b")
    assert (waiting.assigned, waiting.interval_ms, world.epochs["a"]) == (None, 5000, 2)
    assert world.beat("a", owned=kept).epoch == 3
    given = world.beat("b")
    assert (numbers(given.assigned), given.interval_ms, world.group.state_name) == (moved, 5000, "Stable")


def test_a_member_that_leaves_moves_only_its_partitions(world):
    world.join("b"), world.join("c")
    a, b, _ = world.confirm("a", "b", "c")
    assert world.beat("c", -1).epoch == -1 and world.group.state_name == "Assigning"
    after = world.confirm("a", "b")
    assert set(a) <= set(after[0]) and set(b) <= set(after[1]) and sorted(after[0] + after[1]) == [0, 1, 2, 3]


def test_the_previous_epoch_passes_only_if_the_member_owns_nothing_else(world):
    kept, _ = handover(world)
    world.beat("a", owned=kept)
    assert [world.beat("a", 2, owned).error for owned in (None, range(4), kept)] == [FENCED, FENCED, OK]
    assert numbers(world.join("a").assigned) == kept


def test_a_join_writes_no_record_for_members_that_keep_their_partitions():
    world = one_each()
    world.join("e")
    entries = len(world.log)
    assert [keep_alive(world, "a"), keep_alive(world, "b"), world.beat("c").epoch] == [
        (6, 5000),
        (6, 5000),
        6,
    ]
    assert (len(world.log), world.group.state_name) == (entries, "Reconciling")
    assert keep_alive(world, "d") is None, "the last member ends the rebalance in the history"
    assert (world.beat("d").epoch, world.group.state_name, world.group.rebalance) == (6, "Stable", None)


def test_no_member_learns_an_epoch_whose_assignment_is_not_committed():
    world = one_each()
    world.hold = True
    world.do(GroupShard.consumer_heartbeat, world.command("e", 0, (), topics=["t"], rebalance_timeout_ms=1))
    world.settle()
    assert world.group.assignment_epoch == 6 and keep_alive(world, "a") is None
    token = world.do(GroupShard.consumer_heartbeat, world.command("a"))
    assert token in world.due
    world.release()
    assert world.answer(token).epoch == 6


def test_a_new_coordinator_accepts_the_epochs_that_were_not_stored():
    world = one_each()
    world.join("e")
    world.beat("a"), world.beat("b")
    world.join("f")
    world.beat("a")
    assert [world.epochs[one] for one in "abc"] == [7, 6, 5]
    for _ in range(2):
        world.restart()
        assert (world.group.state_name, world.group.rebalance) == ("Stable", None)
    for member in "abc":
        assert world.shard.check_fetch("g", member, world.epochs[member]) is OK
        assert [world.commit(member, epoch) for epoch in (world.epochs[member], 8)] == [OK, STALE]
        assert (world.beat(member, 8).error, world.beat(member).epoch) == (FENCED, 7)
    assert world.beat("a", 5).error is FENCED, "its first heartbeat has said which epoch it has"


@pytest.mark.parametrize("restarts", [0, 1, 2, 3])
def test_an_epoch_that_was_not_stored_commits_nothing_that_the_member_has_given_up(restarts):
    world = ModernWorld(partitions=2)
    world.join("a")
    world.join("idle", topics=[])
    epoch = world.beat("a").epoch
    world.join("b")
    steps = [
        lambda: world.beat("a"),
        lambda: world.beat("a", owned=world.assigned["a"]),
        lambda: world.beat("b"),
    ]
    for number, step in enumerate(steps):
        if number == restarts:
            world.restart()
        assert not step().error
    if restarts == len(steps):
        world.restart()
    (kept,), (moved,) = numbers(world.assigned["a"]), numbers(world.assigned["b"])
    assert [world.commit("a", epoch, partition) for partition in (kept, moved)] == [OK, STALE]


def test_targets_are_computed_at_most_once_per_interval():
    world = ModernWorld({"group.consumer.assignment.interval.ms": "1000"})
    world.join("a")
    early = world.join("b")
    assert (early.epoch, early.interval_ms, world.group.state_name) == (2, 5000, "Assigning")
    world.advance(999)
    assert (world.beat("b").epoch, keep_alive(world, "a")) == (2, (2, 2500))
    world.advance(1)
    assert world.beat("b").epoch == 3


@pytest.mark.parametrize(("joins", "assigned_at_ms"), [(30, 1240), (60, 2000)])
def test_an_assignment_waits_for_the_end_of_a_burst_but_at_most_one_more_interval(joins, assigned_at_ms):
    world = ModernWorld({"group.consumer.assignment.interval.ms": "1000"})
    for at_ms in range(0, 3000, 40):
        world.join(f"m{at_ms}") if at_ms < 40 * joins else world.beat("m0")
        if world.group.assignment_epoch > 2:
            break
        world.advance(40)
    assert at_ms == assigned_at_ms


def test_only_a_member_that_will_lose_much_and_has_no_news_gets_half_the_interval():
    world = ModernWorld({"group.consumer.assignment.interval.ms": "1000"})
    world.join("a"), world.join("b")
    assert [world.beat(member).interval_ms for member in "ab"] == [2500, 5000]
    assert world.join("a").interval_ms == 5000
    world.advance(1000)
    assert [world.beat(member).interval_ms for member in "aab"] == [5000] * 3


def test_a_member_that_just_misses_an_assignment_gets_half_the_interval(monkeypatch):
    world = one_each()
    monkeypatch.setattr(jobs, "STEPS_AT_ONCE", 0)
    world.do(GroupShard.consumer_heartbeat, world.command("e", 0, (), topics=["t"], rebalance_timeout_ms=1))
    assert keep_alive(world, "a") == (5, 2500)
    monkeypatch.undo()
    world.settle()
    assert keep_alive(world, "a") == (6, 5000)


@pytest.mark.ci
@pytest.mark.parametrize("restarts", [False, True])
def test_large_targets_take_several_entries_and_a_new_leader_completes_them(restarts):
    world = ModernWorld({"group.consumer.assignment.interval.ms": "1000"}, partitions=6)
    members = [f"{number:0>400000}" for number in range(6)]
    for member in members:
        world.join(member)
    world.advance(1000)
    entries = len(world.log)
    if restarts:
        world.do(GroupShard.consumer_heartbeat, world.command(members[0]))
        while len(world.log) == entries:
            world.carry_out(world.shard.on_deadline(world.now()))
        assert world.group.state_name == "Assigning"
        world.restart()
    assert sorted(world.confirm(*members)) == [[number] for number in range(6)]
    assert world.group.state_name == "Stable" and max(map(len, world.log[entries:])) < 2 << 20


def test_a_partition_that_is_given_up_between_two_entries_of_targets_cannot_be_committed(monkeypatch):
    world = ModernWorld(partitions=6)
    world.join("a")
    world.join("b")
    world.confirm("a", "b")
    had, epoch = numbers(world.assigned["a"]), world.epochs["a"]
    monkeypatch.setattr(protocol, "_TARGETS_BYTES", 1)
    monkeypatch.setattr(world, "settle", lambda: None)  # only the first entry is stored
    world.do(GroupShard.consumer_heartbeat, world.command("c", 0, (), topics=["t"], rebalance_timeout_ms=1))
    while len(world.group.members["a"].target) == 3:
        world.carry_out(world.shard.on_deadline(world.now()))
    kept = numbers(world.beat("a", rack_id="r").assigned)
    (moved,) = set(had) - set(kept)
    world.beat("a", owned=kept)
    assert world.group.state_name == "Assigning" and (T, moved) not in world.group.holders
    assert world.commit("a", epoch, moved) is STALE


def test_a_heartbeat_that_waits_for_the_assignor_yields_to_a_later_acknowledgement(world, monkeypatch):
    world.group.assigned_ms = 1  # b's join starts no assignment
    world.join("b")
    world.advance(1)
    monkeypatch.setattr(jobs, "STEPS_AT_ONCE", 0)
    late = world.do(GroupShard.consumer_heartbeat, world.command("a", owned=()))
    assert world.shard.keep_consumer_alive(world.command("a", owned=range(4)), world.now())
    monkeypatch.undo()
    world.settle()
    assert numbers(world.beat("b").assigned or ()) == []
    assert world.answer(late).error is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS


def test_a_silent_member_is_removed_after_its_session(world):
    world.advance(SESSION_MS - 1)
    assert keep_alive(world, "a") == (2, 5000)
    world.advance(SESSION_MS - 1)
    assert world.group.size == 1
    world.join("b")
    world.advance(1)
    assert world.confirm("b") == [[0, 1, 2, 3]]
    assert (world.beat("a").error, world.commit("a", 2)) == (UNKNOWN, UNKNOWN)


@pytest.mark.parametrize("restarts", [False, True])
def test_a_member_that_does_not_revoke_is_removed_after_its_rebalance_timeout(world, restarts):
    handover(world)
    if restarts:
        world.restart()
    world.advance(REBALANCE_MS - 1)
    assert not world.beat("a").error and world.confirm("b") == [[]]
    world.advance(1)
    assert world.beat("a").error is UNKNOWN and world.confirm("b") == [[0, 1, 2, 3]]


def test_a_new_coordinator_keeps_the_epochs_and_repeats_the_assignment_once(world):
    world.restart()
    first, second = world.beat("a"), world.beat("a")
    assert (first.epoch, numbers(first.assigned), second.assigned, world.group.epoch) == (
        2,
        [0, 1, 2, 3],
        None,
        2,
    )


def test_a_repeated_request_is_not_answered_before_the_first_is_committed():
    world = ModernWorld()
    world.hold = True
    command = world.command("a", 0, (), topics=["t"], rebalance_timeout_ms=1)
    world.do(GroupShard.consumer_heartbeat, command)
    world.settle()
    world.do(GroupShard.consumer_heartbeat, command)
    assert not world.answers
    world.release()
    assert [answer.value.epoch for answer in world.answers] == [2, 2]


def test_others_are_served_while_the_assignor_runs(world, monkeypatch):
    monkeypatch.setattr(jobs, "STEPS_AT_ONCE", 0)
    join = world.command("b", 0, (), topics=["t"], rebalance_timeout_ms=1)
    overtaken = world.do(GroupShard.consumer_heartbeat, join)
    assert world.answer(world.do(GroupShard.consumer_heartbeat, world.command("a"))).epoch == 2
    assert world.answer(world.do(GroupShard.consumer_heartbeat, join)).epoch == 2
    world.do(GroupShard.consumer_heartbeat, world.command("a", -1))
    monkeypatch.undo()
    world.settle()
    assert world.answer(overtaken).error is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    assert (world.group.epoch, world.group.assignment_epoch) == (4, 3)
    assert numbers(world.beat("b", 2).assigned) == [0, 1, 2, 3]


def test_a_static_member_comes_back_without_a_rebalance():
    world = ModernWorld()
    world.join("a", instance_id="i"), world.join("b")
    mine, _ = world.confirm("a", "b")
    assert world.join("a2", instance_id="i").error is ErrorCode.UNRELEASED_INSTANCE_ID
    assert numbers(world.join("a", instance_id="i").assigned) == mine  # its first response may have been lost
    assert world.beat("a", -2, instance_id="i").epoch == -2
    assert world.beat("b").assigned is None
    back = world.join("a2", instance_id="i")
    assert (back.epoch, numbers(back.assigned), world.group.state_name) == (3, mine, "Stable")
    assert (world.beat("a", 3, instance_id="i").error, world.commit("a", 3)) == (
        ErrorCode.FENCED_INSTANCE_ID,
        UNKNOWN,
    )


def test_an_older_epoch_commits_only_partitions_that_the_member_has_had_since(world):
    kept, moved = handover(world)
    assert world.commit("a", 2, moved[0]) is OK
    world.confirm("a", "b")
    assert [world.commit("a", 2, kept[0]), world.commit("a", 2, moved[0]), world.commit("a", 4)] == [
        OK,
        STALE,
        STALE,
    ]
    world.beat("b", -1)
    assert world.confirm("a") == [[0, 1, 2, 3]]
    assert [world.commit("a", 3, moved[0]), world.commit("a", 4, moved[0])] == [STALE, OK]
    assert world.commit("a", 3, moved[0], transaction=(7, 0)) is STALE


def test_only_an_empty_group_takes_commits_without_a_member(world):
    assert [world.commit("", -1), world.commit("", -1, transaction=(7, 0))] == [UNKNOWN, OK]
    assert world.ask(GroupShard.delete_group, DeleteGroup("g")) is ErrorCode.NON_EMPTY_GROUP
    world.beat("a", -1)
    assert world.commit("", -1) is OK
    assert world.ask(GroupShard.delete_group, DeleteGroup("g")) is OK and not world.shard.stored.groups


def test_offsets_stay_while_subscribed_and_for_the_retention_after_the_last_member():
    names = "group.consumer.session.timeout.ms", "group.consumer.max.session.timeout.ms"
    world = ModernWorld(dict.fromkeys((*names, "offsets.retention.check.interval.ms"), str(DAY_MS)))
    world.join("a")
    world.commit("a", 2)
    deleted = world.ask(GroupShard.delete_offsets, DeleteOffsets("g", (("t", 0),)))
    assert deleted.errors == (ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC,)
    for _ in range(20):
        world.advance(DAY_MS // 2)
        world.beat("a")
    world.beat("a", -1)
    world.advance(7 * DAY_MS - 1)
    assert world.shard.committed_offsets("g")["t"][0].topic_id == T
    world.advance(DAY_MS)
    assert not world.shard.groups and not world.shard.stored.groups
