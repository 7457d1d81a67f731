"""The turns of the console's requests."""

import asyncio
from itertools import count

import pytest

from odradek.node.api.console import turns


@pytest.fixture(autouse=True)
def every_step_is_long(monkeypatch):
    monkeypatch.setattr(turns, "perf_counter", count().__next__)


async def test_long_steps_run_in_order_and_never_in_the_same_turn():
    shared, events = turns.RequestTurns(), []

    async def work(name):
        for _ in range(3):
            await asyncio.sleep(0)
            events.append(name)

    working = asyncio.gather(*(shared.run(work(name)) for name in "abc"))
    while not working.done():
        events.append(" ")
        await asyncio.sleep(0)
    assert "".join(events).split() == list("abcabcabc")


async def test_a_deadline_reaches_work_that_waits_for_its_turn(monkeypatch):
    monkeypatch.setattr(turns, "REST_S", 3600)

    async def work():
        async with asyncio.timeout(0.01):
            await asyncio.sleep(0)

    with pytest.raises(TimeoutError):
        await turns.RequestTurns().run(work())
