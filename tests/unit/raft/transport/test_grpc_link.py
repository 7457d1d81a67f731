"""The way to one peer, against a peer that behaves as the test says."""

import asyncio
import logging
from contextlib import asynccontextmanager
from dataclasses import replace

import grpc
import grpc.aio
import pytest
from tests.unit.raft.grpc_kit import LIMITS, LOOPBACK, Node, Record, addresses, free_ports

from odradek.raft.core.messages import SnapshotChunk
from odradek.raft.core.quorum import Configuration
from odradek.raft.ports import CannotBeAskedError, NotAskedError
from odradek.raft.transport import grpc_link
from odradek.raft.transport.grpc_link import PeerLink, _target
from odradek.raft.transport.grpc_server import SERVICE
from odradek.raft.transport.handshake import PROTOCOL_VERSION, HandshakeRequest, HandshakeResponse
from odradek.raft.transport.message_codec import decode_batch, decode_handshake, encode_handshake_response
from odradek.raft.transport.peer_addresses import PeerAddresses

RESPONSE = HandshakeResponse(PROTOCOL_VERSION, "abc", 2, 200)
HOUR_MS = 3_600_000


@pytest.fixture(autouse=True)
def without_late_completions(monkeypatch):
    """grpcio logs an error when a call of an earlier test ends after the event loop of that test."""
    monkeypatch.setattr(
        logging.getLogger("asyncio"), "filters", [lambda line: "PollerCompletionQueue" not in line.msg]
    )


class Owner(Record):
    def link(self, port, limits=LIMITS):
        callbacks = self.handshake_for, self.on_link_up, self.on_link_down, self.on_given_up
        return PeerLink(2, PeerAddresses((LOOPBACK, port)), limits, None, *callbacks)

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
async def peer(behaviour, port=0):
    """Gives its port."""

    async def exchange(_, context):
        await behaviour(context)

    server = grpc.aio.server(options=[("grpc.so_reuseport", 0)])
    handler = grpc.stream_stream_rpc_method_handler(exchange)
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(SERVICE, {"Exchange": handler}),))
    bound = server.add_insecure_port(f"{LOOPBACK}:{port}")
    await server.start()
    try:
        yield bound
    finally:
        await server.stop(None)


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


async def test_a_peer_of_an_earlier_release_whose_log_was_given_up(caplog):
    """It accepts this node, because it knows no histories."""

    async def accept_all(context):
        await context.read()
        await context.write(encode_handshake_response(RESPONSE))
        await context.read()

    class Forced(Owner):
        def handshake_for(self, peer):
            return replace(super().handshake_for(peer), history="1111")

    async with peer(accept_all) as port:
        owner = Forced()
        link = owner.link(port)
        link.start()
        await owner.heard("handshake", 2)
        await link.stop()
    assert owner.events == ["handshake", "handshake"]
    (line,) = caplog.messages
    assert "the cluster continued without node 2" in line


async def test_what_waited_when_a_stream_broke_is_not_for_the_next_process():
    reached, lives, numbers = asyncio.Event(), list[int](), list[int]()

    async def first_deaf_then_eager(context):
        await accept(context)
        lives.append(1)
        if len(lives) == 1:
            await reached.wait()
            await context.abort(grpc.StatusCode.INTERNAL, "enough")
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
            lambda context: context.abort(grpc.StatusCode.FAILED_PRECONDITION, "you are strange"),
            "rejects the connection of this node: you are strange",
        ),
        (lambda context: asyncio.sleep(0), "is not reachable"),
        (lambda context: context.write(b"\xff\xff"), "is not reachable"),
        (lambda context: context.abort(grpc.StatusCode.UNAVAILABLE, "not now"), "not now"),
        (lambda context: context.abort(grpc.StatusCode.CANCELLED, "stopped"), "stopped"),
        (lambda context: asyncio.Event().wait(), "no answer in 20 ms"),
    ],
    ids=["other node", "refused", "mute", "noise", "not now", "cancelled", "silent"],
)
async def test_a_peer_that_does_not_accept_is_never_up_and_dialled_again(behaviour, line, caplog):
    limits = replace(LIMITS, handshake_timeout_ms=20 if "20 ms" in line else 10_000)
    async with peer(behaviour) as port, link_to(port, limits) as (link, owner):
        await owner.heard("handshake", 10)
        assert set(owner.events) == {"handshake"} and not link.is_up
        assert len([found for found in caplog.messages if line in found]) == 1


