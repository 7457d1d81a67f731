import gc
import sys
import weakref

import pytest

from odradek.node.runtime import garbage


class Loop:
    now_s = 0

    def time(self):
        return self.now_s

    def call_later(self, _, callback):
        self.callback = callback
        return self

    def cancel(self):
        pass

    def run(self, seconds=0):
        self.now_s += seconds
        for _ in range(5):
            self.callback()


class Cycle:
    def __init__(self):
        self.itself = self


@pytest.fixture
def loop():
    with garbage.GarbageCollector(loop := Loop()) as collector:
        collector.on_started()
        yield loop


def test_young_cycles_are_collected_and_survivors_leave_the_passes(loop):
    kept = [None] * (garbage.UNFROZEN_MAX + 1)
    for _ in ("new objects", "objects that replace frozen ones"):
        dead, table = weakref.ref(Cycle()), {(len(kept), 0): 0}
        for partition_image in range(len(kept)):
            kept[partition_image] = set()
        loop.run()
        assert dead() is None
        assert len(gc.get_objects()) < 1000
        assert gc.is_tracked(table), "its next key would put it among the young objects"


def test_beside_long_work_the_next_tick_makes_a_single_pass(loop, monkeypatch):
    kept = [set() for _ in range(garbage.UNFROZEN_MAX + 1)]
    loop.run()
    for partition_image in range(len(kept)):
        kept[partition_image] = set()  # Python's count stays low
    passes = []
    monkeypatch.setattr(garbage.slices, "is_busy", lambda _: True)
    monkeypatch.setattr(gc, "collect", passes.append)
    loop.callback()
    assert passes == [1]


def test_objects_that_python_counts_but_does_not_track_lead_to_one_pass(loop):
    # Those are empty dicts up to Python 3.13, and tuples of numbers from 3.15 on. Python 3.14 tracks both.
    are_dicts_tracked = gc.is_tracked({})
    kept = [(number,) if are_dicts_tracked else {} for number in range(2 * garbage.UNFROZEN_MAX)]
    assert not gc.is_tracked(kept[0]) or sys.version_info[:2] == (3, 14)
    assert gc.get_count()[0] > garbage.UNFROZEN_MAX
    loop.callback()
    assert gc.get_count()[0] < garbage.UNFROZEN_MAX, "or each tick would count the young objects"


@pytest.mark.ci
def test_a_frozen_cycle_is_collected_after_an_hour_if_the_heap_has_grown(loop, monkeypatch):
    dead = weakref.ref(Cycle())
    gc.freeze()
    loop.run(garbage.FULL_INTERVAL_S)
    monkeypatch.setattr(garbage, "FULL_GROWTH", 0.5)
    loop.run(garbage.FULL_INTERVAL_S - 1)
    assert dead() is not None
    loop.run(1)
    assert dead() is None
