"""The way to one peer, against a peer that behaves as the test says."""

import asyncio
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest
from tests.support.in_process.raft_transports import (
    LIMITS,
    LOOPBACK,
    Node,
    Record,
    dial,
    frame,
    free_ports,
    read_frame,
)

from odradek.raft.core.messages import SnapshotChunk
from odradek.raft.core.quorum import Configuration
from odradek.raft.ports import NotAskedError
from odradek.raft.transport.connection import _END, HANDSHAKE
from odradek.raft.transport.handshake import PROTOCOL_VERSION, HandshakeRequest, HandshakeResponse
from odradek.raft.transport.link import PeerLink
from odradek.raft.transport.message_codec import decode_batch, decode_handshake, encode_handshake_response
from odradek.raft.transport.peer_addresses import PeerAddresses

RESPONSE = HandshakeResponse(PROTOCOL_VERSION, "abc", 2, 200)
HOUR_MS = 3_600_000


class Owner(Record):
    dials = 0

    def link(self, port, limits=LIMITS):
        callbacks = self.handshake_for, self.on_link_up, self.on_link_down, self.on_given_up

        def counted(address):
            self.dials += 1
            self.ring()
            return dial(address, limits)

        return PeerLink(2, PeerAddresses((LOOPBACK, port)), limits, counted, *callbacks)

    def handshake_for(self, peer):
        self.note("handshake")
        return HandshakeRequest(PROTOCOL_VERSION, "abc", 1, 100, peer)

    def on_link_up(self, accept):
        assert accept == RESPONSE
        self.note("up")

    def on_link_down(self, peer):
        self.note("down")

    def on_given_up(self, reason):
        self.note(reason)


@asynccontextmanager
async def peer(behaviour):
    """Gives its port."""
    tasks = []

    async def serve(reader, writer):
        try:
            with suppress(asyncio.IncompleteReadError, ConnectionError):
                await behaviour(Caller(reader, writer))
        finally:
            writer.close()

    server = await asyncio.start_server(
        lambda *both: tasks.append(asyncio.create_task(serve(*both))), LOOPBACK, 0
    )
    try:
        yield server.sockets[0].getsockname()[1]
    finally:
        server.close()
        for task in tasks:
            task.cancel()


class Caller:
    """The link as its peer sees it."""

    def __init__(self, reader, writer):
        self.reader, self.writer = reader, writer

    async def read(self):
        return (await read_frame(self.reader))[2]

    async def write(self, payload, kind=HANDSHAKE, number=0):
        self.writer.write(frame(kind, payload, number))


@asynccontextmanager
async def link_to(port, limits=LIMITS):
    owner = Owner()
    link = owner.link(port, limits)
    link.start()
    try:
        yield link, owner
    finally:
        await link.stop()


async def accept(context):
    assert decode_handshake(await context.read()) == HandshakeRequest(PROTOCOL_VERSION, "abc", 1, 100, 2)
    await context.write(encode_handshake_response(RESPONSE))


def chunk(number, size=0):
    configuration = Configuration(frozenset({1, 2}))
    return 0, SnapshotChunk(1, 2, 1, number, 1, configuration, size, 0, bytes(size))


async def read_numbers(context, numbers, last):
    while last not in numbers:
        batch = decode_batch(await context.read(), 1, 2)
        numbers.extend(message.index for _, message in batch if isinstance(message, SnapshotChunk))


async def test_a_peer_that_does_not_keep_up_loses_the_oldest(caplog):
    limits = replace(LIMITS, queue_bytes_max=1 << 20, message_bytes_max=1 << 20, write_bytes_max=1 << 16)
    resume, done, numbers = asyncio.Event(), asyncio.Event(), list[int]()

    async def slow(context):
        await accept(context)
        await resume.wait()
        await read_numbers(context, numbers, last=999)
        done.set()
        await context.read()

    async with peer(slow) as port, link_to(port, limits) as (link, owner):
        await owner.heard("up")
        for number in range(1000):
            link.send([chunk(number, 50_000)])  # 50 MB, which no window holds
            await asyncio.sleep(0)
        resume.set()
        await done.wait()
        assert numbers == sorted(numbers) and numbers[0] == 0
        assert 0 < link.lost_messages == 1000 - len(numbers)
        assert [line for line in caplog.messages if "is too slow" in line] == [
            "node 2 is too slow: the oldest Raft messages for it are dropped"
        ]
        assert owner.events == ["handshake", "up"]


async def test_what_waited_when_a_stream_broke_is_not_for_the_next_process():
    reached, lives, numbers = asyncio.Event(), list[int](), list[int]()

    async def first_deaf_then_eager(context):
        await accept(context)
        lives.append(1)
        if len(lives) == 1:
            await reached.wait()
            return
        await read_numbers(context, numbers, last=77)
        reached.set()
        await context.read()

    async with peer(first_deaf_then_eager) as port, link_to(port) as (link, owner):
        await owner.heard("up")
        for number in range(50):
            link.send([chunk(number, 500_000)])
        reached.set()
        await owner.heard("up", 2)
        reached.clear()
        link.send([chunk(77)])
        await reached.wait()
        assert numbers == [77]
        assert owner.events == ["handshake", "up", "down", "handshake", "up"]


