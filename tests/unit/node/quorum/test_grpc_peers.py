"""A controller beside a stand-in for one of an earlier release, which speaks only gRPC, on real sockets."""

import asyncio
import logging
from contextlib import asynccontextmanager, suppress
from unittest.mock import Mock

import grpc
import grpc.aio
import pytest
from tests.support.in_process.controllers import Controllers
from tests.support.processes.servers import HOST
from tests.support.security.pki import Authority
from tests.support.waiting import until

from odradek.node.quorum import controller_connections
from odradek.node.quorum.grpc_peers import LOOPBACK, SERVICE, GrpcPeers
from odradek.proto.kafka.messages.between_nodes import OpenRaftStreamRequest
from odradek.proto.v1.raft_pb2 import AskRequest, AskResponse
from odradek.raft.core.messages import PreVoteRequest, PreVoteResponse
from odradek.raft.ports import CannotBeAskedError, NotAskedError
from odradek.raft.transport.connection import HANDSHAKE, ConnectionEnd
from odradek.raft.transport.handshake import HandshakeRequest, HandshakeResponse
from odradek.raft.transport.limits import TransportLimits
from odradek.raft.transport.message_codec import (
    decode_batch,
    encode_batch,
    encode_handshake,
    encode_handshake_response,
)

API_VERSIONS = bytes.fromhex("0012 0000 00000007 ffff")
Code = grpc.StatusCode


@pytest.fixture(autouse=True)
def without_late_completions(monkeypatch):
    """grpcio logs an error when a call of an earlier test ends after the event loop of that test."""
    monkeypatch.setattr(
        logging.getLogger("asyncio"), "filters", [lambda line: "PollerCompletionQueue" not in line.msg]
    )


@pytest.fixture
async def controllers(tmp_path):
    async with Controllers(tmp_path) as controllers:
        yield controllers


async def first_of_two(controllers, more=None):
    controllers.launch(1, controllers.voters(1, 2) | (more or {}))
    quorum = controllers.servers[1]._quorum
    await until(lambda: quorum.groups)
    return quorum


@asynccontextmanager
async def serving(port, **methods):
    server = grpc.aio.server()
    kinds = {"Exchange": grpc.stream_stream_rpc_method_handler, "Ask": grpc.unary_unary_rpc_method_handler}
    handlers = {name: kinds[name](method) for name, method in methods.items()}
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(SERVICE, handlers),))
    server.add_insecure_port(f"{HOST}:{port}")
    await server.start()
    try:
        yield
    finally:
        await server.stop(None)


async def exchange(channel, node_id=2):
    call = channel.stream_stream(f"/{SERVICE}/Exchange")(metadata=[("odradek-receipts", "1")])
    await call.write(encode_handshake(HandshakeRequest(1, "", node_id, 200, 1, is_blank=True)))
    return call


def ask(channel, frame=API_VERSIONS):
    return channel.unary_unary(f"/{SERVICE}/Ask")(AskRequest(frame=frame).SerializeToString())


@pytest.mark.ci
async def test_a_node_that_is_only_a_grpc_server_is_talked_to_until_it_is_upgraded_and_again_after_it(
    controllers,
):
    heard = asyncio.Queue()

    async def stream(_, context):
        await context.read()
        await context.write(encode_handshake_response(HandshakeResponse(1, "", 2, 200)))
        while (data := await context.read()) is not grpc.aio.EOF:
            heard.put_nowait(decode_batch(data, 1, 2)[0][1])

    async def answer(data, context):
        request = AskRequest.FromString(data)
        if request.frame == b"strange":
            await context.abort(Code.INVALID_ARGUMENT, "no such API")
        return AskResponse(frame=b"%d: %s" % (request.handshake.node_id, request.frame)).SerializeToString()

    quorum = await first_of_two(controllers)
    async with serving(controllers.ports[2], Exchange=stream, Ask=answer):
        assert isinstance(await heard.get(), PreVoteRequest)
        assert await quorum.ask(2, b"who?", 10_000) == b"1: who?"
        with pytest.raises(NotAskedError, match="no such API"):
            await quorum.ask(2, b"strange", 10_000)
    await controllers.launch(2, controllers.voters(1, 2))
    assert controllers.servers[2]._quorum.connections._grpc is None
    await controllers.stop(2)
    await until(lambda: 2 not in quorum.peers.reachable)
    quorum.history.is_blank = lambda: True  # the stand-in has no history
    async with serving(controllers.ports[2], Exchange=stream):
        await until(lambda: 2 in quorum.peers.reachable)
        with pytest.raises(CannotBeAskedError):
            await quorum.ask(2, b"who?", 10_000)


