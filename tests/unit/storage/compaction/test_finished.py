"""The compaction of finished messages in one log: what stays, the bound on disk, the index, and faults."""

from dataclasses import replace
from itertools import count
from random import Random

import pytest
from tests.support.in_process import compacting
from tests.support.in_process.compacting import commit, copy, fetches, headers, read_committed, seal
from tests.support.in_process.storage_kit import NOW_MS, Storage, end_txn, keyed, produce, queued
from tests.support.in_process.truncating import truncate

from odradek.common.slices import finish
from odradek.proto.kafka.compression import GZIP
from odradek.proto.kafka.record_batch import iter_records
from odradek.proto.routes import Bindings
from odradek.storage.compaction.finished import FinishedCompaction
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.log.retention import NEVER
from odradek.storage.log_config import LogConfig
from odradek.storage.partition import upkeep
from odradek.storage.queue.lanes import Cursor, QueueSelection
from odradek.storage.queue.marks import LIVE
from odradek.storage.queue.skipped import Skipped
from odradek.storage.queue.unfinished import UnfinishedOffsets

SEGMENT_BYTES = 4000
HORIZON_MS = 10_000
QUEUE = LogConfig(
    queue_enable=True,
    segment_bytes=SEGMENT_BYTES,
    retention_ms=1000,
    delete_retention_ms=HORIZON_MS,
    file_delete_delay_ms=0,
)
VALUE = bytes(200)
PAIR = [(None, VALUE)]


@pytest.fixture
def storage():
    return Storage(queue_run_offsets=16)


def add(log, *traits, value=VALUE, **options):
    assert not log.append_as_leader(queued(*traits, value=value, **options), 0, NOW_MS).error


def filled(storage, batches=60, traits=({},)):
    log = storage.open(QUEUE)
    for _ in range(batches):
        add(log, *traits)
    seal(storage, log)
    return log


def offsets_of(ranges, end):
    unfinished = UnfinishedOffsets([end])
    for first, stop in ranges:
        unfinished.add(first, stop)
    return unfinished


def begin(log, kept, now_ms=NOW_MS, may_purge=True):
    unfinished = offsets_of(((one, one + 1) for one in sorted(kept)), log.log_end_offset)
    return FinishedCompaction(log, unfinished, now_ms, may_purge=may_purge)


def compact(log, kept, **options):
    work = begin(log, kept, **options)
    do_now(work.run())
    assert work.is_complete and not work.has_failed
    finish(log.queue.maintain(NOW_MS))
    return work


def stored(log):
    batches = [one for _, found in fetches(log, log.log_end_offset) for one in found]
    return {
        record.offset: record
        for header, batch in batches
        if not header.is_control
        for record in iter_records(batch)
    }


def reopened(storage):
    log = storage.open(QUEUE)
    log.load()
    commit(log)
    assert not finish(log.queue.catch_up())
    return log


def taken(log, now_ms=NOW_MS, bindings=None):
    """The offsets that a new queue takes, each with its lane."""
    found = {}
    for lane in log.queue.lanes:
        cursor = Cursor(0)
        while (
            step := log.queue.take(lane, cursor, 0, log.log_end_offset, now_ms, 7, bindings)
        ).cursor != cursor:
            found |= {offset: lane for first, end, _ in step.ranges for offset in range(first, end)}
            cursor = step.cursor
    return found


def backlog(log, now_ms=NOW_MS):
    selection = QueueSelection({}, 0, None, True, Skipped())
    return finish(log.queue.backlog(selection, log.log_end_offset, now_ms))


def index_files(storage, log):
    return [f"{log.path}/{name}" for name in storage.memory.listdir(log.path) if name.endswith(".queue")]


def test_unfinished_offsets_are_counted_in_any_range():
    unfinished = offsets_of([(2, 4), (3, 5), (7, 8), (10, 12), (15, 16)], 12)
    expected = {2, 3, 4, 7, *range(10, 20)}
    assert (unfinished.first, unfinished.end) == (2, 10)
    assert {one for one in range(20) if one in unfinished} == expected
    for first in range(20):
        for end in range(first + 1, 20):
            assert unfinished.count(first, end) == len(expected & set(range(first, end)))


