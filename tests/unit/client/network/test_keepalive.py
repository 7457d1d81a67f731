"""The client leaves a node whose machine is gone, and adapts its keepalive to a poor path or a strict proxy."""

import asyncio
import os
import signal
import subprocess
import sys
import time
from contextlib import ExitStack

import pytest
from tests.support.network_path import NetworkPath
from tests.support.places import ROOT
from tests.support.waiting import until
from tests.unit.client.fake_node import FakeLog, FakeNode
from tests.unit.client.fake_stream import Streams
from tests.unit.client.responses import assigned

from odradek.client import Consumer, NodeUnavailableError
from odradek.client.connection.cluster import ClusterConnection
from odradek.client.connection.rpc import rpc_of
from odradek.client.network import keepalive
from odradek.client.network.keepalive import PATIENCE_S, Keepalive
from odradek.client.network.tcp_timeout import (
    OPTION_MS,
    PATIENT_TCP_TIMEOUT_MS,
    TCP_TIMEOUT_MS,
    client_sockets,
)
from odradek.v1 import log_service_pb2 as pb

METADATA = rpc_of(pb.MetadataRequest)
TIMED_OUT = "Stream removed (recvmsg:Connection timed out (110))"

pytestmark = pytest.mark.timeout(60)
on_linux = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has TCP_USER_TIMEOUT")


def tcp_timeout_ms(one, now_s):
    option_ms = dict(one.next_options(now_s))["grpc.keepalive_timeout_ms"]
    assert option_ms >= keepalive.PING_TIMEOUT_MS
    return next(wanted_ms for wanted_ms in OPTION_MS if OPTION_MS[wanted_ms] == option_ms)


def test_only_a_connection_that_soon_follows_a_timeout_is_patient():
    one = Keepalive()
    one.on_broken("Socket closed", 100)
    assert tcp_timeout_ms(one, 100) == TCP_TIMEOUT_MS
    one.on_broken(TIMED_OUT, 100)
    assert tcp_timeout_ms(one, 101) == PATIENT_TCP_TIMEOUT_MS
    assert tcp_timeout_ms(one, 100 + PATIENCE_S) == TCP_TIMEOUT_MS


@pytest.mark.parametrize(
    ("cause", "do_others_answer", "expected_ms"),
    [
        (TIMED_OUT, False, PATIENT_TCP_TIMEOUT_MS),
        (TIMED_OUT, True, TCP_TIMEOUT_MS),
        ("Connection refused", False, TCP_TIMEOUT_MS),
    ],
)
def test_patience_ends_when_the_node_proves_to_be_away(cause, do_others_answer, expected_ms):
    one = Keepalive()
    one.on_broken(TIMED_OUT, 100)
    one.on_attempt_failed(cause, 104, do_others_answer=do_others_answer)
    assert tcp_timeout_ms(one, 105) == expected_ms


def test_pings_slow_down_once_for_each_connection_that_they_have_ended():
    one, intervals = Keepalive(), []
    for _ in range(5):
        intervals.append(dict(one.next_options(0))["grpc.keepalive_time_ms"])
        for _ in range(3):  # each of its calls fails
            one.on_broken("Too many pings", 0)
    assert intervals == [1_000, 8_000, 64_000, 512_000, 512_000]


@on_linux
async def test_the_socket_of_a_connection_gets_the_short_timeout():
    others = dict(client_sockets())
    async with FakeNode() as node, ClusterConnection(node.address) as connection:
        await connection.choose()
        await until(lambda: [ms for one, ms in client_sockets() if one not in others] == [TCP_TIMEOUT_MS])


_NODE = """
import asyncio, sys
from tests.unit.client.fake_node import FakeNode, pb

async def main():
    resumed = asyncio.Event()

    async def metadata(request, context):
        print("asked", flush=True)
        await resumed.wait()
        return pb.MetadataResponse()

    node = FakeNode()
    node.unary["LogService/Metadata"] = metadata
    async with node:
        print(node.address, flush=True)
        await asyncio.to_thread(sys.stdin.read)
        resumed.set()
        await asyncio.Event().wait()

asyncio.run(main())
"""
_CLIENT = """
import asyncio, sys
from odradek.client.connection.cluster import ClusterConnection
from odradek.client.connection.rpc import rpc_of
from odradek.v1.log_service_pb2 import MetadataRequest

async def main(address):
    async with ClusterConnection(address) as connection:
        await connection.call_at(address, rpc_of(MetadataRequest), MetadataRequest())

asyncio.run(main(sys.argv[1]))
"""


