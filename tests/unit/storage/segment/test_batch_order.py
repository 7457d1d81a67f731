"""One field of a batch has changed on disk: a reader gets the right batches or an error, and the log notes it."""

import os
from itertools import cycle

import pytest
from tests.support.in_process.storage_kit import NOW_MS, Storage, batch
from tests.support.in_process.truncating import repair

from odradek.common.slices import finish
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import iter_headers
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.log.region import Region, RegionGoneError
from odradek.storage.log_config import LogConfig
from odradek.storage.partition.fetch_reads import check_refused
from odradek.storage.partition.timestamps import search_timestamp

SIZE = len(batch(3))
CONFIG = LogConfig(segment_bytes=8 * SIZE, index_interval_bytes=2 * SIZE)
BATCHES, END, EPOCH = 15, 45, 5
CHANGES = {
    "base offset + 1": (0, 8, 1),
    "base offset - 1": (0, 8, -1),
    "base offset + 6": (0, 8, 6),
    "base offset - 6": (0, 8, -6),
    "base offset + 2**40": (0, 8, 2**40),
    "base offset - 2**63": (0, 8, -(2**63)),
    "length + 1": (8, 4, 1),
    "length - 1": (8, 4, -1),
    "length + a batch": (8, 4, SIZE),
    "magic": (16, 1, -1),
    "last offset delta + 3": (23, 4, 3),
    "last offset delta - 1": (23, 4, -1),
}
"""Position and size of the field, and what is added to it."""
QUICK = ["base offset + 1", "length - 1"]
#: For the tests that try the damage in several places.
SLOW_CHANGES = [*QUICK, *(pytest.param(one, marks=pytest.mark.ci) for one in CHANGES if one not in QUICK)]


def _damaged(number, change, how):
    """Two segments, and their bytes before the change."""
    storage = Storage()
    log = storage.open(CONFIG)
    for at in range(BATCHES):
        assert not log.append_as_leader(batch(3, timestamp=NOW_MS + 3 * at), EPOCH, NOW_MS).error
    storage.flush()
    whole = bytes(log.read(0, 1 << 20, END)) + log.read(24, 1 << 20, END)
    if how == "stop":
        storage.dirs.close()
    elif how == "kill":
        do_now(storage.dirs.schedule.save_recovery_points(storage.dirs.dirs[0]))
    file = storage.memory.open(f"data/t-0/{number // 8 * 24:020}.log")
    at, size, added = change
    at += number % 8 * SIZE
    file.pwrite(at, (int.from_bytes(file.pread(at, size)) + added).to_bytes(size, signed=True))
    if how != "run":
        storage.kill()
        log = storage.open(CONFIG)
    return log, whole


def _send(region):
    """Alternates between `send` and `take`, as an outbox does whose socket is full."""
    reader, writer = os.pipe()
    with open(reader, "rb") as received:
        with open(writer, "wb", buffering=0) as pipe:
            while region and region.send(writer, SIZE + 7) and region:
                pipe.write(region.take(20))
        return received.read()


def _consume(log, offset, max_bytes, copied_max, take=lambda region: region.take(50)):
    """The bytes up to the first error."""
    found, failures = b"", 0
    while offset < END:
        data = log.read(offset, max_bytes, log.log_end_offset, copied_max=copied_max)
        if data is ErrorCode.CORRUPT_MESSAGE:
            break
        if isinstance(region := data, Region):
            try:
                data = b"".join(iter(lambda: bytes(take(region)) if region else b"", b""))
            except RegionGoneError:
                failures += 1
                assert failures == 1
                continue
        found += data
        offset = list(iter_headers(data))[-1][1].last_offset + 1
    return found


