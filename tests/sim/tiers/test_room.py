"""Tiered records leave a disk that is short of room, so that writes go on."""

import pytest
from tests.sim import cluster
from tests.sim.tiers.staged import EARLIEST_LOCAL, TIERED, TieredStage

from odradek.node.tiers import pace, room
from odradek.proto.kafka.record_batch import TRANSACTIONAL

VOLUME_BYTES = 4_000_000
VALUE = bytes(100_000)
A_DAY = TIERED | {"local.retention.ms": 86_400_000, "local.retention.bytes": -1}
RARE_CHECKS = {"log.retention.check.interval.ms": 300_000}


@pytest.fixture
def stage(monkeypatch):
    monkeypatch.setattr(cluster, "DATA", ("data",))
    with TieredStage(RARE_CHECKS) as stage:
        stage.node.disk.capacity = VOLUME_BYTES
        yield stage


def write_slowly(stage, topics, rounds):
    for _ in range(rounds):
        for topic in topics:
            stage.write(topic, VALUE)
            stage.wait(0.05)


def fill_disk(stage, topic):
    written = 0
    while stage.send(topic, VALUE) == "NONE":
        written += 1
    return written


@pytest.mark.parametrize(
    "configs",
    [A_DAY, A_DAY | {"segment.bytes": 1 << 30}, {"remote.storage.enable": "true"}],
    ids=["a day", "segment.bytes", "no local retention"],
)
def test_no_write_is_refused_on_a_volume_that_holds_no_whole_segment(stage, configs, monkeypatch):
    monkeypatch.setattr(pace, "BYTES_A_SECOND", 100)
    for topic in "abcd":
        stage.create(topic, configs)
    write_slowly(stage, "abcd", 25)
    assert stage.node.disk.used_bytes > VOLUME_BYTES // 3, "what fits stays"
    assert 1 < len(stage.objects("a")) < 5
    assert stage.read_from("a", 0) == list(range(25))


def test_a_small_partition_keeps_its_local_retention(stage):
    for topic in "small", "large":
        stage.create(topic, A_DAY)
    stage.write("small", VALUE)
    write_slowly(stage, ["large"], 60)
    assert stage.offset("large", EARLIEST_LOCAL) > 0
    assert not stage.objects("small")


@pytest.mark.parametrize("is_restarted", [False, True])
def test_a_disk_that_an_outage_has_filled_takes_writes_again(stage, is_restarted):
    stage.create("t", A_DAY)
    stage.bucket.is_away = True
    written = fill_disk(stage, "t")
    stage.wait(10)
    if is_restarted:
        stage.node.kill()
        stage.start(stage.node)
    assert stage.send("t", VALUE) == "KAFKA_STORAGE_ERROR"
    stage.bucket.is_away = False
    stage.wait(12)
    write_slowly(stage, "t", 30)
    assert stage.read_from("t", 0) == list(range(written + 30))


def test_stored_segments_make_room_during_an_outage(stage):
    stage.create("stored", A_DAY | {"internal.segment.bytes": 250_000})
    stage.create("t", A_DAY)
    stage.fill("stored", 13, value=VALUE)
    stage.bucket.is_away = True
    write_slowly(stage, "t", 32)


def test_an_open_transaction_keeps_only_its_own_partition_on_the_disk(stage):
    for topic in "open", "t":
        stage.create(topic, A_DAY)
    producer = stage.new_producer("writer")
    stage.write("open", VALUE, txn="writer", attributes=TRANSACTIONAL, base_sequence=0, **producer)
    write_slowly(stage, ["open"], 20)
    write_slowly(stage, "t", 12)
    stage.wait(room.PATIENCE_S + 2)
    assert stage.offset("open", EARLIEST_LOCAL) == 0
    assert stage.offset("t", EARLIEST_LOCAL) > 0


def test_other_data_that_keeps_the_disk_short_causes_no_tiny_objects(stage):
    stage.create("other")
    stage.create("t", A_DAY)
    stage.write("other", VALUE, times=33)
    for _ in range(5):
        stage.fill("t", 1)
    assert not stage.objects("t")


def test_a_topic_that_leaves_tiered_storage_keeps_its_stored_segments(stage):
    stage.create("t", {"remote.storage.enable": "true", "internal.segment.bytes": 250_000})
    stage.fill("t", 10, value=VALUE)
    stage.configure("TOPIC", "t", {"remote.log.copy.disable": "true"})
    stage.fill("t", 23, value=VALUE)
    assert stage.objects("t")
    assert stage.offset("t", EARLIEST_LOCAL) == 0


def test_a_follower_with_a_small_disk_stays_in_sync():
    with TieredStage(RARE_CHECKS, brokers=2) as stage:
        stage.other.disk.capacity = VOLUME_BYTES
        stage.create("t", A_DAY | {"min.insync.replicas": 2}, replicas=(1, 2))
        write_slowly(stage, "t", 100)
        assert stage.read_from("t", 0) == list(range(100))


def test_records_before_an_open_transaction_leave_a_short_disk(stage):
    """The stable part of a segment is uploaded alone. That also frees followers that are too full for its rest."""
    stage.create("t", A_DAY | {"segment.bytes": 1 << 30})
    stage.write("t", VALUE, times=20)
    producer = stage.new_producer("writer")
    stage.write("t", VALUE, txn="writer", attributes=TRANSACTIONAL, base_sequence=0, **producer)
    write_slowly(stage, "t", 12)
    stage.wait(5)
    assert stage.offset("t", EARLIEST_LOCAL) == 20
    assert stage.read_from("t", 0) == list(range(33))
