"""`WorkQueue(queue=...)` on the test broker."""

import asyncio
import json

import pytest
from tests.support.waiting import until
from tests.unit.client.patterns.memory_log import StandingClock

from odradek.client import OdradekError
from odradek.client.patterns import (
    IdempotentHandler,
    MemorySeenStore,
    Reject,
    RetryPolicy,
    WorkQueue,
    redrive,
    running,
)
from odradek.client.patterns.worker import takeover
from odradek.client.patterns.worker.dead_letters import attempts_of
from odradek.node.queues.consuming import acknowledger
from odradek.node.queues.consuming.outbox import AckOutbox
from odradek.testing import Broker


@pytest.fixture
async def broker():
    async with Broker() as broker:
        yield broker


async def publish(broker, *values, **options):
    async with broker.producer() as producer:
        await (await producer.send_many("jobs", values, **options))


def worker_of(broker, handler, **settings):
    return WorkQueue(broker.grpc_servers, queue="jobs", handler=handler, **settings)


async def reasons(broker, count):
    letters = await broker.wait_for_records("dlq.jobs", count)
    return {one.value: dict(one.headers)["__dlq.errors.message"].decode() for one in letters}


@pytest.mark.ci
async def test_a_worker_goes_on_while_accepts_are_pending_and_stops_when_they_are_stored(broker, monkeypatch):
    may_store, begin_round = asyncio.get_running_loop().create_future(), AckOutbox._begin_round

    def held_up(*arguments):
        may_store.add_done_callback(lambda _: begin_round(*arguments))

    monkeypatch.setattr(AckOutbox, "_begin_round", held_up)
    monkeypatch.setattr("odradek.client.consumer.stream.CLOSE_TIMEOUT_S", 0)
    await publish(broker, *[b"x"] * 5)
    worker = worker_of(broker, lambda _: None, concurrency=1)
    work = asyncio.create_task(worker.run())
    await until(lambda: worker.counts.done == 5)
    worker.stop()
    await asyncio.wait([work], timeout=0.1)
    assert not work.done()
    may_store.set_result(None)
    await work
    async with broker.admin() as admin:
        counts = (await admin.describe_queue("jobs")).counts
    assert counts.ready == counts.in_progress == 0


async def test_a_worker_creates_its_queue_retries_and_makes_dead_letters(broker):
    seen = []

    async def handle(record):
        seen.append((record.value, attempts_of(record)))
        if record.value == "rejected":
            raise Reject("no address")
        if record.value == "slow":
            raise TimeoutError
        if record.value == "flaky" and attempts_of(record) < 6:
            raise OSError("busy")

    await publish(broker, b'"flaky"', b'"rejected"', b'"slow"', b"{")
    retry = RetryPolicy(max_attempts=7, first_delay_ms=0)
    worker = worker_of(broker, handle, retry=retry, value_deserializer=json.loads)
    async with running(worker):
        await until(lambda: worker.counts.done + worker.counts.dead == 4)
    assert sorted(seen) == sorted(
        [("rejected", 0), *((value, n) for value in ("flaky", "slow") for n in range(7))]
    )
    assert (worker.counts.done, worker.counts.retried, worker.counts.dead) == (1, 12, 3)
    found = await reasons(broker, 3)
    assert found[b'"rejected"'] == "Reject: no address" and found[b'"slow"'].startswith("TimeoutError")
    assert found[b"{"].startswith("unreadable: JSONDecodeError")


async def test_a_handler_that_exceeds_its_time_fails_its_attempt(broker):
    async def hang(record):
        await asyncio.Event().wait()

    await publish(broker, b"a")
    worker = worker_of(broker, hang, retry=RetryPolicy(2, first_delay_ms=0), attempt_timeout_ms=20)
    async with running(worker):
        await until(lambda: worker.counts.dead)
    assert worker.counts.retried == 1 and (await reasons(broker, 1))[b"a"].startswith("TimeoutError")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("backoff_ms", "retry"), [(600_000, None), (1, RetryPolicy(9, 600_000, max_delay_ms=600_000))]
)
async def test_the_back_off_is_the_policys_or_else_the_queues_and_its_limit_holds(
    broker, backoff_ms, retry, caplog
):
    await broker.create_queue("jobs", max_deliveries=2, backoff_ms=backoff_ms)
    await publish(broker, b"a")
    worker = worker_of(broker, lambda _: 1 / 0, **({"retry": retry} if retry else {}))
    async with running(worker), broker.admin() as admin:
        await until(lambda: worker.counts.retried)
        await broker.advance_clock(200)
        assert (await admin.describe_queue("jobs")).counts.backing_off == 1
        await broker.advance_clock(700)
        await until(lambda: worker.counts.dead)
    assert ("max_attempts=9 is not reached" in caplog.text) == (retry is not None)
    assert (await reasons(broker, 1))[b"a"].startswith("ZeroDivisionError")


@pytest.mark.ci
async def test_workers_share_a_partition_take_only_what_they_can_start_and_keep_their_locks_until_a_stop(
    broker, monkeypatch
):
    begun, gate = [], asyncio.Event()
    renewed, on_renewed = set(), acknowledger.Acknowledger._on_renewed

    def note_renewal(of_worker, renewal, lock_s):
        if renewal.ack.kind is acknowledger.AcknowledgeType.RENEW:
            renewed.add(of_worker)
        on_renewed(of_worker, renewal, lock_s)

    # The locks are long, so that no stall ends one, and yet they are renewed often.
    monkeypatch.setattr(acknowledger, "_renewal_pause_s", lambda _: 0.05)
    monkeypatch.setattr(acknowledger.Acknowledger, "_on_renewed", note_renewal)

    async def handle(record):
        begun.append(record.offset)
        await gate.wait()

    await broker.create_queue("jobs", partition_count=1)
    workers = [worker_of(broker, handle, concurrency=2) for _ in range(3)]
    async with broker.admin() as admin:
        async with running(*workers):
            await publish(broker, *[b"a"] * 10)
            await until(lambda: len(begun) == 6)
            for worker in workers:
                worker.stop()
            for _ in range(5):
                renewed.clear()
                await until(lambda: len(renewed) == len(workers))
            assert (await admin.describe_queue("jobs")).counts.in_progress == 6
            gate.set()
        left = await admin.peek_queue("jobs")
    assert sorted(begun) == list(range(6)) and [worker.counts.done for worker in workers] == [2, 2, 2]
    assert [message.delivery_count for message in left] == [0] * 4


