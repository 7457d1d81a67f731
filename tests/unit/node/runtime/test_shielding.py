"""A shielded task outlasts its caller, and its failure is not reported as unhandled."""

import asyncio
import gc

import pytest

from odradek.node.runtime.shielding import shielded


async def test_the_caller_gets_the_result_or_the_exception():
    assert await shielded(asyncio.create_task(asyncio.sleep(0, 7))) == 7
    with pytest.raises(TimeoutError):
        await shielded(asyncio.create_task(asyncio.wait_for(asyncio.Event().wait(), 0)))


async def test_a_task_that_fails_after_its_caller_was_cancelled_reports_nothing():
    reports, may_fail, has_ended = [], asyncio.Event(), asyncio.Event()
    asyncio.get_running_loop().set_exception_handler(lambda _, context: reports.append(context))

    async def work():
        await may_fail.wait()
        has_ended.set()
        raise ValueError("expected")

    caller = asyncio.create_task(shielded(asyncio.create_task(work())))
    await asyncio.sleep(0)
    caller.cancel()
    await asyncio.wait([caller])
    del caller  # its traceback refers to the task
    may_fail.set()
    await has_ended.wait()
    await asyncio.sleep(0)
    gc.collect(1)
    assert reports == []