async def test_a_node_that_does_not_run_is_logged_in_plain_words(caplog):
    (port,) = free_ports(1)
    async with link_to(port) as (_, owner):
        await owner.heard("handshake", 10)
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


def test_addresses():
    assert _target(("node-1.example", 9093)) == "dns:///node-1.example:9093"
    assert _target(("10.0.0.1", 9093)) == "dns:///10.0.0.1:9093"
    assert _target(("::1", 9093)) == "dns:///[::1]:9093"


# -- requests, between two whole transports


@pytest.fixture
async def pair():
    peers = addresses(1, 2)
    async with Node(1, peers) as one, Node(2, peers) as two:
        await one.record.heard("found 2")
        await two.record.heard("found 1")
        yield one, two


async def test_a_request_is_answered_by_the_node_that_was_asked(pair):
    one, two = pair
    assert await one.transport.ask(2, b"who leads?", 10_000) == b"re: who leads?"
    large = bytes(12 * 2**20)
    assert await two.transport.ask(1, large, 10_000) == b"re: " + large


async def test_a_request_to_a_node_that_is_away_is_not_sent():
    peers = addresses(1, 2)
    async with Node(1, peers) as one:
        await one.shakes_hands(2)
        with pytest.raises(NotAskedError, match=f"node 2 is not reachable at {LOOPBACK}:{peers[2][1]}"):
            await one.transport.ask(2, b"", 10_000)
        with pytest.raises(NotAskedError, match="address of node 3"):
            await one.transport.ask(3, b"", 10_000)


async def test_a_request_that_is_under_way_when_its_node_ends_fails_at_once():
    peers = addresses(1, 2)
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


async def test_what_the_other_node_does_not_serve_was_not_done(pair):
    one, two = pair

    async def refuse(frame):
        raise ValueError("no such API")

    two.answer = refuse
    with pytest.raises(NotAskedError, match="no such API"):
        await one.transport.ask(2, b"", 10_000)


async def test_a_request_of_another_cluster_is_refused_unread(pair):
    one, _ = pair
    one.cluster_id = "xyz"
    with pytest.raises(NotAskedError, match="node 1 belongs to cluster xyz, node 2 to cluster abc"):
        await one.transport.ask(2, b"", 10_000)


async def test_a_node_of_a_release_that_takes_no_requests(pair, monkeypatch):
    monkeypatch.setattr(grpc_link, "ASK_METHOD", "/odradek.proto.v1.RaftTransportService/Unknown")
    with pytest.raises(CannotBeAskedError):
        await pair[0].transport.ask(2, b"", 10_000)


async def test_a_peer_that_owes_two_receipts_gets_the_rest_in_one_batch():
    resume, sizes = asyncio.Event(), asyncio.Queue()

    async def busy(context):
        await accept(context)
        await context.write(b"")
        for number in range(9):
            if number == 8:
                await resume.wait()
                await context.write(b"")
            sizes.put_nowait(len(decode_batch(await context.read(), 1, 2)))
        await context.read()

    async with peer(busy) as port, link_to(port) as (link, owner):
        await owner.heard("up")
        for number in range(20):
            link.send([chunk(number)])
            await (sizes.get() if number < 8 else asyncio.sleep(0.001))
        resume.set()
        assert await sizes.get() == 12


async def test_a_node_sends_receipts_for_what_it_has_read():
    peers = addresses(1, 2)
    async with Node(1, peers) as one, Node(2, peers) as two, asyncio.timeout(20):
        await one.record.heard("found 2")
        for term in range(20):
            one.say(2, term)
            await two.hears(term)
