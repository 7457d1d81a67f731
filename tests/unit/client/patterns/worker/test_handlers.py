import asyncio
import concurrent.futures
import contextvars
import gc
import threading
import time
from contextlib import closing, suppress

import pytest
from tests.support.waiting import until

from odradek.client.patterns.worker import handlers
from odradek.client.patterns.worker.handlers import HandlerRunner, error_text, from_any_handler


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
        (raises, KeyboardInterrupt),
        (raises, GeneratorExit),
        (raises_later, BaseException),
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


async def test_a_timeout_ends_a_coroutine_and_reports_a_thread_that_is_a_little_late(caplog):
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


async def test_a_thread_that_hangs_times_out_and_frees_its_place(monkeypatch):
    monkeypatch.setattr(handlers, "GRACE_S", 0)
    runner, gate = HandlerRunner(1), threading.Event()
    with pytest.raises(TimeoutError, match="attempt_timeout_ms=1") as raised:
        await runner.call(gate.wait, 10, timeout_ms=1)
    assert await runner.call(abs, -1) == 1 and raised.value.call in handlers.abandoned
    gate.set()
    await until(lambda: raised.value.call not in handlers.abandoned)


@pytest.mark.parametrize(
    ("kinds", "places"),
    [
        ("loop any any", "TL T T"),
        ("neither neither neither any", "TL TL TL T"),
        ("any loop loop loop any", "T TL TL TL T"),
        ("loop loop loop loop thread any", "TL TL TL L LT T"),
        ("loop loop loop any any any", "TL TL TL L L L"),
        ("loop loop loop guarded guarded", "TL TL TL L T"),
        ("fails fails fails any", "TL TL TL T"),
        ("quotes", "T"),
    ],
)
async def test_only_a_function_that_always_needs_the_loop_begins_there(kinds, places):
    runner, seen = HandlerRunner(), []

    def handle(kind):
        seen[-1] += "L" if threading.current_thread() is threading.main_thread() else "T"
        if kind in ("loop", "neither"):
            asyncio.get_event_loop()
        if kind in ("thread", "neither"):
            with closing(asyncio.sleep(0)) as work:
                asyncio.run(work)
        if kind == "quotes":
            raise RuntimeError("the server says: no running event loop")
        if kind == "guarded" and seen[-1] == "L":  # as Django's ORM
            raise RuntimeError(f"not on {asyncio.get_running_loop()}")
        return asyncio.get_running_loop().create_task(raises_later(RuntimeError)) if kind == "fails" else None

    for kind in kinds.split():
        seen.append("")
        with pytest.raises(RuntimeError, match="no current") if kind == "neither" else suppress(RuntimeError):
            await runner.call(handle, kind)
    assert seen == places.split()


@pytest.mark.ci
@pytest.mark.parametrize("start", [asyncio.gather, asyncio.create_task, asyncio.ensure_future])
@pytest.mark.filterwarnings("ignore:coroutine 'sleep' was never awaited")
async def test_the_first_part_of_a_function_for_the_loop_is_repeated_only_at_first(start):
    runner, seen = HandlerRunner(), []

    def handle(number):
        seen.append(number)
        return start(asyncio.sleep(0))

    for number in range(6):
        await runner.call(handle, number)
    gc.collect()
    assert seen == [0, 0, 1, 1, 2, 2, 3, 4, 5]


async def test_a_loop_that_one_call_has_closed_does_not_reach_the_next():
    def handle(_):
        try:
            loop = asyncio.get_event_loop()
        except RuntimeError:
            asyncio.set_event_loop(loop := asyncio.new_event_loop())
        with closing(loop):
            return loop.run_until_complete(asyncio.sleep(0, threading.current_thread()))

    runner = HandlerRunner()
    (thread,) = {await runner.call(handle, None) for _ in range(3)}
    del runner
    await until(lambda: not thread.is_alive())


async def test_a_thread_that_a_handler_starts_is_no_daemon():
    assert not await HandlerRunner().call(lambda _: threading.Thread().daemon, None)


def test_an_error_that_cannot_be_printed_has_a_text():
    assert error_text(type("Odd", (Exception,), {"__str__": lambda _: None})()).startswith("Odd: ")


async def test_a_caller_that_was_cancelled_before_the_call_gets_the_result():
    async def clean_up():
        asyncio.current_task().cancel()
        with suppress(asyncio.CancelledError):
            await asyncio.Future()
        return await HandlerRunner().call(lambda one: asyncio.sleep(0, one), 3)

    assert await asyncio.gather(clean_up(), return_exceptions=True) == [3]
