"""Bytes between a connection and a stand-in for gRPC, on real sockets."""

import asyncio
from contextlib import asynccontextmanager
from unittest.mock import AsyncMock, Mock

import pytest

from odradek.node.quorum import raft_relay
from odradek.node.quorum.raft_relay import LOOPBACK, RaftRelay
from odradek.proto.kafka.messages.between_nodes import OpenRaftStreamResponse


def port_of(server):
    return server.sockets[0].getsockname()[1]


@asynccontextmanager
async def relayed(relay):
    """The streams of another node, and those of the gRPC server."""
    accepted = asyncio.Queue()
    loop = asyncio.get_running_loop()
    async with (
        await asyncio.start_server(lambda *streams: accepted.put_nowait(streams), LOOPBACK, 0) as inner,
        await loop.create_server(lambda: relay.accept("192.0.2.1:7", "", b"P"), LOOPBACK, 0) as outer,
    ):
        relay.port = port_of(inner)
        node = await asyncio.open_connection(LOOPBACK, port_of(outer))
        node[1].write(b"RI")
        server = await accepted.get()
        assert await server[0].readexactly(3) == b"PRI"
        try:
            yield node, server
        finally:
            node[1].transport.abort()
            server[1].transport.abort()


async def test_only_the_relays_own_sockets_have_a_caller_and_only_while_they_are_open():
    relay = RaftRelay()
    async with relayed(relay) as ((_, node), (received, server)):
        port = server.get_extra_info("peername")[1]
        assert relay.caller(f"ipv4:{LOOPBACK}:{port}") == ("192.0.2.1:7", "")
        assert "must come through the controller listener" in relay.caller(f"ipv4:127.0.0.2:{port}")[1]
        node.close()
        assert await received.read() == b""
        assert relay.caller(f"ipv4:{LOOPBACK}:{port}")[1]


async def test_a_receiver_that_does_not_read_stops_the_sender():
    data = bytes(range(256)) * 200_000
    async with relayed(RaftRelay()) as ((_, node), (received, _)):
        node.write(data)
        for _ in range(2_000):  # far more turns than the relay would need for all of it
            await asyncio.sleep(0)
        assert node.transport.get_write_buffer_size() > 0
        assert await received.readexactly(len(data)) == data


async def test_the_proxy_wants_its_secret(monkeypatch):
    remote = Mock(is_closing=lambda: False)
    connection = Mock(request=AsyncMock(return_value=OpenRaftStreamResponse()))
    connection.hand_over = lambda protocol: protocol.connection_made(remote)
    monkeypatch.setattr(raft_relay, "PeerConnection", lambda buffer: connection)
    relay = RaftRelay()
    relay.dialer, relay.is_secured = AsyncMock(), True

    async def connect(target):
        reader, writer = await asyncio.open_connection(LOOPBACK, int(proxy.rpartition(":")[2]))
        writer.write(f"CONNECT {target} HTTP/1.0\r\n\r\n".encode())
        try:
            return await reader.readline()
        finally:
            writer.close()

    async with relay.proxy_to(("other", 9093)) as (proxy, secret):
        assert await connect("other:9093") == b"" and not remote.write.called
        assert b" 200 " in await connect(secret)
        with pytest.raises(ConnectionRefusedError):
            await connect(secret)
    assert remote.abort.called
