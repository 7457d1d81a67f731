import asyncio
import threading
import time
from random import Random

import pytest
from tests.unit.client.patterns.memory_log import JumpingClock, MemoryLog, StandingClock

from odradek.client import json_deserializer
from odradek.client.errors import ClosedError, UnknownTopicError
from odradek.client.patterns import IdempotentHandler, MemorySeenStore, TopicSeenStore
from odradek.client.patterns.header_fields import number_of, text_of
from odradek.client.patterns.retry_policy import RetryPolicy
from odradek.client.patterns.service import running
from odradek.client.patterns.worker import dead_letters
from odradek.client.patterns.worker.work_queue import WorkQueue

POLICY = RetryPolicy(max_attempts=3, first_delay_ms=100, jitter=0)


class Worker:
    """Fails with a record as often as it is told to."""

    def __init__(self, failures=None):
        self.failures = failures or {}
        self.seen = []

    async def __call__(self, record):
        self.seen.append(record)
        left = self.failures.get(record.value or b"", 0)
        if left:
            self.failures[record.value or b""] = left - 1
            raise ValueError(f"cannot do {record.value!r}")


def queue_of(log, handler, clock=None):
    return WorkQueue(
        log, "jobs", "workers", handler, retry=POLICY, clock=clock or JumpingClock(), random=Random(1)
    )


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        ({"topic": "jobs"}, "needs a queue"),
        ({"queue": "jobs", "handler": None}, "needs a queue and a function"),
        ({"queue": "jobs", "group_id": "old"}, "needs a queue"),
        ({"queue": "old", "topic": "jobs", "group_id": "old"}, "cannot share the name old"),
        ({"queue": "jobs", "max_attempts": 3}, "has no setting 'max_attempts'"),
        ({"queue": ""}, "queue must be a name"),
        ({"queue": "jobs", "concurrency": 10_001}, "concurrency must be"),
    ],
)
def test_a_wrong_call_raises_at_once(arguments, said):
    with pytest.raises((TypeError, ValueError), match=said):
        WorkQueue("127.0.0.1:1", **{"handler": Worker(), **arguments})


def test_an_unknown_setting_is_refused():
    with pytest.raises(TypeError, match="WorkQueue has no setting 'max_attempts', only attempt_timeout_ms"):
        WorkQueue(MemoryLog(), "jobs", "workers", Worker(), max_attempts=3)


async def test_a_failure_is_tried_again_with_backoff_and_the_rest_goes_on():
    log, worker, clock = MemoryLog(), Worker({b"bad": 2}), JumpingClock()
    log.write("jobs", b"bad", b"key", headers=[("trace", b"1")])
    log.write("jobs", b"good")
    queue = queue_of(log, worker, clock)
    async with running(queue):
        await log.until(lambda: queue.counts.done == 2)
    assert clock.slept_ms == [100, 200]
    tries = [record for record in worker.seen if record.value == b"bad"]
    places = {(one.topic, one.partition, one.offset, one.timestamp_ms, one.key) for one in tries}
    assert places == {("jobs", 0, 0, 1_000_000, b"key")}
    assert [dead_letters.attempts_of(one) for one in tries] == [0, 1, 2]
    assert text_of(tries[2].headers, "trace") == "1"
    assert log.values("jobs.dlq") == []


async def test_what_never_succeeds_becomes_a_dead_letter():
    log, worker = MemoryLog(), Worker({b"bad": 99})
    log.write("jobs", b"bad", b"key")
    queue = queue_of(log, worker)
    async with running(queue):
        await log.until(lambda: queue.counts.dead == 1)
    assert len(worker.seen) == 3
    (letter,) = log.all_of("jobs.dlq")
    assert (letter.key, letter.value) == (b"key", b"bad")
    assert text_of(letter.headers, dead_letters.TOPIC) == "jobs"
    assert number_of(letter.headers, dead_letters.ATTEMPTS) == 3
    assert text_of(letter.headers, dead_letters.EXCEPTION_CLASS) == "ValueError"
    assert text_of(letter.headers, dead_letters.EXCEPTION_MESSAGE) == "cannot do b'bad'"
    assert number_of(letter.headers, dead_letters.DUE) is None


async def test_a_failure_that_cannot_be_put_aside_stays_in_the_queue():
    log = MemoryLog()
    log.refused.add("jobs.workers.retry")
    log.write("jobs", b"bad")
    with pytest.raises(UnknownTopicError):
        await queue_of(log, Worker({b"bad": 1})).run()
    assert log.committed == {}


async def test_a_retry_that_waits_when_the_queue_stops_is_done_by_the_next_worker():
    log, clock = MemoryLog(), StandingClock()
    log.write("jobs", b"bad")
    async with running(queue_of(log, Worker({b"bad": 1}), clock)):
        # It stops when the retry sleeps, and that sleep would never end.
        await clock.fell_asleep.wait()
    next_worker = Worker()
    queue = queue_of(log, next_worker)
    async with running(queue):
        await log.until(lambda: queue.counts.done == 1)
    assert [dead_letters.attempts_of(record) for record in next_worker.seen] == [1]


