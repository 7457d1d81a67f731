import asyncio
import json
import threading
import time
from contextlib import suppress

import pytest

from odradek.client import InvalidRequestError, UnknownGroupError
from odradek.client.consumer import queue_consumer
from odradek.client.patterns import IdempotentHandler, MemorySeenStore, WorkQueue
from odradek.testing import Broker, BrokerThread


async def test_a_missing_queue_is_an_error_that_says_what_to_do():
    async with Broker() as broker, broker.queue_consumer("mails") as consumer:
        with pytest.raises(UnknownGroupError, match="odradek queue create mails"):
            await anext(consumer)


@pytest.mark.ci
async def test_a_message_that_is_held_at_a_restart_stays_with_its_consumer():
    async with Broker() as broker, broker.producer() as producer:
        await producer.publish(await broker.create_queue("mails"), b"a", b"k", headers=[("h", None)])
        async with broker.queue_consumer("mails") as consumer:
            first = await anext(consumer)
            await broker.restart()
            assert (first.key, first.value, first.headers) == (b"k", b"a", (("h", None),))
            assert await consumer.accept(first)
            waiting = asyncio.ensure_future(anext(consumer, "ended"))
            await asyncio.sleep(0)
        assert await waiting == "ended"


@pytest.mark.ci
@pytest.mark.parametrize("verb", ["accept", "release"])
async def test_a_settlement_whose_answer_is_lost_is_confirmed_by_the_next_stream(verb):
    async with Broker() as broker, broker.producer() as producer:
        await producer.publish(await broker.create_queue("mails", backoff_ms=60_000), b"a")
        async with broker.queue_consumer("mails") as consumer:
            message, on_response = await anext(consumer), consumer._state.on_response

            def lose_the_result(response):
                if response.settled:
                    del consumer._state.on_response
                    consumer._stream.reopen()
                else:
                    on_response(response)

            consumer._state.on_response = lose_the_result
            assert await getattr(consumer, verb)(message)


async def test_closing_uses_up_a_delivery_only_of_what_the_program_has_received():
    async with Broker() as broker, broker.producer() as producer:
        await (await producer.send_many(await broker.create_queue("mails"), [b"a", b"b"], partition=0))
        async with broker.queue_consumer("mails", credit=2) as consumer:
            await anext(consumer)
        async with broker.queue_consumer("mails", credit=2) as consumer:
            assert [(await anext(consumer)).delivery_count for _ in range(2)] == [2, 1]


@pytest.mark.ci
async def test_a_settlement_does_not_wait_for_a_node_for_ever(monkeypatch):
    monkeypatch.setattr(queue_consumer, "OUTAGE_S", 0)
    async with Broker() as broker, broker.producer() as producer:
        await producer.publish(await broker.create_queue("mails"), b"a")
        async with broker.queue_consumer("mails") as consumer:
            message = await anext(consumer)
            consumer._stream.reopen()
            assert not await consumer.accept(message)
        async with broker.admin() as admin:
            counts = (await admin.describe_queue("mails")).counts
        assert (counts.ready, counts.in_progress) == (0, 0), "it is still sent"


@pytest.mark.ci
async def test_a_release_with_too_long_a_delay_raises_and_harms_no_other_settlement():
    async with Broker() as broker, broker.producer() as producer:
        await (await producer.send_many(await broker.create_queue("mails"), [b"a", b"b"], partition=0))
        async with broker.queue_consumer("mails", credit=2) as consumer:
            first, second = await anext(consumer), await anext(consumer)
            accepted = asyncio.ensure_future(consumer.accept(second))
            with pytest.raises(InvalidRequestError, match=r"odradek\.queue\.max\.delay\.ms"):
                await consumer.release(first, delay=30 * 86_400)
            assert await accepted


