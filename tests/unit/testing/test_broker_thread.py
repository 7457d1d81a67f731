"""A broker in a thread of its own, for tests that block."""

import asyncio
import threading

import pytest
from tests.unit.testing.leftovers import NOTHING, held_at_rest, left_since

from odradek.client import TopicExistsError
from odradek.testing import BrokerThread


def test_without_a_word_there_is_no_grpc():
    with BrokerThread() as broker, pytest.raises(RuntimeError, match="grpc=True"):
        _ = broker.grpc_servers


def test_a_restart_keeps_data_and_address(tmp_path):
    with BrokerThread(data=tmp_path) as broker:
        broker.create_topic("orders")
        address = broker.bootstrap_servers
        broker.restart()
        assert broker.bootstrap_servers == address
        with pytest.raises(TopicExistsError):
            broker.create_topic("orders")


def test_it_is_told_where_it_cannot_run():
    broker = BrokerThread()
    with pytest.raises(RuntimeError, match="is not running"):
        broker.create_topic("orders")
    broker.stop()

    async def inside():
        with pytest.raises(RuntimeError, match="which it would block"):
            broker.create_topic("orders")

    with broker:
        broker.run(inside())
        with pytest.raises(RuntimeError, match="already running"):
            broker.start()
    with broker:
        assert broker.run(asyncio.sleep(0, "started again")) == "started again"


async def test_what_still_runs_is_cancelled_and_nothing_is_left():
    async def for_ever():
        try:
            await asyncio.Event().wait()
        finally:
            ended.set()

    async def begin():
        kept.append(asyncio.ensure_future(for_ever()))
        await asyncio.sleep(0)

    kept = []
    with BrokerThread(grpc=True) as broker:  # what is made once for the process
        broker.run(asyncio.sleep(0))
    before = await held_at_rest()
    for grpc in (False, True):
        ended = threading.Event()
        with BrokerThread(grpc=grpc) as broker:
            broker.run(begin())
        assert ended.is_set()
    assert await left_since(before) == NOTHING


async def test_nothing_is_left_of_a_start_that_fails():
    with BrokerThread() as broker:
        before = await held_at_rest()
        port = int(broker.bootstrap_servers.rpartition(":")[2])
        with pytest.raises(ValueError, match="cannot listen"):
            BrokerThread(port=port).start()
        assert await left_since(before) == NOTHING