@pytest.mark.parametrize("seed", [*(pytest.param(seed, marks=pytest.mark.ci) for seed in range(3)), 3])
def test_the_log_and_its_index_keep_the_unfinished_records_as_they_were(storage, seed):
    random, log = Random(seed), storage.open(QUEUE)
    choices = [{}, {}, {"priority": 7}, {"delay.ms": 500}, {"ttl.ms": 900}, {"route": "a"}][: 1 + 2 * seed]
    for _ in range(40):
        traits = random.choices(choices, k=random.choice([1, 2, 9]))
        add(log, *traits, value=random.randbytes(200), codec=random.choice([0, GZIP]))
    seal(storage, log)
    finish(log.queue.catch_up())
    records, routed = stored(log), Bindings([b"a"])

    def facts(log):
        expired = {one for pair in log.queue.expired(0, NEVER, NOW_MS + 1000) for one in range(*pair)}
        return taken(log), taken(log, NOW_MS + 600), taken(log, bindings=routed), dict.fromkeys(expired)

    before, kept = facts(log), set(records)
    while kept:
        kept = set(random.sample(sorted(kept), len(kept) // 3))
        compact(log, kept)
        left = stored(log)
        assert kept <= set(left) and left.items() <= records.items()
        unfinished_bytes = sum(330 + 30 * len(records[one].headers) for one in kept)
        assert log.size_bytes <= 2 * unfinished_bytes + SEGMENT_BYTES
        for source in "memory", "files", "log":
            for path in index_files(storage, log) if source == "log" else ():
                storage.memory.remove(path)
            if source != "memory":
                storage.restart()
                log = reopened(storage)
            assert list(facts(log)) == [{key: one[key] for key in one if key in left} for one in before], (
                source
            )
            assert backlog(log, NOW_MS + 600).ready == len(left)
            assert all(log.queue.lane_at(one) == before[1][one] for one in left)
            marks = [finish(log.queue.marks(one, one + 1, 0, True, Skipped()))[0] for one in records]
            assert [one for one, mark in zip(records, marks, strict=True) if mark == LIVE] == list(left)


def test_a_segment_is_rewritten_when_half_of_its_bytes_are_finished_and_not_read_before(storage):
    log = storage.open(QUEUE)
    add(log, {}, value=bytes(2500))
    for _ in range(12):
        add(log, {}, value=b"")
    seal(storage, log)
    assert not compact(log, range(4)).written_bytes
    assert not compact(log, range(4)).read_bytes
    compact(log, range(1, 4))
    assert list(stored(log)) == [1, 2, 3]
    assert not compact(log, range(1, 4)).read_bytes


@pytest.mark.ci
def test_long_traffic_behind_one_message_leaves_few_segments_and_a_small_index(storage):
    log, sizes = storage.open(QUEUE), []
    add(log, {"delay.ms": 10**6})
    for _ in range(12):
        for _ in range(20):
            add(log, {"priority": 3}, {"ttl.ms": 5})
        storage.flush()
        commit(log)
        compact(log, [0])
        index_bytes = sum(storage.memory.stat(path).size for path in index_files(storage, log))
        sizes.append((len(log.local.segments), len(log.queue.runs), index_bytes, log.local.segments[0].size))
    assert max(sizes[6:]) <= max(sizes[:6]) and sizes[-1][0] == 2
    assert backlog(log).delayed == 1


def test_a_segment_of_gaps_is_past_any_retention(storage):
    log = filled(storage)
    compact(log, [])
    overdue = finish(upkeep.overdue_segments(log, NOW_MS + 1))
    assert [one.end_offset for one in overdue] == [60]


def test_a_count_that_is_under_way_begins_again_after_a_swap(storage):
    log = filled(storage, traits=({}, {"priority": 7}))
    finish(log.queue.catch_up())
    counting = log.queue.backlog(QueueSelection({}, 0, None, True, Skipped()), 120, NOW_MS)
    next(counting)
    compact(log, [0, 119])
    assert finish(counting).ready == 2


def test_followers_copy_across_gaps_and_roll_back_into_them(storage):
    log = filled(storage, traits=({}, {}))
    follower = storage.open(QUEUE, topic="follower")
    while follower.log_end_offset < 30:
        copy(log, follower)
    compact(log, [0, 51, 119])
    for end in 120, 70, 51:
        assert not truncate(follower, end)
        while follower.log_end_offset < 120:
            copy(log, follower)
        seal(storage, follower)
        compact(follower, [0, 51, 119])
        assert {0, 51, 119} <= set(stored(follower)) == set(taken(follower))
        assert follower.size_bytes < SEGMENT_BYTES


def test_a_retry_of_a_removed_batch_is_still_a_duplicate(storage):
    log = storage.open(QUEUE)
    for _ in range(40):
        produce(log, PAIR, 7)
    seal(storage, log)
    compact(log, [0])
    follower = storage.open(QUEUE, topic="follower")
    while follower.log_end_offset < 40:
        copy(log, follower)
    for replica in log, follower:
        result = replica.append_as_leader(keyed(PAIR, (7, 0, 37)), 0, NOW_MS)
        assert (result.duplicate, result.base_offset) == (True, 37)


def with_transactions(storage):
    """Producer 1 commits offset 0 and producer 2 aborts offset 1. Their markers lie segments later."""
    log = storage.open(QUEUE)
    for producer_id in 1, 2:
        produce(log, PAIR, producer_id, in_txn=True)
    for _ in range(40):
        add(log, {})
    end_txn(log, 1, commit=True)
    end_txn(log, 2, commit=False)
    for _ in range(20):
        produce(log, PAIR, 3, in_txn=True)
        end_txn(log, 3, commit=True)
    seal(storage, log)
    return log


def markers(log):
    return [one.producer_id for one in headers(log) if one.is_control]


def test_an_aborted_record_goes_before_its_marker_and_a_committed_one_keeps_its_marker(storage):
    log, kept = with_transactions(storage), [0, *range(2, 20)]
    compact(log, kept)
    compact(log, kept, now_ms=NOW_MS + HORIZON_MS, may_purge=False)
    assert len(markers(log)) == 22 and not log.purge_point.offset
    compact(log, kept, now_ms=NOW_MS + HORIZON_MS)
    for _ in range(2):
        assert markers(log) == [1, 2, 3, 3, 3, 3, 3] and 42 < log.purge_point.offset < log.log_end_offset
        assert not any(one.has_delete_horizon for one in headers(log) if one.producer_id in (1, 2))
        assert [one.offset for one in read_committed(log)][:19] == kept
        assert log.offsets.last_stable == log.log_end_offset
        storage.crash()
        log = reopened(storage)


def test_an_aborted_record_that_a_queue_still_wants_stays_aborted(storage):
    log = with_transactions(storage)
    compact(log, [1])
    assert 1 in stored(log) and 1 not in [one.offset for one in read_committed(log)]


def test_an_open_transaction_ends_the_compaction(storage):
    log = filled(storage, 20)
    produce(log, PAIR, 1, in_txn=True)
    for _ in range(40):
        add(log, {})
    seal(storage, log)
    compact(log, [0])
    assert list(stored(log)) == [0, *range(20, 61)]


def test_keys_are_still_dirty_when_the_topic_gets_the_policy_compact(storage):
    log = storage.open(QUEUE)
    for number in range(60):
        produce(log, [(b"key", b"%d" % number + VALUE)])
    seal(storage, log)
    compact(log, [0, 30, 59])
    storage.restart()
    log = storage.open(compacting.COMPACT)
    log.load()
    commit(log)
    assert compacting.compact(log)
    assert list(stored(log)) == [59]


def test_a_compacted_log_does_not_count_as_purged_after_a_restart(storage):
    compact(filled(storage), [0])
    storage.restart()
    assert reopened(storage).purge_point.offset == 0


@pytest.mark.ci
def test_a_power_cut_at_any_step_keeps_the_unfinished_records_and_a_true_index():
    kept = [0, 13, 14, 33]
    for steps in count():
        storage = Storage(queue_run_offsets=8)
        log = filled(storage, 18, ({}, {"priority": 7}))
        finish(log.queue.catch_up())
        work = begin(log, kept).run()
        is_over = False
        for _ in range(steps):
            step = next(work, StopIteration)
            is_over = step is StopIteration
            do_now(iter([step]))
        storage.crash(Random(steps))
        log = reopened(storage)
        assert set(kept) <= set(stored(log)) == set(taken(log)), steps
        if is_over:
            assert list(stored(log)) == kept
            return


def test_a_full_disk_stops_the_rewrite_and_loses_nothing(storage):
    log = filled(storage)
    finish(log.queue.catch_up())
    storage.memory.capacity = storage.memory.used_bytes + 100
    work = begin(log, [0, 30])
    do_now(work.run())
    assert work.has_failed and not work.is_complete and not log.is_offline
    assert len(stored(log)) == len(taken(log)) == 60
    storage.memory.capacity = None
    compact(log, [0, 30])
    assert list(stored(log)) == [0, 30]


def test_the_active_segment_is_closed_once_it_is_large_and_half_finished(storage):
    log = storage.open(replace(QUEUE, segment_bytes=8000))
    for batches, kept in (10, [0]), (10, range(11)), (0, [0]):
        for _ in range(batches):
            add(log, {})
        storage.flush()
        commit(log)
        assert len(log.local.segments) == 1
        compact(log, kept)
    assert list(stored(log)) == [0]
