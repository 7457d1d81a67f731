"""Which failed deliveries `flush`, `close` and the end of a producer's block raise."""

import asyncio
import gc
import weakref

import pytest
from tests.support.waiting import until
from tests.unit.client.fake_node import FakeLog, FakeNode

from odradek.client import OdradekError, Producer
from odradek.client.producer import deliveries


@pytest.fixture
async def producer():
    """A producer whose records are all refused."""
    async with FakeNode() as node:
        log = FakeLog()
        log.serve(1, node)
        log.refusals = ["POLICY_VIOLATION"] * 1000
        async with Producer(node.address, linger_ms=0) as producer:
            yield producer


@pytest.mark.parametrize("end", ["flush", "close"])
@pytest.mark.parametrize(("send", "value"), [("send", b"v"), ("send_many", [b"v"])])
async def test_a_failure_that_nobody_has_retrieved_is_raised_once(producer, end, send, value):
    await getattr(producer, send)("t", value)
    with pytest.raises(OdradekError, match="POLICY_VIOLATION"):
        await getattr(producer, end)()
    await getattr(producer, end)()


async def test_a_failure_that_is_retrieved_is_not_raised(producer):
    with pytest.raises(OdradekError):
        await producer.publish("t", b"awaited")
    many = [await producer.send("t", b"gathered") for _ in range(3 * deliveries.FAILURES_MAX)]
    gathered = asyncio.gather(*many, return_exceptions=True)
    (await producer.send("t", b"called back")).add_done_callback(asyncio.Future.exception)
    await producer.close(timeout_ms=0)
    assert all(await gathered)


async def test_the_exception_of_a_block_is_not_masked(producer, caplog):
    with pytest.raises(KeyError):
        async with producer:
            await producer.send("t", b"v")
            raise KeyError
    assert "records were not delivered: POLICY_VIOLATION" in caplog.text


async def test_few_failures_are_kept_alive_and_they_are_logged(producer, monkeypatch, caplog):
    monkeypatch.setattr(deliveries, "_WARNING_DELAY_S", 0)
    sent = [weakref.ref(await producer.send("t", b"v")) for _ in range(3 * deliveries.FAILURES_MAX)]
    await until(lambda: not producer.buffered_bytes and "records were not delivered" in caplog.text)
    with pytest.raises(OdradekError):
        await producer.publish("t", b"the sender lets go of the batch before")
    gc.collect()
    assert sum(one() is not None for one in sent) == deliveries.FAILURES_MAX
    with pytest.raises(OdradekError):
        await producer.flush()
