"""Delay, expiry, age and retention count from a batch's arrival, and its records stay as they were produced."""

from dataclasses import replace
from unittest.mock import patch

import pytest
from kafka.record import MemoryRecords
from tests.support.in_process.storage_kit import NOW_MS, Storage, queued

from odradek.common.slices import finish
from odradek.proto.kafka.record_batch import (
    ARRIVAL_TIME,
    TRANSACTIONAL,
    Record,
    build_batch,
    gap_batch,
    iter_records,
    parse_header,
)
from odradek.storage.log.arrivals import summary_by_arrival
from odradek.storage.log_config import INT64_MAX, LogConfig
from odradek.storage.queue.lanes import QueueSelection
from odradek.storage.queue.skipped import Skipped
from odradek.storage.segment.gaps import emptied
from odradek.storage.validation import arrival
from odradek.storage.validation.arrival import NEAR_MS
from odradek.storage.validation.batch_validator import validate

QUEUE = LogConfig(queue_enable=True, message_timestamp_after_max_ms=INT64_MAX, retention_ms=1000)
FAR = [5, NOW_MS - NEAR_MS - 1, NOW_MS + NEAR_MS + 1, NOW_MS * 1000]


def everything():
    return QueueSelection({}, 0, None, True, Skipped())


@pytest.mark.ci
@pytest.mark.parametrize("codec", range(5))
def test_a_batch_of_the_largest_size_keeps_its_records_and_its_producer(codec):
    headers = [("odradek.delay.ms", b"9"), ("a", None)]
    records = [Record(at, time, b"k", b"v", headers) for at, time in enumerate([7] * 600 + [-1, *FAR])]
    batch = build_batch(
        records, codec=codec, producer_id=7, producer_epoch=1, base_sequence=3, attributes=TRANSACTIONAL
    )
    stored = validate(batch, replace(QUEUE, max_message_bytes=len(batch)), 0, 0, NOW_MS)
    header = stored.header
    assert iter_records(stored.records) == records and stored.log_append_time_ms == -1
    assert (header.arrival_ms, header.max_timestamp, header.codec) == (NOW_MS, max(FAR), codec)
    assert header.is_transactional and (header.producer_id, header.base_sequence) == (7, 3)
    if codec < 2:
        other = MemoryRecords(bytes(stored.records)).next_batch()
        assert other.validate_crc() and [one.timestamp for one in other] == [one.timestamp for one in records]


@pytest.mark.parametrize("timestamp", [-1, NOW_MS - 1, NOW_MS + 1, *FAR])
def test_leader_and_follower_count_delay_and_ttl_from_the_arrival(timestamp):
    disks = Storage(), Storage()
    leader, follower = (one.open(QUEUE) for one in disks)
    for headers in ({"delay.ms": 50}, {"ttl.ms": 70}):
        leader.append_as_leader(queued(headers, timestamp=timestamp), 0, NOW_MS)
    follower.append_as_follower(bytes(leader.read(0, 9999, 2, True)), NOW_MS + 999)
    for storage, log in zip(disks, (leader, follower), strict=True):
        storage.flush()
        assert finish(log.queue.backlog(everything(), 2, NOW_MS)).next_due_ms == NOW_MS + 50
        assert [log.queue.expired(0, 2, NOW_MS + ms) for ms in (69, 70)] == [[], [(1, 2)]]


@pytest.mark.parametrize("timestamp", FAR)
def test_age_and_retention_of_records_without_options_count_from_the_arrival(storage, timestamp):
    log = storage.open(QUEUE)
    log.append_as_leader(queued({}, timestamp=timestamp), 0, NOW_MS)
    log.append_as_leader(queued({}, timestamp=1), 0, NOW_MS + 5)
    storage.flush()
    assert finish(log.queue.backlog(everything(), 2, NOW_MS + 9)).oldest_ready_ms == NOW_MS
    assert summary_by_arrival(log.local, log.local.active, QUEUE, NOW_MS + 9).max_timestamp == NOW_MS + 5


@pytest.mark.parametrize(
    ("config", "headers"),
    [
        (QUEUE, {"route": "a"}),
        (LogConfig(), {"delay.ms": 5}),
    ],
)
def test_other_batches_have_no_arrival_even_if_their_producer_claims_one(config, headers):
    batch = queued(headers, timestamp=NOW_MS - NEAR_MS, attributes=ARRIVAL_TIME)
    stored = validate(batch, config, 0, 0, NOW_MS)
    assert stored.records is batch and stored.header.arrival_ms is None


