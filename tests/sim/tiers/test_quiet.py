"""Local retention holds on every replica without further writes, and an empty local log serves as a full one does."""

import pytest
from tests.sim.tiers.staged import EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, MAX_TIMESTAMP, TIERED, TieredStage

YEAR_MS = 365 * 86_400_000
BY_AGE = {"local.retention.ms": 2000, "local.retention.bytes": -1}


@pytest.fixture
def stage():
    with TieredStage() as stage:
        yield stage


@pytest.fixture
def pair():
    with TieredStage(brokers=2) as stage:
        yield stage


@pytest.mark.parametrize(
    "configs",
    [BY_AGE, BY_AGE | {"segment.bytes": 1 << 30}, {"local.retention.bytes": 0}],
    ids=["age", "age and segment.bytes", "size"],
)
def test_a_quiet_partition_leaves_the_disk(stage, configs):
    stage.create("t", TIERED | configs)
    stage.fill("t", 3)
    stage.wait(10)
    assert stage.local_bytes("t") == 0
    assert (stage.offset("t", EARLIEST), stage.offset("t", EARLIEST_LOCAL)) == (0, 3)
    assert stage.read_from("t", 0) == [0, 1, 2]


def test_a_large_segment_is_stored_early_and_stays_for_its_local_retention(stage):
    stage.create("t", TIERED | BY_AGE | {"local.retention.ms": 20_000})
    stage.fill("t", 2, value=bytes(600_000))
    stage.wait(5)
    assert (stage.offset("t", LATEST_TIERED), stage.offset("t", EARLIEST_LOCAL)) == (1, 0)
    stage.wait(15)
    assert stage.local_bytes("t") == 0


@pytest.mark.parametrize("is_copied", [True, False])
def test_segment_ms_has_a_quiet_partition_uploaded(stage, is_copied):
    configs = {"segment.ms": 15_000, "retention.ms": -1, "remote.log.copy.disable": not is_copied}
    stage.create("t", {"remote.storage.enable": "true"} | configs)
    stage.fill("t", 3)
    stage.wait(10)
    assert not stage.objects("t")
    stage.wait(5)
    assert (stage.offset("t", LATEST_TIERED), stage.offset("t", EARLIEST_LOCAL)) == (
        2 if is_copied else -1,
        0,
    )
    assert len(stage.files("t", ".log")) == 1 + is_copied


@pytest.mark.parametrize(
    ("configs", "age_ms"),
    [(BY_AGE, 0), (BY_AGE, YEAR_MS), (BY_AGE, -YEAR_MS), (BY_AGE | {"local.retention.ms": 0}, 0), ({}, 0)],
    ids=["present", "old", "future", "no time", "no bytes"],
)
def test_a_trickle_leaves_the_disk_in_few_objects(stage, configs, age_ms):
    stage.create("t", TIERED | configs | {"message.timestamp.after.max.ms": 2 * YEAR_MS})
    for _ in range(26):
        stage.node.disk.now_ms = stage.now_ms()
        stage.write("t", age_ms=age_ms)
        stage.wait(1)
    assert len(stage.objects("t")) == 2
    assert stage.offset("t", EARLIEST_LOCAL) >= 19


def test_a_partition_that_is_quiet_since_a_power_cut_leaves_the_disk(stage):
    stage.create("t", TIERED | BY_AGE)
    stage.fill("t", 3)
    stage.node.cut_power()
    stage.start(stage.node)
    stage.wait(12)
    assert stage.local_bytes("t") == 0


def test_a_clock_that_is_set_back_keeps_no_segment_open(stage):
    stage.node.clock.step(288_000)
    stage.create("t", TIERED)
    stage.fill("t", 3, age_ms=300_000)
    stage.node.clock.step(-288_000)
    stage.wait(12)
    assert stage.local_bytes("t") == 0


def test_a_follower_takes_over_with_an_empty_log(pair):
    pair.create("t", TIERED | BY_AGE, replicas=(1, 2))
    producer = pair.new_producer()
    began_ms = pair.now_ms()
    for sequence in range(3):
        pair.fill("t", 1, base_sequence=sequence, **producer)
    pair.wait(10)
    assert [pair.local_bytes("t", node) for node in pair.cluster.brokers] == [0, 0]

    pair.other.cut_power()
    pair.start(pair.other)
    pair.reassign("t", 2, 1)
    assert pair.offset("t", MAX_TIMESTAMP, pair.other) == 2
    assert pair.offset("t", began_ms + 1000, pair.other) == 1
    for sequence in range(1, 4):
        pair.write("t", to=pair.other, base_sequence=sequence, **producer)
    assert pair.read_from("t", 0, to=pair.other) == [0, 1, 2, 3], "two of the writes were retries"


@pytest.mark.ci
@pytest.mark.parametrize("diverged", [1, 2, 3], ids=["before", "at", "after"])
def test_a_replica_with_other_records_returns_to_an_empty_leader(pair, diverged):
    """The leader has restarted, so it knows no leader epoch at all."""
    pair.create("t", TIERED | BY_AGE | {"unclean.leader.election.enable": "true"}, replicas=(1, 2))
    pair.stop(pair.other)
    pair.write("t", b"lost", times=diverged)
    pair.stop(pair.node)
    pair.start(pair.other)
    pair.wait(15)
    producer = pair.ask("INIT_PRODUCER_ID", 4, to=pair.other, transactional_id=None)
    batch = {"producer_id": producer.producer_id, "producer_epoch": 0, "base_sequence": 0}
    pair.write("t", b"kept", to=pair.other, keys=(b"a", b"b"), **batch)
    pair.wait(12)
    assert pair.local_bytes("t", pair.other) == 0
    pair.stop(pair.other)
    pair.start(pair.other)
    pair.start(pair.node)
    pair.wait(5)
    pair.reassign("t", 1, 2)
    pair.write("t", b"kept", keys=(b"a", b"b"), **batch)
    assert pair.values("t") == [b"kept"] * 2
