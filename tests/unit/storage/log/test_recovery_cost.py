"""What recovery after a kill costs in calls and in bytes read, and that its shortcuts lose nothing."""

import sys
from collections import Counter
from contextlib import contextmanager
from random import Random

import pytest
from tests.support.in_process.storage_kit import NOW_MS, Storage, append, end_txn, produce, read_all

from odradek.storage.disk.memory_disk import MemoryFile
from odradek.storage.limits import DEFAULT_LIMITS
from odradek.storage.log import damage
from odradek.storage.log_config import LogConfig
from odradek.storage.manager import log_schedule
from odradek.storage.partition import saving
from odradek.storage.producers import producer_batches

BATCHES = 2400
PAIRS = [(None, b"v" * 100)]
MINUTE_LATER = NOW_MS + DEFAULT_LIMITS.checkpoint_interval_ms


@contextmanager
def counting():
    """Count the calls of Python functions, and the bytes that are read from segments."""
    counts = Counter()

    def on_event(frame, event, value):
        if event == "call":
            counts["calls"] += 1
        elif event == "return" and frame.f_code is MemoryFile.pread.__code__:
            counts["bytes"] += len(value)

    previous = sys.getprofile()
    sys.setprofile(on_event)
    try:
        yield counts
    finally:
        sys.setprofile(previous)


def state_of(log):
    state, active = log.producers.state, log.local.active
    batches = {one.producer_id: state.entry(one.producer_id).batches for one in state.active_producers()}
    aborts = log.producers.aborted(0, log.log_end_offset)
    return list(state.active_producers()), batches, aborts, active.next_offset, active.max_timestamp


@pytest.mark.ci
@pytest.mark.parametrize("is_idle", [False, True], ids=["at once", "after a checkpoint"])
@pytest.mark.parametrize("kind", ["plain", "idempotent", "transactional"])
def test_recovery_reads_each_batch_once_and_calls_no_function_for_it(storage, kind, is_idle):
    log = storage.open(LogConfig())
    for number in range(BATCHES):
        produce(log, PAIRS, -1 if kind == "plain" else number % 3, in_txn=kind == "transactional")
    storage.flush()
    if is_idle:
        storage.dirs.run_maintenance(MINUTE_LATER)
    before = state_of(log)
    storage.kill()
    log = storage.open(LogConfig())
    with counting() as counts:
        log.load()
    assert state_of(log) == before
    assert log.size_bytes <= counts["bytes"] < 1.3 * log.size_bytes
    assert counts["calls"] < 0.75 * BATCHES
    assert log.read(BATCHES, 1000, BATCHES) == b""
    assert len(read_all(log, 100_000)) == BATCHES


@pytest.mark.parametrize("seed", range(6))
def test_the_producer_state_after_a_kill_is_that_of_all_batches(storage, monkeypatch, seed):
    """Transactions of any length overlap, epochs change, and the collection of batches overflows."""
    random = Random(seed)
    monkeypatch.setattr(producer_batches, "_BATCHES_MAX", random.choice([40, 8192]))
    log = storage.open(LogConfig())
    open_ids = set()
    for number in range(500):
        producer_id = random.randrange(-1, 5)
        if producer_id in open_ids and random.random() < 0.12:
            end_txn(log, producer_id, commit=random.random() < 0.5, version=random.choice([1, 2]))
            open_ids.remove(producer_id)
        else:
            in_txn = producer_id in open_ids or (producer_id > 1 and random.random() < 0.7)
            produce(log, PAIRS, producer_id, in_txn=in_txn, timestamp=NOW_MS + random.randrange(1000))
            if in_txn:
                open_ids.add(producer_id)
        if number == 200 and seed % 2:
            storage.flush()
            storage.dirs.run_maintenance(MINUTE_LATER)
    before = state_of(log)
    storage.kill()
    log = storage.open(LogConfig())
    log.load()
    assert state_of(log) == before


def test_the_last_five_batches_of_each_producer_are_restored_however_large_they_are(storage):
    config = LogConfig(segment_bytes=1 << 30)
    log = storage.open(config)
    for number in range(60):
        produce(log, [(None, bytes(300_000))], number % 6)
    storage.flush()
    storage.dirs.run_maintenance(MINUTE_LATER)
    assert log.producers.offset == 60
    before = state_of(log)
    storage.kill()
    log = storage.open(config)
    log.load()
    assert state_of(log) == before


@pytest.mark.ci
@pytest.mark.parametrize(
    "byte", [7, 11, 16, 18, 23, 100], ids=["offset", "length", "magic", "crc", "delta", "value"]
)
@pytest.mark.parametrize("number", [0, 5, 6, 19])
def test_rot_is_found_on_either_side_of_a_read(storage, monkeypatch, number, byte):
    monkeypatch.setattr(damage, "_SKIPPED_BYTES", 1000)
    log = storage.open(LogConfig())
    for _ in range(20):
        append(log, value=b"v" * 100)
    storage.flush()
    storage.dirs.run_maintenance(MINUTE_LATER)
    storage.memory.flip_bit(log.local.active.log_path, number * log.size_bytes // 20 + byte)
    storage.kill()
    assert storage.open(LogConfig()).load().damaged_offset == number


def test_a_checkpoint_writes_a_limited_number_of_early_snapshots(monkeypatch):
    monkeypatch.setattr(log_schedule, "EARLY_SNAPSHOTS_MAX", 2)
    storage = Storage()
    logs = [storage.open(LogConfig(), partition=number) for number in range(4)]
    append(logs[0])
    for log in logs[1:]:
        append(log, value=bytes(saving.QUICK_BYTES))
    storage.flush()
    storage.dirs.run_maintenance(MINUTE_LATER)
    assert [log.producers.offset for log in logs] == [-1, 1, 1, -1]


def test_a_log_whose_last_batch_is_too_large_for_the_tail_is_read_and_appended_to(storage):
    log = storage.open(LogConfig())
    append(log)
    append(log, value=bytes(100_000))
    storage.kill()
    log = storage.open(LogConfig())
    active = log.load().active
    assert active.locate(2) == active.size
    assert log.read(2, 1000, 2) == b""
    append(log)
    assert read_all(log) == [(0, 0), (1, 1), (2, 2)]
