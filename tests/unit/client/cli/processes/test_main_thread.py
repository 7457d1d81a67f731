import asyncio

import pytest

from odradek.client.cli.processes.main_thread import MainThread
from odradek.client.patterns.worker.handlers import HandlerRunner


def test_each_use_of_a_loop_does_its_work_once_whatever_came_before():
    done, runner = [], HandlerRunner()

    async def work(number):
        await asyncio.sleep(0)
        done.append(number + 0)

    def complete(number):
        asyncio.get_event_loop().run_until_complete(asyncio.gather(work(number)))

    handlers = [
        lambda number: asyncio.run(work(number)),
        lambda number: complete(number) or asyncio.get_event_loop().close(),
        complete,
        lambda number: asyncio.ensure_future(work(number)) and None,
        lambda number: asyncio.get_running_loop().create_task(work(number)),
        lambda number: asyncio.run_coroutine_threadsafe(work(number), loop).result(10),
        lambda number: asyncio.gather(work(number)),
    ]

    async def serve():
        for number, handler in enumerate(handlers):
            await runner.call(handler, number)
        await runner.call(handlers[-1], "no number")

    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as outer:
        asyncio.set_event_loop(first := asyncio.new_event_loop())
        thread = MainThread(loop := outer.get_loop())
        runner.submit = thread.submit
        with pytest.raises(TypeError, match="concatenate"):
            thread.run(serve())
    first.close()
    asyncio.get_event_loop().close()
    asyncio.set_event_loop(None)
    assert done == list(range(len(handlers)))
