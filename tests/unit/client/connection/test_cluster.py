import asyncio
import socket
from random import Random

import grpc
import pytest
from tests.support.waiting import until
from tests.unit.client.fake_node import FakeNode, refuse

from odradek.client.connection.cluster import ClusterConnection, parse_addresses
from odradek.client.connection.rpc import rpc_of
from odradek.client.errors import (
    CallTimeoutError,
    ClosedError,
    InvalidRequestError,
    NodeUnavailableError,
    NotControllerError,
    OdradekError,
)
from odradek.v1 import log_service_pb2 as pb

METADATA = rpc_of(pb.MetadataRequest)


def answering(cluster_id):
    async def metadata(request, context):
        return pb.MetadataResponse(cluster_id=cluster_id)

    return metadata


def refusing(status, reason, times, then="c"):
    """Refuses so many calls, then answers."""
    left = [times]

    async def metadata(request, context):
        if left[0]:
            left[0] -= 1
            await refuse(context, status, reason)
        return pb.MetadataResponse(cluster_id=then)

    return metadata


async def dead_address():
    """Where nobody listens any more."""
    async with FakeNode() as node:
        return node.address


@pytest.mark.parametrize(
    ("bootstrap", "addresses"),
    [("http:1", ("http:1",)), ("a:1, b:2,a:1,", ("a:1", "b:2")), ("[::1]:9,h.x:80", ("[::1]:9", "h.x:80"))],
)
def test_addresses(bootstrap, addresses):
    assert parse_addresses(bootstrap) == addresses


@pytest.mark.parametrize("bootstrap", ["", "a", "a:", ":1", "a:x", "a:0", "a:70000", "a:1,b", "http://a:1"])
def test_what_is_no_address(bootstrap):
    with pytest.raises(ValueError, match="address"):
        parse_addresses(bootstrap)


def test_addresses_are_one_text():
    with pytest.raises(TypeError, match="as one str"):
        parse_addresses(["a:1", "b:2"])


async def test_silence_is_reported_once(caplog):
    dead = await dead_address()
    async with ClusterConnection(dead) as connection:
        for _ in range(2):
            with pytest.raises(NodeUnavailableError):
                await connection.call(METADATA, pb.MetadataRequest(), timeout_ms=300)
    assert [text for text in caplog.messages if text.startswith(f"no answer from {dead}")] == caplog.messages
    assert len(caplog.messages) == 1


@pytest.mark.parametrize("seed", range(4))
async def test_where_nobody_answers_another_is_asked(seed):
    dead = await dead_address()
    async with FakeNode() as node:
        node.unary["LogService/Metadata"] = answering("c")
        async with ClusterConnection(f"{dead},{node.address}", random=Random(seed)) as connection:
            assert (await connection.call(METADATA, pb.MetadataRequest())).cluster_id == "c"
            assert connection.preferred == node.address, "and is asked first from then on"


async def test_a_node_that_was_learnt_is_asked_when_those_configured_are_gone():
    dead = await dead_address()
    async with FakeNode() as node, ClusterConnection(dead) as connection:
        node.unary["LogService/Metadata"] = answering("c")
        connection.learn([node.address])
        assert connection.addresses == (dead, node.address)
        assert (await connection.call(METADATA, pb.MetadataRequest())).cluster_id == "c"


@pytest.mark.parametrize(("is_repeatable", "told"), [(True, NotControllerError), (False, CallTimeoutError)])
async def test_what_a_node_said_is_told_rather_than_that_the_last_attempt_took_too_long(is_repeatable, told):
    """A call that does harm when made twice may have been carried out by that attempt."""

    calls = 0

    async def refuse_then_hang(request, context):
        nonlocal calls
        calls += 1
        if calls > 1:
            await asyncio.sleep(60)
        await refuse(context, grpc.StatusCode.UNAVAILABLE, "NOT_CONTROLLER")
        raise AssertionError

    async with FakeNode() as node, ClusterConnection(node.address) as connection:
        node.unary["LogService/Metadata"] = refuse_then_hang
        for timeout_ms in (300, 3_000, 30_000):  # until the machine has had time for both attempts
            calls = 0
            with pytest.raises(OdradekError) as raised:
                await connection.call(
                    METADATA, pb.MetadataRequest(), timeout_ms=timeout_ms, is_repeatable=is_repeatable
                )
            if calls > 1:
                break
    assert calls == 2 and isinstance(raised.value, told)


async def test_a_refusal_is_not_argued_with():
    async with FakeNode() as node, ClusterConnection(node.address) as connection:
        node.unary["LogService/Metadata"] = refusing(grpc.StatusCode.INVALID_ARGUMENT, "INVALID_REQUEST", 1)
        with pytest.raises(InvalidRequestError):
            await connection.call(METADATA, pb.MetadataRequest())


async def test_what_may_have_been_carried_out_is_repeated_only_if_that_does_no_harm():
    async with FakeNode() as node, ClusterConnection(node.address) as connection:
        node.unary["LogService/Metadata"] = refusing(grpc.StatusCode.UNAVAILABLE, "", 1)
        with pytest.raises(NodeUnavailableError):
            await connection.call(METADATA, pb.MetadataRequest(), is_repeatable=False)
        node.unary["LogService/Metadata"] = refusing(grpc.StatusCode.UNAVAILABLE, "NOT_CONTROLLER", 1)
        assert (await connection.call(METADATA, pb.MetadataRequest(), is_repeatable=False)).cluster_id == "c"


async def test_a_node_that_comes_back_is_found_soon():
    node = FakeNode()
    node.unary["LogService/Metadata"] = answering("c")
    await node.start()
    async with ClusterConnection(node.address) as connection:
        await connection.call(METADATA, pb.MetadataRequest())
        await node.stop()
        with pytest.raises(NodeUnavailableError):
            await connection.call_at(node.address, METADATA, pb.MetadataRequest())
        await node.start()
        assert (await connection.call(METADATA, pb.MetadataRequest(), timeout_ms=10_000)).cluster_id == "c"
    await node.stop()


async def test_a_closed_connection_calls_nobody(deaf):
    connection = ClusterConnection(deaf)
    await connection.close()
    with pytest.raises(ClosedError):
        await connection.call(METADATA, pb.MetadataRequest())


def test_the_pause_grows_and_has_an_end():
    connection = ClusterConnection("a:1", random=Random(1))
    pauses = [connection.backoff_ms(attempt) for attempt in (0, 2, 4, 40)]
    assert pauses == sorted(pauses)
    assert 25 <= pauses[0] <= 50
    assert 500 <= pauses[-1] <= 1000
    assert connection.backoff_ms(0, 900) >= 450
    assert connection.backoff_ms(0, 60_000) <= 1000


def test_avoiding_goes_round():
    connection = ClusterConnection("a:1,b:2", random=Random(1))
    first = connection.preferred
    connection.avoid("c:3")
    assert connection.preferred == first
    connection.avoid(first)
    assert connection.preferred != first
    connection.avoid(connection.preferred)
    assert connection.preferred == first


async def test_a_connection_that_neither_opens_nor_fails_is_reported(monkeypatch, caplog):
    monkeypatch.setattr("odradek.client.connection.node_link.SILENCE_S", 0.2)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        async with ClusterConnection(address) as connection:
            connecting = asyncio.create_task(connection.choose())
            await until(connection.explain)
            with pytest.raises(OdradekError, match=address):
                await connection.call(METADATA, pb.MetadataRequest(), timeout_ms=50)
            assert f"{address}: no connection after 0.2 s" in connection.explain() and address in caplog.text
            assert "still starting" in caplog.text
            connecting.cancel()
