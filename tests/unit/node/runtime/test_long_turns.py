import asyncio
import sys
import time
from collections import Counter

import pytest
from tests.support.clients import wire
from tests.support.waiting import wait_until

from odradek.node.partition.replicas import Replicas
from odradek.node.requests.router import Router
from odradek.node.runtime import long_turns
from odradek.testing import Broker


def produce(connection):
    wire.produce(connection, {"t": [0]}, wire.record_batch([b"v"]))


def list_offsets(connection):
    wire.list_offsets(connection, {"other": range(2000), "t": [0]})


@pytest.mark.parametrize(("name", "ask"), [("Produce", produce), ("ListOffsets", list_offsets)])
async def test_a_long_turn_is_counted_and_logged_with_its_request(name, ask, monkeypatch, caplog):
    def find_slowly(self, topic, index):
        if topic == "t":
            time.sleep(0.2)
        return find(self, topic, index)

    find = Replicas.find
    monkeypatch.setattr(Replicas, "find", find_slowly)
    monkeypatch.setattr(long_turns, "COUNTS", Counter())
    async with Broker(grpc=False) as broker:
        host, port = broker.bootstrap_servers.split(":")
        with wire.Connection(host, int(port)) as connection, long_turns.LongTurns(asyncio.get_running_loop()):
            await asyncio.to_thread(ask, connection)
            await asyncio.sleep(2 * long_turns.TICK_S)
    assert long_turns.COUNTS[name] >= 1
    assert f"ms of CPU): {name} of client 'wire' at 127.0.0.1, in " in caplog.text


async def test_a_turn_that_does_not_end_is_logged_while_it_lasts(monkeypatch, caplog):
    monkeypatch.setattr(long_turns, "_BLOCKED_SAMPLES", 3)
    with long_turns.LongTurns(asyncio.get_running_loop()):
        wait_until(lambda: "the event loop has been blocked" in caplog.text, 30, "the log line")


async def test_a_long_turn_of_a_grpc_call_is_counted_under_its_method(monkeypatch):
    def sampled(*arguments):
        causes.append(long_turns.cause_of(sys._getframe()).name)
        return handle_locally(*arguments)

    causes, handle_locally = [], Router.handle_locally
    async with Broker() as broker, broker.admin() as admin:
        monkeypatch.setattr(Router, "handle_locally", sampled)
        await admin.create_topic("t")
    assert "gRPC CreateTopic" in causes
