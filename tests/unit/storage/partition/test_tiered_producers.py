"""A log with tiered storage knows the producers of the records that have left its disk, or that it never had."""

from dataclasses import replace
from itertools import count
from random import Random

import pytest
from tests.support.in_process.compacting import copy
from tests.support.in_process.storage_kit import NOW_MS, SMALL, Storage, append, end_txn, keyed, produce

from odradek.common.slices import finish
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.partition import saving, upkeep
from odradek.storage.partition.fetch_reads import producers_at_start
from odradek.storage.partition.truncation import repair, start_over, truncate
from odradek.storage.producers.producer_entry import decode_snapshot
from odradek.storage.segment.segment import segment_name

TIERED = replace(SMALL, remote_storage_enable=True)
PAIRS = [(b"key", b"value")]
EARLY = 7
"""The producer whose only batch has offset 0."""


def fill(log, batches=30):
    for _ in range(batches):
        append(log)


def free_disk(storage, log, start):
    assert not log.advance_log_start_offset(start)
    storage.flush()
    for _ in "the checkpoint", "the deletion":
        storage.dirs.run_maintenance(NOW_MS)
    storage.work()
    storage.memory.sync_dir(log.path)  # or a power cut would bring the segments back
    assert log.local.segments[0].base_offset > 0


def knows_early(log):
    return (entry := log.producer(EARLY)) is not None and entry.batches[-1].last_offset == 0


def snapshot_path(log, offset):
    return f"{log.path}/{segment_name(offset)}.snapshot"


@pytest.fixture
def leader():
    storage = Storage()
    log = storage.open(TIERED)
    produce(log, PAIRS, EARLY)
    fill(log, 60)
    free_disk(storage, log, 40)
    return log


def begin_copy(leader, log):
    producers = finish(producers_at_start(leader))
    return finish(start_over(log, leader.log_start_offset, producers=producers))


def copy_tail(leader, storage):
    log = storage.open(TIERED)
    assert not begin_copy(leader, log)
    while log.log_end_offset < leader.log_end_offset:
        copy(leader, log)
    storage.flush()
    return log


@pytest.mark.parametrize("stop", [Storage.restart, Storage.kill, Storage.crash])
def test_retries_are_recognised_after_their_segment_has_left_the_disk(stop):
    storage = Storage()
    log = storage.open(TIERED)
    for _ in range(5):
        produce(log, PAIRS, EARLY)
    fill(log)
    free_disk(storage, log, 20)
    stop(storage)
    log = storage.open(TIERED)
    for replica in log, copy_tail(log, Storage()):
        for number in range(5):
            result = replica.append_as_leader(keyed(PAIRS, (EARLY, 0, number)), 0, NOW_MS)
            assert (result.error, result.duplicate, result.base_offset) == (ErrorCode.NONE, True, number)


def test_a_power_cut_after_the_last_segment_has_left_the_disk_loses_no_producer():
    storage = Storage()
    log = storage.open(TIERED)
    produce(log, PAIRS, EARLY)
    storage.flush()
    assert not log.advance_log_start_offset(1)
    for _ in "the checkpoint", "the deletion":
        storage.dirs.run_maintenance(NOW_MS)
    assert not log.size_bytes
    storage.memory.sync_dir(log.path)
    storage.crash()
    assert knows_early(storage.open(TIERED))


def test_the_stored_rows_of_a_producers_batches():
    stored = bytes.fromhex(
        "000146261d5000000002"
        "00000000000000070000000000000000000000000000000000000000018bcfe56800ffffffffffffffffffffffff"
        "00000000000000070000000000020000000000000002000000010000018bcfe56801ffffffff0000000000000001"
    )
    storage = Storage()
    log = storage.open(TIERED)
    produce(log, PAIRS, EARLY)
    produce(log, PAIRS * 2, EARLY, in_txn=True)
    saving.checkpoint(log, with_snapshot=True)
    assert storage.memory.read(snapshot_path(log, 3)) == stored
    [entry] = decode_snapshot(stored)
    assert entry.batches == [(0, 0, 0, NOW_MS), (2, 2, 1, NOW_MS + 1)]
    assert entry.txn_first_offset == 1


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_snapshot_that_a_crash_has_damaged_is_restored_before_its_batches_leave(is_lost):
    storage = Storage()
    log = storage.open(TIERED)
    produce(log, PAIRS, EARLY)
    fill(log, 20)
    produce(log, PAIRS, 8)  # so that the state as of the start must be replayed
    storage.flush()
    base = log.local.active.base_offset
    if is_lost:
        storage.memory.remove(snapshot_path(log, base))
    else:
        storage.memory.flip_bit(snapshot_path(log, base), 20)
    storage.kill()
    free_disk(storage, storage.open(TIERED), base)
    assert knows_early(copy_tail(storage.open(TIERED), Storage()))


def test_the_batches_before_a_restored_snapshot_are_not_applied_to_it_again():
    storage = Storage()
    log = storage.open(TIERED)
    produce(log, PAIRS, EARLY, in_txn=True)
    end_txn(log, EARLY, commit=False)
    first_open = produce(log, PAIRS, EARLY, in_txn=True)
    log.roll(log.local, NOW_MS)
    storage.flush()
    aborted = log.producers.aborted(0, 3)
    storage.memory.remove(snapshot_path(log, 3))
    storage.kill()
    log = storage.open(TIERED)
    assert log.producer(EARLY).txn_first_offset == first_open
    assert log.producers.aborted(0, 3) == aborted


def test_the_snapshot_for_a_copy_is_as_of_the_start_and_not_of_the_end(leader):
    produce(leader, PAIRS, EARLY)
    produce(leader, PAIRS, 8)
    log = Storage().open(TIERED)
    assert not begin_copy(leader, log)
    assert knows_early(log)
    assert log.producer(8) is None


