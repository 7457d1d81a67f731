"""Damaged index files of intact segments: retention, searches and truncation do what they do with the right ones."""

from dataclasses import replace

import pytest
from tests.support.in_process.storage_kit import NOW_MS, SMALL, Storage, append

from odradek.common.slices import finish
from odradek.storage.compaction.plan import plan_compaction
from odradek.storage.log.damage import examine
from odradek.storage.partition import upkeep
from odradek.storage.partition.timestamps import search_timestamp
from odradek.storage.segment.segment import segment_name

OLD_MS = NOW_MS - 10_000
CONFIG = replace(SMALL, retention_ms=5000, segment_bytes=2000)
FIRST = f"data/t-0/{segment_name(0)}"
COUNT = 20
"""So many batches fit into one segment, with an index entry for every third."""


def _zero_time(data, at):
    at %= len(data)
    return data[:at] + bytes(8) + data[at + 8 :]


def _change_number(data, at, size, by):
    at %= len(data)
    number = int.from_bytes(data[at : at + size]) + by
    return data[:at] + number.to_bytes(size) + data[at + size :]


TIME_DAMAGES = {
    "only zeros": lambda data: bytes(len(data)),
    "zeros appended": lambda data: data + bytes(120),
    "one entry of zeros": lambda data: bytes(12),
    "a last entry without a time": lambda data: _zero_time(data, -12),
    "an earlier last time": lambda data: _change_number(data, -12, 8, -9000),
    "a later last time": lambda data: _change_number(data, -12, 8, 2**35),
    "the last entry lost": lambda data: data[:-12],
    "all but the first entry lost": lambda data: data[:12],
    "half an entry lost": lambda data: data[:-6],
}
YOUNG_BATCHES = {"the last": [COUNT - 1], "one in the middle": [7], "the second half": range(10, COUNT)}


def _damage(storage, suffix, change):
    file = storage.disk.open(FIRST + suffix)
    data = change(storage.disk.read(FIRST + suffix))
    file.truncate(0)
    file.append((data,))


def _written(storage, young, *, is_closed=True):
    log = storage.open(CONFIG)
    for number in range(COUNT):
        append(log, timestamp=(NOW_MS if number in young else OLD_MS) + number)
    if is_closed:
        log.roll(log.local, NOW_MS)
    storage.flush()
    storage.restart()


def _start_after_retention(log, now_ms):
    log.load(now_ms)
    log.offsets.high_watermark = log.log_end_offset
    log.is_retention_due = True
    finish(upkeep.maintain(log, now_ms))
    return log.log_start_offset


@pytest.mark.parametrize("is_closed", [True, False])
@pytest.mark.parametrize("young", YOUNG_BATCHES)
def test_retention_goes_by_the_batches(young, is_closed):
    for name, change in TIME_DAMAGES.items():
        storage = Storage()
        _written(storage, YOUNG_BATCHES[young], is_closed=is_closed)
        _damage(storage, ".timeindex", change)
        log = storage.open(CONFIG)
        assert _start_after_retention(log, NOW_MS) == 0, name
        assert _start_after_retention(log, NOW_MS + 6000) == COUNT, name


def test_recovery_after_a_crash_does_not_build_on_a_wrong_entry():
    storage = Storage()
    _written(storage, range(COUNT), is_closed=False)
    append(storage.open(CONFIG), timestamp=OLD_MS)
    storage.flush()
    storage.kill()
    _damage(storage, ".timeindex", lambda data: _change_number(data[:-12], -12, 8, 2**35))
    assert storage.open(CONFIG).load(NOW_MS).active.max_timestamp == NOW_MS + COUNT - 1


def test_a_queue_keeps_young_records_too():
    config = replace(CONFIG, queue_enable=True)
    storage = Storage()
    _written(storage, [7])  # before the topic had a queue, so that only the timestamps tell the age
    _damage(storage, ".timeindex", TIME_DAMAGES["the last entry lost"])
    log = storage.open(config)
    log.load(NOW_MS)
    storage.disk.now_ms = NOW_MS
    assert finish(upkeep.retained_from(log, NOW_MS)) == 0


