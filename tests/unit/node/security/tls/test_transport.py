"""A node's end of real sockets, on both event loops. The clients block, so they run in threads."""

import asyncio
import random
import socket
import ssl
import sys
from contextlib import suppress
from dataclasses import replace

import pytest
import uvloop
from tests.support.security.pki import Authority
from tests.support.waiting import until

from odradek.node.config import NodeConfig
from odradek.node.net.outbox import sendfile_socket
from odradek.node.security.tls import transport as tls
from odradek.node.security.tls.certificates import Certificates

DATA = random.Random(1).randbytes(3_000_000)


class Receiver(asyncio.BufferedProtocol):
    """Its buffers have odd sizes, and it pauses after each read."""

    peer_host, peer_port, principal = "client", 1, None

    def __init__(self):
        self.data, self.events, self._random = bytearray(), [], random.Random(2)
        self.is_paused = self.holds = False

    def connection_made(self, transport):
        self.transport = transport
        self.events.append("made")

    def get_buffer(self, sizehint):
        self._buffer = bytearray(self._random.choice([1, 1000, 16_384, 20_000, 500_000]))
        return self._buffer

    def buffer_updated(self, nbytes):
        assert not self.is_paused
        self.data += self._buffer[:nbytes]
        self.is_paused = True
        self.transport.pause_reading()
        if not self.holds:
            asyncio.get_running_loop().call_soon(self.resume)

    def resume(self):
        self.is_paused = False
        if not self.transport.is_closing():
            self.transport.resume_reading()

    def eof_received(self):
        self.events.append(f"eof after {len(self.data)}")
        return True

    def pause_writing(self):
        self.events.append("choked")

    def resume_writing(self):
        self.events.append("free")

    def connection_lost(self, exc):
        self.events.append("lost")
        self.error = exc


class Node:
    def __init__(self, folder):
        self.ca, self.receiver, self.settings = Authority(folder), Receiver(), {}
        self.certificates = Certificates(lambda _: NodeConfig(self.ca.node_properties() | self.settings))
        self.sockets = []

    async def listen(self, settings=None):
        self.settings = settings or {}
        self.certificates.of("SSL")
        self.server = await asyncio.get_running_loop().create_server(
            lambda: tls.serve(self.certificates, "SSL", self.receiver), "127.0.0.1", 0
        )
        self.address = self.server.sockets[0].getsockname()

    def plain_client(self):
        self.sockets.append(socket.create_connection(self.address, 20))
        return self.sockets[-1]

    async def client(self, context=None):
        wrap = (context or self.ca.client_context()).wrap_socket
        self.sockets.append(await asyncio.to_thread(wrap, self.plain_client(), server_hostname="localhost"))
        return self.sockets[-1]

    async def failures_at_the_end(self):
        await until(lambda: "lost" in self.receiver.events)
        return self.certificates.failed_handshakes["SSL"]


@pytest.fixture(params=[asyncio.SelectorEventLoop, uvloop.Loop], ids=["asyncio", "uvloop"])
def run(request, tmp_path):
    """Runs `scenario(node)`, and fails if the loop has caught an exception."""
    node, errors = Node(tmp_path), []
    with asyncio.Runner(loop_factory=request.param) as runner:
        runner.get_loop().set_exception_handler(lambda loop, context: errors.append(context))
        yield lambda scenario: runner.run(scenario(node))
        for one in [node.server, *node.sockets]:
            one.close()
        node.receiver.transport.abort()
    node.certificates.stop()
    assert not errors


def read(client, size):
    with client.makefile("rb") as stream:
        return stream.read(size)


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_bytes_arrive_in_order_and_before_the_end_and_a_half_closed_client_gets_its_answer(run, version):
    async def scenario(node):
        await node.listen({"ssl.client.auth": "required", "ssl.principal.mapping.rules": "RULE:CN=(.*)/$1/U"})
        context, receiver = node.ca.client_context(node.ca.issue("CN=alice")), node.receiver
        context.maximum_version = version
        client = await node.client(context)
        await asyncio.to_thread(client.sendall, DATA)
        socket.socket.shutdown(client, socket.SHUT_WR)
        await until(lambda: len(receiver.events) > 1)
        assert receiver.events == ["made", f"eof after {len(DATA)}"]
        assert (receiver.data, receiver.principal) == (DATA, "User:ALICE")
        parts = [b"a", memoryview(DATA), b"", *[b"small" * 200] * 100, bytearray(DATA[:20_000]), b"z"]
        receiver.transport.writelines(parts)
        receiver.transport.write(DATA)
        receiver.transport.close()
        client.suppress_ragged_eofs = False
        assert await asyncio.to_thread(read, client, -1) == b"".join(parts) + DATA
        assert await node.failures_at_the_end() == 0

    run(scenario)


def test_a_close_notify_behind_the_last_bytes_ends_the_stream(run):
    async def scenario(node):
        await node.listen()
        client = await node.client()
        client.sendall(DATA[:5000])
        client.setblocking(False)
        with suppress(ssl.SSLWantReadError):
            client.unwrap()
        await until(lambda: node.receiver.events == ["made", "eof after 5000"])

    run(scenario)