@pytest.mark.parametrize(
    ("behaviour", "line"),
    [
        (
            lambda context: context.write(encode_handshake_response(replace(RESPONSE, node_id=3))),
            "rejects the connection of this node: node 3 answers there",
        ),
        (
            lambda context: context.write(b"you are strange", _END, 1),
            "rejects the connection of this node: you are strange",
        ),
        (lambda context: context.write(b"", _END), "is not reachable"),
        (lambda context: context.write(b"\xff\xff"), "invalid handshake"),
        (lambda context: context.write(b"not now", _END), "not now"),
        (lambda context: asyncio.Event().wait(), "no answer in 20 ms"),
    ],
    ids=["other node", "refused", "mute", "noise", "not now", "silent"],
)
async def test_a_peer_that_does_not_accept_is_never_up_and_dialled_again(behaviour, line, caplog):
    limits = replace(LIMITS, handshake_timeout_ms=20 if "20 ms" in line else 10_000)

    async def behave(context):
        await context.read()
        await behaviour(context)
        await context.read()

    async with peer(behave) as port, link_to(port, limits) as (link, owner):
        await owner.heard("handshake", 10)
        assert set(owner.events) == {"handshake"} and not link.is_up
        assert len([found for found in caplog.messages if line in found]) == 1


async def test_a_node_that_does_not_run_is_logged_in_plain_words(caplog):
    (port,) = free_ports(1)
    async with link_to(port) as (_, owner):
        await owner.until(lambda: owner.dials == 10)
    assert caplog.messages[0].endswith("in controller.quorum.voters: connection refused")


async def test_redial_ends_the_stream_and_begins_another():
    patient = replace(LIMITS, retry_first_ms=HOUR_MS, retry_max_ms=HOUR_MS)
    async with peer(_accept_and_stay) as port, link_to(port, patient) as (link, owner):
        await owner.heard("up")
        link.redial()
        await owner.heard("up", 2)
        assert owner.events == ["handshake", "up", "down", "handshake", "up"]


async def _accept_and_stay(context):
    await accept(context)
    await context.read()


async def test_requests_do_not_pile_up_for_a_peer_that_does_not_read():
    async def deaf(context):
        await accept(context)
        await asyncio.Event().wait()

    limits = replace(LIMITS, queue_bytes_max=1 << 20, message_bytes_max=1 << 20)
    async with peer(deaf) as port, link_to(port, limits) as (link, owner):
        await owner.heard("up")
        with pytest.raises(NotAskedError, match="too large"):
            await link.ask(bytes(limits.message_bytes_max + 1), 1)
        with pytest.raises(NotAskedError, match="has not read the earlier requests"):
            for _ in range(50):
                with suppress(TimeoutError):
                    await link.ask(bytes(limits.message_bytes_max), 1)


# -- requests, between two whole transports


async def test_a_request_is_answered_by_the_node_that_was_asked(pair):
    one, two = pair
    assert await one.transport.ask(2, b"who leads?", 10_000) == b"re: who leads?"
    large = bytes(12 * 2**20)
    assert await two.transport.ask(1, large, 10_000) == b"re: " + large


async def test_a_request_to_a_node_that_is_away_is_not_sent(peers):
    async with Node(1, peers) as one:
        with pytest.raises(NotAskedError, match=f"node 2 is not reachable at {LOOPBACK}:{peers[2][1]}"):
            await one.transport.ask(2, b"", 10_000)
        with pytest.raises(NotAskedError, match="address of node 3"):
            await one.transport.ask(3, b"", 10_000)


async def test_a_request_that_is_under_way_when_its_node_ends_fails_at_once(peers):
    async with Node(1, peers) as one:
        async with Node(2, peers) as two:
            asked = asyncio.Event()

            async def never(frame):
                asked.set()
                return bytes(await asyncio.get_running_loop().create_future())

            two.answer = never
            await one.record.heard("found 2")
            answer = asyncio.ensure_future(one.transport.ask(2, b"", 3_600_000))
            await asked.wait()
        with pytest.raises(ConnectionResetError):
            await answer


async def test_what_was_asked_for_is_done_to_its_end_though_the_asker_gave_up(pair):
    one, two = pair
    begun, go_on, done = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def slow(frame):
        if frame == b"slow":
            begun.set()
            await go_on.wait()
            done.set()
        return b""

    two.answer = slow
    answer = asyncio.ensure_future(one.transport.ask(2, b"slow", 3_600_000))
    await begun.wait()
    answer.cancel()
    await one.transport.ask(2, b"quick", 3_600_000)  # behind the cancellation, on the same connection
    go_on.set()
    await done.wait()


async def test_a_node_that_does_not_answer_in_time(pair):
    one, two = pair

    async def never(frame):
        return bytes(await asyncio.get_running_loop().create_future())

    two.answer = never
    with pytest.raises(TimeoutError):
        await one.transport.ask(2, b"", 50)


@pytest.mark.parametrize(
    ("outcome", "error", "words"),
    [
        (ValueError("no such API"), NotAskedError, "no such API"),
        (ZeroDivisionError(), ConnectionResetError, "internal error"),
        (lambda _: bytes(LIMITS.message_bytes_max + 1), ConnectionResetError, "too large"),
    ],
)
async def test_a_request_that_fails_says_whether_it_may_be_done_and_costs_no_connection(
    pair, outcome, error, words
):
    one, two = pair
    two.answer = AsyncMock(side_effect=outcome)
    with pytest.raises(error, match=words):
        await one.transport.ask(2, b"", 10_000)
    assert one.record.events == ["found 2"]


async def test_a_handshake_that_ends_while_the_link_stops_leaves_it_down():
    owner, using = Owner(), asyncio.Event()

    async def use(connection):
        using.set()
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        link._begin(connection, RESPONSE)

    async with peer(lambda caller: caller.read()) as port:
        link = owner.link(port)
        link._use = use
        link.start()
        await using.wait()
        await link.stop()
    assert not link.is_up
