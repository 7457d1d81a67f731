"""Requests to other nodes over real sockets: order, reuse, broken connections, and a node that says nothing."""

import asyncio
import socket
from contextlib import asynccontextmanager
from unittest.mock import Mock

import pytest
from tests.support.clients.kafka_stream import encode_response_frame
from tests.support.waiting import until

from odradek.node.config import NodeConfig
from odradek.node.net.peer import (
    PeerChannel,
    PeerConnection,
    PeerNotReachedError,
    Peers,
    PeerUnavailableError,
    is_listening,
)
from odradek.node.runtime.memory_limit import MemoryClaim, MemoryLimit
from odradek.node.security.dialer import Dialer
from odradek.proto.kafka.codec import decode, encode_to_bytes
from odradek.proto.kafka.headers import decode_request_header
from odradek.proto.kafka.messages.controller import BrokerHeartbeatRequest, BrokerHeartbeatResponse


def heartbeat(epoch):
    return BrokerHeartbeatRequest(broker_id=1, broker_epoch=epoch)


class Node:
    """Answers heartbeats with their position on the connection as error code; `silent` ones never."""

    def __init__(self):
        self.connections = 0
        self.connected = asyncio.Event()
        self.silent = False
        self.cut = False
        self.port = 0
        self._writers = []

    async def serve(self, reader, writer):
        self.connections += 1
        self.connected.set()
        self._writers.append(writer)
        count = 0
        try:
            while True:
                size = int.from_bytes(await reader.readexactly(4), "big")
                frame = await reader.readexactly(size)
                header, _ = decode_request_header(memoryview(frame))
                if self.cut:
                    writer.close()
                    return
                if self.silent:
                    continue
                answer = BrokerHeartbeatResponse(error_code=count)
                count += 1
                version = header.api_version
                for part in encode_response_frame(header.correlation_id, header.api_key, version, answer):
                    writer.write(part)
        except (asyncio.IncompleteReadError, ConnectionError):
            writer.close()

    def close_connections(self):
        for writer in self._writers:
            writer.close()


PLAIN = Dialer(NodeConfig(), "PLAINTEXT", None).connect


@asynccontextmanager
async def running():
    node = Node()
    server = await asyncio.start_server(node.serve, "127.0.0.1", 0)
    node.port = server.sockets[0].getsockname()[1]
    peers = Peers(lambda node_id: ("127.0.0.1", node.port) if node_id == 7 else None, PLAIN)
    try:
        yield node, peers
    finally:
        peers.close()
        node.close_connections()
        server.close()


async def ask(peers, timeout_ms=5_000):
    answer = await peers.request(7, heartbeat(3), 1, timeout_ms)
    assert isinstance(answer, BrokerHeartbeatResponse)
    return answer.error_code


async def test_a_connection_is_kept_and_used_again():
    async with running() as (node, peers):
        assert [await ask(peers) for _ in range(3)] == [0, 1, 2]
        assert node.connections == 1


async def test_requests_under_way_together_do_not_wait_for_each_other():
    async with running() as (node, peers):
        assert await asyncio.gather(*(ask(peers) for _ in range(3))) == [0, 0, 0]
        assert node.connections == 3
        assert await ask(peers) == 1


async def test_a_node_nobody_knows_and_one_that_does_not_listen():
    async with running() as (_, peers):
        with pytest.raises(PeerUnavailableError, match="node 8"):
            await peers.request(8, heartbeat(1), 1, 100)
    closed = Peers(lambda node_id: ("127.0.0.1", 1), PLAIN)
    with pytest.raises(PeerNotReachedError, match=r"node 1 at 127\.0\.0\.1:1 .*advertised\.listeners"):
        await closed.request(1, heartbeat(1), 1, 5_000)


async def test_a_connection_that_breaks_fails_its_request_and_the_next_one_makes_another():
    async with running() as (node, peers):
        node.cut = True
        with pytest.raises(PeerUnavailableError, match="broke"):
            await ask(peers)
        node.cut = False
        assert await ask(peers) == 0


async def test_a_late_answer_is_not_taken_for_that_of_the_next_request():
    async with running() as (node, peers):
        node.silent = True
        with pytest.raises(TimeoutError):
            await ask(peers, timeout_ms=20)
        node.silent = False
        assert await ask(peers) == 0
        assert node.connections == 2


