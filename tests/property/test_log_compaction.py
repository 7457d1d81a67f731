"""Compaction against a list of records: invariants C1 to C3 and C5.

The model test runs a leader and a follower through transactions, truncations, crashes and paused compactions. The
sweeps make each disk call of a compaction fail in turn, and interrupt it at each step.
"""

from dataclasses import replace
from itertools import count, islice
from random import Random

import pytest
from tests.support.in_process.compacting import (
    COMPACT,
    RETENTION_MS,
    begin,
    commit,
    compact,
    copy,
    headers,
    read_committed,
    seal,
    table,
)
from tests.support.in_process.storage_kit import NOW_MS, Storage, end_txn, produce
from tests.support.in_process.truncating import truncate

from odradek.proto.kafka.record_batch import Record
from odradek.storage.disk.maintenance_steps import do_now


class Node:
    def __init__(self):
        self.storage = Storage(journal_bytes=5000)
        self.log = self.storage.open(COMPACT)
        self.log.load()
        self.work = iter(())

    def start_again(self, rng):
        """Everything is flushed before: what a crash may take is compaction's."""
        high_watermark = self.log.offsets.high_watermark
        self.storage.flush()
        rng.choice([self.storage.restart, self.storage.kill, lambda: self.storage.crash(rng)])()
        self.log, self.work = self.storage.open(COMPACT), iter(())
        self.log.load()
        commit(self.log, high_watermark)
        assert self.log.damaged_offset < 0

    def compact_some(self, rng, now_ms, may_purge):
        steps = list(map(self._do, islice(self.work, rng.choice([1, 5, 20, 1000]))))
        if not steps:
            work = begin(self.log, now_ms, rng.choice([500, 1 << 20]), may_purge)
            self.work = work.run() if work else iter(())

    @staticmethod
    def _do(step):
        do_now(iter([step]))


class World:
    """`batches`: (producer id, leader epoch, base offset, records or whether a marker commits) of the leader."""

    def __init__(self, seed):
        self.rng = Random(seed)
        self.leader, self.follower = Node(), Node()
        self.batches, self.now_ms, self.epoch = [], NOW_MS, 0
        commit(self.leader.log)
        commit(self.follower.log)

    def step(self):
        rng, log = self.rng, self.leader.log
        action = rng.choices(
            ["write", "commit", "compact", "copy", "time", "cut", "restart", "wipe", "checkpoint"],
            [30, 10, 25, 12, 4, 2, 4, 0.3, 1],
        )[0]
        node = rng.choice([self.leader, self.follower])
        if action == "write":
            self.write()
        elif action == "commit":
            self.leader.storage.flush()
            node.storage.work()
            commit(log)
        elif action == "compact":
            node.storage.flush()
            node.compact_some(rng, self.now_ms, self.follower.log.log_end_offset >= log.high_watermark)
        elif action == "copy":
            for _ in range(rng.choice([1, 50])):
                if self.follower.log.log_end_offset < log.log_end_offset:
                    copy(log, self.follower.log)
            commit(self.follower.log, min(log.high_watermark, self.follower.log.log_end_offset))
        elif action == "time":
            self.now_ms += RETENTION_MS // 2
            node.storage.dirs.run_maintenance(self.now_ms)
        elif action == "cut":
            self.cut(rng.randint(log.high_watermark, log.log_end_offset))
        elif action == "restart":
            node.start_again(rng)
        elif action == "wipe":
            self.leader.start_again(rng)
            self.follower = Node()
            commit(self.follower.log)
        else:
            do_now(node.storage.dirs.schedule.save_recovery_points(node.storage.dirs.dirs[0]))

    def write(self):
        rng, log = self.rng, self.leader.log
        producer, when = rng.choice([-1, 1, 2, 3, 4]), {"leader_epoch": self.epoch, "timestamp": self.now_ms}
        entry = log.producer(producer)
        if entry and entry.txn_first_offset >= 0 and rng.random() < 0.6:
            content = rng.random() < 0.5
            base = end_txn(log, producer, commit=content, version=1 + producer % 2, **when)
        else:
            pairs = [
                (b"%d" % rng.randrange(12), rng.choice([None, b"%d" % log.log_end_offset]))
                for _ in range(rng.randint(1, 3))
            ]
            base = produce(log, pairs, producer, in_txn=producer > 1, codec=rng.choice([0, 0, 1]), **when)
            content = [Record(base + i, self.now_ms + i, *pair) for i, pair in enumerate(pairs)]
        self.batches.append((producer, self.epoch, base, content))

    def cut(self, offset):
        for node in (self.leader, self.follower):
            assert not truncate(node.log, offset)
        self.batches = [batch for batch in self.batches if batch[2] < self.leader.log.log_end_offset]
        self.epoch += 1

    def check(self, log):
        committed, pending, last = [], {}, {}
        for producer, epoch, base, content in self.batches:
            if base >= log.log_end_offset:
                break
            assert log.epoch_at(base) == epoch
            if isinstance(content, bool):
                records = pending.pop(producer)
                committed += records if content else []
            elif producer > 1:
                pending.setdefault(producer, []).extend(content)
            else:
                committed += content
                last[producer] = content[-1].offset
        copied_whole_from = 0 if log is self.leader.log else self.leader.log.load().cleaned.first_dirty
        if last.get(1, -1) >= copied_whole_from:
            assert log.producer(1).last_offset == last[1]
        opened = {one.producer_id for one in log.active_producers() if one.current_txn_start_offset >= 0}
        wanted = sorted(record for record in committed if record.offset < log.offsets.last_stable)
        found = read_committed(log)
        assert set(found) <= set(wanted) and found == sorted(set(found))
        if log is self.leader.log:
            assert opened == set(pending) and table(found) == table(wanted)
        elif log.offsets.last_stable == self.leader.log.offsets.last_stable:
            assert opened <= set(pending) and table(found) == table(wanted)


