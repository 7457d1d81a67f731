"""Consumers read and search the records that have left the disk."""

from random import Random

import pytest
from tests.sim.tiers.staged import (
    EARLIEST,
    EARLIEST_LOCAL,
    LATEST,
    LATEST_TIERED,
    MAX_TIMESTAMP,
    PENDING_UPLOAD,
    SMALL_SEGMENTS,
    TIERED,
    TieredStage,
)

from odradek.node.dataplane import fetch
from odradek.node.tiers import cache, cache_room, load_plan, object_format, spare_buffers

READ_COMMITTED = 1


@pytest.fixture(autouse=True)
def blocks_of_two_batches(monkeypatch):
    monkeypatch.setattr(object_format, "BLOCK_BYTES", 150)


@pytest.fixture
def stage():
    with TieredStage() as stage:
        stage.create_tiered("t")
        yield stage


def test_the_first_offset_stays_when_the_local_log_is_freed(stage):
    stage.fill("t", 22)
    kinds = EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, PENDING_UPLOAD, LATEST
    assert [stage.offset("t", kind) for kind in kinds] == [0, 20, 19, 20, 22]
    assert stage.read_from("t", 0) == list(range(22))
    assert {stage.fetch("t", offset).log_start for offset in (3, 21, 22)} == {0}


def test_before_the_first_upload_all_records_wait_for_it(stage):
    stage.create("plain")
    stage.fill("t", 3)
    stage.trim("t", 1)
    assert [stage.offset("t", kind) for kind in (LATEST_TIERED, PENDING_UPLOAD)] == [-1, 1]
    assert stage.offset("plain", PENDING_UPLOAD) == -1


def test_a_read_keeps_to_the_size_limit_but_has_a_batch(stage):
    stage.fill("t", 22)
    assert stage.fetch("t", 1, bytes_max=1).offsets == [1]
    assert stage.read_from("t", 0, bytes_max=1) == list(range(22))
    assert stage.fetch("t", 0, bytes_max=300).offsets == [0, 1, 2, 3]


def test_no_read_is_out_of_range_while_segments_are_deleted(stage):
    """KAFKA-16073."""
    for end in range(1, 30):
        stage.write("t")
        for offset in range(max(0, end - 7), end):
            assert stage.fetch("t", offset, bytes_max=1).offsets == [offset]
        stage.wait(0.01)
    assert stage.offset("t", EARLIEST_LOCAL) == 25


@pytest.mark.parametrize("first", [0, 7])
def test_the_first_offset_does_not_jump_at_a_restart(stage, first):
    """KAFKA-15351."""
    stage.fill("t", 22)
    assert stage.trim("t", first) == first
    stage.restart()
    assert stage.offset("t", EARLIEST) == first
    assert stage.read_from("t", first) == list(range(first, 22))
    assert stage.fetch("t", first - 1)[:3] == ("OFFSET_OUT_OF_RANGE", [], first)


@pytest.mark.ci
def test_a_backlog_is_kept_through_a_reassignment():
    """Aiven's tiered-storage-for-apache-kafka #663."""
    with TieredStage(brokers=2) as stage:
        stage.create_tiered("t")
        stage.fill("t", 22)
        stage.reassign("t", 2)
        assert stage.offset("t", EARLIEST_LOCAL, stage.other) == 20
        assert stage.offset("t", EARLIEST, stage.other) == 0
        assert stage.read_from("t", 3, to=stage.other) == list(range(3, 22))


@pytest.mark.ci
def test_a_follower_sends_a_reader_of_old_records_to_the_leader():
    with TieredStage(brokers=2) as stage:
        stage.create_tiered("t", replicas=(1, 2))
        stage.fill("t", 22)
        assert stage.fetch("t", 3, to=stage.other).error == "NOT_LEADER_OR_FOLLOWER"
        assert stage.fetch("t", 20, to=stage.other)[:3] == ("NONE", [20, 21], 0)


def test_a_slow_read_outlives_its_fetch(stage):
    """Aiven's tiered-storage-for-apache-kafka #404 and #483."""
    stage.fill("t", 22)
    stage.bucket.delay_s = 4
    stage.bucket.requests.clear()
    errors = []
    while not (fetched := stage.fetch("t", 0, max_wait_ms=500)).offsets:
        errors.append(fetched.error)
    assert set(errors) == {"NONE"}
    assert stage.bucket.requests == {"read": 2}


def test_a_read_that_the_bucket_repeats_after_refusals_gets_an_error(stage):
    stage.fill("t", 22)
    stage.bucket.hanging = ""
    stage.bucket.refuses_reads = True
    assert stage.fetch("t", 0).error == "KAFKA_STORAGE_ERROR"


