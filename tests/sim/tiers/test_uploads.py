"""Leaders upload segments, apply retention to both tiers, and delete objects."""

import pytest
from tests.sim.tiers.staged import (
    DELETE_DELAY_S,
    EARLIEST,
    EARLIEST_LOCAL,
    LATEST,
    LATEST_TIERED,
    SMALL_SEGMENTS,
    TIERED,
    TieredStage,
)

from odradek.node.tiers import uploads


@pytest.fixture
def stage():
    with TieredStage() as stage:
        yield stage


def test_no_segment_is_freed_before_its_object_is_stored(stage):
    stage.create_tiered("t")
    stage.bucket.hanging = ""
    stage.fill("t", 22)
    assert stage.tier("t").begun.name(stage.topic_ids["t"], 0)
    assert stage.offset("t", EARLIEST_LOCAL) == 0
    stage.bucket.hanging = None
    stage.wait(2)
    assert stage.offset("t", EARLIEST_LOCAL) == 20
    assert len(stage.objects("t")) == 4


def test_uploads_do_not_wait_for_the_check_of_retention():
    with TieredStage({"log.retention.check.interval.ms": 300_000}) as stage:
        stage.create_tiered("t")
        stage.fill("t", 22)
        assert stage.offset("t", EARLIEST_LOCAL) == 20


def test_a_hanging_upload_holds_up_no_other_partition(stage):
    """Aiven's tiered-storage-for-apache-kafka #820."""
    for name in "stuck", "other":
        stage.create_tiered(name)
    stage.bucket.hanging = stage.topic_ids["stuck"].hex()
    for name in "stuck", "other":
        stage.fill(name, 22)
    assert [stage.offset(name, LATEST_TIERED) for name in ("stuck", "other")] == [-1, 19]


def test_an_outage_adds_no_rows(stage):
    stage.create_tiered("t")
    stage.bucket.is_away = True
    stage.fill("t", 22)
    stage.wait(60)
    assert stage.bucket.requests["read"] > 10, "each attempt begins with a look for the mark"
    assert not stage.tier("t").dropped


@pytest.mark.ci
@pytest.mark.parametrize("outage", [{"is_away": True}, {"hanging": ""}], ids=["fails", "hangs"])
def test_the_whole_retention_holds_during_an_outage(stage, outage):
    """KAFKA-19952."""
    stage.create_tiered("t", {"retention.bytes": 1000})
    stage.fill("t", 12)
    vars(stage.bucket).update(outage)
    stage.fill("t", 50)
    assert stage.offset("t", EARLIEST) == stage.offset("t", EARLIEST_LOCAL) == 45

    vars(stage.bucket).update(is_away=False, hanging=None)
    stage.wait(DELETE_DELAY_S + 25)
    assert stage.offset("t", EARLIEST_LOCAL) == 62
    assert stage.read_from("t", 45) == list(range(45, 62))
    assert len(stage.objects("t")) == 4


def test_the_size_limit_counts_each_record_once(stage):
    stage.create_tiered("t", {"retention.bytes": 2000, "local.retention.bytes": 1000})
    stage.fill("t", 62)
    assert (stage.offset("t", EARLIEST), stage.offset("t", EARLIEST_LOCAL)) == (35, 45)


def test_records_leave_the_disk_and_then_the_bucket_by_age(stage):
    stage.create_tiered(
        "t", {"retention.ms": 60_000, "local.retention.ms": 20_000, "local.retention.bytes": -1}
    )
    stage.fill("t", 12)
    assert (stage.offset("t", LATEST_TIERED), stage.offset("t", EARLIEST_LOCAL)) == (9, 0)
    stage.wait(20)
    assert (stage.offset("t", EARLIEST), stage.offset("t", EARLIEST_LOCAL)) == (0, 12)
    stage.wait(40)
    assert stage.offset("t", EARLIEST) == stage.offset("t", LATEST) == 12
    stage.wait(DELETE_DELAY_S + 2)
    assert not stage.bucket.objects


def test_a_timestamp_in_the_future_keeps_no_segment_on_the_disk(stage):
    """KAFKA-20609."""
    year_ms = 365 * 86_400_000
    local_retention = {"local.retention.ms": 20_000, "local.retention.bytes": -1}
    stage.create_tiered("t", local_retention | {"message.timestamp.after.max.ms": year_ms})
    stage.node.disk.now_ms = stage.now_ms()
    stage.write("t", age_ms=-year_ms)
    stage.fill("t", 11)
    assert stage.offset("t", EARLIEST_LOCAL) == 0
    stage.wait(20)
    assert (stage.offset("t", EARLIEST), stage.offset("t", EARLIEST_LOCAL)) == (0, 12)


def test_a_topic_that_gets_tiers_later_begins_at_its_start(stage):
    stage.create("t", SMALL_SEGMENTS)
    stage.fill("t", 22)
    stage.trim("t", 7)
    stage.configure("TOPIC", "t", TIERED)
    stage.wait(2)
    assert (stage.offset("t", EARLIEST), stage.offset("t", EARLIEST_LOCAL)) == (7, 20)
    assert stage.read_from("t", 7) == list(range(7, 22))


