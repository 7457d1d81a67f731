"""No work is done twice when a second member joins a group of `odradek.client`, and the group does not wait longer
than for the work in progress."""

import asyncio

import pytest
from tests.support.in_process.heartbeats import SESSION_MS, frequent_heartbeats  # noqa: F401
from tests.support.waiting import until

from odradek.client.patterns import Cluster, RetryPolicy, Saga, SagaRunner, Step, WorkQueue, running
from odradek.testing import Broker


@pytest.fixture
async def broker(monkeypatch):
    # A member that does not release its partitions makes a test hang. One that counts as idle repeats work.
    monkeypatch.setattr("odradek.client.consumer.config.REBALANCE_TIMEOUT_MS", 3_600_000)
    monkeypatch.setattr("odradek.client.consumer.consumer.IDLE_RELEASE_S", 0)
    async with Broker(settings={"num.partitions": 2}) as broker:
        yield broker


def member(broker, name, **settings):
    """The member whose name sorts first gets partition 0."""
    return Cluster(
        broker.grpc_servers, consumer={"session_timeout_ms": SESSION_MS, "instance_id": name, **settings}
    )


@pytest.mark.ci
async def test_a_worker_finishes_its_first_record_and_leaves_the_rest(broker):
    handled, revoked = [], asyncio.Event()

    def worker(name):
        async def handle(record):
            handled.append((record.offset, name))
            if name == "b":
                await revoked.wait()
                await asyncio.sleep(2)  # longer than the session

        cluster = member(broker, name, session_timeout_ms=1500, on_revoked=lambda _: revoked.set())
        return WorkQueue(cluster, "jobs", "workers", handle, concurrency=1)

    async with broker.producer() as producer:
        for _ in range(3):
            await producer.send("jobs", b"", partition=0)
    async with running(worker("b")):
        await until(lambda: handled)
        async with running(worker("a")):
            await until(lambda: len(handled) >= 3)
    assert handled == [(0, "b"), (1, "a"), (2, "a")]


@pytest.mark.ci
async def test_a_retry_that_is_not_due_does_not_hold_up_a_new_worker(broker):
    retry = RetryPolicy(first_delay_ms=3_600_000, max_delay_ms=3_600_000)
    first, second = (
        WorkQueue(member(broker, name), "jobs", "g", lambda _: 1 / 0, retry=retry) for name in "ba"
    )
    async with broker.producer() as producer:
        await producer.publish("jobs", b"job")
    async with running(first):
        await until(lambda: len(first._retries._lane._in_flight))
        async with running(second):
            await until(
                lambda: len(first._retries._lane._in_flight) + len(second._retries._lane._in_flight) == 1
            )
    original, copy, *_ = await broker.records("jobs.g.retry")
    assert (copy.value, copy.headers) == (b"job", original.headers)


@pytest.mark.ci
async def test_steps_in_progress_end_before_their_sagas_move(broker):
    begun, revoked = [], asyncio.Event()

    async def slow(step):
        begun.append(step.key)
        await revoked.wait()
        await asyncio.sleep(0.5)  # time in which a runner that does not wait would give the saga away

    saga = Saga("trip", [Step("pay", slow), Step("mail", lambda step: begun.append(step.key))])
    first, second = (
        SagaRunner(member(broker, name, on_revoked=lambda _: revoked.set()), "trips", saga) for name in "ba"
    )
    async with running(first):
        await asyncio.gather(*map(first.start, "abcdef"))
        await until(lambda: len(begun) >= 6)
        async with running(second):
            await until(lambda: len(set(begun)) == 12)
            assert second._instances
    assert len(begun) == 12


async def test_a_group_gets_new_partitions_and_topics_after_a_restart(broker):
    await broker.create_topic("orders")
    async with broker.consumer("orders", "later", group_id="g") as consumer:
        await until(lambda: consumer.assignment)
        await broker.restart()
        await broker.create_topic("later")
        await until(lambda: len(consumer.assignment) == 2)
        async with broker.admin() as admin:
            await admin.create_partitions("orders", 3)
        await until(lambda: len(consumer.assignment) == 4)