@pytest.mark.ci
def test_flow_control_reaches_the_socket_in_both_directions(run):
    async def scenario(node):
        await node.listen()
        client, receiver = await node.client(), node.receiver
        receiver.holds = True
        client.sendall(DATA[:100_000])
        await until(lambda: receiver.data)
        receiver.transport.write(DATA * 5)
        await until(lambda: "choked" in receiver.events)
        assert receiver.transport.get_write_buffer_size() > 0
        client.settimeout(0.1)
        with pytest.raises(TimeoutError):
            await asyncio.to_thread(client.sendall, DATA * 10)
        client.settimeout(20)
        assert await asyncio.to_thread(read, client, 5 * len(DATA)) == DATA * 5
        await until(lambda: "free" in receiver.events)

    run(scenario)


def test_another_protocol_takes_over_on_both_sides(run):
    async def scenario(node):
        await node.listen()
        dialled, reader = Receiver(), asyncio.StreamReader()
        await tls.connect(node.certificates, "SSL", dialled, *node.address)
        dialled.transport.write(b"!")
        await until(lambda: node.receiver.data)
        dialled.transport.set_protocol(asyncio.StreamReaderProtocol(reader))
        node.receiver.transport.write(DATA)
        node.receiver.transport.close()
        assert await reader.read() == DATA
        dialled.transport.close()

    run(scenario)


def test_a_caller_that_gives_up_just_as_the_socket_connects_leaves_no_handshake_behind(run):
    async def scenario(node):
        await node.listen()
        dialled = Receiver()
        dialled.connection_made = lambda transport: (setattr(dialled, "transport", transport), call.cancel())
        call = asyncio.create_task(tls.connect(node.certificates, "SSL", dialled, *node.address))
        with pytest.raises(asyncio.CancelledError):
            await call
        await node.failures_at_the_end()
        await until(lambda: dialled.transport._step is None)
        assert dialled.transport._timer is None

    run(scenario)


def test_a_node_says_why_it_refuses_another(run):
    async def scenario(node):
        await node.listen(node.ca.node_properties(node.ca.issue(hosts=["elsewhere"])))
        with pytest.raises(OSError, match="its certificate is refused: IP address mismatch"):
            await tls.connect(node.certificates, "SSL", Receiver(), *node.address)
        assert await node.failures_at_the_end() == 1

    run(scenario)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("sent", "timeout_s", "reason"),
    [
        (b"\0\0\0\x10plain", 600, "the client uses plain text"),
        (b"\x16\x03", 0.2, "it has not ended after 0.2 s"),
    ],
)
def test_a_connection_counts_before_its_handshake_and_ends_without_one(
    run, monkeypatch, caplog, sent, timeout_s, reason
):
    async def scenario(node):
        monkeypatch.setattr(tls, "HANDSHAKE_TIMEOUT_S", timeout_s)
        await node.listen()
        node.plain_client().sendall(sent)
        assert await node.failures_at_the_end() == 1
        assert node.receiver.events == ["made", "lost"]
        assert f"the TLS handshake of client:1 on the listener SSL failed: {reason}" in caplog.text

    run(scenario)


def test_a_health_check_is_no_failure(run):
    async def scenario(node):
        await node.listen()
        node.plain_client().close()
        assert await node.failures_at_the_end() == 0

    run(scenario)


@pytest.mark.parametrize(
    ("subject", "reason"), [(None, "ssl.client.auth is required"), ("O=nobody", "matches 'O=nobody'")]
)
def test_nothing_of_a_refused_client_arrives(run, caplog, subject, reason):
    async def scenario(node):
        await node.listen({"ssl.client.auth": "required", "ssl.principal.mapping.rules": "RULE:CN=(.*)/$1/"})
        client = await node.client(node.ca.client_context(subject and node.ca.issue(subject)))
        with suppress(OSError):
            client.sendall(b"request")
        assert await node.failures_at_the_end() == 1
        assert not node.receiver.data
        assert reason in caplog.text

    run(scenario)


def test_a_damaged_record_ends_the_connection(run):
    async def scenario(node):
        await node.listen()
        socket.socket.sendall(await node.client(), b"\x17\x03\x03\x00\x20" + bytes(32))
        assert await node.failures_at_the_end() == 0
        assert str(node.receiver.error).endswith(
            ("bad record mac", "record layer failure")
        )  # by OpenSSL's release

    run(scenario)


def test_a_suite_of_tls_13_that_is_not_listed_is_refused_after_the_handshake(run, caplog):
    async def scenario(node):
        await node.listen()
        loaded = node.certificates.loaded  # a client in Python cannot choose the suite
        loaded["SSL"] = replace(loaded["SSL"], cipher_suites=frozenset({"TLS_AES_128_GCM_SHA256"}))
        await node.client()
        assert await node.failures_at_the_end() == 1
        assert "TLS_AES_256_GCM_SHA384 is not in ssl.cipher.suites" in caplog.text

    run(scenario)


def test_beside_a_login_no_rule_needs_to_match_the_certificate(run):
    async def scenario(node):
        settings = {
            "listener.name.ssl.ssl.client.auth": "required",
            "ssl.principal.mapping.rules": "RULE:x/y/",
        }
        await node.listen(settings | {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SASL_SSL"})
        client = await node.client(node.ca.client_context(node.ca.issue("CN=laptop")))
        client.sendall(b"login")
        await until(lambda: node.receiver.data == b"login")

    run(scenario)


def test_sendfile_never_bypasses_the_encryption(run):
    async def scenario(node):
        await node.listen()
        await node.client()
        await until(lambda: "made" in node.receiver.events)
        assert sendfile_socket(node.receiver.transport) == -1
        assert (sendfile_socket(node.receiver.transport._socket) >= 0) == (sys.platform == "linux")

    run(scenario)
