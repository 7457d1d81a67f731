"""Group commit: order, coalescing, failure; with the real thread, which is made to wait by events, never by time."""

import threading
from functools import partial
from queue import Queue
from unittest.mock import Mock

import pytest
from tests.unit.storage.disk.flush_targets import WAIT_S, Log, Target

from odradek.common.durations import SUM
from odradek.storage.disk.flusher import PARALLEL_FROM, PathSync, SteppedFlusher, ThreadFlusher
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.disk.port import DiskSyncError, MissingFileError


class Loop:
    """The loop thread: what was posted, run one at a time by the test."""

    def __init__(self):
        self.posted = Queue()
        self.failures = []
        self.flusher = ThreadFlusher("data", self.posted.put, self.failures.append)

    def run_one(self):
        self.posted.get(timeout=WAIT_S)()

    def run_rest(self):
        count = 0
        while not self.posted.empty():
            self.posted.get_nowait()()
            count += 1
        return count


def during_a_sync():
    loop = Loop()
    held, log = Target(held=True), Log()
    loop.flusher.submit(log, 1, 0, held)
    assert held.entered.wait(WAIT_S)
    return loop, log, held


def test_what_comes_in_during_a_sync_is_one_round():
    loop = Loop()
    first, second = Target(held=True), Target()
    log, other = Log(), Log()
    loop.flusher.submit(log, 1, 0, first)
    assert first.entered.wait(WAIT_S)
    for end in range(2, 50):
        loop.flusher.submit(log, end, 0, first)
        loop.flusher.submit(other, end, 0, second)
    first.released.set()
    loop.run_one()
    assert log.flushed == [(1, 0)], "only what was submitted before the sync began"
    loop.run_one()
    assert log.flushed == [(1, 0), (49, 0)]
    assert other.flushed == [(49, 0)]
    assert (first.syncs, second.syncs) == (2, 1)
    loop.flusher.close()
    assert loop.run_rest() == 0, "one wake-up per round"
    assert sum(loop.flusher.durations[:SUM]) == loop.flusher.rounds == 2
    assert loop.flusher.durations[SUM] > 0
    assert threading.get_ident() not in first.threads


def test_a_failed_sync_is_reported_once_and_ends_everything():
    loop = Loop()
    error = DiskSyncError("data/x", "broken")
    held, broken, later = Target(held=True), Target(error=error), Target()
    log, other = Log(), Log()
    loop.flusher.submit(log, 1, 0, held)
    assert held.entered.wait(WAIT_S)
    loop.flusher.submit(log, 2, 0, broken)
    loop.flusher.submit(other, 7, 0, Target())
    held.released.set()
    loop.run_one()
    loop.run_one()
    assert loop.failures == [error]
    loop.flusher.submit(log, 3, 0, later)
    loop.flusher.close()
    assert loop.run_rest() == 0
    assert log.flushed == [(1, 0)]
    assert other.flushed == [], "nothing of the round of a failed sync is reported"
    assert (broken.syncs, later.syncs) == (1, 0)
    assert loop.flusher.failed


def test_a_bug_in_the_thread_is_a_failed_sync():
    """Producers would wait for ever for a thread that has ended."""
    loop = Loop()
    log = Log()
    loop.flusher.submit(log, 1, 0, Target(error=ValueError("a bug")))
    loop.run_one()
    loop.flusher.close()
    assert [type(error) for error in loop.failures] == [DiskSyncError] and log.flushed == []


def test_a_round_of_many_files_is_shared_between_threads():
    loop, log, held = during_a_sync()
    # All of them wait for the last one to be entered, which one thread could not do.
    targets = [Target(held=True) for _ in range(PARALLEL_FROM)]
    for target in targets:
        loop.flusher.submit(log, 2, 0, target)
    held.released.set()
    entered = sum(target.entered.wait(WAIT_S) for target in targets[:2])
    assert entered == 2, "two syncs run at the same time"
    for target in targets:
        target.released.set()
    loop.run_one()
    loop.run_one()
    loop.flusher.close()
    assert log.flushed == [(1, 0), (2, 0)]
    assert [target.syncs for target in targets] == [1] * PARALLEL_FROM


