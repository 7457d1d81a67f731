"""Several logs on one journal, with power cuts in the middle of rounds, checkpoints, truncations and deletions.

After each crash a log has what was flushed and not cut since. It is a prefix of what the log held at some moment since
its last complete round, and never a mixture of records from before and after a truncation or a deletion.
"""

from contextlib import suppress
from random import Random

import pytest
from tests.support.in_process.storage_kit import NOW_MS, Storage, batch
from tests.support.in_process.truncating import repair, truncate

from odradek.proto.kafka.record_batch import iter_records
from odradek.storage.disk.port import MissingFileError
from odradek.storage.log_config import LogConfig

CONFIG = LogConfig(segment_bytes=1500, index_interval_bytes=100)


class Partition:
    def __init__(self, storage, index):
        self.storage, self.index, self.topic_id = storage, index, bytes(16)
        self.values, self.earlier, self.acknowledged = [], [], 0
        self.open()

    def open(self):
        self.log = self.storage.dirs.open("t", self.index, self.topic_id, CONFIG)
        self.log.flush_listener = lambda log=self.log: setattr(self, "acknowledged", log.flushed_offset)

    def append(self, rng):
        value = rng.randbytes(rng.choice([8, 8, 8, 400]))  # few sizes, so that old and new batches line up
        assert not self.log.append_as_leader(batch(value=value), 0, NOW_MS, bulk=rng.choice([None, 1])).error
        self.values = [*self.values, value]

    def cut(self, end):
        self.earlier.append(self.values)
        self.values, self.acknowledged = self.values[:end], min(self.acknowledged, end)

    def truncate(self, rng):
        end = rng.randint(0, len(self.values))
        assert not truncate(self.log, end)
        self.cut(end)

    def delete(self, rng):
        self.storage.dirs.delete("t", self.index)
        self.cut(0)
        self.topic_id = rng.choice([self.topic_id, rng.randbytes(16)])
        self.open()

    def check(self):
        self.open()
        log, found = self.log, []
        end = log.log_end_offset if log.load().damaged_offset < 0 else log.damaged_offset
        while len(found) < end:
            found += [record.value for record in iter_records(log.read(len(found), 9999, end))]
        assert len(found) >= self.acknowledged
        assert any(found == values[: len(found)] for values in [self.values, *self.earlier])
        repair(log)  # a deleted log may come back in part
        self.values, self.earlier, self.acknowledged = found, [], len(found)
        assert log.log_end_offset == len(found)


def sync_a_part_of_the_round(storage, rng):
    flusher = storage.dirs.dirs[0].flusher
    flusher.before_round()
    for target in flusher._round.targets:
        with suppress(MissingFileError):
            if rng.random() < 0.5:
                target.sync()


ROLLS_AT_THE_SAME_OFFSET = [214, 416]


@pytest.mark.parametrize(
    "seeds",
    [[*range(6), *ROLLS_AT_THE_SAME_OFFSET], pytest.param(range(6, 1000), marks=pytest.mark.long)],
    ids=["few", "many"],
)
def test_logs_keep_their_own_records(seeds):
    for seed in seeds:
        rng = Random(seed)
        storage = Storage(journal_bytes=rng.choice([600, 3000, 1 << 20]))
        partitions = [Partition(storage, index) for index in range(3)]
        for _ in range(150):
            partition, choice = rng.choice(partitions), rng.random()
            if choice < 0.55:
                partition.append(rng)
            elif choice < 0.75:
                storage.flush()
            elif choice < 0.82:
                storage.work(rng.randint(1, 9))
            elif choice < 0.85:
                storage.dirs.dirs[0].journal.checkpoint()
            elif choice < 0.91:
                partition.truncate(rng)
            elif choice < 0.95:
                partition.delete(rng)
            else:
                sync_a_part_of_the_round(storage, rng)
                storage.crash(rng) if rng.random() < 0.8 else storage.kill()
                assert not storage.failures, seed
                for partition in partitions:
                    partition.check()
                storage.flush()
