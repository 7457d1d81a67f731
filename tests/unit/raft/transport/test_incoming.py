"""The connections of other nodes, against callers that behave as the test says."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from tests.support.in_process.raft_transports import BUFFER, LOOPBACK, Record, frame, read_frame
from tests.support.waiting import until

from odradek.raft.core.messages import Heartbeat
from odradek.raft.transport.connection import _ALIVE, _END, ASK, BATCH, HANDSHAKE, NOT_DONE, SocketConnection
from odradek.raft.transport.handshake import HandshakeRefusal, HandshakeRequest, HandshakeResponse
from odradek.raft.transport.incoming import IncomingConnections
from odradek.raft.transport.limits import TransportLimits
from odradek.raft.transport.message_codec import decode_handshake_response, encode_batch, encode_handshake

HERE = 2
BEAT = frame(BATCH, encode_batch([(3, Heartbeat(1, HERE, 5, 0))]))


def handshake(node_id=1, incarnation=100):
    return frame(HANDSHAKE, encode_handshake(HandshakeRequest(1, "abc", node_id, incarnation, HERE)))


class Callee(Record):
    refusal = None

    def __init__(self, limits):
        super().__init__()
        self.limits, self.writers = limits, []
        self.incoming = IncomingConnections(
            HERE, limits, self.on_handshake, lambda batch: self.on_batch(batch), self.on_ask
        )

    def on_handshake(self, handshake, source):
        self.note(f"handshake {handshake.node_id}")
        return self.refusal or HandshakeResponse(1, "abc", HERE, 200)

    async def on_ask(self, request):
        self.note("asked")
        return bytes(int(request)) if request else await asyncio.Future()

    def accept(self):
        self.connection = SocketConnection(BUFFER, self.limits, is_caller=False)
        self.incoming.add(self.connection, LOOPBACK)
        return self.connection

    async def call(self, data):
        reader, writer = await asyncio.open_connection(LOOPBACK, self.port)
        self.writers.append(writer)
        writer.write(data)
        return reader, writer

    async def connected(self, *args):
        reader, writer = await self.call(handshake(*args))
        assert decode_handshake_response((await read_frame(reader))[2]).node_id == HERE
        return reader, writer


@asynccontextmanager
async def listening(**limits):
    callee = Callee(TransportLimits(**limits))
    server = await asyncio.get_running_loop().create_server(callee.accept, LOOPBACK, 0)
    callee.port = server.sockets[0].getsockname()[1]
    yield callee
    server.close()
    for writer in callee.writers:
        writer.transport.abort()
    callee.incoming.close_all("")


@pytest.fixture
async def callee():
    async with listening() as callee:
        yield callee


async def end_of(reader):
    """Returns the flags and the reason with which the callee closes the connection."""
    kind, flags, reason = await read_frame(reader)
    assert kind == _END and await reader.read() == b""
    return flags, reason.decode()


@pytest.mark.parametrize(("how", "flags"), [({}, 1), ({"is_passing": True}, 0), ({"is_given_up": True}, 3)])
async def test_a_refused_caller_is_told_why_and_not_heard(callee, how, flags):
    callee.refusal = HandshakeRefusal("you are strange", **how)
    reader, _ = await callee.call(handshake() + BEAT + frame(ASK, b"1"))
    assert await end_of(reader) == (flags, "you are strange")
    assert (callee.incoming.sources, callee.messages, callee.events) == ((), [], ["handshake 1"])


@pytest.mark.parametrize(
    ("first", "reason"),
    [
        (frame(HANDSHAKE, b"\xff"), "invalid handshake"),
        (BEAT + BEAT, "invalid handshake"),
        (frame(ASK, handshake()[9:]), "invalid handshake"),
        (bytes(4), "0 bytes are too few"),
        ((100_000).to_bytes(4), "frame of 100000 bytes"),
    ],
    ids=["noise", "batch", "request", "empty", "large"],
)
async def test_who_does_not_shake_hands_is_not_heard(callee, first, reason):
    reader, _ = await callee.call(first)
    assert reason in (await end_of(reader))[1]
    assert callee.events == [] and callee.messages == []


async def test_who_says_nothing_is_sent_away():
    async with listening(handshake_timeout_ms=10) as callee:
        reader, _ = await callee.call(b"")
        assert await end_of(reader) == (0, "no handshake arrived")


@pytest.mark.parametrize(
    ("data", "reason"),
    [(frame(BATCH, b"\xff\xff"), "invalid Raft message"), ((17 << 20).to_bytes(4), "invalid Raft frame")],
)
async def test_a_peer_that_sends_nonsense_is_cut_off(callee, data, reason):
    reader, writer = await callee.connected()
    writer.write(data + BEAT)
    assert reason in (await end_of(reader))[1]
    assert callee.incoming.sources == () and callee.messages == []


async def test_frames_may_come_in_pieces_and_unknown_kinds_are_skipped(callee):
    _, writer = await callee.connected()
    for byte in frame(200, b"later") + BEAT:
        writer.write(bytes([byte]))
        await asyncio.sleep(0)
    await callee.until(lambda: callee.messages == [(3, Heartbeat(1, HERE, 5, 0))])


async def test_a_callee_shows_that_it_lives_while_a_large_frame_arrives():
    async with listening(keepalive_ms=1) as callee:
        reader, writer = await callee.call(handshake() + frame(BATCH, bytes(1000))[:-10])
        while (await read_frame(reader))[0] != HANDSHAKE:
            pass
        await asyncio.sleep(0.002)
        writer.write(b"\0")
        assert (await read_frame(reader))[0] == _ALIVE


async def test_the_newest_connection_of_a_node_is_the_one(callee):
    old, other = await callee.connected(), await callee.connected(3)
    new = await callee.connected(1, 101)
    assert await end_of(old[0]) == (0, "a newer connection of the same node replaced this one")
    assert callee.incoming.incarnation_of(1) == 101
    for _, writer in (new, other):
        writer.write(BEAT)
    await callee.until(lambda: len(callee.messages) == 2)
    assert sorted(message.sender for _, message in callee.messages) == [1, 3]
    new[1].close()
    await until(lambda: callee.incoming.sources == (3,))


async def test_a_receiver_that_fails_costs_the_connection(callee, caplog):
    callee.on_batch = lambda batch: 1 / 0
    reader, writer = await callee.connected()
    writer.write(BEAT)
    assert await end_of(reader) == (0, "it had an internal error")
    assert "messages from node 1 could not be processed" in caplog.text


async def test_requests_beyond_the_limit_are_not_carried_out():
    async with listening(requests_max=2) as callee:
        reader, writer = await callee.connected()
        writer.write(b"".join(frame(ASK, number=number) for number in range(3)))
        assert (await read_frame(reader))[:2] == (NOT_DONE, 2)
        assert callee.events.count("asked") == 2


@pytest.mark.ci
async def test_a_peer_that_does_not_read_its_responses_is_not_read_either():
    async with listening(queue_bytes_max=16 << 20) as callee:
        reader, writer = await callee.connected()
        writer.write(2 * frame(ASK, b"16000000"))
        await until(lambda: not callee.connection._transport.is_reading())
        writer.write(BEAT)
        for _ in range(2):
            await read_frame(reader)
        await callee.until(lambda: callee.messages)
