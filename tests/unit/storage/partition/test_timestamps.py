"""ListOffsets by time: the first record at or after it, the newest, in any order of timestamps, and compressed."""

import pytest
from tests.support.in_process.compacting import COMPACT, compact, read_committed, seal
from tests.support.in_process.storage_kit import NOW_MS, SMALL, Storage, append, batch, end_txn, produce

from odradek.common.slices import finish
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.log_config import LogConfig
from odradek.storage.partition import timestamps
from odradek.storage.partition.timestamps import (
    TimestampOffset,
    search_newest,
    search_timestamp,
    search_unread,
)


def _log(times):
    log = Storage().open(SMALL)
    for time in times:
        append(log, 3, timestamp=NOW_MS + time, value=b"v" * 40)
    return log


def _at(time, offset):
    return TimestampOffset(NOW_MS + time, offset, 0)


def test_the_first_in_offset_order_counts():
    log = _log([0, 100, 50, 200, 10] * 6)
    assert finish(search_timestamp(log, NOW_MS - 5)) == _at(0, 0)
    assert finish(search_timestamp(log, NOW_MS + 1)) == _at(1, 1)
    assert finish(search_timestamp(log, NOW_MS + 3)) == _at(100, 3)
    assert finish(search_timestamp(log, NOW_MS + 102)) == _at(102, 5)
    assert finish(search_timestamp(log, NOW_MS + 103)) == _at(200, 9)
    assert finish(search_timestamp(log, NOW_MS + 203)) is None
    assert finish(search_newest(log, log.log_end_offset)) == _at(202, 11)


def test_deleted_records_do_not_count():
    log = _log([900, 100, 50])
    assert finish(search_newest(log, log.log_end_offset)) == _at(902, 2)
    log.advance_log_start_offset(2)
    assert finish(search_timestamp(log, NOW_MS)) == _at(902, 2)
    log.advance_log_start_offset(4)
    assert finish(search_timestamp(log, NOW_MS)) == _at(101, 4)
    assert finish(search_newest(log, log.log_end_offset)) == _at(102, 5)
    log.advance_log_start_offset(9)
    assert finish(search_newest(log, log.log_end_offset)) is None
    assert finish(search_timestamp(log, 0)) is None


def test_the_newest_before_an_offset_is_found_in_every_segment():
    times = [900, 10, 0, 50, 10, 950, 20, 1000, 30, 30] * 4
    log = _log(times)
    assert log.local is not None and len(log.local.segments) > 3
    for end in range(log.log_end_offset + 1):
        stamps = [time + index for time in times for index in range(3)][:end]
        newest = max(stamps, default=None)
        expected = None if newest is None else _at(newest, stamps.index(newest))
        assert finish(search_newest(log, end)) == expected, end


@pytest.mark.parametrize("codec", [1, 2, 3, 4])
def test_compressed_batches_are_looked_into(codec):
    log = Storage().open(SMALL)
    log.append_as_leader(batch(50, codec=codec), 3, NOW_MS)
    assert finish(search_timestamp(log, NOW_MS + 33)) == TimestampOffset(NOW_MS + 33, 33, 3)


def test_an_empty_log_and_damage(storage, log):
    assert finish(search_newest(log, log.log_end_offset)) is None
    assert finish(search_timestamp(log, 0)) is None
    append(log, 3)
    file = storage.memory.open(f"{log.path}/00000000000000000000.log")
    file.pwrite(61, b"\xff\xff\xff")
    assert finish(search_timestamp(log, 0)) == ErrorCode.CORRUPT_MESSAGE
    assert not log.is_offline


def test_records_that_are_appended_during_a_search_are_no_damage():
    log = Storage().open(LogConfig())
    for time in (900, 10, 20, 30):
        append(log, 3, timestamp=NOW_MS + time)
    log.advance_log_start_offset(3)
    searches = search_newest(log, log.log_end_offset), search_timestamp(log, NOW_MS + 500)
    for search in searches:
        next(search)
    append(log, 3, timestamp=NOW_MS + 40)
    assert list(map(finish, searches)) == [_at(32, 11), None]


def _check_unread(log):
    records = [TimestampOffset(one.timestamp, one.offset, 0) for one in read_committed(log)]
    for end in (log.log_end_offset, log.log_end_offset - 7):
        for offset in range(log.log_end_offset + 2):
            expected = next((one for one in records if offset <= one.offset < end), None)
            assert finish(search_unread(log, offset, end)) == expected, (offset, end)


@pytest.mark.parametrize("codec", [0, 1])
def test_the_first_unread_record_is_the_one_that_a_consumer_gets_next(codec, storage):
    log = storage.open(COMPACT)
    for turn in range(6):
        for producer in (7, 8, -1):
            pairs = [(b"same", b"v"), (b"%d %d" % (turn % 4, producer), b"v"), (b"same", b"v")]
            time = NOW_MS - 100 * log.log_end_offset
            produce(log, pairs, producer, in_txn=producer > 0, timestamp=time, codec=codec)
        end_txn(log, 7, commit=False)
        end_txn(log, 8, commit=bool(turn % 2))
    seal(storage, log)
    _check_unread(log)
    assert compact(log)
    _check_unread(log)
    log.advance_log_start_offset(41)
    _check_unread(log)


def test_a_record_of_an_open_transaction_or_without_a_timestamp_is_unread(log):
    produce(log, [(b"k", b"v")], timestamp=-1)
    produce(log, [(b"k", b"v")], 7, in_txn=True)
    assert [finish(search_unread(log, offset, 2)) for offset in (0, 1)] == [(-1, 0, 0), _at(0, 1)]


def test_a_search_for_an_unread_record_gives_up(log, monkeypatch):
    monkeypatch.setattr(timestamps, "SKIPPED_BATCHES_MAX", 3)
    for _ in range(4):
        produce(log, [(b"k", b"v")], 7, in_txn=True)
    end_txn(log, 7, commit=False)
    assert [finish(search_unread(log, offset, 5)) for offset in (0, 2)] == [(-1, 3, 0), None]