def run_world(seed):
    world = World(seed)
    for number in range(500):
        world.step()
        if number % 10 == 0:
            world.check(world.leader.log)
            world.check(world.follower.log)
    assert not world.leader.storage.failures + world.follower.storage.failures
    return sum(not header.record_count for header in headers(world.leader.log))


def test_a_reader_gets_the_latest_committed_value_of_every_key():
    assert sum(map(run_world, range(2))) > 8


@pytest.mark.long
@pytest.mark.parametrize("first", range(100, 200, 50))
def test_the_same_with_many_seeds(first):
    assert sum(map(run_world, range(first, first + 50)))


def _prepared():
    """A log with clean and dirty segments, expired tombstones and aborted transactions, and what it says."""
    storage = Storage(journal_bytes=1 << 20)
    log = storage.open(COMPACT)
    for number in range(12):
        produce(log, [(b"%d" % number, b"v" * 40), (b"%d" % (number - 3), None)], 1)
        produce(log, [(b"a", b"%d" % number)], 2, in_txn=True)
        end_txn(log, 2, commit=number % 3 == 0, version=2)
        if number == 5:
            seal(storage, log)
            compact(log)
    seal(storage, log)
    return storage, log, table(read_committed(log))


def _check_after_start(storage, wanted, end=48):
    log = storage.open(COMPACT)
    commit(log)
    assert (log.log_end_offset, log.damaged_offset, log.offsets.last_stable) == (end, -1, end)
    assert table(read_committed(log)) == wanted
    if (1, b"-3") not in [(one.offset, one.key) for one in read_committed(log)] and not log.log_start_offset:
        assert log.purge_point.offset > 1 or end != 48, "the purge point is durable before the purge"
    for now_ms in (NOW_MS + RETENTION_MS, NOW_MS + 3 * RETENTION_MS):
        compact(log, now_ms)
    assert read_committed(log) == sorted(wanted.values())
    assert not [name for name in storage.disk.listdir("data/t-0") if name.endswith((".cleaned", ".swap"))]


@pytest.mark.ci
@pytest.mark.parametrize("fault", ["power", "kill", "full"])
def test_each_disk_call_of_a_compaction_may_fail(fault):
    for n in count(1):
        storage, log, wanted = _prepared()
        work, last = begin(log, NOW_MS + RETENTION_MS), storage.memory.calls + n
        storage.memory.fail_call(n, sticky=True, full=fault == "full")
        do_now(work.run())
        if storage.memory.calls < last:
            break
        storage.memory.heal()
        if fault == "power":
            storage.crash(Random(n))
        elif fault == "kill":
            storage.kill()
        else:
            assert not storage.failures
        _check_after_start(storage, wanted)
    assert n > 100


@pytest.mark.ci
@pytest.mark.parametrize("event", ["cut", "delete records", "stop", "delete topic"])
def test_each_pause_of_a_compaction_may_bring_another_change(event):
    for n in count(1):
        storage, log, wanted = _prepared()
        steps = begin(log, NOW_MS + RETENTION_MS).run()
        if len([do_now(iter([step])) for step in islice(steps, n)]) < n:
            break
        if event == "stop":
            storage.restart()
            _check_after_start(storage, wanted)
            continue
        if event == "cut":
            truncate(log, 1)
            truncate(log, 0)
        elif event == "delete records":
            log.update_config(replace(COMPACT, cleanup_policy=frozenset({"compact", "delete"})))
            log.advance_log_start_offset(48)
            storage.dirs.run_maintenance(NOW_MS)
        else:
            storage.dirs.delete("t", 0)
            log = storage.open(COMPACT)
        offsets = [produce(log, [(b"%d" % number, b"new" * 30)]) for number in range(9)]
        do_now(steps)
        storage.dirs.run_maintenance(NOW_MS + 10)
        seal(storage, log)
        assert log.load().segments[0].base_offset == offsets[0]
        wanted = table(read_committed(log))
        storage.crash(Random(n))
        _check_after_start(storage, wanted, offsets[-1] + 1)
    assert n > 30