def test_a_store_that_fails_slowly_keeps_its_error_until_a_read_succeeds(stage):
    stage.fill("t", 22)
    stage.bucket.delay_s = 8
    stage.bucket.is_away = True
    errors = [stage.fetch("t", 0, max_wait_ms=500).error for _ in range(12)]
    assert errors[:3] == ["NONE"] * 3
    assert set(errors[3:]) == {"KAFKA_STORAGE_ERROR"}
    stage.bucket.is_away = False
    while not stage.fetch("t", 0, max_wait_ms=500).offsets:
        pass
    assert stage.fetch("t", 15)[:2] == ("NONE", [])


@pytest.mark.ci
def test_a_hanging_read_delays_no_other_partition(stage):
    stage.create("local")
    stage.write("local")
    stage.fill("t", 22)
    stage.bucket.hanging = ""
    fetched, seconds = stage.seconds_of(lambda: stage.fetch_all({"t": 0, "local": 0}, max_wait_ms=500))
    assert (fetched["t"][:2], fetched["local"].offsets) == (("NONE", []), [0])
    assert seconds < 0.1


def test_old_reads_get_a_retriable_error_while_the_bucket_is_away(stage):
    stage.fill("t", 22)
    stage.bucket.is_away = True
    stage.restart()
    fetched, seconds = stage.seconds_of(lambda: stage.fetch("t", 0, max_wait_ms=500))
    assert fetched.error == "KAFKA_STORAGE_ERROR"
    assert seconds >= 0.5, "the client would retry in a busy loop"
    assert stage.offset("t", 0) == "KAFKA_STORAGE_ERROR"
    stage.fill("t", 8)
    assert stage.read_from("t", 20) == list(range(20, 30))
    assert stage.offset("t", stage.now_ms()) == -1

    stage.bucket.is_away = False
    stage.wait(30)
    assert stage.offset("t", EARLIEST_LOCAL) == 30
    assert stage.read_from("t", 0) == list(range(30))


def test_a_search_that_hangs_ends_with_a_retriable_error(stage):
    stage.fill("t", 22)
    stage.bucket.hanging = ""
    assert stage.offset("t", 0) == "KAFKA_STORAGE_ERROR"


def test_an_abort_is_known_to_each_read_of_its_records(stage):
    """The marker is objects later. The second round reads from the cache (Aiven's #698)."""
    stage.fill("t", 2)
    producer = stage.new_producer("writer")
    stage.transact("t", producer, 12)
    stage.wait(2)
    assert stage.offset("t", LATEST_TIERED) == -1, "an open transaction stays local"
    stage.end_transaction(producer, commits=False)
    stage.fill("t", 12)
    stage.wait(10)
    assert stage.offset("t", EARLIEST_LOCAL) > 16
    for _ in range(2):
        reads = [stage.fetch("t", at, bytes_max=1, isolation_level=READ_COMMITTED) for at in range(17)]
        assert [read.aborted for read in reads] == [[]] * 2 + [[2]] * 13 + [[]] * 2
    assert stage.offset("t", LATEST, unread_from=2) == 15


def test_the_gaps_of_a_once_compacted_topic_are_passed():
    """KAFKA-15388."""
    with TieredStage() as stage:
        stage.create("t", SMALL_SEGMENTS | {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0.01})
        for key in [b"a", *[b"b"] * 20, b"c", *[b"d"] * 12]:
            stage.write("t", keys=[key])
        stage.wait(6)
        kept = stage.read_from("t", 0)
        assert kept[:3] == [0, 20, 21]
        stage.configure("TOPIC", "t", TIERED | {"cleanup.policy": "delete"})
        stage.wait(2)
        assert stage.offset("t", EARLIEST_LOCAL) == 30
        assert all(header.record_count for header, _ in stage.batches("t"))
        for offset in range(30):
            assert stage.read_from("t", offset) == [one for one in kept if one >= offset]


@pytest.mark.ci
@pytest.mark.parametrize("first", [0, 4, 7, 31])
def test_searches_agree_with_those_of_a_topic_without_tiers(stage, first):
    stage.create("twin", SMALL_SEGMENTS | {"retention.ms": -1})
    random = Random(first)
    began_ms = stage.now_ms()
    times = [began_ms - random.randrange(1000, 50_000) for _ in range(30)]
    times[1] = began_ms
    for time_ms in times:
        for name in "t", "twin":
            stage.write(name, keys=[b"a", b"b", b"c"], age_ms=stage.now_ms() - time_ms)
    stage.wait(2)
    assert stage.offset("t", EARLIEST_LOCAL) > 80

    def found(name):
        stage.trim(name, first)
        by_time = [stage.listed(name, at) for at in (MAX_TIMESTAMP, 0, *times, began_ms + 1)]
        by_offset = [stage.listed(name, LATEST, batch_at=at) for at in range(0, 90, 7)]
        unread = [stage.listed(name, LATEST, unread_from=at) for at in range(0, 90, 7)]
        return [(one.error_code, one.offset, one.timestamp) for one in (*by_time, *by_offset, *unread)]

    assert found("t") == found("twin")


