import asyncio
import threading

import pytest
from tests.unit.client.patterns.memory_log import JumpingClock, MemoryLog

from odradek.client.errors import ClosedError, UnknownTopicError
from odradek.client.patterns.idempotent import (
    IdempotentHandler,
    MemorySeenStore,
    TopicSeenStore,
    message_key,
)
from odradek.client.records import ConsumerRecord


def record(offset, message_id=None):
    headers = () if message_id is None else (("message_id", message_id),)
    return ConsumerRecord("t", 1, offset, 0, None, b"", headers)


class Handler:
    def __init__(self):
        self.offsets = []
        self.failures = 0
        self.gate = None

    async def __call__(self, handled):
        self.offsets.append(handled.offset)
        if self.gate is not None:
            await self.gate.wait()
        if self.failures:
            self.failures -= 1
            raise ValueError("broken")


def test_the_key_is_the_message_id_or_the_place():
    assert message_key(record(5, b"m")) == b"m"
    assert message_key(record(5)) == b"t/1/5@0"


async def test_a_record_of_a_topic_that_was_created_again_is_no_duplicate():
    handler = Handler()
    once = IdempotentHandler(handler, MemorySeenStore())
    await once(record(0))
    await once(record(0)._replace(timestamp_ms=9))
    assert handler.offsets == [0, 0]


async def test_a_key_that_release_0_4_0_has_stored_still_counts():
    handler, store = Handler(), MemorySeenStore()
    await store.add(b"t/1/5")
    await IdempotentHandler(handler, store)(record(5))
    assert handler.offsets == []


async def test_what_was_handled_is_skipped():
    handler = Handler()
    once = IdempotentHandler(handler, MemorySeenStore())
    for offset, message_id in enumerate((b"a", b"b", b"a")):
        await once(record(offset, message_id))
    await once(record(7))
    await once(record(7))
    assert handler.offsets == [0, 1, 7]
    assert once.skipped_count == 2


async def test_two_at_the_same_time_are_handled_once():
    handler = Handler()
    handler.gate = asyncio.Event()
    once = IdempotentHandler(handler, MemorySeenStore(), key=lambda one: b"same")
    calls = [asyncio.create_task(once(record(offset))) for offset in range(3)]
    await asyncio.sleep(0)
    handler.gate.set()
    await asyncio.gather(*calls)
    assert handler.offsets == [0]
    assert once.skipped_count == 2


async def test_the_second_takes_over_when_the_first_fails():
    handler = Handler()
    handler.failures = 1
    once = IdempotentHandler(handler, MemorySeenStore(), key=lambda one: b"same")
    outcomes = await asyncio.gather(*(once(record(offset)) for offset in range(3)), return_exceptions=True)
    assert [type(outcome) for outcome in outcomes] == [ValueError, type(None), type(None)]
    assert handler.offsets == [0, 1]


async def test_memory_forgets_with_age():
    clock = JumpingClock()
    store = MemorySeenStore(max_age_ms=10, clock=clock)
    await store.add(b"a")
    assert await store.contains(b"a")
    clock.time_ms += 10
    assert not await store.contains(b"a")


async def test_a_topic_remembers_after_a_restart_and_for_others():
    log, clock = MemoryLog(partition_count=2), JumpingClock()
    async with TopicSeenStore(log, "seen", clock=clock) as store:
        await store.add(b"a")
        await store.add(b"b")
        assert await store.contains(b"a")
    async with (
        TopicSeenStore(log, "seen", clock=clock) as again,
        TopicSeenStore(log, "seen", clock=clock) as other,
    ):
        assert await again.contains(b"a") and await again.contains(b"b")
        await other.add(b"c")
        await again.catch_up()
        assert await again.contains(b"c")
    assert log.configs["seen"]["retention.ms"] == str(24 * 3_600_000)


async def test_keys_beyond_the_window_are_not_even_read():
    log, clock = MemoryLog(), JumpingClock()
    log.write("seen", None, b"old", timestamp_ms=clock.time_ms - 1_001)
    log.write("seen", None, b"young", timestamp_ms=clock.time_ms - 999)
    async with TopicSeenStore(log, "seen", max_age_ms=1_000, clock=clock) as store:
        assert not await store.contains(b"old")
        assert await store.contains(b"young")


async def test_a_key_that_cannot_be_stored_is_refused_before_the_work():
    handler, store = Handler(), TopicSeenStore(MemoryLog(), "seen")
    async with store:
        with pytest.raises(TypeError, match="must be bytes, not str"):
            await IdempotentHandler(handler, store, key=str)(record(0))
    with pytest.raises(ClosedError, match="not open"):
        await IdempotentHandler(handler, store)(record(0))
    assert handler.offsets == []


async def test_a_failed_write_of_the_key_does_not_repeat_the_work():
    log, handler = MemoryLog(), Handler()
    log.refused.add("seen")
    async with TopicSeenStore(log, "seen") as store:
        with pytest.raises(UnknownTopicError):
            await IdempotentHandler(handler, store)(record(0))
        await IdempotentHandler(handler, store)(record(0))
    assert handler.offsets == [0]


async def test_the_attempt_after_a_timeout_waits_for_the_thread_of_the_first():
    begun, gate = threading.Event(), threading.Event()
    once = IdempotentHandler(lambda _: (begun.set(), gate.wait(10)), MemorySeenStore())
    first = asyncio.create_task(once(record(0)))
    await asyncio.to_thread(begun.wait)
    first.cancel()
    await asyncio.wait([first])
    gate.set()
    await once(record(0))
    assert once.skipped_count == 1


@pytest.mark.parametrize("succeeds", [True, False])
async def test_a_function_that_has_timed_out_keeps_its_key_until_it_ends(monkeypatch, succeeds):
    monkeypatch.setattr("odradek.client.patterns.worker.handlers.GRACE_S", 0)
    gate, calls = threading.Event(), []

    def pay(record):
        calls.append(gate.wait(10))
        assert succeeds or len(calls) > 1

    once = IdempotentHandler(pay, MemorySeenStore())
    for said in ("its thread continues", "an earlier attempt"):
        with pytest.raises(TimeoutError, match=said):
            await once.attempt(record(0), 1)
    gate.set()
    await once.attempt(record(0), 10_000)
    assert len(calls) == (1 if succeeds else 2)
