"""A session over a real socket: order, overlap, refusals. The test decides when a handler answers."""

import asyncio
import socket
import struct
from types import SimpleNamespace

import pytest
from tests.support.waiting import until

from odradek.common.durations import SUM, new_durations
from odradek.common.slices import Limiter
from odradek.node.api.kafka.session import KafkaSession
from odradek.node.api.kafka.table import TABLE
from odradek.node.net.limits import ConnectionLimits
from odradek.node.net.listener import SocketListener
from odradek.node.requests.api import CloseConnection, Route
from odradek.node.runtime.deferred import Deferred
from odradek.node.runtime.memory_limit import MemoryClaim, MemoryLimit
from odradek.proto.kafka.api import request_class
from odradek.proto.kafka.headers import RequestHeader, encode_request_frame
from odradek.proto.kafka.messages.fetch import FetchResponse
from odradek.proto.kafka.messages.metadata import MetadataRequest, MetadataResponse
from odradek.proto.kafka.messages.produce import ProduceResponse

PRODUCE, FETCH, METADATA = 0, 1, 3
ANSWER = ProduceResponse()


class Peer:
    """Both ends of a connection. Every request waits: Metadata in a coroutine, the others in a Deferred."""

    def __init__(self):
        self.waiting, self.client_ids, self.abandoned = [], [], []
        self.routes = {api.key: Route(api, self.handle, new_durations()) for api in TABLE}

    def handle(self, context, request, version):
        self.client_ids.append(context.client_id)
        self.waiting.append(deferred := Deferred(lambda: self.abandoned.append(request)))
        return deferred.wait() if request.INFO.key == METADATA else deferred

    def send(self, *keys, client_id="me"):
        for number, key in enumerate(keys):
            self.writer.writelines(
                encode_request_frame(RequestHeader(key, 9, number, client_id), request_class(key)())
            )

    async def started(self, count):
        await until(lambda: len(self.waiting) >= count, pause_s=0)
        for _ in range(10):
            await asyncio.sleep(0)
        assert len(self.waiting) == count

    async def answered(self):
        """The correlation ids of all answers until the node closes the connection."""
        data, ids = await asyncio.wait_for(self.reader.read(), 10), []
        while data:
            size, correlation_id = struct.unpack_from(">ii", data)
            ids.append(correlation_id)
            data = data[4 + size :]
        return ids


@pytest.fixture
async def peer():
    peer = Peer()
    limits = ConnectionLimits(10, 10, 600_000, 100_000)

    def open_session(connection):
        quotas = SimpleNamespace(is_used=False, is_node=lambda context: peer.may_be_node)
        return KafkaSession(connection, peer.routes, lambda _, name: SimpleNamespace(client_id=name), quotas)

    listener = SocketListener("PLAINTEXT", limits, open_session, MemoryLimit(1 << 30))
    peer.memory = listener.memory
    await listener.bind("127.0.0.1", 0)
    await listener.accept()
    peer.reader, peer.writer = await asyncio.open_connection("127.0.0.1", listener.port)
    yield peer
    peer.writer.close()
    listener.stop_accepting()
    listener.close_connections()
    await asyncio.sleep(0)


async def test_produces_overlap_and_a_half_closed_peer_gets_their_answers_in_order(peer):
    peer.send(*[PRODUCE] * 4)
    peer.writer.write_eof()
    await peer.started(4)
    for place, outcome in ((2, ANSWER), (0, ANSWER), (1, ANSWER), (3, None)):
        peer.waiting[place].resolve(outcome)
    assert await peer.answered() == [0, 1, 2]
    assert sum(peer.routes[PRODUCE].durations[:SUM]) == 4


async def test_a_request_of_a_burst_waits_for_its_turn_and_keeps_its_place(peer):
    limiter = Limiter(0)
    peer.routes[FETCH] = peer.routes[FETCH]._replace(limiter=limiter)
    peer.send(FETCH, METADATA)
    peer.writer.write_eof()
    await until(lambda: limiter._waiting, pause_s=0)
    await peer.started(0)
    limiter._count = 1
    limiter._schedule()
    await peer.started(1)
    assert not limiter.is_full(), "a request that waits for its response must let the next one pass"
    peer.waiting[0].resolve(FetchResponse())
    await peer.started(2)
    peer.waiting[1].resolve(MetadataResponse())
    assert await peer.answered() == [0, 1]


async def test_any_other_request_runs_alone(peer):
    peer.send(PRODUCE, FETCH, PRODUCE, METADATA, FETCH, FETCH)
    peer.writer.write_eof()
    for place in range(6):
        await peer.started(place + 1)
        peer.waiting[place].resolve(ANSWER if place else None)
    assert await peer.answered() == [1, 2, 3, 4, 5]


async def test_at_most_128_produces_are_in_flight(peer):
    peer.send(*[PRODUCE] * 400)
    peer.writer.write_eof()
    await peer.started(128)
    for place in range(400):
        await until(lambda place=place: len(peer.waiting) > place, pause_s=0)
        assert len(peer.waiting) - place <= 128
        peer.waiting[place].resolve(ANSWER)
    assert await peer.answered() == list(range(400))


