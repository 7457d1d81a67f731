"""The sync workers of the simulation must keep what real threads keep: order, one job at a time, nothing twice."""

from __future__ import annotations

from random import Random

from tests.sim.disk import SimDisk
from tests.sim.loop import HostLoop, Scheduler

from odradek.storage.disk.port import DiskError


class Log:
    """A log that notes what became durable."""

    def __init__(self) -> None:
        self.flushed: list[int] = []

    def on_flushed(self, end_offset: int, generation: int) -> None:
        self.flushed.append(end_offset)


class Bench:
    """A process with a disk."""

    def __init__(self) -> None:
        self.world = Scheduler(Random(1))
        self.loop = HostLoop(self.world, "a")
        self.disk = SimDisk(Random(2))
        self.disk.makedirs("d")
        self.disk.sync_dir("")
        self.file = self.disk.open("d/f", create=True)
        self.disk.sync_dir("d")
        self.failures: list[DiskError] = []
        self.loop.call_soon(self._start)
        self.run(0)

    def _start(self):
        self.flusher = self.disk.flusher("d", self.loop.call_soon, self.failures.append)

    def run(self, microseconds: int) -> None:
        self.world.run(self.world.now_us + microseconds)


def test_a_flush_takes_time_and_covers_what_was_written_before() -> None:
    bench, log = Bench(), Log()
    bench.file.append([b"one"])
    bench.flusher.submit(log, 1, 0, bench.file)
    bench.run(99)
    assert not log.flushed and bench.disk.durable("d/f") == b""
    bench.file.append([b"two"])
    bench.flusher.submit(log, 2, 0, bench.file)
    bench.world.run_while(lambda: not log.flushed, bench.world.now_us + 5_000)
    assert log.flushed == [1] and bench.disk.durable("d/f") == b"one"
    bench.run(5_000)
    assert log.flushed == [1, 2] and bench.disk.durable("d/f") == b"onetwo"


def test_close_makes_everything_durable_at_once() -> None:
    bench, log = Bench(), Log()
    for number in (1, 2, 3):
        bench.file.append([b"x"])
        bench.flusher.submit(log, number, 0, bench.file)
        bench.run(120)
    bench.flusher.close()
    bench.run(0)
    assert log.flushed[-1] == 3 and bench.disk.durable("d/f") == b"xxx"


def test_after_a_failed_sync_nothing_is_reported_any_more() -> None:
    bench = Bench()
    done: list[int] = []

    bench.file.append([b"one"])
    bench.flusher.sync_then(bench.file, lambda: done.append(1))
    bench.run(5_000)
    assert done == [1]
    bench.disk.health.syncs_fail = True
    bench.flusher.sync_then(bench.file, lambda: done.append(2))
    bench.run(5_000)
    bench.disk.health.syncs_fail = False
    bench.flusher.sync_then(bench.file, lambda: done.append(3))
    bench.run(5_000)
    assert done == [1] and len(bench.failures) == 1
