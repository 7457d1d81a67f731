"""A truncation may be given up or cut off at each pause, and those of many logs share their syncs."""

import asyncio
from itertools import count, islice
from random import Random

import pytest
from tests.support.in_process.storage_kit import NOW_MS, Storage, append, produce, read_all

from odradek.common import slices
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.compaction.plan import plan_compaction
from odradek.storage.log_config import LogConfig
from odradek.storage.partition.truncation import start_over, truncate

TWO_BATCHES = LogConfig(segment_bytes=150)
LATER_MS = NOW_MS + 61_000


def filled(storage, batches, config=TWO_BATCHES, partition=0):
    log = storage.open(config, partition=partition)
    for _ in range(batches):
        produce(log, [(b"k", b"v")], 7)
    storage.flush()
    return log


@pytest.mark.ci
@pytest.mark.parametrize(
    "then", ["crash", *(pytest.param(one, marks=pytest.mark.ci) for one in ("lead", "maintenance"))]
)
@pytest.mark.parametrize(
    ("action", "offset"), [(truncate, 3), (truncate, 0), (start_over, 99), (start_over, 0)]
)
def test_the_log_is_whole_at_each_pause(action, offset, then):
    for pause in count(1):
        storage = Storage(journal_bytes=1 << 20)
        log = filled(storage, 14)
        if pause % 2:
            slices.finish(storage.dirs.schedule.save_recovery_points(log.log_dir))
        steps = action(log, offset)
        is_over = len(list(islice(steps, pause // 2))) < pause // 2
        if then == "maintenance":
            storage.dirs.run_maintenance(LATER_MS)
            assert not slices.finish(steps) and log.log_end_offset == offset
        if then != "crash":
            steps.close()
            assert (entry := log.producer(7)) is None or entry.last_offset == log.log_end_offset - 1
            append(log, 2)
            storage.flush()
        before = read_all(log)
        storage.crash(Random(pause))
        log = storage.open(TWO_BATCHES)
        assert log.load().damaged_offset == -1, pause
        if then != "crash":
            assert read_all(log)[-len(before) :] == before, pause
        elif action is truncate:
            assert read_all(log)[: len(before)] == before, pause
        offset_of_next = append(log).base_offset
        storage.flush()
        storage.crash()
        assert storage.open().log_start_offset <= offset_of_next, pause
        if is_over:
            break
    assert pause > 6


@pytest.mark.usefixtures("one_batch_a_step")
def test_the_producers_are_replayed_in_steps_while_the_log_is_unchanged():
    log = filled(Storage(), 200, LogConfig())
    ends = [(log.log_end_offset, log.producer(7).last_offset) for _ in truncate(log, 198)]
    assert ends.count((200, 199)) >= 197 and set(ends) == {(200, 199), (198, 197)}


async def run_all(storage, works):
    """The results, and the number of syncs in each round of the flusher."""
    ended, rounds = asyncio.gather(*map(slices.later, works)), []
    while not ended.done():
        await asyncio.sleep(0)
        if not slices.is_busy(asyncio.get_running_loop()):
            before = storage.disk.syncs
            storage.flush()
            rounds.append(storage.disk.syncs - before)
    return set(ended.result()), rounds


@pytest.mark.ci
async def test_many_logs_share_the_syncs_of_journal_and_checkpoint_in_short_rounds():
    storage = Storage(journal_bytes=1 << 20)
    logs = [filled(storage, 2, LogConfig(), partition) for partition in range(100)]
    storage.dirs.run_maintenance(LATER_MS)
    for step in storage.work, storage.flush, storage.work:
        step()
    for log in logs:
        append(log)
    storage.flush()
    results, rounds = await run_all(storage, [truncate(log, 1) for log in logs])
    assert results == {ErrorCode.NONE} and sum(rounds) < 2.5 * len(logs) and max(rounds) <= 17
    storage.crash()
    assert {storage.open(partition=partition).log_end_offset for partition in range(100)} == {1}


async def test_a_failed_sync_ends_all_that_wait():
    storage = Storage(journal_bytes=1 << 20)
    logs = [filled(storage, 2, partition=partition) for partition in range(20)]
    storage.disk.fail_call(1)
    results, _ = await run_all(storage, [truncate(log, 1) for log in logs])
    assert results == {ErrorCode.KAFKA_STORAGE_ERROR} and len(storage.failures) == 1


@pytest.mark.parametrize("is_given_up", [False, True])
def test_the_cleaner_neither_syncs_nor_rolls_in_a_pause(is_given_up):
    config = LogConfig(cleanup_policy=frozenset({"compact"}), max_compaction_lag_ms=1)
    for pause in count(1):
        storage = Storage(journal_bytes=1 << 20)
        log = filled(storage, 4, config)
        steps = truncate(log, 2)
        if len(list(islice(steps, pause))) < pause:
            break
        if is_given_up:
            steps.close()
        syncs = storage.disk.syncs
        for wait in plan_compaction(log, LATER_MS, may_purge=True):
            if wait is not None:
                break
        assert storage.disk.syncs == syncs, pause
        assert is_given_up or len(log.load().segments) == 1, pause
    assert pause > 3
