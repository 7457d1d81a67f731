from unittest.mock import Mock

from tests.support.in_process.group_world import apply_entry, restored

from odradek.common.slices import finish
from odradek.node.groups import stored as module
from odradek.node.groups.classic.group import GroupState
from odradek.node.groups.commands import CommittedOffset
from odradek.node.groups.records import (
    GroupMetadataRecord,
    GroupTombstone,
    OffsetCommitRecord,
    OffsetTombstone,
)
from odradek.node.groups.stored import StoredGroup, StoredGroups, group_record, load_group, offset_tombstone


def commit(topic, partition, offset, at_ms=1, expires_ms=-1, group_id="g"):
    return OffsetCommitRecord(
        group_id=group_id,
        commit_timestamp_ms=at_ms,
        expire_timestamp_ms=expires_ms,
        topics=[
            OffsetCommitRecord.Topic(
                topic=topic,
                topic_id=(topic.encode() * 16)[:16],
                partitions=[OffsetCommitRecord.Partition(partition=partition, offset=offset, metadata="m")],
            )
        ],
    )


def test_the_last_commit_counts():
    stored = StoredGroups()
    stored.apply(commit("t", 0, 5))
    stored.apply(commit("t", 0, 3, at_ms=2))
    assert stored.offsets_of("g") == {"t": {0: CommittedOffset(3, -1, "m", 2, -1, b"t" * 16)}}
    assert stored.offsets_of("other") == {}


def test_tombstones():
    stored = StoredGroups()
    for partition in (0, 1, 2):
        stored.apply(commit("t", partition, 1))
    stored.apply(commit("u", 0, 1))
    stored.apply(offset_tombstone("g", [("t", 0), ("t", 7), ("v", 0)]))
    assert {t: sorted(ps) for t, ps in stored.offsets_of("g").items()} == {"t": [1, 2], "u": [0]}
    stored.apply(OffsetTombstone(group_id="g", topics=[OffsetTombstone.Topic(topic="t")]))
    assert list(stored.offsets_of("g")) == ["u"]
    stored.apply(offset_tombstone("g", [("u", 0)]))
    assert "g" not in stored.groups, "neither metadata nor offsets"
    stored.apply(offset_tombstone("g", [("u", 0)]))
    stored.apply(commit("t", 0, 1))
    stored.apply(GroupTombstone(group_id="g"))
    assert stored.groups == {}


def test_a_group_with_metadata_stays_without_offsets():
    stored = StoredGroups()
    stored.apply(GroupMetadataRecord(group_id="g", generation=3))
    stored.apply(commit("t", 0, 1))
    stored.apply(offset_tombstone("g", [("t", 0)]))
    assert stored.groups == {"g": StoredGroup(GroupMetadataRecord(group_id="g", generation=3))}


def test_a_snapshot_of_any_shape_has_small_pieces():
    """One group has many topics, one has a topic of many partitions, and there are many groups."""
    topics = [
        OffsetCommitRecord.Topic(topic=f"t{number}", partitions=_partitions(3)) for number in range(900)
    ]
    stored = StoredGroups()
    finish(stored.apply(OffsetCommitRecord(group_id="topics", topics=topics)))
    large = OffsetCommitRecord.Topic(topic="t", partitions=_partitions(5_500))
    finish(stored.apply(OffsetCommitRecord(group_id="partitions", topics=[large])))
    for number in range(2_500):
        stored.apply(GroupMetadataRecord(group_id=f"g{number}", generation=3))
    stored.apply(commit("u", 1, 2, at_ms=9, expires_ms=99))
    stored.apply(commit("u", 2, 2, at_ms=9))
    written = list(stored.snapshot())
    assert len(written) > 10 and max(map(len, written)) < 64_000
    assert restored(written).groups == stored.groups


def test_a_snapshot_reads_one_group_at_a_time(monkeypatch):
    """To read all offsets in one step would block the event loop for longer than an election timeout."""
    stored = StoredGroups()
    for group_id in "abc":
        stored.apply(commit("t", 0, 1, group_id=group_id))
    read = Mock(wraps=module.offset_records)
    monkeypatch.setattr(module, "offset_records", read)
    assert [read.call_count for piece in stored.snapshot() if piece] == [1, 2, 3]


def test_a_commit_during_a_snapshot_copies_only_the_topic_that_it_changes():
    stored = StoredGroups()
    for topic in ("t", "u"):
        stored.apply(commit(topic, 0, 1))
    before = stored.offsets_of("g").copy()
    pieces = stored.snapshot()
    for offset in (2, 3):
        stored.apply(commit("u", 0, offset))
    offsets = stored.offsets_of("g")
    assert offsets["t"] is before["t"], "a copy of millions of offsets would take too long"
    assert (before["u"][0].offset, offsets["u"][0].offset) == (1, 3)
    assert restored(pieces).offsets_of("g") == before


def test_the_records_of_a_snapshot_are_applied_without_a_copy_of_their_group():
    stored, restored = StoredGroups(), StoredGroups()
    for number in range(600):
        stored.apply(commit(f"t{number}", 0, 1))
    restored.apply(commit("t0", 0, 1))
    offsets = restored.offsets_of("g")
    apply_entry(restored, b"\0" + b"".join(stored.snapshot()))
    assert restored.offsets_of("g") is offsets and offsets == stored.offsets_of("g")


def test_readers_see_all_of_a_large_commit_or_nothing():
    stored = StoredGroups()
    stored.apply(commit("t", 0, 1))
    large = OffsetCommitRecord.Topic(topic="t", partitions=_partitions(1100))
    steps = stored.apply(OffsetCommitRecord(group_id="g", topics=[large]))
    assert [len(stored.offsets_of("g")["t"]) for _ in steps] == [1] * 5 + [1100]
    read = stored.frozen_offsets("g")
    stored.apply(offset_tombstone("g", [("t", 0)]))
    assert (len(read["t"]), len(stored.offsets_of("g")["t"])) == (1100, 1099)


def _partitions(count):
    return [OffsetCommitRecord.Partition(partition=number, offset=number) for number in range(count)]


def test_a_live_group_is_what_its_record_says():
    record = GroupMetadataRecord(
        group_id="g",
        protocol_type="consumer",
        generation=4,
        protocol_name="x",
        leader_id="b",
        state_timestamp_ms=77,
        members=[
            GroupMetadataRecord.Member(
                member_id=name,
                instance_id=instance,
                protocols=[GroupMetadataRecord.Protocol(name="x", metadata=b"m")],
                assignment=name.encode(),
            )
            for name, instance in (("a", "i"), ("b", None))
        ],
    )
    group = finish(load_group("g", StoredGroup(record), 100))
    assert (group.state, group.generation, group.leader_id) == (GroupState.STABLE, 4, "b")
    assert group.static_members == {"i": "a"} and group.candidate_protocols() == ("x",)
    assert group.state_timestamp_ms == 77
    assert group_record(group) == record


def test_a_group_of_offsets_only_is_empty_and_simple():
    group = finish(load_group("g", StoredGroup(), 100))
    assert (group.state, group.protocol_type, group.state_timestamp_ms) == (GroupState.EMPTY, None, 100)