@pytest.mark.parametrize("broken_at", range(PARALLEL_FROM + 2))
def test_a_failure_in_any_thread_counts(broken_at):
    loop, log, held = during_a_sync()
    for number in range(PARALLEL_FROM + 2):
        error = DiskSyncError("data/x", "broken") if number == broken_at else None
        loop.flusher.submit(log, 2, 0, Target(error=error))
    held.released.set()
    loop.flusher.close()
    loop.run_rest()
    assert len(loop.failures) == 1
    assert log.flushed == [(1, 0)]


@pytest.mark.parametrize("is_broken", [False, True])
def test_without_further_threads_one_syncs_all(monkeypatch, is_broken):
    loop, log, held = during_a_sync()
    targets = [Target() for _ in range(PARALLEL_FROM)]
    targets[-1].error = DiskSyncError("data/x", "broken") if is_broken else None
    for target in targets:
        loop.flusher.submit(log, 2, 0, target)

    def discard_future(thread):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", discard_future)
    held.released.set()
    loop.flusher.close()
    loop.run_rest()
    assert log.flushed == ([(1, 0)] if is_broken else [(1, 0), (2, 0)])
    assert len(loop.failures) == is_broken and all(target.syncs for target in targets)


def test_submitting_is_the_same_without_a_thread():
    scheduled = []
    failures = []
    flusher = SteppedFlusher("data", scheduled.append, failures.append)
    log, target = Log(), Target()
    for end in (1, 2, 3):
        flusher.submit(log, end, 4, target)
    assert len(scheduled) == 1 and not log.flushed
    scheduled.pop()()
    assert log.flushed == [(3, 4)]
    assert target.syncs == 1
    error = DiskSyncError("data/x", "broken")
    flusher.submit(log, 5, 4, Target(error=error))
    flusher.step()
    flusher.submit(log, 6, 4, target)
    flusher.close()
    assert failures == [error] and flusher.failed
    assert target.syncs == 1 and log.flushed == [(3, 4)]


def test_callbacks_share_a_sync_and_keep_their_order():
    flusher, target, done = SteppedFlusher("raft-wal", None, None), Target(), []
    for number, each in enumerate([target, Target(), target]):
        flusher.sync_then(each, partial(done.append, number))
    flusher.step()
    assert done == [0, 1, 2] and target.syncs == 1


def test_a_name_that_is_gone_needs_no_sync():
    disk = MemoryDisk()
    PathSync(disk, "data", is_directory=True).sync()
    PathSync(disk, "data/file").sync()
    with pytest.raises(MissingFileError):
        PathSync(disk, "data", is_directory=True, must_exist=True).sync()
    disk.makedirs("data")
    disk.open("data/file", create=True).append([b"x"])
    PathSync(disk, "data/file").sync()
    PathSync(disk, "data", is_directory=True).sync()
    PathSync(disk, ".", is_directory=True).sync()
    disk.crash()
    assert disk.read("data/file") == b"x"


def test_a_listener_that_raises_does_not_keep_the_others_waiting():
    class Broken(Log):
        def on_flushed(self, end_offset, generation):
            raise ValueError(f"listener {end_offset}")

    flusher = SteppedFlusher("data", None, lambda error: None)
    log = Log()
    flusher.submit(Broken(), 1, 0, Target())
    flusher.submit(Broken(), 2, 0, Target())
    flusher.submit(log, 3, 0, Target())
    with pytest.raises(ValueError, match="listener 1"):
        flusher.step()
    assert log.flushed == [(3, 0)] and not flusher.failed


def test_a_long_round_shows_progress():
    flusher, seen = ThreadFlusher("d", print, print), set()
    flusher._sync([Mock(sync=lambda: seen.add(flusher.progress)) for _ in range(20)])
    flusher.close()
    assert len(seen) > 1
