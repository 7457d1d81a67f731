from types import SimpleNamespace

import pytest
from tests.support.in_process.coordinator_config import coordinator_config
from tests.support.in_process.group_world import WALL_MS, World, join, stable

from odradek.common.slices import finish
from odradek.node.groups.commands import (
    CommitOffsets,
    DeleteGroup,
    DeleteOffsets,
    OffsetToCommit,
)
from odradek.node.groups.shard import GroupShard
from odradek.proto.kafka.errors import ErrorCode

TOPIC_ID = b"t" * 16


def offset(partition=0, value=5, metadata="m", topic="t", topic_id=TOPIC_ID):
    return OffsetToCommit(topic, topic_id, partition, value, 2, metadata)


def commit(*offsets, generation=-1, member="", instance=None, retention_ms=-1):
    return CommitOffsets("g", generation, member, instance, retention_ms, offsets or (offset(),))


def one(world, command):
    return world.ask(GroupShard.commit, command).errors[0]


@pytest.fixture
def world():
    return World()


def test_a_commit_keeps_everything(world):
    assert one(world, commit()) is ErrorCode.NONE
    kept = world.shard.committed_offsets("g")["t"][0]
    assert kept == (5, 2, "m", WALL_MS, -1, TOPIC_ID)


def test_a_retention_longer_than_time_is_cut(world):
    one(world, commit(retention_ms=2**63 - 1))
    assert world.shard.committed_offsets("g")["t"][0].expire_timestamp_ms == 2**63 - 1


def test_metadata_has_a_limit(world):
    answer = world.ask(
        GroupShard.commit, commit(offset(0, metadata="x" * 4096), offset(1, metadata="x" * 4097), offset(2))
    )
    assert answer.errors == (ErrorCode.NONE, ErrorCode.OFFSET_METADATA_TOO_LARGE, ErrorCode.NONE)
    assert sorted(world.shard.committed_offsets("g")["t"]) == [0, 2]


def test_nothing_acceptable_makes_no_group(world):
    assert one(world, commit(offset(metadata="x" * 5000))) is ErrorCode.OFFSET_METADATA_TOO_LARGE
    assert not world.shard.groups and not world.log


def test_a_group_with_members_checks_who_commits(world):
    joined = stable(world)
    member, generation = joined.member_id, joined.generation
    assert one(world, commit(generation=generation, member=member)) is ErrorCode.NONE
    assert one(world, commit()) is ErrorCode.UNKNOWN_MEMBER_ID
    assert one(world, commit(generation=generation, member="nobody")) is ErrorCode.UNKNOWN_MEMBER_ID
    assert one(world, commit(generation=generation, member="")) is ErrorCode.UNKNOWN_MEMBER_ID
    assert one(world, commit(generation=generation + 1, member=member)) is ErrorCode.ILLEGAL_GENERATION
    assert one(world, commit(generation=-1, member=member)) is ErrorCode.ILLEGAL_GENERATION
    assert (
        one(world, commit(generation=generation, member=member, instance="i")) is ErrorCode.UNKNOWN_MEMBER_ID
    )


def test_between_join_and_sync_a_member_commits_for_the_generation_before(world):
    joined = stable(world)
    rejoined = world.ask(GroupShard.join, join(joined.member_id, metadata=b"!"))
    command = commit(generation=rejoined.generation, member=joined.member_id)
    assert one(world, command) is ErrorCode.REBALANCE_IN_PROGRESS


def delete(world, *partitions):
    result = world.ask(GroupShard.delete_offsets, DeleteOffsets("g", partitions))
    return list(result.errors) or [result.error]


def test_offsets_of_other_groups_with_members_cannot_be_deleted(world):
    stable(world, protocol_type="connect")
    assert delete(world, ("t", 0)) == [ErrorCode.NON_EMPTY_GROUP]


def test_a_deletion_covers_what_was_committed_before_it(world):
    world.hold = True
    world.do(GroupShard.commit, commit())
    world.do(GroupShard.delete_offsets, DeleteOffsets("g", (("t", 0),)))
    world.release()
    assert world.shard.committed_offsets("g") == {}


