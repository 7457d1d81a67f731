"""Snapshots of consumer groups that are written while the groups change: each is the state in which it began."""

from random import Random

import pytest
from tests.support.in_process.group_world import restored

from odradek.node.groups import stored
from odradek.node.groups.records import (
    GroupMetadataRecord,
    GroupTombstone,
    OffsetCommitRecord,
    OffsetTombstone,
    Record,
)
from odradek.node.groups.stored import StoredGroups, offset_tombstone


def any_record(random: Random, number: int) -> Record:
    group_id, topic = random.choice("abc"), random.choice("tuv")
    match random.randrange(10):
        case 0:
            return GroupTombstone(group_id=group_id)
        case 1:
            return GroupMetadataRecord(group_id=group_id, generation=number)
        case 2:
            return OffsetTombstone(group_id=group_id, topics=[OffsetTombstone.Topic(topic=topic)])
        case 3:
            return offset_tombstone(group_id, [(topic, random.randrange(5))])
    partitions = [OffsetCommitRecord.Partition(partition=random.randrange(5), offset=number)]
    topics = [OffsetCommitRecord.Topic(topic=topic, partitions=partitions)]
    return OffsetCommitRecord(group_id=group_id, commit_timestamp_ms=number, topics=topics)


@pytest.mark.parametrize(
    "seed", [*range(4), *(pytest.param(seed, marks=pytest.mark.ci) for seed in range(4, 20))]
)
def test_snapshots_that_overlap_hold_what_there_was_when_they_began(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stored, "STEP_ITEMS", 2)
    random, groups = Random(seed), StoredGroups()
    # Each with what it holds by now, and the state in which it began.
    under_way = []
    ended = 0
    for number in range(400):
        groups.apply(any_record(random, number))
        if random.random() < 0.05:
            whole = restored(groups.snapshot()).groups
            assert whole == groups.groups
            under_way.append((groups.snapshot(), [], whole))
        if random.random() < 0.02:
            groups = restored(groups.snapshot())
        for snapshot in [each for each in under_way if random.random() < 0.3]:
            pieces, data, expected = snapshot
            if (piece := next(pieces, None)) is not None:
                data.append(piece)
                continue
            under_way.remove(snapshot)
            assert restored(data).groups == expected
            ended += 1
    assert ended