async def test_an_unsupported_api_versions_is_answered_in_the_layout_of_version_0(peer):
    peer.writer.write(struct.pack(">ihhih", 10, 18, 99, 77, -1))
    assert await peer.reader.readexactly(20) == struct.pack(">iihihhh", 16, 77, 35, 1, 18, 0, 5)
    peer.send(FETCH)
    await peer.started(1)


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (struct.pack(">ihhih", 10, 3, 99, 1, -1), "version 99 of METADATA"),
        (struct.pack(">ihhih", 10, 999, 0, 1, -1), "API key 999"),
        (struct.pack(">ihhi", 8, 3, 0, 1), "too short"),
        (struct.pack(">i", -5), "frame of -5 bytes"),
        (struct.pack(">ihhihi", 14, 2, 1, 1, -1, 2**30), "ends too early"),
    ],
)
async def test_a_bad_frame_closes_the_connection(peer, caplog, data, reason):
    peer.writer.write(data)
    assert await peer.answered() == [] and reason in caplog.text


@pytest.mark.parametrize("outcome", [CloseConnection("told to"), ProduceResponse(throttle_time_ms=2**40)])
async def test_an_outcome_that_cannot_be_sent_closes_the_connection_and_raises_nothing(peer, outcome):
    peer.send(PRODUCE)
    await peer.started(1)
    peer.waiting[0].resolve(outcome)
    assert await peer.answered() == []


async def test_a_bug_in_a_coroutine_closes_the_connection(peer, caplog):
    async def fail(*_):
        raise RuntimeError

    peer.routes[METADATA] = peer.routes[METADATA]._replace(call=fail)
    peer.send(METADATA)
    assert await peer.answered() == [] and "bug: METADATA" in caplog.text


async def test_each_request_has_its_client_id_and_is_abandoned_when_the_connection_breaks(peer):
    for name in ("a", "b", None):
        peer.send(PRODUCE, client_id=name)
    await peer.started(3)
    assert peer.client_ids == ["a", "b", None]
    linger_zero = struct.pack("ii", 1, 0)  # closing sends a reset: the peer is gone, not half-closed
    peer.writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger_zero)
    peer.writer.transport.abort()
    await until(lambda: len(peer.abandoned) == 3, pause_s=0)


async def test_a_large_request_counts_with_its_objects_until_it_is_answered(peer):
    request = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name="t" * 200)] * 200)
    peer.writer.writelines(encode_request_frame(RequestHeader(METADATA, 9, 0, ""), request) * 2)
    for place, counted in enumerate((2, 1)):
        await peer.started(place + 1)
        assert peer.memory.used_bytes // 900_000 == counted
        peer.waiting[place].resolve(MetadataResponse())
    await until(lambda: not peer.memory.used_bytes, pause_s=0)


async def test_a_small_request_with_a_long_response_waits_for_memory(peer):
    peer.memory.limit_bytes = 1
    listing, encoding = MemoryClaim(peer.memory), MemoryClaim(peer.memory)
    await listing.reserved(16 << 20, "METADATA")
    await encoding.reserved(16 << 20, "METADATA response to a client")
    peer.writer.writelines(
        encode_request_frame(RequestHeader(METADATA, 9, 0, ""), MetadataRequest(topics=None))
    )
    peer.writer.write_eof()
    await until(lambda: peer.memory.waiters, pause_s=0)
    assert not peer.waiting
    listing.release()
    await peer.started(1)
    peer.waiting[0].resolve(MetadataResponse(topics=[MetadataResponse.MetadataResponseTopic()] * 6000))
    await until(lambda: peer.memory.waiters, pause_s=0)
    encoding.release()
    assert await peer.answered() == [0] and not peer.memory.used_bytes


@pytest.mark.ci
@pytest.mark.parametrize(("client_id", "may_be_node"), [("me", True), ("odradek", True), ("odradek", False)])
async def test_above_the_limit_a_long_response_waits_until_the_last_one_is_read(peer, client_id, may_be_node):
    peer.memory.limit_bytes, peer.may_be_node = 1, may_be_node
    peer.send(FETCH, client_id=client_id)
    await peer.started(1)
    peer.waiting[0].resolve(
        MetadataResponse(topics=[MetadataResponse.MetadataResponseTopic(name="t" * 4000)] * 6000)
    )
    size = int.from_bytes(await peer.reader.readexactly(4))
    following = MemoryClaim(peer.memory)
    is_node = client_id == "odradek" and may_be_node
    assert following.reserve(16 << 20, "FETCH response to a client", lambda: None) == is_node
    assert peer.memory.used_bytes > size
    await peer.reader.readexactly(size)
    await until(lambda: following.is_reserved and peer.memory.used_bytes == following.size, pause_s=0)