def test_segments_roll_and_producers_expire_by_the_arrival():
    logs = leader, follower = [Storage().open(replace(QUEUE, segment_ms=100)) for _ in range(2)]
    for at, (timestamp, later_ms) in enumerate([(5, 0), (9999, 1), (NOW_MS * 1000, 2), (5, 101)]):
        leader.append_as_leader(queued({}, timestamp=timestamp, producer=(at, 0, 0)), 0, NOW_MS + later_ms)
        follower.append_as_follower(bytes(leader.read(at, 9999, at + 1, True)), NOW_MS + later_ms)
    for log in logs:
        assert [one.base_offset for one in log.local.segments] == [0, 3]
        state = log.producers.state
        state.load_snapshot(state.snapshot())
        assert [state.expire(NOW_MS + ms, 1000) for ms in (999, 1101)] == [0, 4]


def test_large_records_are_rewritten_one_at_a_time():
    batch = queued(*[{}] * 8, timestamp=5, value=bytes(300_000))
    configs = (replace(one, max_message_bytes=len(batch)) for one in (LogConfig(), QUEUE))
    with patch.object(arrival, "encode_entries", wraps=arrival.encode_entries) as encode:
        assert [validate(batch, one, 0, 0, NOW_MS).header.arrival_ms for one in configs] == [None, NOW_MS]
    assert encode.call_count == 8


def test_a_record_between_a_future_timestamp_and_a_late_batch_gets_its_retention(storage):
    log = storage.open(QUEUE)
    log.append_as_leader(queued({"delay.ms": 5}, timestamp=NOW_MS + 4000), 0, NOW_MS)
    log.append_as_leader(queued({}, timestamp=NOW_MS + 900), 0, NOW_MS + 900)
    log.append_as_leader(queued({}, timestamp=NOW_MS + 100), 0, NOW_MS + 900)
    storage.flush()
    assert summary_by_arrival(log.local, log.local.active, QUEUE, NOW_MS + 1500).max_timestamp >= NOW_MS + 900


@pytest.mark.parametrize(("modified_ms", "latest_ms"), [(NOW_MS, NOW_MS), (NOW_MS * 2, NOW_MS + 1000)])
def test_a_late_batch_counts_from_the_time_of_its_file_unless_that_is_a_copy(storage, modified_ms, latest_ms):
    log = storage.open(QUEUE)
    storage.disk.now_ms = modified_ms
    log.append_as_leader(queued({}, timestamp=5), 0, NOW_MS)
    log.append_as_leader(queued({}, timestamp=NOW_MS + 1000 - NEAR_MS), 0, NOW_MS)
    storage.flush()
    assert summary_by_arrival(log.local, log.local.active, QUEUE, NOW_MS).max_timestamp == latest_ms


def test_an_emptied_batch_with_a_future_timestamp_keeps_no_segment(storage):
    log = storage.open(QUEUE)
    storage.disk.now_ms = NOW_MS
    log.append_as_leader(queued({}, timestamp=NOW_MS), 0, NOW_MS)
    header = parse_header(queued({}, timestamp=NOW_MS + 600_000))
    assert not log.append_as_follower(
        emptied(header._replace(base_offset=1, partition_leader_epoch=0)), NOW_MS
    ).error
    storage.flush()
    much_later_ms = NOW_MS + 2 * QUEUE.retention_ms
    assert summary_by_arrival(log.local, log.local.active, QUEUE, much_later_ms).max_timestamp == NOW_MS


def test_a_gap_at_the_end_of_a_segment_hides_no_later_arrival(storage):
    log = storage.open(QUEUE)
    later_ms = NOW_MS + QUEUE.retention_ms
    log.append_as_leader(queued({}, timestamp=NOW_MS), 0, NOW_MS)
    log.append_as_leader(queued({}, timestamp=5), 0, later_ms)
    for offset in 2, 3:
        assert not log.append_as_follower(gap_batch(offset, offset + 1, 0), later_ms).error
    storage.flush()
    assert summary_by_arrival(log.local, log.local.active, QUEUE, later_ms + 1).max_timestamp == later_ms
