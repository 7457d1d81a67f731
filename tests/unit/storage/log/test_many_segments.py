"""Work on a log of many segments has short steps, and copes with what happens between them."""

from itertools import islice

import pytest
from tests.support.in_process.storage_kit import NOW_MS, append

from odradek.common.slices import finish
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.log_config import LogConfig
from odradek.storage.partition.timestamps import search_timestamp

COUNT = 30
LATER_MS = NOW_MS + 600_000


@pytest.fixture
def log(storage):
    for number in range(COUNT):
        append(storage.open(), timestamp=NOW_MS + number, value=bytes(600))
    storage.flush()
    storage.kill()
    return storage.open()


def most_calls_in_a_step(disk, steps):
    most, before = 0, disk.calls
    for blocking in steps:
        most = max(most, disk.calls - before)
        do_now([blocking])
        before = disk.calls
    return max(most, disk.calls - before)


def test_no_step_touches_every_segment(storage, log):
    assert most_calls_in_a_step(storage.disk, log.load_steps(NOW_MS)) < COUNT
    storage.restart()
    log = storage.open(LogConfig(retention_ms=1, file_delete_delay_ms=0))
    assert most_calls_in_a_step(storage.disk, search_timestamp(log, LATER_MS)) < COUNT
    for _ in range(3):
        assert most_calls_in_a_step(storage.disk, storage.dirs.schedule.maintain(LATER_MS)) < COUNT
    assert log.log_start_offset == COUNT and len(storage.disk.listdir(log.path)) == 4


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_paused_load_is_completed_by_another_caller_or_ends_with_the_log(storage, log, is_deleted):
    steps = log.load_steps(NOW_MS)
    next(steps)
    if is_deleted:
        storage.dirs.delete("t", 0)
    assert log.log_end_offset == (0 if is_deleted else COUNT)
    assert most_calls_in_a_step(storage.disk, steps) == 0


def test_retention_and_searches_end_with_the_log(storage, log):
    log.update_config(LogConfig(retention_ms=1))
    search, steps = search_timestamp(log, NOW_MS + 20), storage.dirs.schedule.maintain(LATER_MS)
    next(search)
    list(islice(steps, 5))
    storage.dirs.delete("t", 0)
    do_now(steps)
    assert finish(search) is ErrorCode.KAFKA_STORAGE_ERROR and not storage.failures


def test_a_search_does_not_find_what_was_deleted_meanwhile(log):
    search = search_timestamp(log, NOW_MS + 5)
    next(search)
    log.advance_log_start_offset(9)
    assert finish(search).offset == 9