@pytest.mark.parametrize("change", SLOW_CHANGES)
def test_a_reader_gets_the_batches_before_the_damage_and_then_an_error(change):
    restarts = cycle(["run", "stop", "kill"])  # three against four kinds of read, so each meets each
    for number in (0, 3, 4, 7, 8, 12, 14):  # at the ends of both segments, at an index entry and between
        for max_bytes, copied_max in ((1, None), (3 * SIZE, None), (1 << 20, 0), (2 * SIZE, 0)):
            log, whole = _damaged(number, CHANGES[change], next(restarts))
            assert _consume(log, 0, max_bytes, copied_max) == whole[: number * SIZE], (number, max_bytes)
            assert number // 8 * 24 <= log.damaged_offset <= 3 * number
        assert repair(log)
        for at in range(log.log_end_offset // 3, BATCHES):
            assert not log.append_as_follower(whole[at * SIZE : (at + 1) * SIZE], NOW_MS).error
        assert _consume(log, 0, 1 << 20, None) == whole


@pytest.mark.parametrize("large_bytes", [SIZE - 1, 1 << 20])
@pytest.mark.parametrize("change", SLOW_CHANGES)
def test_batches_that_are_sent_without_a_copy_are_checked_too(change, large_bytes, monkeypatch):
    monkeypatch.setattr("odradek.storage.segment.batch_order._LARGE_BYTES", large_bytes)
    for number in (0, 3, 7, 14):
        for max_bytes in (1 << 20, 3 * SIZE):
            log, whole = _damaged(number, CHANGES[change], "run")
            log.offsets.high_watermark = END
            assert _consume(log, 0, max_bytes, 0, _send) == whole[: number * SIZE], (number, max_bytes)


@pytest.mark.parametrize("change", SLOW_CHANGES)
def test_no_read_and_no_search_from_any_offset_gives_a_wrong_answer(change):
    for number in (0, 3, 4, 7, 8, 12, 14):
        log, whole = _damaged(number, CHANGES[change], "stop")
        for offset in range(END):
            found = finish(search_timestamp(log, NOW_MS + offset))
            assert found in ((NOW_MS + offset, offset, EPOCH), ErrorCode.CORRUPT_MESSAGE), (number, offset)
        for offset in range(END):
            assert whole[offset // 3 * SIZE :].startswith(_consume(log, offset, 1, None)), (number, offset)


@pytest.mark.parametrize("added", [2, -2])
@pytest.mark.parametrize("number", [1, 3, 4, 6, 12])
def test_a_leader_epoch_that_does_not_fit_between_its_neighbours_is_damage(number, added):
    log, whole = _damaged(number, (12, 4, added), "stop")
    assert _consume(log, 0, 1 << 20, 0) == whole[: number * SIZE]
    assert log.damaged_offset == 3 * number
    assert repair(log) and log.log_end_offset == 3 * number


def test_leader_epochs_that_begin_anew_are_no_damage():
    log = Storage().open(CONFIG)
    for epoch in (5, 5, 0, 0, 1):
        log.append_as_leader(batch(9), epoch, NOW_MS)
    assert len(_consume(log, 0, 1 << 20, 0)) == log.size_bytes and log.damaged_offset == -1


@pytest.mark.parametrize(
    ("number", "change", "lost"),
    [
        (0, (12, 4, 64), 0),
        (7, (12, 4, 64), 21),
        (0, (12, 4, -1), 0),
        (5, (70, 1, 0), -1),
    ],
    ids=["the first epoch", "the last epoch", "a lower epoch", "nothing"],
)
def test_what_only_a_follower_notices_is_found_when_it_refuses(number, change, lost):
    log, whole = _damaged(number, change, "stop")
    assert len(_consume(log, 0, 1 << 20, None)) == len(whole) and log.damaged_offset == -1
    check_refused(log, 0)
    assert log.damaged_offset == lost


def test_a_read_below_the_first_file_does_not_check_that_whole_file():
    storage, config = Storage(), LogConfig(segment_bytes=500 * SIZE)
    log = storage.open(config)
    for _ in range(1000):
        log.append_as_leader(batch(3), EPOCH, NOW_MS)
    storage.restart()
    storage.disk.remove(f"data/t-0/{0:020}.log")
    log = storage.open(config)
    assert log.read(0, 1, 3000) is ErrorCode.CORRUPT_MESSAGE and log.damaged_offset == 0
    storage.memory.log = []
    assert log.read(0, 1, 3000) is ErrorCode.CORRUPT_MESSAGE
    assert sum(call.startswith("pread") for call in storage.memory.log) <= 2
