"""A consumer that asks for much and reads late, on a real socket."""

import asyncio
import socket
import sys
from functools import partial

import pytest
from tests.support.in_process.data_path import CONTEXT, World, at, batch, fetch_request
from tests.support.waiting import until

from odradek.common.durations import new_durations
from odradek.node.api.kafka.session import KafkaSession
from odradek.node.api.kafka.table import TABLE
from odradek.node.net.limits import ConnectionLimits
from odradek.node.net.listener import SocketListener
from odradek.node.net.liveness import is_sending
from odradek.node.requests.api import Route
from odradek.node.runtime.memory_limit import MemoryClaim, MemoryLimit
from odradek.proto.kafka.codec import decode, decode_exactly
from odradek.proto.kafka.headers import RequestHeader, encode_request_frame
from odradek.proto.kafka.messages.fetch import FetchResponse
from odradek.storage.log.region import Region

SIZE = 4_000_000


@pytest.fixture
async def connected():
    """A node with SIZE bytes in 8 batches, and a consumer's connection."""
    asyncio.get_running_loop().slice_clock = int  # long work never pauses
    world = World()
    for number in range(8):
        world.produce(("t", 0, batch(1, bytes([number]) * (SIZE // 8))))
    world.flush()
    routes = {
        api.key: Route(api, None, new_durations(), partial(api.fast_path, world.node))
        for api in TABLE
        if api.fast_path
    }

    def open_session(connection):
        connection.transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 100_000)
        return KafkaSession(connection, routes, lambda *_: CONTEXT)

    world.memory = MemoryLimit(1 << 30)
    listener = SocketListener("", ConnectionLimits(1, 1, -1, 100_000), open_session, world.memory)
    await listener.bind("127.0.0.1", 0)
    await listener.accept()
    world.reader, writer = await asyncio.open_connection("127.0.0.1", listener.port)
    writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 30_000)
    world.writer, world.listener = writer, listener
    await until(lambda: listener.connection_count)
    yield world
    writer.close()
    listener.stop_accepting()
    await until(lambda: not listener.connection_count and not world.memory.used_bytes)


@pytest.fixture
async def world(connected):
    """The consumer has sent two requests for SIZE bytes and many unknown partitions, and its socket is full."""
    request = fetch_request([at(0, index, max_bytes=2 * SIZE) for index in range(200)], min_bytes=SIZE)
    connected.writer.writelines(encode_request_frame(RequestHeader(1, 11, 0, ""), request) * 2)
    await until(lambda: not connected.writer.transport.is_reading())
    return connected


@pytest.mark.parametrize("version", [4, 12])
@pytest.mark.parametrize(
    "offsets", [pytest.param([6], marks=pytest.mark.ci), pytest.param([0], marks=pytest.mark.ci), [7, 6, 2]]
)
@pytest.mark.parametrize("buffer_bytes", [20_000, 2_000_000])
async def test_long_and_short_responses_keep_their_order(connected, version, offsets, buffer_bytes):
    (connection,) = connected.listener._connections
    connection.transport.get_extra_info("socket").setsockopt(
        socket.SOL_SOCKET, socket.SO_SNDBUF, buffer_bytes
    )
    asked, received = [offsets, [8], offsets], 0
    for some in asked:
        request = fetch_request([at(offset, max_bytes=SIZE) for offset in some], max_wait_ms=0)
        connected.writer.writelines(encode_request_frame(RequestHeader(1, version, 0, ""), request))
    for some in asked:
        frame = await connected.reader.readexactly(int.from_bytes(await connected.reader.readexactly(4)))
        response = decode_exactly(FetchResponse, version, frame, 5 if version == 12 else 4)
        expected = [connected.partition().log.read(offset, SIZE, 8) for offset in some]
        assert [bytes(one.records) for one in response.responses[0].partitions] == list(map(bytes, expected))
        received += 4 + len(frame)
    assert connected.listener.bytes_out == received


async def test_it_costs_one_piece_and_gets_everything_even_if_pages_are_evicted(world):
    assert 0 < world.memory.used_bytes < SIZE / 3
    records = world.partition().log.read(0, 2 * SIZE, 8)
    world.disk.evict()
    for _ in range(2):
        frame = asyncio.create_task(
            world.reader.readexactly(int.from_bytes(await world.reader.readexactly(4)))
        )
        await until(lambda frame=frame: world.turn() or frame.done())
        partitions = decode(FetchResponse, 11, frame.result(), 4).responses[0].partitions
        assert len(partitions) == 200 and bytes(partitions[0].records) == bytes(records)


@pytest.mark.skipif(sys.platform != "linux", reason="other systems copy all records")
async def test_most_records_leave_without_a_copy(world, monkeypatch):
    sent, send = [], Region.send
    monkeypatch.setattr(Region, "send", lambda *arguments: sent.append(send(*arguments)) or sent[-1])
    frame = await world.reader.readexactly(int.from_bytes(await world.reader.readexactly(4)))
    assert world.partition().log.read(0, 2 * SIZE, 8) in frame and sum(sent) > SIZE / 2


async def test_it_is_closed_if_the_rest_is_deleted(world, caplog):
    world.partition().log.release()
    assert len(await asyncio.wait_for(world.reader.read(), 10)) < SIZE
    assert "deleted" in caplog.text


async def test_it_is_closed_if_others_need_its_memory_and_its_socket_sends_nothing(
    world, monkeypatch, caplog
):
    world.memory.stall_s = 0.01
    others = MemoryClaim(world.memory)
    others.hold(world.memory.limit_bytes)
    if sys.platform == "linux":
        with monkeypatch.context() as patient:
            patient.setattr("odradek.node.net.connection.is_sending", lambda sock, _: is_sending(sock, 100))
            for _ in range(5):
                await asyncio.sleep(0.01)
        assert not world.memory.stalls
    await until(lambda: world.memory.used_bytes == others.size)
    others.release()
    assert "odradek.connections.max.stall.ms=10, and queued.max.request.bytes" in caplog.text