async def test_closing_fails_what_is_under_way():
    async with running() as (node, peers):
        node.silent = True
        waiting = asyncio.ensure_future(ask(peers))
        await node.connected.wait()
        peers.close()
        with pytest.raises(PeerUnavailableError):
            await waiting


def channel_of(peers, timeout_ms=5_000):
    claim = MemoryClaim(MemoryLimit(1))
    return PeerChannel(peers, 7, BrokerHeartbeatRequest.INFO.key, 1, timeout_ms, claim)


def send(channel):
    answer = asyncio.get_running_loop().create_future()
    channel.send(encode_to_bytes(heartbeat(3), 1), answer.set_result)
    return answer


async def test_a_channel_reports_a_timeout_and_a_break_and_connects_again():
    async with running() as (node, peers):
        node.silent = True
        assert isinstance(await send(channel_of(peers, 1)), TimeoutError)
        channel, node.silent, node.cut = channel_of(peers), False, True
        assert isinstance(await send(channel), PeerUnavailableError)
        node.cut = False
        assert [decode(BrokerHeartbeatResponse, 1, await send(channel)).error_code for _ in "ab"] == [0, 1]


async def test_a_channel_leaves_a_connection_whose_login_expires(monkeypatch):
    monkeypatch.setattr("odradek.node.net.peer._BORROWED_S", 60)
    async with running() as (node, peers):

        async def log_in(connection, address):
            await PLAIN(connection, address)
            connection.usable_until = 0

        peers._open, channel = log_in, channel_of(peers)
        await send(channel)
        await send(channel)
        assert node.connections == 2


async def test_a_channel_closes_the_connection_of_a_request_that_it_gives_up():
    async with running() as (node, peers):
        channel, node.silent = channel_of(peers), True
        answer = send(channel)
        await until(lambda: peers._busy)
        channel.reset()
        node.silent = False
        assert await ask(peers) == 0 and node.connections == 2 and not answer.done()


async def test_a_large_response_is_read_over_several_turns_and_counted_without_waiting_for_memory():
    transport, connection = Mock(is_closing=lambda: False), PeerConnection(memoryview(bytearray(1 << 18)))
    connection.connection_made(transport)
    connection.send(1, 17, b"", MemoryClaim(memory := MemoryLimit(1)), Mock())
    connection.get_buffer(0)[:4] = (50 << 20).to_bytes(4)
    for _ in range(5):
        if not transport.pause_reading.called:
            connection.buffer_updated(len(connection.get_buffer(0)))
    assert transport.pause_reading.called and not transport.resume_reading.called
    await asyncio.sleep(0)
    assert transport.resume_reading.called and memory.used_bytes == 1 << 20


async def test_a_break_shows_before_the_event_loop_has_read_it(monkeypatch):
    async with running() as (node, peers):
        node.silent = True
        with pytest.raises(TimeoutError):
            await ask(peers, 1)
        assert not peers.has_just_broken(7), "this node closed it"
        node.silent = False
        await ask(peers)
        assert not peers.has_just_broken(7) and not peers.has_just_broken(8)
        node._writers[-1].get_extra_info("socket").shutdown(socket.SHUT_RDWR)
        assert peers.has_just_broken(7)
        monkeypatch.setattr("odradek.node.net.peer._IN_USE_S", 0)
        assert not peers.has_just_broken(7), "a healthy node closes idle connections"


@pytest.mark.parametrize("is_dying", [False, True])
async def test_a_probe_is_not_misled_by_the_listener_of_a_dying_process(is_dying):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = listener.getsockname()
        if is_dying:
            asyncio.get_running_loop().add_reader(listener, stop_listening, listener)
        assert await is_listening(address, 5_000 if is_dying else 20) is not is_dying


def stop_listening(listener):
    """Close a listener on which a connection waits to be accepted."""
    asyncio.get_running_loop().remove_reader(listener)
    listener.close()


async def test_closing_fails_the_requests_in_the_order_in_which_they_were_sent():
    """A simulation is repeatable only if no order depends on the addresses of objects."""
    async with running() as (node, peers):
        node.silent, sent, failed = True, [], []
        for _ in range(12):
            sent.append(asyncio.create_task(peers.request(7, heartbeat(1), 0, 60_000)))
            sent[-1].add_done_callback(failed.append)
            await until(lambda: len(peers._busy) == node.connections == len(sent))
        peers.close()
        await asyncio.gather(*sent, return_exceptions=True)
        assert failed == sent