@pytest.mark.ci
async def test_a_cancelled_worker_gives_its_record_to_the_next_and_duplicates_are_skipped(broker):
    begun = asyncio.Event()

    async def hang(record):
        begun.set()
        await asyncio.Event().wait()

    await publish(broker, b"a", b"a", headers=[[("message_id", b"1")]] * 2)
    first = asyncio.create_task(worker_of(broker, hang).run())
    await begun.wait()
    first.cancel()
    await asyncio.wait([first])
    seen = []
    worker = worker_of(broker, IdempotentHandler(seen.append, MemorySeenStore()))
    async with running(worker):
        await until(lambda: worker.counts.done == 2)
    assert [attempts_of(record) for record in seen] == [1]


async def test_a_worker_of_an_existing_queue_refuses_another_topic(broker):
    await broker.create_queue("jobs")
    with pytest.raises(ValueError, match="queue jobs reads jobs, and not topic events"):
        await worker_of(broker, len, topic="events").run()


@pytest.mark.ci
async def test_a_queue_takes_over_from_a_consumer_group_with_its_backlog_and_its_retries(
    broker, monkeypatch, caplog
):
    monkeypatch.setattr(takeover, "_OLD_GROUP_POLL_S", 0.02)
    monkeypatch.setattr(takeover, "_OLD_RETRIES_POLL_S", 0.02)
    seen, is_due = [], asyncio.Event()

    async def fail(record):
        if record.value != b"done":
            raise Reject() if record.value == b"dead" else OSError()

    async def note(record):
        seen.append((record.value, attempts_of(record)))

    await broker.create_topic("jobs", 2)
    await publish(broker, b"done", b"retried", b"dead", partition=0)
    old = WorkQueue(broker.grpc_servers, "jobs", "old", fail, clock=StandingClock())
    clock = StandingClock()
    clock.sleep_until = lambda _: is_due.wait()
    new = worker_of(broker, note, topic="jobs", group_id="old", clock=clock)
    async with asyncio.TaskGroup() as group:
        async with running(old):
            await until(lambda: old.counts.done and old.counts.retried and old.counts.dead)
            group.create_task(new.run())
            await until(lambda: "begins when the workers of group old have stopped" in caplog.text)
            old.stop()
            await publish(broker, b"backlog", partition=0)
            await publish(broker, b"never committed", partition=1)
        assert await redrive(broker.grpc_servers, "jobs.dlq") == 1
        await until(lambda: len(seen) == 3)
        assert "is drained" not in caplog.text
        is_due.set()
        await until(lambda: "topic jobs.old.retry is drained" in caplog.text)
        new.stop()
    assert [value for value, _ in sorted(seen)] == [b"backlog", b"dead", b"never committed", b"retried"]
    assert dict(seen)[b"retried"] == 1 and caplog.text.count("is drained") == 1


@pytest.mark.ci
async def test_a_move_refuses_a_queue_that_was_created_at_the_end_of_its_topic(broker):
    seen = []
    await broker.create_topic("jobs")
    await publish(broker, b"backlog")
    await broker.create_queue("jobs")
    with pytest.raises(ValueError, match="would skip its backlog: run `odradek queue delete jobs`"):
        await worker_of(broker, seen.append, topic="jobs", group_id="old").run()
    async with broker.admin() as admin:
        await admin.delete_queue("jobs")
    async with running(worker_of(broker, seen.append, topic="jobs", group_id="old")):
        await until(lambda: seen)
    assert [record.value for record in seen] == [b"backlog"]


@pytest.mark.ci
async def test_a_worker_beyond_the_nodes_sessions_fails_with_the_name_of_the_setting():
    async with Broker(settings={"group.share.max.share.sessions": 1}) as broker:
        await publish(broker, b"a")
        async with running(first := worker_of(broker, len)):
            await until(lambda: first.counts.done)
            with pytest.raises(OdradekError, match=r"group\.share\.max\.share\.sessions=1"):
                async with running(worker_of(broker, len)):
                    pytest.fail("it is ready")


def test_a_handler_that_takes_no_record_is_refused_at_once():
    with pytest.raises(TypeError, match="must take one argument"):
        WorkQueue("localhost:1", queue="jobs", handler=lambda: None)


@pytest.mark.ci
async def test_a_running_worker_follows_a_higher_delivery_limit():
    settings = {"group.share.heartbeat.interval.ms": 50, "group.share.min.heartbeat.interval.ms": 50}
    async with Broker(settings=settings) as broker, broker.admin() as admin:
        await admin.create_queue("jobs", max_deliveries=1)
        async with running(worker := worker_of(broker, lambda record: 1 / 0)):
            await admin.create_queue("jobs", max_deliveries=3, backoff_ms=1)
            await until(lambda: worker._lanes[0]._consumer.joined_nowait().max_deliveries == 3)
            await publish(broker, b"a")
            await until(lambda: worker.counts.dead)
    assert worker.counts.retried == 2