def test_compaction_waits_for_its_lag():
    config = replace(CONFIG, cleanup_policy=frozenset({"compact"}), min_compaction_lag_ms=5000)
    storage = Storage()
    _written(storage, [7])
    _damage(storage, ".timeindex", TIME_DAMAGES["the last entry lost"])
    log = storage.open(config)
    log.load(NOW_MS)
    log.offsets.high_watermark = COUNT
    assert not finish(plan_compaction(log, NOW_MS, may_purge=False)).is_due
    assert finish(plan_compaction(log, NOW_MS + 6000, may_purge=False)).is_due


def test_damaged_batches_are_as_old_as_their_file():
    storage = Storage()
    storage.disk.now_ms = NOW_MS
    _written(storage, [7])
    _damage(storage, ".timeindex", TIME_DAMAGES["all but the first entry lost"])
    _damage(storage, ".log", lambda data: data[:400] + bytes(100) + data[500:])
    log = storage.open(CONFIG)
    assert _start_after_retention(log, NOW_MS) == 0
    assert _start_after_retention(log, NOW_MS + 6000) == COUNT


@pytest.mark.parametrize(
    "change",
    [*TIME_DAMAGES.values(), lambda data: _change_number(data, 20, 4, 3)],
    ids=[*TIME_DAMAGES, "a later offset in the middle"],
)
def test_a_search_by_time_finds_the_first_record(change):
    storage = Storage()
    _written(storage, range(COUNT))
    _damage(storage, ".timeindex", change)
    log = storage.open(CONFIG)
    for offset in range(COUNT):
        assert finish(search_timestamp(log, NOW_MS + offset)).offset == offset


@pytest.mark.parametrize("by", [-2, 2])
def test_a_truncation_ends_where_it_should(by):
    for end in range(3, 12):
        storage = Storage()
        _written(storage, range(COUNT), is_closed=False)
        _damage(storage, ".index", lambda data: _change_number(data, 8, 4, by))
        segment = storage.open(CONFIG).load(NOW_MS).active
        segment.truncate(end)
        assert (segment.next_offset, segment.max_timestamp) == (end, NOW_MS + end - 1)
        assert segment.size == end * next(segment.scan(0))[1].size


def test_a_rebuild_that_stops_at_damage_does_not_make_a_segment_older():
    storage = Storage()
    storage.disk.now_ms = NOW_MS
    log = storage.open(CONFIG)
    for number in range(COUNT):
        append(log, timestamp=(NOW_MS if number >= 15 else OLD_MS) + number)
    log.roll(log.local, NOW_MS)
    storage.disk.open(FIRST + ".log").pwrite(200, bytes(600))
    examine(log.local.segments[0], 10)  # as after a failed read
    assert _start_after_retention(log, NOW_MS) == 0
    assert _start_after_retention(log, NOW_MS + 6000) == COUNT


@pytest.mark.parametrize("is_closed", [True, False])
def test_a_newer_last_batch_does_not_hide_lost_entries(is_closed):
    storage = Storage()
    log = storage.open(CONFIG)
    for number in range(COUNT):
        append(log, timestamp={7: NOW_MS, COUNT - 1: OLD_MS + 1}.get(number, OLD_MS))
    if is_closed:
        log.roll(log.local, NOW_MS)
    storage.flush()
    storage.restart()
    _damage(storage, ".timeindex", TIME_DAMAGES["all but the first entry lost"])
    assert _start_after_retention(storage.open(CONFIG), NOW_MS) == 0


def test_a_search_by_time_finds_a_record_whose_entry_is_lost():
    storage = Storage()
    log = storage.open(CONFIG)
    for number in range(COUNT):
        append(log, timestamp=NOW_MS if number == 7 else OLD_MS)
    log.roll(log.local, NOW_MS)
    storage.flush()
    storage.restart()
    _damage(storage, ".timeindex", TIME_DAMAGES["the last entry lost"])
    assert finish(search_timestamp(storage.open(CONFIG), NOW_MS)).offset == 7
