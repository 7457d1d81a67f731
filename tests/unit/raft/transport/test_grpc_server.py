"""The way from the peers, against callers that behave as the test says."""

import asyncio

import grpc
import grpc.aio
import pytest
from tests.unit.raft.grpc_kit import LOOPBACK, Record

from odradek.raft.core.messages import Heartbeat
from odradek.raft.transport.grpc_link import METHOD
from odradek.raft.transport.grpc_server import RaftServer
from odradek.raft.transport.handshake import (
    PROTOCOL_VERSION,
    HandshakeRefusal,
    HandshakeRequest,
    HandshakeResponse,
)
from odradek.raft.transport.limits import TransportLimits
from odradek.raft.transport.message_codec import decode_handshake_response, encode_batch, encode_handshake

HERE = 2
BEAT = Heartbeat(1, HERE, 5, 0)


class Owner(Record):
    refusal: HandshakeRefusal | None = None

    def on_handshake(self, handshake, source):
        self.note(f"handshake {handshake.node_id}")
        assert LOOPBACK in source
        return self.refusal or HandshakeResponse(PROTOCOL_VERSION, "abc", HERE, 200)

    async def on_ask(self, frame):
        return frame


class Caller:
    """A server, and streams to it."""

    def __init__(self, limits):
        owner = self.owner = Owner()
        self.server = RaftServer(
            HERE, limits, owner.on_handshake, lambda batch: owner.on_batch(batch), owner.on_ask
        )

    async def start(self):
        port = await self.server.start(LOOPBACK, 0)
        # One channel a stream, as processes have it.
        self.channels = []
        self.target = f"{LOOPBACK}:{port}"

    def call(self):
        self.channels.append(grpc.aio.insecure_channel(self.target))
        return self.channels[-1].stream_stream(METHOD)()

    async def connected(self, node_id=1, incarnation=100):
        call = self.call()
        await call.write(
            encode_handshake(HandshakeRequest(PROTOCOL_VERSION, "abc", node_id, incarnation, HERE))
        )
        assert decode_handshake_response(await call.read()).node_id == HERE
        return call

    async def stop(self):
        for channel in self.channels:
            await channel.close()
        await self.server.stop()


@pytest.fixture
async def caller():
    caller = Caller(TransportLimits())
    await caller.start()
    yield caller
    await caller.stop()


@pytest.mark.parametrize(
    ("is_passing", "code"),
    [(False, grpc.StatusCode.FAILED_PRECONDITION), (True, grpc.StatusCode.UNAVAILABLE)],
)
async def test_a_refusal_is_a_status_with_a_sentence(caller, is_passing, code):
    caller.owner.refusal = HandshakeRefusal("you are strange", is_passing)
    call = caller.call()
    await call.write(encode_handshake(HandshakeRequest(1, "abc", 1, 100, HERE)))
    assert await call.code() is code
    assert await call.details() == "you are strange"
    assert caller.server.sources == ()


@pytest.mark.parametrize("first", [b"\xff", encode_batch([(3, BEAT)]), b""], ids=["noise", "batch", "empty"])
async def test_who_does_not_shake_hands_is_not_heard(caller, first):
    call = caller.call()
    await call.write(first)
    assert await call.code() is grpc.StatusCode.INVALID_ARGUMENT
    assert caller.owner.events == [] and caller.owner.messages == []


async def test_who_hangs_up_before_the_handshake(caller):
    call = caller.call()
    await call.done_writing()
    assert await call.code() is grpc.StatusCode.INVALID_ARGUMENT


async def test_who_says_nothing_is_sent_away():
    caller = Caller(TransportLimits(handshake_timeout_ms=10))
    await caller.start()
    assert await caller.call().code() is grpc.StatusCode.DEADLINE_EXCEEDED
    await caller.stop()


async def test_a_guest_that_sends_nonsense_is_cut_off(caller, caplog):
    call = await caller.connected()
    await call.write(b"\xff\xff")
    assert await call.code() is grpc.StatusCode.ABORTED
    assert "node 1 sent an invalid Raft message" in caplog.text
    for _ in range(1000):  # the caller may hear of the end first
        if caller.server.sources:
            await asyncio.sleep(0.01)
    assert caller.server.sources == ()


async def test_the_newest_stream_of_a_node_is_the_one(caller):
    old, other = await caller.connected(), await caller.connected(node_id=3)
    new = await caller.connected(incarnation=101)
    assert await old.code() is grpc.StatusCode.ABORTED
    assert await old.details() == "a newer connection of the same node replaced this one"
    assert caller.server.incarnation_of(1) == 101
    for call in (new, other):
        await call.write(encode_batch([(3, BEAT)]))
    await caller.owner.until(lambda: len(caller.owner.messages) == 2)
    assert sorted(message.sender for _, message in caller.owner.messages) == [1, 3]


async def test_a_stream_is_ended_with_a_reason_and_not_heard_any_more(caller):
    call = await caller.connected()
    caller.server.end_stream(1, "you are gone")
    caller.server.end_stream(1, "twice is once")
    caller.server.end_stream(7, "nobody")
    assert caller.server.sources == ()
    assert await call.details() == "you are gone"


async def test_a_stream_may_be_ended_in_any_moment(caller, caplog):
    """Right after the handshake, while the server may still be busy with it: the peer must hear of it every time."""
    for incarnation in range(30):
        call = await caller.connected(incarnation=incarnation)
        caller.server.end_stream(1, "you are gone")
        assert (await call.code(), await call.details()) == (grpc.StatusCode.ABORTED, "you are gone")
    assert caplog.messages == []


async def test_a_listener_that_fails_costs_the_stream(caller, caplog):
    def fail(batch):
        raise ZeroDivisionError

    caller.owner.on_batch = fail
    call = await caller.connected()
    await call.write(encode_batch([(3, BEAT)]))
    assert await call.details() == "the receiver had an internal error"
    assert "messages from node 1 could not be processed" in caplog.text


async def test_a_caller_that_goes_away_is_forgotten(caller):
    await caller.connected()
    await caller.channels[0].close()
    while 1 in caller.server.sources:
        await caller.connected(node_id=3)
    assert caller.server.incarnation_of(1) is None
