"""Bulk writes in group commit."""

from tests.support.in_process.storage_kit import NOW_MS, append, batch
from tests.support.in_process.truncating import truncate


def write(storage, topic, count):
    logs = [storage.open(topic=topic, partition=index) for index in range(count)]
    for log in logs:
        log.append_as_leader(batch(), 0, NOW_MS, bulk=topic)
    return logs


def test_smaller_writes_overtake_a_bulk_write(storage):
    large, medium = write(storage, "large", 40), write(storage, "medium", 3)
    append(large[-1])
    storage.flush()
    assert large[-1].flushed_offset == 2
    storage.flush()
    assert all(log.flushed_offset for log in medium) and not large[20].flushed_offset
    storage.dirs.delete("large", 30)
    del large[30]
    for _ in range(4):
        storage.flush()
    assert all(log.flushed_offset for log in large)
    storage.crash()
    assert all(storage.open(topic="large", partition=log.partition).log_end_offset for log in large)


def test_records_that_a_truncation_keeps_are_durable_only_with_their_file(storage, monkeypatch):
    for partition in 0, 1, 1:
        log = storage.open(partition=partition)
        log.append_as_leader(batch(), 0, NOW_MS, bulk="fetcher")
    submitted = []
    monkeypatch.setattr(log.log_dir.flusher, "submit", lambda *entry: submitted.append(entry))
    truncate(log, 1)
    assert [target for _, end, _, target in submitted if end] == [log.load().active.file]
