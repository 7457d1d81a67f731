"""A clean stop with many changed logs."""

import pytest
from tests.support.in_process.storage_kit import NOW_MS, Storage, append, batch, read_all

from odradek.storage.disk.memory_disk import MemoryFile
from odradek.storage.log_config import LogConfig
from odradek.storage.manager import clean_stop


def test_only_the_logs_with_most_new_bytes_get_files_and_none_loses_anything(storage, monkeypatch):
    monkeypatch.setattr(clean_stop, "MANY_LOGS", 2)
    monkeypatch.setattr(clean_stop, "_CLEAN_LOGS_MAX", 1)
    for index in range(4):
        storage.open(partition=index).append_as_leader(batch(producer=(7, 0, 0)), 5, NOW_MS, bulk="request")
    storage.open(partition=1).advance_log_start_offset(1)
    append(storage.open(LogConfig(), "large"), value=bytes(200_000))
    append(storage.open(LogConfig(), "largest"), value=bytes(300_000))
    append(storage.open(LogConfig(flush_messages=9), "relaxed"))
    for _ in range(2):
        storage.dirs.close()
        storage.crash()
        assert (
            storage.dirs.dirs[0].last_stop.clean_names == {"largest-0"} and not storage.dirs.have_lost_writes
        )
    assert len(storage.disk.listdir("data/t-3")) == 2
    assert read_all(storage.open(topic="relaxed")) == read_all(storage.open(topic="large")) == [(0, 0)]
    assert storage.open(partition=1).append_as_leader(batch(producer=(7, 0, 0)), 5, NOW_MS).duplicate
    log = storage.open(partition=3)
    assert log.latest_epoch == 5 and log.append_as_leader(batch(producer=(7, 0, 0)), 5, NOW_MS).duplicate
    storage.disk.open(f"data/t-2/{0:020}.log").truncate(10)
    shortened = storage.open(partition=2)
    assert (shortened.log_end_offset, shortened.damaged_offset) == (1, 0)
    storage.crash()
    assert storage.dirs.may_lack_records("relaxed", 0), "the mark counts for one start"


def test_the_first_use_reads_only_the_headers_of_large_batches(storage, monkeypatch):
    monkeypatch.setattr(clean_stop, "MANY_LOGS", 0)
    for _ in range(2):
        append(storage.open(LogConfig()), value=bytes(60_000))
    storage.restart()
    storage.dirs.dirs[0].unchecked_bytes = 0
    sizes, pread = [], MemoryFile.pread
    monkeypatch.setattr(
        MemoryFile, "pread", lambda file, at, size: sizes.append(size) or pread(file, at, size)
    )
    assert storage.open().log_end_offset == 2 and max(sizes) <= 4096


@pytest.mark.parametrize("many_logs", [0, 64], ids=["synced", "clean"])
def test_a_stop_at_any_step_of_a_load_leaves_the_log_complete(monkeypatch, many_logs):
    monkeypatch.setattr(clean_stop, "MANY_LOGS", many_logs)
    count, was_loaded = 0, False
    while not was_loaded:
        storage, count = Storage(), count + 1
        append(storage.open())
        storage.restart()
        log = storage.open()
        steps = log.load_steps()
        for _ in range(count):
            next(steps, None)
        was_loaded = log.is_loaded
        storage.dirs.close()
        storage.crash()
        assert not storage.dirs.may_lack_records("t", 0), count
        assert read_all(storage.open()) == [(0, 0)]
    assert 5 < count < 100


def test_a_clean_log_without_segments_is_not_clean_after_an_append(storage, monkeypatch):
    append(storage.open())
    storage.restart()
    storage.disk.remove(f"data/t-0/{0:020}.log")
    append(storage.open())
    monkeypatch.setattr(clean_stop, "MANY_LOGS", 0)
    storage.restart()
    assert not storage.dirs.dirs[0].last_stop.clean_names