@pytest.mark.parametrize("stop", [Storage.restart, Storage.kill, Storage.crash])
@pytest.mark.parametrize("end", [40, 41, 60])
def test_a_copy_keeps_the_producers_through_a_truncation_and_a_restart(leader, end, stop):
    produce(leader, PAIRS, EARLY)
    storage = Storage()
    log = copy_tail(leader, storage)
    assert not finish(truncate(log, end))
    assert knows_early(log)
    stop(storage)
    log = storage.open(TIERED)
    assert (log.log_start_offset, log.log_end_offset) == (40, end)
    assert knows_early(log)


def test_a_copy_that_loses_its_start_begins_at_zero(leader):
    log = copy_tail(leader, Storage())
    assert not finish(truncate(log, 39))
    assert (log.log_start_offset, log.log_end_offset) == (0, 0)

    storage = Storage()
    log = copy_tail(leader, storage)
    for name in storage.memory.listdir(log.path):
        if name.startswith(segment_name(40)):
            storage.memory.remove(f"{log.path}/{name}")
    storage.kill()
    log = storage.open(TIERED)
    assert finish(repair(log))
    assert (log.log_start_offset, log.log_end_offset) == (0, 0)


def test_the_only_snapshot_is_never_replaced(leader):
    storage = Storage()
    log = storage.open(TIERED)
    assert not begin_copy(leader, log)
    storage.memory.log = []
    saving.checkpoint(log, with_snapshot=True)
    assert not [call for call in storage.memory.log if ".snapshot" in call]


def old_copy(storage, batches):
    log = storage.open(TIERED)
    fill(log, batches)
    storage.flush()
    return log


def interrupted(prepare, action, seeds):
    """Yield the log after `action` was cut off at each of its disk calls, by a kill or by a power cut."""
    for call in count(1):
        for seed in seeds:
            storage = Storage()
            log = prepare(storage)
            storage.memory.fail_call(call, sticky=True)
            error = action(log)
            storage.memory.heal()
            if seed is None:
                storage.kill()
            else:
                storage.crash(Random(seed))
            yield storage.open(TIERED)
        if not error:
            return


SEEDS = [(None, 0), pytest.param(range(1, 20), marks=pytest.mark.ci)]


@pytest.mark.parametrize("seeds", SEEDS)
@pytest.mark.parametrize("batches", [0, 20])
def test_no_crash_leaves_a_copy_at_the_start_without_the_producers(leader, batches, seeds):
    ends = set()
    for log in interrupted(lambda one: old_copy(one, batches), lambda one: begin_copy(leader, one), seeds):
        ends.add(log.log_end_offset)
        if log.log_end_offset > batches:
            assert knows_early(log)
            assert log.latest_epoch == -1
        else:
            assert log.producer(EARLY) is None
    assert {batches, 40} <= ends


@pytest.mark.parametrize("seeds", SEEDS)
def test_no_crash_lets_a_log_that_is_emptied_forget_producers_unnoticed(leader, seeds):
    def prepare(storage):
        log = copy_tail(leader, storage)
        free_disk(storage, log, 42)
        return log

    for log in interrupted(prepare, lambda one: finish(start_over(one, 0)), seeds):
        assert log.log_end_offset == 0 or knows_early(log) or log.damaged_offset == log.log_start_offset


def test_a_start_that_is_given_up_leaves_no_snapshot_in_the_way(leader):
    producers = finish(producers_at_start(leader))
    for steps in count(1):
        storage = Storage()
        log = old_copy(storage, 5)
        work = start_over(log, 40, producers=producers)
        for _ in zip(range(steps), work):
            pass
        work.close()
        if log.log_end_offset == 40:
            assert steps > 1
            return
        append(log)
        assert not storage.memory.exists(snapshot_path(log, 40))


def test_a_full_disk_leaves_the_log_before_the_start(leader):
    storage = Storage()
    log = old_copy(storage, 5)
    storage.memory.capacity = storage.memory.used_bytes
    assert begin_copy(leader, log) is ErrorCode.KAFKA_STORAGE_ERROR
    assert (log.log_end_offset, log.is_offline) == (5, False)


def test_a_lost_index_of_aborts_is_rebuilt_with_a_transaction_from_before_the_start():
    source = Storage()
    leader = source.open(TIERED)
    produce(leader, PAIRS, EARLY, in_txn=True)
    fill(leader)
    marker = end_txn(leader, EARLY, commit=False)
    fill(leader)
    free_disk(source, leader, 25)
    storage = Storage()
    log = copy_tail(leader, storage)
    storage.restart()
    storage.memory.remove(f"{log.path}/{segment_name(25)}.txnindex")
    log = storage.open(TIERED)
    log.load()
    assert log.producers.aborted(25, 30) is None
    finish(log.producers.rebuild_index())
    assert log.producers.aborted(25, 30) == [(EARLY, 0, marker)]


def test_the_producers_of_a_copy_expire(leader):
    log = copy_tail(leader, Storage())
    log.is_retention_due = True
    finish(upkeep.maintain(log, NOW_MS + log.log_dir.producer_expiration_ms))
    assert log.producer(EARLY) is None


def test_freed_segments_leave_the_disk_without_the_delay_of_deleted_files():
    storage = Storage()
    log = storage.open(TIERED)
    fill(log)
    free_disk(storage, log, 25)
    storage.dirs.run_maintenance(NOW_MS)
    storage.work()
    assert [name for name in storage.disk.listdir(log.path) if name.endswith(".deleted")] == []
