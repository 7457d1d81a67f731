"""The turns that `slices.Limiter` gives."""

import asyncio
from itertools import count

import pytest

from odradek.common import slices


@pytest.fixture(autouse=True)
def every_step_is_long(monkeypatch):
    monkeypatch.setattr(slices, "perf_counter", count().__next__)


async def test_long_steps_run_in_order_and_never_in_the_same_turn():
    shared, events = slices.Limiter(1), []

    async def work(name):
        for _ in range(3):
            await asyncio.sleep(0)
            events.append(name)

    working = asyncio.gather(*(shared.pace(work(name)) for name in "abc"))
    while not working.done():
        events.append(" ")
        await asyncio.sleep(0)
    assert "".join(events).split() == list("abcabcabc")


async def test_a_deadline_reaches_work_that_waits_for_its_turn(monkeypatch):
    monkeypatch.setattr(slices, "_REST_S", 3600)

    async def work():
        async with asyncio.timeout(0.01):
            await asyncio.sleep(0)

    with pytest.raises(TimeoutError):
        await slices.Limiter(1).pace(work())


async def test_a_crowd_passes_in_order_and_a_cancelled_caller_holds_nobody_up():
    limiter = slices.Limiter(2)
    tasks = [asyncio.create_task(limiter.turn()) for _ in range(7)]
    await asyncio.sleep(0)
    tasks.pop(2).cancel()
    for passed in (2, 2, 3, 5, 6):
        assert [task for task in tasks if task.done()] == tasks[:passed]
        await asyncio.sleep(0)
    assert not limiter.is_full()
