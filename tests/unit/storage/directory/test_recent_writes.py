"""Reads at a log's end come from memory, and give what the file would."""

from random import Random

import pytest
from tests.support.in_process.storage_kit import NOW_MS, Storage, append, batch
from tests.support.in_process.truncating import truncate

from odradek.proto.kafka.record_batch import gap_batch
from odradek.storage.partition.fetch_reads import read_for_consumer
from odradek.storage.segment.segment import Segment


def followed(log):
    append(log)
    log.read(0, 1000, 1)
    return log


def test_a_reader_that_keeps_up_reads_no_file(log, monkeypatch):
    followed(log)
    monkeypatch.delattr(Segment, "read")
    append(log, 2)
    append(log)
    assert log.read(1, 1000, 3) == batch(2, base_offset=1)
    assert log.read(1, 1000, 9) == batch(2, base_offset=1) + batch(base_offset=3)


def test_the_copies_of_all_logs_share_one_limit():
    storage = Storage(recent_bytes=2000)
    for partition in range(30):
        append(followed(storage.open(partition=partition)))
        assert 0 < len(storage.dirs.dirs[0].recent_writes._writes) < 8


def test_no_copy_outlives_its_active_segment(log):
    followed(log)
    for let_go in (lambda: log.roll(log.local, NOW_MS), log.release):
        append(log)
        assert log.log_dir.recent_writes._writes
        let_go()
        assert not log.log_dir.recent_writes._writes


@pytest.mark.parametrize("seed", range(3))
def test_reads_equal_those_of_the_file(seed):
    random, logs = Random(seed), [followed(Storage().open()), followed(Storage().open())]
    for step in range(300):
        end, action, count = logs[0].log_end_offset, random.randrange(8), random.randint(1, 2)
        read = end - random.randrange(4), random.choice([1, 200, 999]), end + random.randrange(3), step % 2
        for log in logs:
            if action == 0:
                truncate(log, max(1, end - count))
            elif action == 1:
                log.append_as_follower(gap_batch(end, end + count, 0), NOW_MS)
            else:
                append(log, count, value=b"%d" % step)
        logs[1].log_dir.recent_writes._writes.clear()
        assert read_for_consumer(logs[0], *read) == read_for_consumer(logs[1], *read)
