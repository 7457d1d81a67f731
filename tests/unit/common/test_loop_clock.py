"""An event loop's timers go on while `time.monotonic` is frozen, whenever they were set."""

import asyncio
import time
from contextlib import closing

import pytest
from tests.support.in_process.virtual_loop import VirtualLoop

from odradek.common.loop_clock import keep_running


@pytest.fixture
def loop():
    with closing(asyncio.new_event_loop()) as loop:
        yield loop


@pytest.fixture
def freeze(monkeypatch):
    return lambda: monkeypatch.setattr(time, "monotonic", lambda: 1_700_000_000.0)


@pytest.mark.parametrize("order", ["keep timers freeze", "timers freeze keep", "freeze timers keep"])
def test_a_short_timer_fires_and_a_long_one_does_not(loop, freeze, order):
    fired = []

    def set_timers():
        loop.call_later(0.001, loop.stop)
        loop.call_later(1000, fired.append, "long")

    steps = {"keep": lambda: keep_running(loop), "timers": set_timers, "freeze": freeze}
    for step in order.split():
        steps[step]()
    loop.run_forever()
    assert fired == []


def test_the_time_goes_on_from_a_freeze_after_the_thaw(loop, freeze, monkeypatch):
    freeze()
    keep_running(loop)
    frozen_s = loop.time()
    monkeypatch.undo()
    keep_running(loop)
    assert 0 <= loop.time() - frozen_s < 1000


def test_a_loop_with_a_clock_of_its_own_keeps_it():
    with closing(VirtualLoop()) as loop:
        keep_running(loop)
        assert loop.time() == loop.time()