async def test_no_more_handlers_run_at_once_than_allowed():
    log = MemoryLog()
    for number in range(20):
        log.write("jobs", str(number).encode())
        log.write("jobs.workers.retry", str(number).encode())
    running_now, most = 0, 0

    async def handle(record):
        nonlocal running_now, most
        running_now += 1
        most = max(most, running_now)
        log.notify()
        await log.until(lambda: most == 4)
        await asyncio.sleep(0)
        running_now -= 1

    queue = WorkQueue(log, "jobs", "workers", handle, concurrency=4)
    async with running(queue):
        await log.until(lambda: queue.counts.done == 40)
    assert most == 4


async def test_a_handler_that_hangs_is_a_failed_attempt():
    async def hang(record):
        await asyncio.get_running_loop().create_future()

    log = MemoryLog()
    log.write("jobs", b"x")
    policy = RetryPolicy(max_attempts=1)
    queue = WorkQueue(log, "jobs", "workers", hang, retry=policy, attempt_timeout_ms=1)
    async with running(queue):
        await log.until(lambda: queue.counts.dead == 1)
    (letter,) = log.all_of("jobs.dlq")
    assert text_of(letter.headers, dead_letters.EXCEPTION_CLASS) == "TimeoutError"


async def test_the_retry_topic_is_as_wide_as_the_topic():
    log = MemoryLog()
    await log.create_topic("jobs", partition_count=3)
    async with running(queue_of(log, Worker())):
        assert len(log.topics["jobs.workers.retry"]) == 3


async def test_a_store_that_is_not_open_ends_the_worker_and_the_record_stays():
    log, worker = MemoryLog(), Worker()
    log.write("jobs", b"a")
    with pytest.raises(ClosedError, match="async with TopicSeenStore"):
        await queue_of(log, IdempotentHandler(worker, TopicSeenStore(log, "seen"))).run()
    assert not worker.seen and not log.committed and not log.values("jobs.workers.retry")


async def test_a_retry_that_waits_at_a_stop_does_not_repeat_those_behind_it():
    log, worker = MemoryLog(), Worker()
    log.write("jobs.workers.retry", b"later", headers=[(dead_letters.DUE, b"9000000")])
    log.write("jobs.workers.retry", b"due")
    for clock, count in ((StandingClock(), 1), (JumpingClock(), 2)):
        async with running(queue_of(log, worker, clock)):
            while len(worker.seen) < count:  # noqa: ASYNC110
                await asyncio.sleep(0)
    assert [record.value for record in worker.seen] == [b"due", b"later"]


@pytest.mark.parametrize(
    "wrap", [lambda plain: plain, lambda plain: IdempotentHandler(plain, MemorySeenStore())]
)
async def test_a_plain_function_that_ends_late_has_done_its_work(wrap):
    log = MemoryLog()
    log.write("jobs", b"a")
    queue = WorkQueue(log, "jobs", "workers", wrap(lambda _: time.sleep(0.05)), attempt_timeout_ms=1)
    async with running(queue):
        await log.until(lambda: log.committed)
    assert (queue.counts.done, queue.counts.retried) == (1, 0)


async def test_a_handler_gets_objects_and_what_cannot_be_decoded_is_a_dead_letter_at_once():
    log, seen = MemoryLog(), []
    log.write("jobs", b"{no json", b"key")
    log.write("jobs", b'{"a":  1}')

    async def fail_once(record):
        seen.append(record.value)
        assert len(seen) > 1

    queue = WorkQueue(
        log, "jobs", "workers", fail_once, clock=JumpingClock(), value_deserializer=json_deserializer
    )
    async with running(queue):
        await log.until(lambda: queue.counts.done and queue.counts.dead)
    assert seen == [{"a": 1}] * 2
    assert log.values("jobs.workers.retry") == [b'{"a":  1}']
    (letter,) = log.all_of("jobs.dlq")
    assert (letter.key, letter.value, dead_letters.attempts_of(letter)) == (b"key", b"{no json", 1)
    assert "value_deserializer raised JSONDecodeError" in text_of(
        letter.headers, dead_letters.EXCEPTION_MESSAGE
    )


@pytest.mark.ci
async def test_too_many_threads_that_hang_end_the_worker(monkeypatch):
    monkeypatch.setattr("odradek.client.patterns.worker.handlers.GRACE_S", 0)
    log, gate = MemoryLog(), threading.Event()
    for _ in range(200):
        log.write("jobs", b"a")
    queue = WorkQueue(log, "jobs", "workers", lambda _: gate.wait(30), attempt_timeout_ms=1)
    with pytest.raises(RuntimeError, match="handlers hang"):
        await queue.run()
    gate.set()
    assert 110 <= queue.counts.retried < 200, "further attempts time out while it stops"


async def test_a_handler_that_exits_lets_the_others_finish():
    async def handle(record):
        await asyncio.sleep(float(record.value))
        if record.value == b"0.01":
            raise SystemExit(7)

    log = MemoryLog()
    log.write("jobs", b"0.05")
    log.write("jobs", b"0.01")
    queue = WorkQueue(log, "jobs", "workers", handle, retry=RetryPolicy(max_attempts=1))
    with pytest.raises(SystemExit, match="7"):
        await queue.run()
    assert queue.counts.done == 1 and log.values("jobs.workers.retry") == [b"0.01"]
