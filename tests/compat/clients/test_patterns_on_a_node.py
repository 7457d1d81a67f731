"""Uses of the patterns that the course does not run, against a node instead of the unit tests' log in memory."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest
from tests.support.waiting import until

from odradek.client import Producer
from odradek.client.patterns import (
    Aggregate,
    Event,
    EventStore,
    IdempotentHandler,
    ReadModel,
    SnapshotTopic,
    Subscriber,
    TopicSeenStore,
    WorkQueue,
    running,
)
from odradek.testing import Broker


@pytest.fixture
async def server() -> AsyncIterator[str]:
    async with Broker() as broker:
        yield broker.grpc_servers


@pytest.mark.ci
async def test_two_writers_do_not_overdraw_and_a_snapshot_restores_the_result(server: str) -> None:
    def withdraw(balance: int) -> list[Event]:
        return [Event("withdrawn", -30)] if balance >= 30 else []

    account = Aggregate(0, lambda balance, event: balance + event.data)
    snapshots = SnapshotTopic(server, "snapshots")
    amounts: list[int] = []
    async with (
        EventStore(server, "accounts", account, snapshots=snapshots) as here,
        EventStore(server, "accounts", account) as there,
        ReadModel(server, "accounts", lambda stored: amounts.append(stored.event.data)) as model,
    ):
        await model.wait_for(await here.append("alice", [Event("deposited", 100)], 0))
        assert amounts == [100]
        await there.catch_up()
        await asyncio.gather(*(store.execute("alice", withdraw) for store in (here, there) * 3))
        await here.catch_up()
        await model.catch_up()
        assert (amounts, await model.lag()) == ([100, -30, -30, -30], 0)
        assert await here.snapshot()
    async with EventStore(server, "accounts", account, snapshots=snapshots) as again:
        assert (again.get("alice").state, again.get("alice").version) == (10, 4)


async def test_duplicates_are_skipped_also_by_the_next_worker(server: str) -> None:
    async def skipped_of(*invoices: bytes) -> int:
        async with Producer(server) as producer, TopicSeenStore(server, "seen") as seen:
            for invoice in invoices:
                await producer.publish("payments", invoice, headers=[("message_id", invoice)])
            pay_once = IdempotentHandler(lambda _: None, seen)
            async with running(queue := WorkQueue(server, "payments", "payers", pay_once)):
                await until(lambda: queue.counts.done == len(invoices))
        return pay_once.skipped_count

    assert await skipped_of(b"1", b"2", b"1") == 1
    assert await skipped_of(b"1", b"2", b"3") == 2


async def test_each_subscriber_gets_every_record_since_its_start(server: str) -> None:
    subscribers = [
        Subscriber(server, lambda _: None, topics=["shop.orders"], name=name, start="earliest")
        for name in ("billing", "mail")
    ]
    subscribers.append(Subscriber(server, lambda _: None, topic_pattern=r"shop\..*"))
    async with Producer(server) as producer:
        await producer.publish("shop.orders", b"1")
        async with running(*subscribers):
            await producer.publish("shop.orders", b"2")
            await until(lambda: [subscriber.handled_count for subscriber in subscribers] == [2, 2, 1])
