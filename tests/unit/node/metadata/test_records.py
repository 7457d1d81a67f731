import pytest
from tests.support.in_process.image_world import decode_records, encode_records

from odradek.node.metadata.image import PartitionImage
from odradek.node.metadata.records import (
    BrokerChangeRecord,
    ClusterRecord,
    ConfigRecord,
    FeatureLevelRecord,
    PartitionChangesRecord,
    PartitionRun,
    PartitionsRecord,
    ProducerIdsRecord,
    RegisterBrokerRecord,
    RemoveTopicRecord,
    SnapshotRecord,
    TopicRecord,
    UnregisterBrokerRecord,
)
from odradek.proto.kafka.primitives import DecodeError
from odradek.raft.ports import LaterReleaseError

PARTITION = PartitionImage(
    replicas=(1, 2, 3),
    isr=(1, 2),
    leader=2,
    leader_epoch=4,
    partition_epoch=9,
    directories=(b"a" * 16, b"b" * 16, b"c" * 16),
    adding_replicas=(3,),
    removing_replicas=(1,),
    eligible_leader_replicas=(3,),
    last_known_elr=(2,),
)
EVERY = [
    SnapshotRecord(applied_index=7),
    ClusterRecord(cluster_id="x"),
    FeatureLevelRecord(name="metadata.version", feature_level=30),
    RegisterBrokerRecord(broker_id=1, rack="r", directories=[b"d" * 16]),
    UnregisterBrokerRecord(broker_id=1),
    TopicRecord(name="t", topic_id=b"t" * 16, partitions=[PartitionRun.of(3, PARTITION)]),
    PartitionsRecord(topic_id=b"t" * 16, first_partition=3, partitions=[PartitionRun.of(1, PARTITION)]),
    RemoveTopicRecord(topic_id=b"t" * 16),
    ConfigRecord.of(2, "t", {"a": "1", "b": None}),
    ProducerIdsRecord(broker_id=1, next_producer_id=1000),
    BrokerChangeRecord(broker_id=1, broker_epoch=7, fenced=1),
    BrokerChangeRecord(broker_id=1, broker_epoch=7, in_controlled_shutdown=0, directories=[b"d" * 16]),
    PartitionChangesRecord(
        changes=[
            PartitionChangesRecord.Change(
                leader=2,
                isr=[2],
                topics=[PartitionChangesRecord.Partitions(topic_id=b"t" * 16, partitions=b"\x01")],
                eligible_leader_replicas=[1],
                removing_replicas=[],
            )
        ]
    ),
]


def test_every_record_survives_its_bytes():
    assert decode_records(encode_records(EVERY)) == EVERY


def test_a_partition_survives_its_run():
    assert PartitionRun.of(1, PARTITION).image() == PARTITION


def test_the_bytes_of_a_frame_do_not_change_between_releases():
    frame = encode_records([ClusterRecord(cluster_id="ab"), RemoveTopicRecord(topic_id=b"t" * 16)])
    assert frame.hex() == "00" + "010004" + "03616200" + "070011" + "74" * 16 + "00"


def test_ten_thousand_small_topics_are_less_than_a_megabyte():
    run = PartitionRun.of(1, PartitionImage((1,), (1,), 1, directories=(b"d" * 16,)))
    topics = [TopicRecord(name=f"topic-{n}", topic_id=b"t" * 16, partitions=[run]) for n in range(10_000)]
    assert len(encode_records(topics)) < 1_000_000


@pytest.mark.parametrize(
    "frame",
    [
        b"",
        b"\x00\x01\x00\x7f",  # more bytes promised than there are
        b"\x00\x80",  # ends inside a number
        b"\x00" + b"\xff" * 12,  # a number without an end
    ],
)
def test_a_damaged_frame_is_refused(frame):
    with pytest.raises(DecodeError):
        decode_records(frame)


@pytest.mark.parametrize(
    ("frame", "what"),
    [
        (b"\x01", "format 1 of the metadata"),
        (b"\x00\x63\x00\x00", "metadata records of type 99, version 0"),
        (b"\x00\x01\x01\x00", "metadata records of type 1, version 1"),
    ],
)
def test_what_only_a_later_release_can_read_is_named(frame, what):
    with pytest.raises(LaterReleaseError, match=f"uses {what}, which needs a later release"):
        decode_records(frame)


def test_a_tagged_field_of_a_later_release_is_read_over():
    # ClusterRecord "ab" with a tagged field 7 of two bytes.
    assert decode_records(bytes.fromhex("00010008036162010702ffff")) == [ClusterRecord(cluster_id="ab")]


def test_a_damaged_body_is_refused():
    with pytest.raises(DecodeError):
        decode_records(b"\x00\x01\x00\x02\x7f\x00")
    with pytest.raises(DecodeError):
        decode_records(b"\x00\x01\x00\x05\x03ab\x00\x00")  # a byte too many
