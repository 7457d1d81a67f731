"""Offsets in transactions, as the replicated state of a group shard applies them."""

import pytest
from tests.support.in_process.group_world import World, apply_entry, restored

from odradek.node.coordinator.records import encode_entry
from odradek.node.groups import pending
from odradek.node.groups.commands import CommitOffsets, DeleteGroup, DeleteOffsets, OffsetToCommit
from odradek.node.groups.records import (
    GroupTombstone,
    OffsetCommitRecord,
    OffsetMarkerRecord,
    PendingOffsetsRecord,
)
from odradek.node.groups.shard import GroupShard
from odradek.node.groups.stored import StoredGroups
from odradek.proto.kafka.errors import ErrorCode


def topics(offset, count=1):
    partitions = [OffsetCommitRecord.Partition(partition=index, offset=offset) for index in range(count)]
    return [OffsetCommitRecord.Topic(topic="t", partitions=partitions)]


def sent(producer_id, offset, number=1, count=1):
    return PendingOffsetsRecord(
        group_id="g", producer_id=producer_id, number=number, topics=topics(offset, count)
    )


def plain(offset):
    return OffsetCommitRecord(group_id="g", topics=topics(offset))


def commit(producer_id, number=1):
    return OffsetMarkerRecord(producer_id=producer_id, number=number, is_commit=True)


def abort(producer_id):
    return OffsetMarkerRecord(producer_id=producer_id, number=1)


@pytest.mark.parametrize("through_snapshots", [False, True])
@pytest.mark.parametrize(
    ("records", "offset", "is_pending"),
    [
        ([plain(1), sent(7, 2)], 1, True),
        ([plain(1), sent(7, 2), commit(7)], 2, False),
        ([plain(1), sent(7, 2), abort(7)], 1, False),
        ([sent(7, 2), sent(7, 3), commit(7)], 3, False),
        ([sent(7, 2), plain(3), commit(7)], 3, False),
        ([sent(7, 2), sent(8, 3), commit(7)], 2, True),
        ([sent(7, 2), sent(8, 3), commit(8), commit(7)], 3, False),
        ([sent(7, 2), sent(8, 3), abort(8), commit(7)], 2, False),
        ([sent(7, 2), GroupTombstone(group_id="g"), commit(7)], None, False),
        ([commit(7), sent(7, 2)], None, False),  # late offsets
        ([sent(7, 2), commit(7), sent(7, 3, number=2), commit(7)], 2, True),  # a late marker
        ([sent(7, 3, number=2), commit(7)], None, True),  # the same, after the last marker was forgotten
    ],
)
def test_what_counts(records, offset, is_pending, through_snapshots):
    stored = StoredGroups()
    for record in records:
        apply_entry(stored, encode_entry([record]))
        stored = restored(stored.snapshot()) if through_snapshots else stored
    assert [one.offset for one in stored.offsets_of("g").get("t", {}).values()] == [offset] * bool(offset)
    assert bool(stored.pending.partitions("g")) == is_pending


@pytest.mark.ci
def test_a_large_transaction_appears_in_one_step_and_is_pending_until_then():
    stored = StoredGroups()
    apply_entry(stored, encode_entry([sent(7, 2, count=3_000)]))
    seen = {
        (len(stored.offsets_of("g").get("t", ())), len(stored.pending.partitions("g")))
        for _ in stored.apply(commit(7))
    }
    assert {visible for visible, _ in seen} == {0, 3_000}
    assert {waiting for visible, waiting in seen if not visible} == {3_000}


def test_the_markers_of_few_producers_are_kept(monkeypatch):
    monkeypatch.setattr(pending, "ENDED_MAX", 2)
    stored = StoredGroups()
    apply_entry(stored, encode_entry([commit(1), commit(2), commit(1, number=2), commit(3)]))
    assert [stored.pending.has_ended(one, 1) for one in (1, 2, 3)] == [True, False, True]


def sending(transaction=(7, 1), topic_id=bytes(16), partitions=(0,)):
    offsets = tuple(OffsetToCommit("t", topic_id, index, 5, -1, "") for index in partitions)
    return CommitOffsets("g", -1, "", None, -1, offsets, transaction)


def send(world, **more):
    return world.ask(GroupShard.commit, sending(**more)).errors


@pytest.mark.parametrize("restarts", [False, True])
def test_a_group_with_only_pending_offsets_does_not_expire(restarts):
    world = World()
    assert send(world) == (ErrorCode.NONE,)
    if restarts:
        world.restart()
    world.advance(3 * world.config.offsets_retention_check_interval_ms)
    world.ask(GroupShard.end_transaction, commit(7))
    assert world.shard.committed_offsets("g")["t"][0].offset == 5
    assert [one.group_id for one in world.shard.list_groups()] == ["g"]


def test_offsets_behind_their_marker_are_not_acknowledged():
    world = World()
    world.ask(GroupShard.end_transaction, commit(7))
    assert send(world) == (ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,)


@pytest.mark.parametrize("offsets_are", ["stored", "on their way", "inherited"])
@pytest.mark.parametrize(
    ("operation", "command", "left"),
    [
        (GroupShard.delete_offsets, DeleteOffsets("g", (("t", 0),)), [1]),
        (GroupShard.delete_group, DeleteGroup("g"), []),
    ],
)
def test_a_commit_brings_back_no_offset_that_was_deleted(operation, command, left, offsets_are):
    world = World()
    world.hold = offsets_are == "on their way"
    world.do(GroupShard.commit, sending(partitions=(0, 1)))
    if offsets_are == "inherited":
        world.restart()
    world.do(operation, command)
    world.release()
    assert world.shard.unstable_partitions("g") == {("t", index) for index in left}
    world.ask(GroupShard.end_transaction, commit(7))
    assert list(world.shard.committed_offsets("g").get("t", ())) == left


@pytest.mark.parametrize("is_on_its_way", [False, True])
def test_pending_offsets_go_with_their_topic_and_not_with_its_predecessor(is_on_its_way, monkeypatch):
    world, old, new = World(), b"o" * 16, b"n" * 16
    world.hold = is_on_its_way
    world.do(GroupShard.commit, sending(topic_id=old))
    now = world.now()._replace(deleted_topics={old: "t"})
    monkeypatch.setattr(world, "now", lambda: now)
    world.carry_out(world.shard.on_topics_deleted({"t": old}, now))
    world.release()
    assert not world.shard.unstable_partitions("g")
    send(world, topic_id=new, partitions=(1,))
    world.carry_out(world.shard.on_topics_deleted({"t": old}, now))
    world.ask(GroupShard.end_transaction, commit(7))
    assert list(world.shard.committed_offsets("g")["t"]) == [1]


def test_the_expiry_of_an_offset_leaves_the_pending_one():
    world = World()
    send(world, transaction=None)
    send(world)
    world.advance(world.config.offsets_retention_ms + world.config.offsets_retention_check_interval_ms)
    assert not world.shard.committed_offsets("g")
    world.ask(GroupShard.end_transaction, commit(7))
    assert list(world.shard.committed_offsets("g")["t"]) == [0]
