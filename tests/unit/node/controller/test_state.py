import pytest
from tests.support.in_process.image_world import encode_records

from odradek.common.slices import finish
from odradek.node.controller.state import MetadataState
from odradek.node.metadata.records import (
    ClusterRecord,
    ConfigRecord,
    FeatureLevelRecord,
    PartitionRun,
    ProducerIdsRecord,
    RegisterBrokerRecord,
    RemoveTopicRecord,
    SnapshotRecord,
    TopicRecord,
)
from odradek.raft.ports import LaterReleaseError

ENTRIES = [
    [ClusterRecord(cluster_id="c"), FeatureLevelRecord(name="kraft.version", feature_level=1)],
    [RegisterBrokerRecord(broker_id=1, rack="r", directories=[b"d" * 16])],
    [
        TopicRecord(
            name=name,
            topic_id=name.encode() * 16,
            partitions=[
                PartitionRun(count=3, replicas=[1], leader=1),
                PartitionRun(count=1, replicas=[2], leader=-1),
            ],
        )
        for name in "zax"
    ],
    [ConfigRecord.of(2, "z", {"b": "1", "a": "2"}), ProducerIdsRecord(broker_id=1, next_producer_id=1000)],
    [RemoveTopicRecord(topic_id=b"a" * 16)],
]


class World:
    def __init__(self):
        self.published = []
        self.leadership = []
        self.state = MetadataState(
            lambda delta, image: self.published.append((delta, image)),
            lambda is_leader, term: self.leadership.append((is_leader, term)),
        )


def filled():
    world = World()
    for index, records in enumerate(ENTRIES, start=1):
        finish(world.state.apply(index * 10, encode_records(records)))
    return world


def test_an_entry_is_applied_once_and_in_order():
    with pytest.raises(AssertionError, match="applied after"):
        finish(filled().state.apply(50, encode_records([])))


def test_a_snapshot_restores_the_image_and_says_what_changed():
    first, second = filled(), World()
    finish(second.state.apply(3, encode_records(ENTRIES[2])))
    list(second.state.restore(b"".join(first.state.snapshot())))
    assert second.state.image == first.state.image
    delta, image = second.published[-1]
    assert image is second.state.image
    assert list(delta.deleted_topics) == [b"a" * 16]
    finish(second.state.apply(60, encode_records([])))


def test_a_topic_of_many_partitions_that_differ_is_written_in_pieces():
    first, second = World(), World()
    runs = [PartitionRun(count=1 + number % 2, replicas=[number], leader=number) for number in range(1200)]
    finish(
        first.state.apply(10, encode_records([TopicRecord(name="t", topic_id=b"t" * 16, partitions=runs)]))
    )
    pieces = first.state.snapshot()
    written = [next(pieces)]
    finish(first.state.apply(20, encode_records([RemoveTopicRecord(topic_id=b"t" * 16)])))
    written += pieces
    assert len(written) > 4
    steps = second.state.restore(b"".join(written))
    next(steps)
    assert not second.published
    assert len(list(steps)) > 4
    topic = second.state.image.topic("t")
    assert topic is not None and second.state.image.applied_index == 10
    assert [partition.leader for partition in topic.partitions] == [
        run.leader for run in runs for _ in range(run.count)
    ]


def test_a_level_that_needs_a_later_release_stops_the_state_as_it_was():
    """At the level itself, before the first record that depends on it."""
    world = filled()
    before = world.state.image
    raised = [FeatureLevelRecord(name="kraft.version", feature_level=9)]
    with pytest.raises(LaterReleaseError, match="level 9 of the feature kraft"):
        finish(world.state.apply(60, encode_records(raised)))
    with pytest.raises(LaterReleaseError, match="level 9 of the feature kraft"):
        list(world.state.restore(encode_records([SnapshotRecord(applied_index=60), *raised])))
    assert world.state.image is before
