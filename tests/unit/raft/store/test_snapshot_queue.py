"""Snapshots are written one after the other, and again when there is room."""

import logging

import pytest

from odradek.common.slices import finish
from odradek.raft.ports import ApplyError
from odradek.raft.store.snapshot_queue import ROOM_RETRY_S, SnapshotQueue
from odradek.storage.disk.port import DiskError, DiskFullError


class Bench:
    def __init__(self):
        self.now = 0.0
        self.called = []
        self.broken = []
        self.steps = []
        self.work = SnapshotQueue("raft", self._run_later, lambda: self.now, self.broken.append)

    def _run_later(self, seconds, steps):
        self.called.append((seconds, steps))

    def attempt(self):
        """The pause before this attempt."""
        ((seconds, steps),) = self.called
        self.called.clear()
        self.now += seconds
        finish(steps)
        return seconds

    def add(self, name, count, failures=None):
        """`count` steps, and each attempt ends with one of `failures` while there are any."""

        def steps():
            for number in range(count):
                self.steps.append(f"{name}{number}")
                self.now += 0.1
                yield
            if failures:
                raise failures.pop(0)

        self.work.add(steps)


def test_one_write_at_a_time():
    bench = Bench()
    bench.add("a", 2)
    bench.add("b", 1)
    for count in (2, 3):
        assert bench.attempt() == 0
        assert len(bench.steps) == count
    assert bench.steps == ["a0", "a1", "b0"] and not bench.called
    bench.add("c", 1)
    bench.attempt()
    assert bench.steps[-1] == "c0"


def test_work_that_finds_no_room_begins_again_after_the_rest(caplog):
    caplog.set_level(logging.INFO)
    bench = Bench()
    bench.add("a", 2, [DiskFullError("x", "no space left"), DiskFullError("x", "no space left")])
    bench.add("b", 0)
    pauses = []
    while bench.called:
        pauses.append(bench.attempt())
    assert bench.steps == ["a0", "a1"] * 3
    # Two steps of 0.1 s: the attempts take a tenth of the time at most.
    assert max(pauses) == pytest.approx(2) and sum(pause > ROOM_RETRY_S for pause in pauses) == 2
    assert [record.levelname for record in caplog.records] == ["ERROR", "WARNING"]


def test_a_broken_machine_ends_its_work_and_a_broken_disk_everything():
    bench = Bench()
    bench.add("a", 1, [ApplyError(3, 9)])
    bench.add("b", 1, [DiskError("x", "gone")])
    bench.attempt()
    assert [error.group_id for error in bench.broken] == [3] and bench.steps == ["a0"]
    with pytest.raises(DiskError):
        bench.attempt()


def test_nothing_is_done_after_the_end():
    bench = Bench()
    bench.add("a", 3)
    bench.add("b", 1)
    next(bench.called[0][1])
    bench.work.close()
    bench.attempt()
    assert bench.steps == ["a0"] and not bench.called