def test_a_cold_seek_by_time_takes_two_requests(stage):
    began_ms = stage.now_ms()
    for number in range(60):
        stage.write("t", age_ms=stage.now_ms() - (began_ms + number))
    stage.wait(2)
    stage.bucket.requests.clear()
    assert stage.offset("t", began_ms + 33) == 33
    assert stage.fetch("t", 33).offsets[0] == 33
    assert stage.bucket.requests == {"read": 2}


@pytest.mark.ci
def test_a_consumer_that_goes_on_does_not_wait_for_each_block(stage):
    stage.fill("t", 200)
    stage.bucket.delay_s = 0.1
    offsets, seconds = stage.seconds_of(lambda: stage.read_from("t", 0))
    assert offsets == list(range(200))
    assert seconds < 3, "160 parts would take 16 s, one after the other"


@pytest.mark.ci
def test_random_reads_and_searches_stay_within_the_memory_limit(monkeypatch):
    """Redpanda #7042 and #11914."""
    monkeypatch.setattr(object_format, "BLOCK_BYTES", 20_000)
    limit_bytes = 1 << 20
    with TieredStage(
        {"queued.max.request.bytes": limit_bytes, "socket.request.max.bytes": limit_bytes}
    ) as stage:
        stage.create_tiered("t", {"internal.segment.bytes": 50_000, "local.retention.bytes": 50_000})
        began_ms = stage.now_ms()
        for number in range(300):
            stage.write("t", bytes(9000), age_ms=stage.now_ms() - (began_ms + number))
        stage.wait(5 + spare_buffers.KEPT_MS / 1000)  # the buffers of uploads count too
        memory = stage.node.broker._node.memory
        used = []
        for offset in Random(0).sample(range(280), 100):
            assert stage.offset("t", began_ms + offset) == offset
            assert stage.fetch("t", offset + 10).offsets[0] == offset + 10
            used.append(memory.used_bytes)
        assert limit_bytes // 8 < max(used) <= limit_bytes // 4
        stage.wait(2 * cache_room.SPARE_MS / 1000)
        assert not memory.used_bytes


def test_a_reader_gets_the_block_that_has_evicted_its_trailer(monkeypatch):
    """The block fills the cache until it is read, so the trailer cannot be loaded again."""
    monkeypatch.setattr(cache, "_BYTES_MAX", 20_000)
    with TieredStage() as stage:
        stage.create_tiered("t")
        stage.fill("t", 22)
        offsets, seconds = stage.seconds_of(lambda: stage.read_from("t", 0))
        assert offsets == list(range(22))
        assert seconds < 1, "the trailers that are read ahead keep no block out"


def test_a_fetch_of_many_partitions_loads_only_some_at_a_time(stage, monkeypatch):
    monkeypatch.setattr(load_plan, "_LOADS_MAX", 2)
    names = "abcde"
    for name in names:
        stage.create_tiered(name)
        stage.fill(name, 6)
    stage.wait(10)  # for the uploads of the last segments
    stage.bucket.hanging = ""
    stage.bucket.requests.clear()
    stage.fetch_all(dict.fromkeys(names, 0), max_wait_ms=500)
    assert stage.bucket.requests == {"read": 2}

    stage.bucket.hanging = None
    unread = dict.fromkeys(names, 0)
    for _ in names:
        fetched = stage.fetch_all(unread, max_wait_ms=500)
        unread = {name: 0 for name in unread if not fetched[name].offsets}
    assert not unread


def test_a_reader_goes_on_when_its_object_is_dropped(stage):
    """Redpanda #15422."""
    stage.fill("t", 22)
    stage.bucket.hanging = stage.objects("t")[0]
    assert stage.fetch("t", 0)[:2] == ("NONE", [])
    stage.trim("t", 5)
    assert stage.fetch("t", 0)[:3] == ("OFFSET_OUT_OF_RANGE", [], 5)
    assert stage.read_from("t", 5) == list(range(5, 22))


def _flipped(data, position):
    changed = bytearray(data)
    changed[position] ^= 1
    return bytes(changed)


