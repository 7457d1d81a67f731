import asyncio
import contextvars
import threading
from contextlib import asynccontextmanager, contextmanager, nullcontext, suppress

import pytest
from tests.support.waiting import until
from tests.unit.client.patterns.memory_log import JumpingClock, MemoryLog

from odradek.client import json_deserializer
from odradek.client.patterns import (
    IdempotentHandler,
    MemorySeenStore,
    Reject,
    RetryPolicy,
    WorkQueue,
    running,
)
from odradek.client.patterns.worker.handlers import HandlerRunner

inside = contextvars.ContextVar("inside", default=None)


def as_async(function):
    async def handle(message):
        await asyncio.sleep(0)
        return function(message)

    return handle


KINDS = {
    "plain": lambda function: function,
    "async": as_async,
    "returns a coroutine": lambda function: lambda message: as_async(function)(message),
    "generator": lambda function: lambda message: (yield function(message)),
    "idempotent": lambda function: IdempotentHandler(function, MemorySeenStore()),
    "idempotent async": lambda function: IdempotentHandler(as_async(function), MemorySeenStore()),
}
each_kind = pytest.mark.parametrize("kind", KINDS.values(), ids=KINDS)


def noting(name, notes):
    @contextmanager
    def middleware(message):
        thread = threading.current_thread()
        token = inside.set(name)
        notes.append(f"{name} {message.queue} {message.attempt} {message.value}")
        try:
            yield
        except BaseException as error:
            notes.append(f"{name} {type(error).__name__}")
            raise
        else:
            notes.append(f"{name} done")
        finally:
            inside.reset(token)
            assert threading.current_thread() is thread

    return middleware


async def work_off(handler, middleware, *values, **settings):
    """Run a worker on a consumer group until each value is done or dead, and return its counts."""
    log = MemoryLog()
    for value in values:
        log.write("jobs", value, headers=[("message_id", value)])
    settings |= {"retry": RetryPolicy(2), "clock": JumpingClock(), "value_deserializer": json_deserializer}
    worker = WorkQueue(log, "jobs", "workers", handler, middleware=middleware, concurrency=1, **settings)
    async with running(worker):
        await until(lambda: worker.counts.done + worker.counts.dead == len(values))
    return worker.counts


@each_kind
async def test_middleware_surrounds_each_attempt_once_and_sees_its_exception(kind):
    notes = []

    def fail_once(message):
        notes.append(f"handler in {inside.get()}")
        if len(notes) == 3:
            raise OSError

    await work_off(kind(fail_once), [noting("a", notes), noting("b", notes)], b"7")
    assert notes[:5] == ["a workers 1 7", "b workers 1 7", "handler in b", "b OSError", "a OSError"]
    assert notes[5:] == ["a workers 2 7", "b workers 2 7", "handler in b", "b done", "a done"]


@pytest.mark.parametrize("kind", ["plain", "async", "idempotent", "idempotent async"])
async def test_middleware_runs_in_the_thread_and_task_of_the_handler(kind):
    places = []

    def note_place(_):
        places.append(asyncio.current_task() if "async" in kind else threading.current_thread())
        return nullcontext()

    await work_off(KINDS[kind](note_place), [note_place], b"7")
    assert len(places) == 2 and places[0] is places[1]


@each_kind
async def test_a_message_whose_exception_is_suppressed_is_done(kind):
    counts = await work_off(kind(lambda _: 1 / 0), [lambda _: suppress(ZeroDivisionError)], b"7")
    assert (counts.done, counts.retried) == (1, 0)


@each_kind
async def test_an_exception_of_a_middleware_fails_the_attempt_and_stores_no_key(kind):
    handled = []

    @contextmanager
    def commit(message):
        if message.value == 0:
            raise Reject
        yield
        if message.attempt == 1:
            raise OSError

    counts = await work_off(kind(lambda message: handled.append(message.value)), [commit], b"0", b"7")
    assert handled == [7, 7]
    assert (counts.done, counts.retried, counts.dead) == (1, 1, 1)


async def test_duplicates_and_unreadable_messages_reach_no_middleware():
    notes = []
    await work_off(KINDS["idempotent"](id), [noting("a", notes)], b"7", b"7", b"{")
    assert notes == ["a workers 1 7", "a done"]


@asynccontextmanager
async def async_middleware(_):
    token = inside.set("async")
    yield
    inside.reset(token)


@pytest.mark.parametrize("kind", ["async", "idempotent async"])
async def test_an_async_handler_may_have_async_middleware(kind):
    seen = []
    await work_off(KINDS[kind](lambda _: seen.append(inside.get())), [async_middleware], b"7")
    assert seen == ["async"]


@pytest.mark.parametrize(
    ("middleware", "said"),
    [
        (nullcontext, "must be a list"),
        ([None], "a middleware must be a function"),
        ([lambda: nullcontext()], "must take one argument"),
        ([nullcontext()], "give a function that returns one"),
        ([lambda _: (yield)], "needs the decorator @contextmanager"),
        ([async_middleware.__wrapped__], "needs the decorator @asynccontextmanager"),
        ([async_middleware], "the handler must be an `async def`"),
    ],
)
def test_a_wrong_middleware_is_refused_at_once(middleware, said):
    with pytest.raises(TypeError, match=said):
        WorkQueue(MemoryLog(), "jobs", "workers", id, middleware=middleware)


@pytest.mark.parametrize(
    ("middleware", "said"),
    [(lambda _: None, "must return a context manager"), (lambda one: async_middleware(one), "is async")],
)
async def test_a_wrong_result_of_a_middleware_is_named(middleware, said):
    with pytest.raises(TypeError, match=said):
        await HandlerRunner(middleware=(middleware,)).call(id, None)


async def hang(_):
    await asyncio.Future()


@pytest.mark.parametrize(
    ("handler", "error"), [(hang, "CancelledError"), (lambda message: hang(message), "TimeoutError")]
)
async def test_the_time_limit_ends_the_middleware_too(handler, error):
    notes = []
    counts = await work_off(handler, [noting("a", notes)], b"7", attempt_timeout_ms=20)
    assert counts.dead == 1 and notes[-1] == f"a {error}"


async def test_a_cancelled_call_cancels_the_work_that_a_plain_function_has_returned():
    begun = asyncio.Event()
    ended = threading.Event()

    @contextmanager
    def note_end(_):
        try:
            yield
        finally:
            ended.set()

    async def work():
        begun.set()
        await asyncio.Future()

    call = asyncio.create_task(HandlerRunner(middleware=(note_end,)).call(lambda _: work(), None))
    await begun.wait()
    call.cancel()
    await until(ended.is_set)


async def test_a_function_that_needs_the_loop_is_surrounded_there_too():
    notes = []

    def start(message):
        return asyncio.get_running_loop().create_task(as_async(lambda _: 1 / 0)(message))

    await work_off(start, [noting("a", notes)], b"7")
    assert notes[:4] == ["a workers 1 7", "a RuntimeError", "a workers 1 7", "a ZeroDivisionError"]
