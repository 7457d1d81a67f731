"""Snapshot files: complete or absent, checked, and only two of each group."""

from collections import deque
from random import Random

import pytest

from odradek.raft.core.quorum import Configuration
from odradek.raft.core.types import SnapshotMeta
from odradek.raft.store.snapshot_store import RaftSnapshotStore
from odradek.storage.disk.flusher import SteppedFlusher
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.disk.port import DiskFullError

THREE = Configuration(frozenset({1, 2, 3}), frozenset({1, 2}), frozenset({4}))


def meta(index, data):
    return SnapshotMeta(index, 1, len(data), THREE)


class Bench:
    def __init__(self, disk=None):
        self.disk = disk or MemoryDisk()
        if disk is None:
            self.disk.makedirs("s")
            self.disk.sync_dir("")
        self.posted = deque()
        self.failures = []
        self.done = []
        self.store = RaftSnapshotStore(
            self.disk, "s", SteppedFlusher("raft", self.posted.append, self.failures.append)
        )
        self.store.open()

    def save(self, index, data, group_id=0):
        for _ in self.begin(index, data, group_id):
            pass

    def begin(self, index, data, group_id=0):
        """In about ten steps."""
        size = max(1, len(data) // 10)
        pieces = (data[at : at + size] for at in range(0, len(data), size))
        yield from self.store.write(
            group_id, index, 1, THREE, pieces, lambda meta: self.done.append(meta.index)
        )

    def run(self):
        while self.posted:
            self.posted.popleft()()


def test_a_snapshot_is_announced_when_it_survives_a_power_cut():
    bench = Bench()
    bench.save(5, b"five")
    assert bench.done == []
    bench.run()
    assert bench.done == [5]
    bench.disk.crash()
    assert Bench(bench.disk).store.load(0) == (meta(5, b"five"), b"five")
    assert Bench(bench.disk).store.load(1) is None


def test_a_snapshot_that_was_not_finished_leaves_nothing():
    for is_full in (True, False):
        bench = Bench()
        writing = bench.begin(5, b"0123456789")
        next(writing)
        if is_full:
            bench.disk.fail_call(1, full=True)
            with pytest.raises(DiskFullError):
                list(writing)
            assert bench.disk.listdir("s") == []
        else:
            writing.close()
        bench.run()
        assert bench.done == [] and Bench(bench.disk).store.load(0) is None
        assert bench.disk.listdir("s") == []


def test_a_name_that_the_last_process_did_not_sync_is_durable_before_it_is_relied_on():
    bench = Bench()
    bench.save(5, b"five")
    bench.disk.fail_call(3)  # after the renaming
    bench.run()
    assert bench.done == [] and len(bench.failures) == 1 and "sync_dir" in str(bench.failures[0])
    bench.disk.heal()
    assert Bench(bench.disk).store.load(0) == (meta(5, b"five"), b"five")
    bench.disk.crash()
    assert Bench(bench.disk).store.load(0) == (meta(5, b"five"), b"five")


def test_a_log_that_began_anew_replaces_later_snapshots():
    bench = Bench()
    for index in (5, 9, 7):
        bench.save(index, b"%d" % index)
        bench.run()
    assert bench.store.load(0) == (meta(7, b"7"), b"7")
    assert Bench(bench.disk).store.load(0) == (meta(7, b"7"), b"7") and len(bench.disk.listdir("s")) == 2


def test_two_are_kept_per_group():
    bench = Bench()
    for index in (5, 9, 12):
        bench.save(index, b"%d" % index)
        bench.run()
    bench.save(3, b"other", group_id=7)
    bench.run()
    assert len(bench.disk.listdir("s")) == 3
    assert bench.store.read(0, 9, 1, 0, 1) == b"9"
    assert bench.store.read(0, 5, 1, 0, 10) is None


def test_damage_to_the_newest_leaves_the_one_before():
    bench = Bench()
    for index in (5, 9):
        bench.save(index, b"%d" % index * 10)
        bench.run()
    name = next(name for name in bench.disk.listdir("s") if "9-1" in name)
    size = len(bench.disk.read(f"s/{name}"))
    for position in range(size):
        bench.disk.flip_bit(f"s/{name}", position)
        content = bench.disk.read(f"s/{name}")
        again = Bench(bench.disk)
        loaded = again.store.load(0)
        assert loaded is not None and loaded[0].index == 5, position
        assert again.store.read(0, 9, 1, 0, 1) is None
        bench.disk.open(f"s/{name}", create=True).append([content])
        bench.disk.flip_bit(f"s/{name}", position)
    loaded = Bench(bench.disk).store.load(0)
    assert loaded is not None and loaded[0].index == 9


def test_a_power_cut_at_any_moment_leaves_the_old_or_the_new():
    for seed in range(60):
        bench = Bench()
        bench.save(5, b"five" * 300)
        bench.run()
        random = Random(seed)
        bench.save(9, b"nine" * 300)
        for _ in range(random.randint(0, len(bench.posted) + 1)):
            if bench.posted:
                bench.posted.popleft()()
        announced = 9 in bench.done
        bench.disk.crash(random)
        again = Bench(bench.disk)
        loaded = again.store.load(0)
        assert loaded is not None and loaded[1] in (b"five" * 300, b"nine" * 300)
        assert not announced or loaded[0].index == 9
        assert not any(name.endswith(".tmp") for name in bench.disk.listdir("s"))