def test_deleted_topics_take_their_offsets_along(world):
    one(world, commit(offset(0), offset(1), offset(topic="u", topic_id=b"u" * 16)))
    world.carry_out(world.shard.on_topics_deleted({"t": TOPIC_ID, "v": b"v" * 16}, world.now()))
    assert list(world.shard.committed_offsets("g")) == ["u"]
    # A topic that was created anew under the name has another id.
    world.carry_out(world.shard.on_topics_deleted({"u": b"w" * 16}, world.now()))
    assert list(world.shard.committed_offsets("g")) == ["u"]


def test_deleted_topics_take_along_what_is_on_its_way(world):
    world.hold = True
    world.do(GroupShard.commit, commit())
    world.carry_out(world.shard.on_topics_deleted({"t": TOPIC_ID}, world.now()))
    world.release()
    assert world.shard.committed_offsets("g") == {}


RETENTION = coordinator_config(offsets_retention_ms=100_000, offsets_retention_check_interval_ms=10_000)


def test_an_offset_does_not_expire_under_a_commit_on_its_way():
    world = World(RETENTION)
    one(world, commit())
    world.advance(99_999)
    world.hold = True
    world.do(GroupShard.commit, commit(offset(value=6)))
    world.advance(5_000)
    world.release()
    world.advance(20_000)
    assert world.shard.committed_offsets("g")["t"][0].offset == 6


def test_unreadable_subscriptions_keep_everything():
    world = World(RETENTION)
    joined = stable(world, metadata=b"?")
    one(world, commit(generation=joined.generation, member=joined.member_id))
    for _ in range(30):
        world.advance(9_000)
        one(world, commit(offset(1), generation=joined.generation, member=joined.member_id))
    assert sorted(world.shard.committed_offsets("g")["t"]) == [0, 1]


def test_a_group_that_nobody_ever_used_goes_away():
    world = World(RETENTION)
    world.ask(GroupShard.join, join(session_timeout_ms=15_000, known_member_id_required=True))
    world.advance(10_000)
    assert "g" in world.shard.groups, "an id is given out and may be used"
    world.advance(20_000)
    assert not world.shard.groups
    assert world.shard.next_deadline_ms is None


MANY = [offset(partition) for partition in range(600)]


def test_a_long_commit_is_checked_against_the_group_as_it_is_at_the_end(world):
    steps = world.shard.commit(commit(*MANY), 0, world.now())
    next(steps)
    stable(world)
    result = finish(steps)
    assert not result.records and set(result.replies[0].value.errors) == {ErrorCode.UNKNOWN_MEMBER_ID}


def test_a_long_deletion_spares_a_topic_to_which_the_group_subscribes_meanwhile(world):
    one(world, commit())
    steps = world.shard.delete_offsets(DeleteOffsets("g", (("t", 0), ("u", 0))), 0, world.now())
    next(steps)
    stable(world)
    assert [topic.topic for topic in finish(steps).records[0].topics] == ["u"]


def test_a_deleted_topic_does_not_take_along_a_commit_to_its_successor(world):
    one(world, commit())
    world.hold = True
    world.do(GroupShard.commit, commit(offset(value=6, topic_id=b"n" * 16)))
    now = world.now()._replace(image=SimpleNamespace(topic=lambda name: "exists"))
    world.carry_out(world.shard.on_topics_deleted({"t": TOPIC_ID}, now))
    world.release()
    assert world.shard.committed_offsets("g")["t"][0].offset == 6


def test_the_offsets_of_a_deleted_topic_go_a_few_groups_at_a_time(world):
    for number in range(60):
        one(world, commit()._replace(group_id=str(number)))
    world.carry_out(world.shard.on_topics_deleted({"t": TOPIC_ID}, world.now()))
    assert 0 < len(world.shard.stored.groups) < 60
    world.settle()
    assert not world.shard.stored.groups


@pytest.mark.parametrize("is_new_group", [False, True])
@pytest.mark.parametrize("partition", [0, 599])
def test_a_commit_between_two_steps_of_the_expiry_stays(partition, is_new_group):
    world = World(RETENTION)
    one(world, commit(*MANY))
    world.now_ms = 100_000
    while len(world.shard.committed_offsets("g")["t"]) == len(MANY):
        world.carry_out(world.shard.on_deadline(world.now()))
    if is_new_group:
        world.ask(GroupShard.delete_group, DeleteGroup("g"))
    one(world, commit(offset(partition)))
    world.settle()
    assert list(world.shard.committed_offsets("g")["t"]) == [partition]
