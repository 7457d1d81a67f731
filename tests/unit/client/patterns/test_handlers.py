import asyncio
import concurrent.futures
import contextvars
import threading
import time

import pytest

from odradek.client.patterns.handlers import HandlerRunner, from_any_handler


async def test_plain_functions_run_side_by_side_with_the_context_of_the_caller():
    runner, barrier, name = (
        HandlerRunner(40),
        threading.Barrier(40, timeout=10),
        contextvars.ContextVar("name"),
    )
    name.set("mine")

    def meet(_):
        barrier.wait()
        return name.get()

    assert await asyncio.gather(*(runner.call(meet, None) for _ in range(40))) == ["mine"] * 40


@pytest.mark.parametrize(
    "handler",
    [lambda one: asyncio.sleep(0, one), lambda one: asyncio.get_event_loop().run_in_executor(None, abs, one)],
)
async def test_a_plain_function_may_return_an_awaitable(handler):
    assert await HandlerRunner().call(handler, 3) == 3


async def cancels_its_task(_):
    asyncio.current_task().cancel()
    await asyncio.sleep(0)


async def raises_later(error):
    raise error


def raises(error):
    raise error


@pytest.mark.parametrize(
    ("handler", "error"),
    [
        (cancels_its_task, asyncio.CancelledError),
        (raises_later, asyncio.CancelledError),
        (raises, asyncio.CancelledError),
        (raises, concurrent.futures.CancelledError),
        (raises, StopIteration),
    ],
)
async def test_a_handler_that_ends_cancelled_has_failed(handler, error):
    with pytest.raises(RuntimeError, match=f"ended with {error.__name__}"):
        await HandlerRunner().call(handler, error)


async def test_a_caller_that_is_cancelled_stays_cancelled():
    caller = asyncio.create_task(HandlerRunner().call(asyncio.sleep, 60))
    await asyncio.sleep(0)
    caller.cancel()
    with pytest.raises(asyncio.CancelledError):
        await caller


async def test_a_timeout_ends_a_coroutine_and_only_reports_a_thread(caplog):
    with pytest.raises(TimeoutError):
        await HandlerRunner().call(asyncio.sleep, 60, timeout_ms=1)
    await HandlerRunner().call(time.sleep, 0.05, timeout_ms=1)
    assert "exceeds attempt_timeout_ms" in caplog.text


async def test_a_handler_in_a_thread_stops_its_service_on_the_loop():
    threads = []
    await HandlerRunner().call(from_any_handler(lambda _: threads.append(threading.current_thread())), None)
    await asyncio.sleep(0)  # the call does not suspend if the thread has ended already
    assert threads == [threading.current_thread()]


async def test_handlers_that_yield_run_to_their_end():
    async def later(one):
        yield one

    for handler in (later, lambda one: (yield one)):
        assert await HandlerRunner().call(handler, 3) == [3]