def test_the_synchronous_consumer_settles_passes_what_it_cannot_decode_and_stops():
    with BrokerThread(grpc=True) as broker, broker.producer() as producer:
        producer.send_many(broker.create_queue("mails"), [b"{", b"1", b"2"]).result()
        seen = []
        with broker.queue_consumer("mails", value_deserializer=json.loads) as consumer:
            for message in consumer:
                seen.append((message.value, message.delivery_count))
                if seen[-1] == (1, 1):
                    assert consumer.release(message, delay=0)
                else:
                    assert (
                        consumer.accept(message)
                        if message.value == 1
                        else consumer.reject(message, "even \udc80")
                    )
                if len(seen) == 3:
                    threading.Timer(0.05, consumer.stop).start()
        assert sorted(seen) == [(1, 1), (1, 2), (2, 1)]
        letters = {
            one.value: dict(one.headers)["__dlq.errors.message"]
            for one in broker.wait_for_records("dlq.mails", 2)
        }
        assert b"JSONDecodeError" in letters[b"{"] and letters[b"2"] == rb"even \udc80"


@pytest.mark.ci
async def test_a_blocked_event_loop_gets_one_warning_with_the_remedy(monkeypatch, caplog):
    monkeypatch.setattr(queue_consumer, "_LOOP_CHECK_S", 0.001)
    async with Broker() as broker, broker.producer() as producer:
        await producer.publish(await broker.create_queue("mails"), b"a")
        async with broker.queue_consumer("mails") as consumer:
            await consumer.joined()
            consumer._state.joined.lock_duration_ms = 60
            await anext(consumer)
            for _ in range(2):
                time.sleep(0.05)  # noqa: ASYNC251
                await asyncio.sleep(0.01)
    assert caplog.text.count("odradek queue create mails --lock") == 1


@pytest.fixture
def long_locks(monkeypatch):
    """Settings of a broker at which a message comes again during a test only if its consumer gives it back."""
    monkeypatch.setattr("odradek.node.queues.consuming.worker.RESUME_GRACE_S", 3600)
    return {f"group.share.{limit}record.lock.duration.ms": 3_600_000 for limit in ("", "max.")}


@pytest.mark.ci
@pytest.mark.parametrize("releases", [False, True])
def test_the_end_of_asyncio_run_gives_messages_back_at_once(long_locks, releases):
    confirmed = []

    async def hold(has_message):
        async with queue_consumer.QueueConsumer(broker.grpc_servers, "mails") as consumer:
            has_message.set_result(await consumer.receive(30_000))
            try:
                await asyncio.Future()
            finally:
                if releases:
                    confirmed.append(await asyncio.wait_for(consumer.release(has_message.result()), 30))

    async def main():
        task = asyncio.create_task(hold(has_message := asyncio.Future()))
        return (await has_message).delivery_count, task

    with BrokerThread(grpc=True, settings=long_locks) as broker, broker.producer() as producer:
        producer.publish(broker.create_queue("mails"), b"a")
        assert [asyncio.run(main())[0] for _ in range(2)] == [1, 2]
    assert confirmed == [True, True] * releases


@pytest.mark.ci
@pytest.mark.parametrize("is_idempotent", [False, True])
async def test_a_message_comes_again_if_its_handler_swallows_the_cancellation(long_locks, is_idempotent):
    begun = asyncio.Queue()

    async def handle(record):
        begun.put_nowait(record.value)
        with suppress(asyncio.CancelledError):
            await asyncio.Future()

    handler = IdempotentHandler(handle, MemorySeenStore()) if is_idempotent else handle
    async with Broker(settings=long_locks) as broker, broker.producer() as producer:
        await producer.publish(await broker.create_queue("mails"), b"a")
        for _ in range(2):
            async with asyncio.TaskGroup() as group:
                worker = group.create_task(
                    WorkQueue(broker.grpc_servers, queue="mails", handler=handler).run()
                )
                assert await asyncio.wait_for(begun.get(), 30) == b"a"
                worker.cancel()


async def test_flush_stores_an_accept_although_the_end_of_the_program_has_cancelled_the_stream():
    async with Broker() as broker, broker.producer() as producer:
        await producer.publish(await broker.create_queue("mails"), b"a")
        async with broker.queue_consumer("mails") as consumer:
            consumer.accept_nowait(await anext(consumer))
            consumer._stream._task.cancel()
            await asyncio.wait_for(consumer.flush(), 30)
            assert not consumer._state.has_locks
