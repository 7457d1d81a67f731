"""Retention holds at every check, whatever earlier checks have found."""

import gc
from dataclasses import replace

import pytest
from tests.support.in_process.storage_kit import NOW_MS, SMALL, append, batch, produce

from odradek.storage.partition.partition_log import PartitionLog

INTERVAL_MS = 300_000


def check(storage, number):
    """Run the check of that number, and the seconds after it."""
    for second in range(3):
        storage.flush()
        storage.dirs.run_maintenance(NOW_MS + number * INTERVAL_MS + second * 1000)


@pytest.mark.parametrize("numbers", [(1, 2, 3), (1000, 2, 3)], ids=["steady clock", "clock set back"])
def test_a_log_that_outgrows_its_limit_is_cut_at_each_check(storage, numbers):
    log = storage.open(replace(SMALL, retention_bytes=2000))
    append(log)
    for number in numbers:
        check(storage, number)
        assert 0 < log.size_bytes < 3000
        for _ in range(100):
            append(log)


def test_a_log_that_was_emptied_expires_again(storage):
    log = storage.open(replace(SMALL, retention_ms=1000))
    for count in 1, 2, 3:
        produce(log, [(b"k", b"v")], 7, timestamp=NOW_MS + (2 * count - 2) * INTERVAL_MS)
        check(storage, 2 * count - 1)
        assert log.log_start_offset == count
        check(storage, 2 * count)


@pytest.mark.parametrize("cause", ["old timestamps", "log start", "removal was pending"])
def test_the_files_of_a_log_that_is_not_used_after_a_restart_go(storage, cause):
    storage.memory.now_ms = NOW_MS
    log = storage.open()
    append(log, timestamp=1000 if cause == "old timestamps" else NOW_MS)
    if cause != "old timestamps":
        log.advance_log_start_offset(1)
    if cause == "removal was pending":
        check(storage, 0)
    storage.restart()
    log = storage.open()
    for number in 1, 2:
        check(storage, number)
    assert [name for name in storage.disk.listdir(log.path) if ".log" in name] == [f"{1:020}.log"]


def test_a_segment_without_timestamps_rolls_by_age_after_a_restart(storage):
    config = replace(SMALL, segment_ms=1000)
    append(storage.open(config), timestamp=-1)
    storage.restart()
    log = storage.open(config)
    for after_ms in 0, 2000:
        log.append_as_leader(batch(timestamp=-1), 0, NOW_MS + after_ms)
    assert len(log.load().segments) == 2


@pytest.mark.parametrize("is_queue", [False, True])
def test_a_deleted_log_is_freed_without_the_garbage_collector(storage, is_queue):
    topic = f"freed-{is_queue}"
    config = replace(SMALL, flush_messages=9, flush_ms=10**9, queue_enable=is_queue)
    gc.disable()
    try:
        produce(storage.open(config, topic), [(b"k", b"v")], 7)
        check(storage, 1)
        storage.dirs.delete(topic, 0, NOW_MS)
        assert not [one for one in gc.get_objects() if type(one) is PartitionLog and one.topic == topic]
    finally:
        gc.enable()