async def test_a_node_that_calls_with_grpc_is_heard_after_its_handshake(controllers):
    quorum = await first_of_two(controllers)
    quorum._host.receive = received = Mock()
    assert quorum.connections._grpc is None
    async with grpc.aio.insecure_channel(f"{HOST}:{controllers.ports[1]}") as channel:
        assert await ask(channel).code() is Code.FAILED_PRECONDITION
        stranger = await exchange(channel, node_id=3)
        assert await stranger.code() is Code.FAILED_PRECONDITION
        assert "does not name node 3" in await stranger.details()
        call = await exchange(channel)
        assert await call.read() and await call.read() == b""
        batch = [(0, PreVoteResponse(2, 1, 1, False))]
        for _ in range(4):
            await call.write(encode_batch(batch))
        assert await call.read() == b"" and received.call_count == 4
        assert list(received.call_args.args[0]) == batch
        assert AskResponse.FromString(await ask(channel)).frame[:4] == API_VERSIONS[4:8]
        assert await ask(channel, b"\xff" * 10).code() is Code.INVALID_ARGUMENT
    async with grpc.aio.insecure_channel(f"{LOOPBACK}:{quorum.connections._grpc.port}") as behind:
        call = behind.stream_stream(f"/{SERVICE}/Exchange")()
        assert "must come through the controller listener" in await call.details()
        assert await ask(behind).code() is Code.FAILED_PRECONDITION


async def test_a_caller_that_is_no_node_does_not_get_to_grpc(controllers, caplog):
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    quorum = await first_of_two(
        controllers, {"authorizer.class.name": authorizer, "super.users": "User:node"}
    )
    async with grpc.aio.insecure_channel(f"{HOST}:{controllers.ports[1]}") as channel:
        assert await ask(channel).code() is Code.UNAVAILABLE
    assert "does not take 'User:ANONYMOUS' for a node" in caplog.text and quorum.connections._grpc is None


async def test_other_http_does_not_load_grpc(controllers, caplog):
    quorum = await first_of_two(controllers)
    reader, writer = await asyncio.open_connection(HOST, controllers.ports[1])
    for piece in b"P", b"OST / HTTP/1.1\r\n\r\n":
        writer.write(piece)
        await asyncio.sleep(0.01)
    with suppress(ConnectionResetError):
        await reader.read()
    writer.close()
    assert "the client uses HTTP or gRPC" in caplog.text and quorum.connections._grpc is None


@pytest.mark.ci
async def test_nodes_that_know_no_frames_found_a_cluster_over_tls(controllers, tmp_path, monkeypatch):
    monkeypatch.setattr(
        controller_connections, "OpenRaftStreamRequest", lambda uses_frames: OpenRaftStreamRequest()
    )
    settings = Authority(tmp_path).node_properties() | controllers.voters(1, 2)
    await asyncio.gather(*(controllers.launch(number, settings, "SSL") for number in (1, 2)))
    assert all(node._quorum.connections._grpc for node in controllers.servers.values())


@pytest.mark.parametrize(
    ("code", "flags"),
    [
        (Code.UNAVAILABLE, (False, False)),
        (Code.FAILED_PRECONDITION, (True, False)),
        (Code.DATA_LOSS, (True, True)),
    ],
)
async def test_the_kind_of_a_refusal_is_passed_on(controllers, code, flags):
    async def refuse(_, context):
        await context.abort(code, "no")

    connections = (await first_of_two(controllers)).connections
    async with serving(controllers.ports[3], Exchange=refuse):
        connection = await connections.open((HOST, controllers.ports[3]))
        connection.send(HANDSHAKE, 0, b"")
        assert await connection.ended == ConnectionEnd("no", *flags)


async def test_the_proxy_wants_its_secret(monkeypatch):
    async def connect(target):
        reader, writer = await asyncio.open_connection(LOOPBACK, int(proxy.rpartition(":")[2]))
        writer.write(f"CONNECT {target} HTTP/1.0\r\n\r\n".encode())
        try:
            return await reader.readline()
        finally:
            writer.close()

    remote, channel = Mock(is_closing=lambda: False), Mock()
    monkeypatch.setattr(grpc.aio, "insecure_channel", channel)
    monkeypatch.setattr("odradek.node.quorum.grpc_peers._OutgoingCall.run", lambda _: asyncio.Event().wait())
    peers = GrpcPeers(memoryview(bytearray(1000)), TransportLimits(), print)
    await peers.open(Mock(hand_over=lambda protocol: protocol.connection_made(remote)))
    target, options = channel.call_args.args
    secret, proxy = target.removeprefix("dns:///"), dict(options)["grpc.http_proxy"]
    assert await connect("other:9093") == b"" and not remote.write.called
    assert b" 200 " in await connect(secret)
    with pytest.raises(ConnectionRefusedError):
        await connect(secret)
    await peers.stop()
    assert remote.abort.called
