"""A queue topic refuses a batch with a wrong queue header, on every path of an append."""

from dataclasses import replace

import pytest
from tests.support.in_process.storage_kit import NOW_MS, queued

from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import TRANSACTIONAL
from odradek.proto.kafka.records import SCAN_RECORDS
from odradek.storage.log_config import LogConfig
from odradek.storage.validation import queue_records
from odradek.storage.validation.batch_validator import takes_long

QUEUE = LogConfig(queue_enable=True, queue_max_delay_ms=1000, max_message_bytes=8 << 20)


@pytest.mark.parametrize(
    "options",
    [{}, {"codec": 1}, {"value": bytes(1 << 20)}, {"producer": (7, 0, 0), "attributes": TRANSACTIONAL}],
    ids=["plain", "compressed", "large", "transactional"],
)
def test_the_batch_is_refused_and_the_record_is_named(storage, options):
    log = storage.open(QUEUE)
    result = log.append_as_leader(queued({}, {"priority": "high"}, {"priority": 7}, **options), 0, NOW_MS)
    assert result.error is ErrorCode.INVALID_RECORD and log.log_end_offset == 0
    assert result.error_message.startswith("Header odradek.priority is 'high'")
    assert [fault.batch_index for fault in result.record_errors] == [1]
    assert not log.append_as_leader(queued({}, {"priority": 7}, **options), 0, NOW_MS).error


def test_only_batches_without_queue_headers_are_appended_together(storage):
    log = storage.open(QUEUE)
    assert log.append_as_leader([queued({}), queued({"priority": 9})], 0, NOW_MS).error
    assert log.append_as_leader([queued({}), queued({})], 0, NOW_MS).last_offset == 1


def test_other_topics_take_any_header(storage):
    log = storage.open(LogConfig())
    for codec in (0, 1):
        assert not log.append_as_leader(queued({"priority": 9}, codec=codec), 0, NOW_MS).error


@pytest.mark.parametrize(
    ("headers", "timestamp", "refusal"),
    [
        ({"delay.ms": 1000}, NOW_MS + 5, None),
        ({"deliver.at": NOW_MS + 1000}, NOW_MS, None),
        ({"delay.ms": 1001}, NOW_MS, "odradek.delay.ms makes the record due in 1001 ms"),
        ({"deliver.at": NOW_MS + 1001}, NOW_MS, "odradek.queue.max.delay.ms allows 1000"),
        ({"ttl.ms": 5}, -1, None),
    ],
)
def test_times_are_checked(storage, headers, timestamp, refusal):
    result = storage.open(QUEUE).append_as_leader(queued(headers, timestamp=timestamp), 0, NOW_MS)
    assert refusal in result.error_message if refusal else not result.error


def test_a_topic_that_sets_timestamps_needs_none_for_a_delay(storage):
    log = storage.open(replace(QUEUE, message_timestamp_type="LogAppendTime"))
    assert not log.append_as_leader(queued({"delay.ms": 5}, timestamp=-1), 0, NOW_MS).error


def test_a_name_is_found_across_the_pieces_of_a_search(storage, monkeypatch):
    monkeypatch.setattr(queue_records, "SEARCHED_BYTES", 16)
    log = storage.open(QUEUE)
    for size in range(16):
        assert log.append_as_leader(queued({"priority": 9}, value=bytes(size)), 0, NOW_MS).error


def test_many_records_with_queue_headers_are_checked_in_steps():
    many, plain = queued(*[{"priority": 1}] * 300), queued(*[{}] * 300)
    assert takes_long(many, QUEUE)
    assert takes_long(plain, QUEUE) == takes_long(many, LogConfig()) == (SCAN_RECORDS < 300)