def test_a_deleted_topic_leaves_no_object_and_its_successor_keeps_its_own(stage):
    """Pulsar #9962. One upload completes after the deletion."""
    stage.create_tiered("t")
    stage.fill("t", 12)
    stage.bucket.hanging = ""
    stage.fill("t", 5)
    stage.ask("DELETE_TOPICS", topics=[{"name": "t"}], timeout_ms=3000)
    stage.bucket.hanging = None
    stage.wait(2)
    assert len(stage.objects("t")) == 3

    stage.bucket.objects["other cluster"] = b"stays"
    stage.create_tiered("t")
    stage.fill("t", 7)
    stage.restart()
    stage.wait(DELETE_DELAY_S)
    assert sorted(stage.bucket.objects) == [*stage.objects("t"), "other cluster"]
    assert list(stage.node.broker._node.image.tiers) == [(stage.topic_ids["t"], 0)]
    assert stage.read_from("t", 0) == list(range(7))


def test_switching_off_deletes_what_is_only_in_the_bucket(stage):
    stage.create_tiered("t")
    stage.fill("t", 22)
    stage.configure("TOPIC", "t", {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})
    assert stage.offset("t", EARLIEST) == 20
    stage.wait(DELETE_DELAY_S + 2)
    assert not stage.bucket.objects


@pytest.mark.ci
def test_a_new_leader_goes_on_inside_its_own_segment():
    with TieredStage(brokers=2) as stage:
        stage.configure("BROKER", "1", {"log.roll.ms": 1000})
        stage.create_tiered("t", replicas=(1, 2))
        for _ in range(2):
            stage.fill("t", 2)
        assert stage.offset("t", LATEST_TIERED) == 1
        stage.reassign("t", 2, 1)
        stage.configure("TOPIC", "t", {"retention.bytes": 200})
        stage.wait(2)
        assert stage.offset("t", EARLIEST, stage.other) == 0, "the stored part of its segment counts once"
        stage.configure("TOPIC", "t", {"retention.bytes": -1})
        stage.fill("t", 8, to=stage.other)
        assert [one[1:3] for one in stage.tier("t").stored] == [(0, 2), (2, 5), (5, 10)]
        assert stage.read_from("t", 0, to=stage.other) == list(range(12))


@pytest.mark.ci
def test_an_unclean_leader_goes_on_where_the_stored_records_end():
    with TieredStage(brokers=2) as stage:
        stage.create_tiered("t", {"unclean.leader.election.enable": "true"}, replicas=(1, 2))
        stage.fill("t", 3)
        stage.stop(stage.other)
        stage.fill("t", 19)
        stage.stop(stage.node)
        stage.start(stage.other)
        stage.wait(15)
        stage.fill("t", 3, to=stage.other)
        assert stage.read_from("t", 0, to=stage.other) == list(range(23))

        stage.start(stage.node)
        stage.wait(5)
        stage.reassign("t", 1, 2)
        assert stage.read_from("t", 0) == list(range(23))


@pytest.mark.ci
def test_an_unclean_leader_drops_its_own_records_at_stored_offsets():
    with TieredStage(brokers=2) as stage:
        configs = {"unclean.leader.election.enable": "true", "remote.log.copy.disable": "true"}
        stage.create("t", {"remote.storage.enable": "true"} | SMALL_SEGMENTS | configs, replicas=(1, 2))
        stage.stop(stage.other)
        stage.fill("t", 14, value=b"x")
        stage.stop(stage.node)
        stage.start(stage.other)
        stage.wait(15)
        first = stage.node
        stage.node = stage.other
        stage.configure("TOPIC", "t", {"remote.log.copy.disable": "false"})
        stage.fill("t", 12, value=b"y")
        stage.stop(stage.other)
        stage.node = first
        stage.start(first)
        stage.wait(15)
        assert stage.values("t") == [b"y"] * 10


@pytest.mark.ci
def test_a_starting_node_opens_no_log_before_its_metadata_is_current():
    """It may still hold a topic that was deleted, whose log the start then removes."""
    with TieredStage(brokers=3, has_controller=False) as stage:
        stage.create_tiered("t")
        stage.fill("t", 22)
        stage.node.broker._node.quorum.metadata.take_snapshot()
        stage.wait(1)
        for node in stage.cluster.nodes:
            node.kill()
        stage.node.start()
        stage.wait(5)
        starting = stage.node.broker._node
        assert starting.image.is_tiered("t")
        assert not starting.replicas.opened()
        stage.start(*stage.cluster.nodes[1:])
        assert stage.read_from("t", 0) == list(range(22))


@pytest.mark.ci
def test_a_filled_partition_learns_of_an_outage_before_its_turn(stage, monkeypatch):
    """Each attempt takes a minute to fail, and a promotion or a restore would wait for that of every partition."""
    monkeypatch.setattr(uploads, "_WORKERS", 1)
    stage.restart()
    stage.create_tiered("t")
    stage.create_tiered("queued")
    stage.wait(1)
    stage.bucket.is_away = True
    stage.bucket.delay_s = 60
    stage.fill("t", 6)
    stage.fill("queued", 30)
    node = stage.node.broker._node

    def refusal():
        return node.tiers.filling_refusal(node.replicas.find("queued", 0)).error.name

    assert refusal() == "THROTTLING_QUOTA_EXCEEDED"
    stage.wait(60)
    assert refusal() == "KAFKA_STORAGE_ERROR"
    stage.bucket.is_away = False
    stage.wait(4 * 60)  # the write, and three reads that check the store
    assert refusal() == "THROTTLING_QUOTA_EXCEEDED", "one of its five segments is stored"