@on_linux
@pytest.mark.ci
def test_a_call_outlasts_a_pause_of_the_node_with_both_transports_of_grpc():
    with ExitStack() as stack:

        def start(program, *arguments, experiments=""):
            process = subprocess.Popen(
                [sys.executable, "-c", program, *arguments],
                cwd=ROOT,
                env=os.environ | {"GRPC_EXPERIMENTS": experiments},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
            )
            stack.enter_context(process)
            stack.callback(process.kill)
            return process

        node = start(_NODE)
        address = node.stdout.readline().strip()
        clients = [start(_CLIENT, address, experiments=one) for one in ("-ph2_client", "ph2_client")]
        assert [node.stdout.readline() for _ in clients] == ["asked\n"] * 2
        node.send_signal(signal.SIGSTOP)
        time.sleep(4)  # two intervals of pings, and more than the TCP timeout
        node.send_signal(signal.SIGCONT)
        node.stdin.close()
        assert [one.wait() for one in clients] == [0, 0]


@on_linux
@pytest.mark.ci
async def test_a_waiting_consumer_leaves_a_machine_that_has_vanished(monkeypatch, caplog):
    monkeypatch.setattr(keepalive, "PING_TIMEOUT_MS", 600_000)  # the TCP timeout alone must do it
    async with FakeNode() as lost, FakeNode() as other, NetworkPath(lost.port) as path:
        log = FakeLog()
        log.serve(1, other)
        lost.unary["LogService/Metadata"] = log.metadata
        at_lost, at_other = Streams(lost), Streams(other)
        async with Consumer(path.address, topics=["t"]) as consumer:
            await (await at_lost.opened()).say(assigned((0, 0)))
            await until(lambda: other.address in consumer._connection.addresses)
            path.cut()
            await (await at_other.opened()).hears("subscribe")
    assert f"no answer from {path.address}" in caplog.text and "Connection timed out" in caplog.text


@on_linux
@pytest.mark.ci
async def test_an_address_that_drops_packets_holds_up_no_call_and_gets_no_patience():
    async with FakeNode() as node, NetworkPath(node.port) as path:
        FakeLog().serve(1, node)
        path.cut()
        async with ClusterConnection(f"{path.address},{node.address}") as connection:
            connection.avoid(node.address)
            await connection.call(METADATA, pb.MetadataRequest())
            assert connection.preferred == node.address
            silent = connection._link(path.address)
            await until(lambda: silent.error)
            assert "Connection timed out" in silent.error.message
            assert tcp_timeout_ms(silent._keepalive, asyncio.get_running_loop().time()) == TCP_TIMEOUT_MS


@on_linux
@pytest.mark.ci
async def test_a_request_finds_out_that_an_idle_connection_is_dead():
    async with (
        FakeNode() as node,
        NetworkPath(node.port) as path,
        ClusterConnection(path.address) as connection,
    ):
        await connection.choose()
        path.cut()
        with pytest.raises(NodeUnavailableError, match="Connection timed out"):
            await connection.call_at(path.address, METADATA, pb.MetadataRequest())
        following = connection._link(path.address)._keepalive
        assert tcp_timeout_ms(following, asyncio.get_running_loop().time()) == PATIENT_TCP_TIMEOUT_MS


@pytest.mark.ci
async def test_a_server_that_refuses_the_pings_gets_fewer():
    async def never(request, context):
        await asyncio.Event().wait()

    strict = FakeNode()
    strict.max_ping_strikes = 1
    strict.unary["LogService/Metadata"] = never
    async with strict, ClusterConnection(strict.address) as connection:
        with pytest.raises(NodeUnavailableError, match="Too many pings"):
            await connection.call_at(strict.address, METADATA, pb.MetadataRequest())
        options = connection._link(strict.address)._keepalive.next_options(0)
    assert ("grpc.keepalive_time_ms", 8_000) in options