@pytest.mark.ci
@pytest.mark.parametrize(
    "damage",
    [
        lambda data: None,
        lambda data: data[:100],
        lambda data: _flipped(data, 7),
        lambda data: _flipped(data, -1),
    ],
    ids=["missing", "cut", "offset of a batch", "trailer"],
)
def test_readers_stop_at_a_damaged_object_and_uploads_go_on(stage, damage):
    stage.fill("t", 22)
    name = stage.objects("t")[1]
    if (damaged := damage(stage.bucket.objects.pop(name))) is not None:
        stage.bucket.objects[name] = damaged
    assert stage.fetch("t", 5)[:2] == ("CORRUPT_MESSAGE", [])
    stage.fill("t", 10)
    assert stage.offset("t", LATEST_TIERED) == 29
    assert stage.read_from("t", 10) == list(range(10, 32))


@pytest.mark.ci
@pytest.mark.parametrize(("remote_bytes_max", "max_bytes"), [(1500, 1 << 20), (1 << 20, 1500)])
def test_a_full_response_loads_no_further_blocks(monkeypatch, remote_bytes_max, max_bytes):
    """With more partitions than the cache holds, they would evict those that wait for the next Fetch."""
    monkeypatch.setattr(cache, "_ENTRY_BYTES", 0)
    monkeypatch.setattr(cache, "_TRAILER_ENTRY_BYTES", 0)
    monkeypatch.setattr(cache, "_BYTES_MAX", 8000)
    monkeypatch.setattr(fetch, "REMOTE_BYTES_MAX", remote_bytes_max)
    with TieredStage() as stage:
        positions = {f"t{number}": 0 for number in range(30)}
        for name in positions:
            stage.create_tiered(name, {"internal.segment.bytes": 1100})
            stage.write(name, bytes(1000), times=2)
        stage.wait(2)
        stage.bucket.bytes_read = 0
        while positions:
            fetched = stage.fetch_all(positions, max_wait_ms=500, max_bytes=max_bytes)
            (served,) = (name for name, one in fetched.items() if one.offsets)
            del positions[served]
            stage.wait(0.1)
        assert stage.bucket.bytes_read < 1.5 * sum(map(len, stage.bucket.objects.values()))


def test_a_batch_above_the_limit_of_its_partition_keeps_no_later_partition_waiting(stage):
    """A client without a session may always name its partitions in this order."""
    stage.create("local")
    stage.write("local")
    stage.create_tiered("large")
    stage.write("large", bytes(300), times=3)
    stage.fill("t", 22)
    for _ in range(5):
        fetched = stage.fetch_all({"local": 0, "large": 0, "t": 0}, bytes_max=200)
        stage.wait(0.1)
    assert [one.offsets for one in fetched.values()] == [[0], [], [0, 1]]


@pytest.mark.ci
def test_a_session_serves_in_turn_more_partitions_than_it_loads_or_returns(stage, monkeypatch):
    monkeypatch.setattr(load_plan, "_LOADS_MAX", 2)
    monkeypatch.setattr(fetch, "REMOTE_BYTES_MAX", 100)
    names = "abcde"
    for name in names:
        stage.create_tiered(name)
        stage.fill(name, 22)
    moved = dict.fromkeys(names, 0)
    served = []
    session_id = 0
    for epoch in range(2 * len(names)):
        topics = [
            {"topic": name, "partitions": [{"fetch_offset": offset, "partition_max_bytes": 1 << 20}]}
            for name, offset in moved.items()
        ]
        session = {"session_id": session_id, "session_epoch": epoch}
        response = stage.ask("FETCH", 12, topics=topics, min_bytes=1, max_wait_ms=500, **session)
        session_id = response.session_id
        (name,) = (one.topic for one in response.responses if one.partitions[0].records)
        served.append(name)
        moved = {name: served.count(name)}
        stage.wait(0.1)
    assert set(served) == set(names)


@pytest.mark.ci
def test_a_new_follower_without_records_resets_no_consumer():
    with TieredStage(brokers=2) as stage:
        stage.create_tiered("t")
        stage.fill("t", 22)
        stage.trim("t", 22)
        stage.reassign("t", 1, 2)
        asked = {"fetch_offset": 22, "last_fetched_epoch": 0}
        response = stage.ask("FETCH", 12, to=stage.other, topics=[{"topic": "t", "partitions": [asked]}])
        assert not response.responses[0].partitions[0].error_code


def test_a_block_that_exceeds_the_cache_does_not_stay_in_memory(monkeypatch):
    monkeypatch.setattr(cache, "_BYTES_MAX", 50_000)
    with TieredStage() as stage:
        stage.create_tiered("t", {"internal.segment.bytes": 150_000})
        stage.fill("t", 2, value=bytes(100_000))
        stage.wait(spare_buffers.KEPT_MS / 1000)
        assert stage.fetch("t", 0).offsets == [0]
        stage.wait(2)
        assert stage.node.broker._node.memory.used_bytes < 50_000
