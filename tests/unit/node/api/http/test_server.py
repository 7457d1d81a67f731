"""HTTP over real sockets: routes, health, and the limits for peers."""

import asyncio
import contextlib
import gc
import logging
import re
import socket
import struct
import subprocess
import sys
import threading
import weakref
from types import SimpleNamespace

import pytest
from tests.support.waiting import until

from odradek.node.api.http import connection, scrapes
from odradek.node.api.http.connection import HEAD_BYTES_MAX
from odradek.testing import Broker


def request(path="/healthz/live", method="GET", headers=""):
    return f"{method} {path} HTTP/1.1\r\nhost: a\r\n{headers}\r\n".encode()


class Peer:
    def __init__(self, reader, writer):
        self.reader, self.writer = reader, writer

    async def answer(self, has_body=True):
        self.head = (await self.reader.readuntil(b"\r\n\r\n")).decode()
        length = int(re.search(r"content-length: (\d+)", self.head)[1]) if has_body else 0
        return int(self.head.split()[1]), (await self.reader.readexactly(length)).decode()

    async def get(self, path, **more):
        self.writer.write(request(path, **more))
        return await self.answer()

    async def is_closed(self):
        with contextlib.suppress(ConnectionResetError):
            return await asyncio.wait_for(self.reader.read(), 3) == b""
        return True


@pytest.fixture
async def connect(server):
    peers = []

    async def connect(data=b""):
        peers.append(Peer(*await asyncio.open_connection(*server.address.split(":"))))
        peers[-1].writer.write(data)
        return peers[-1]

    yield connect
    for peer in peers:
        peer.writer.transport.abort()


@pytest.fixture
def large_page(monkeypatch):
    def write_node(page, sources, host):
        page.gauge("large", "").chunks += [b"z" * 100_000] * 200
        yield

    monkeypatch.setattr(scrapes, "write_node", write_node)


def served(server):
    return list(server._open.connections) if hasattr(server, "_open") else []


async def test_an_accepted_socket_has_keepalive(server, connect):
    await connect()
    await until(lambda: served(server))
    accepted = served(server)[0].transport.get_extra_info("socket")
    assert accepted.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)


async def test_routes_and_methods_on_one_connection(connect):
    peer = await connect(
        request(method="HEAD") + request(method="POST", headers="content-length: 2\r\n") + b"xx"
    )
    assert await peer.answer(has_body=False) == (200, "") and "content-length: 3" in peer.head
    assert (await peer.answer())[0] == 405 and "allow: GET, HEAD" in peer.head
    assert (await peer.get("/", method="PUT"))[0] == 405
    for path in "/none", "/metrics/":
        status, body = await peer.get(path)
        assert status == 404 and "/metrics" in body and "cache-control: no-store" in peer.head
    _, body = await peer.get("/metrics?name=ignored")
    assert "text/plain; version=0.0.4" in peer.head and "# EOF" not in body
    _, body = await peer.get(
        "/metrics", headers="accept: x\r\naccept: application/openmetrics-text;version=1.0.0\r\n"
    )
    assert "openmetrics-text; version=1.0.0" in peer.head and body.endswith("# EOF\n")


async def test_health_gives_the_first_reason_and_only_a_failure_asks_for_a_restart(broker, node, connect):
    peer = await connect()
    assert await peer.get("/healthz/ready") == (200, "ok\n")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(type(node.lease), "is_held", lambda _: False)
        assert await peer.get("/healthz/ready") == (200, "ok\n"), "a lease lapses during an election too"
        for part, name, value, word in (
            (node.service_state, "why_out", "it has no contact", "out of service: it has no contact"),
            (broker._server, "_is_joined", False, "joined"),
            (node, "lifecycle", SimpleNamespace(is_serving=False), "fenced"),
        ):
            patch.setattr(part, name, value)
            status, reason = await peer.get("/healthz/ready")
            assert status == 503 and word in reason and reason.count("\n") == 1
            assert await peer.get("/healthz/live") == (200, "ok\n")
    broker._server._fail(OSError("gone"))
    for path in ("/healthz/live", "/healthz/ready", "/healthz/in-sync"):
        assert await peer.get(path) == (503, "the node failed and has to be started again: OSError('gone')\n")


async def test_a_last_request_is_answered_before_the_connection_closes(connect):
    half_closed = await connect(request("/metrics"))
    half_closed.writer.write_eof()
    for peer in (half_closed, await connect(b"GET /healthz/live HTTP/1.0\r\n\r\n")):
        assert (await peer.answer())[0] == 200 and await peer.is_closed()


async def test_invalid_requests_close_the_connection_and_are_not_logged(connect, caplog):
    caplog.set_level(logging.INFO)
    chunked = "transfer-encoding: chunked\r\n"
    for data, status in (
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\r\n\r\n", 400),
        (b"GET /a HTTP/1.1\r\n\r\n", 400),
        (request(headers="content-length: -1\r\n"), 400),
        (request(headers="transfer-encoding: gzip\r\n"), 501),
        (request(headers=chunked) + b"no size\r\n", 400),
        (b"GET /" + b"a" * HEAD_BYTES_MAX, 431),
        (request(headers="content-length: 100000\r\n") + b"z" * 9000, 413),
    ):
        peer = await connect(data)
        assert (await peer.answer())[0] == status and await peer.is_closed()
    peer = await connect(request(method="HEAD", headers=chunked) + b"no size\r\n")
    assert (await peer.answer(has_body=False))[0] == 400 and await peer.is_closed()
    peer = await connect(b"GET /")
    peer.writer.write_eof()
    assert (await peer.answer())[0] == 400
    assert await (await connect(request())).answer() == (200, "ok\n")
    assert not caplog.records


async def test_a_bug_costs_one_answer(connect, monkeypatch, caplog):
    monkeypatch.setattr(scrapes, "write_node", None)
    peer = await connect(request("/metrics?secret") + request())
    assert [(await peer.answer())[0] for _ in range(2)] == [500, 200]
    assert caplog.messages == ["bug: HTTP request GET /metrics failed"]


async def test_a_route_gets_the_body_of_its_request(server, connect):
    async def echo(asked):
        return connection.plain(200, (await asked.body()).decode())

    peer = await connect(request())
    await peer.answer()
    server._open.config.app.add_route("/echo", echo, ["POST"])
    peer.writer.write(request("/echo", "POST", "content-length: 2\r\n") + b"a")
    await until(lambda: served(server)[0].scope["path"] == "/echo")
    peer.writer.write(b"b")
    assert await peer.answer() == (200, "ab")


@pytest.mark.ci
async def test_a_large_answer_waits_for_a_slow_reader_but_not_for_ever(
    server, connect, large_page, monkeypatch, caplog
):
    peer = await connect(request("/metrics"))
    await until(lambda: any(each.flow.write_paused for each in served(server)))
    transport = served(server)[0].transport
    assert transport.get_write_buffer_size() < 500_000 and not transport.is_reading()
    assert "\n" + "z" * 20_000_000 + "# HELP" in (await peer.answer())[1]
    monkeypatch.setattr(connection, "RESPONSE_S", 0.02)
    peer.writer.write(request("/metrics"))
    await until(lambda: not served(server))
    assert not caplog.records


async def test_readers_of_large_pages_share_the_turns_of_the_loop(server, large_page):
    page, sent = await scrapes.Scrapes(server._sources).scrape("", scrapes.Content.NODE), []

    async def send(message):
        sent.append(len(message.get("body", b"")))

    readers = asyncio.gather(*(page({"method": "GET"}, None, send) for _ in range(3)))
    while not readers.done():
        await asyncio.sleep(0)
        assert sum(sent) < 700_000
        sent.clear()
    await readers


@pytest.mark.parametrize(
    ("limit", "data"), [("IDLE_S", b""), ("REQUEST_S", b"GET"), ("REQUEST_S", request() + b"GET")]
)
async def test_a_silent_peer_is_cut_off(connect, monkeypatch, limit, data):
    monkeypatch.setattr(connection, limit, 0.02)
    peer = await connect(data)
    if data.startswith(request()):
        await peer.answer()
    assert await peer.is_closed()


async def test_a_page_counts_as_memory_until_its_stalled_reader_is_cut_off(server, node, connect, large_page):
    node.memory.stall_s = 0.02
    node.memory.limit_bytes = 1_000_000
    await connect(request("/metrics"))
    await until(lambda: node.memory.stalls and not node.memory.used_bytes and not served(server))


async def test_a_page_does_not_report_itself_as_used_memory(connect):
    peer = await connect()
    for _ in range(2):
        assert "\nodradek_request_memory_used_bytes 0\n" in (await peer.get("/metrics"))[1]


async def test_bytes_that_trickle_in_win_no_time(server, connect):
    peer = await connect(request()[:1])
    await until(lambda: any(not each._is_idle for each in served(server)))
    (one,) = served(server)
    timer = one._timer
    for byte in request(headers="content-length: 2\r\n")[1:] + b"xx":
        assert one._timer is timer and not timer.cancelled()
        one.data_received(bytes([byte]))
        await asyncio.sleep(0)
    assert await peer.answer() == (200, "ok\n")


async def test_connections_are_limited_and_a_peer_that_leaves_frees_its_place(server, connect, monkeypatch):
    monkeypatch.setattr(connection, "CONNECTIONS_MAX", 1)
    first = await connect(request())
    await first.answer()
    assert await (await connect()).is_closed()
    first.writer.write(request("/metrics"))
    first.writer.transport.abort()
    await until(lambda: not served(server))
    assert await (await connect(request())).answer() == (200, "ok\n")


async def test_a_closed_connection_is_freed_without_the_garbage_collector(server, connect):
    gc.disable()
    try:
        for last in request("/metrics"), request("/none"), b"GET / HTTP/1.1\r\n\r\n", b"GET", b"":
            peer = await connect(request())
            await peer.answer()
            is_alive = weakref.ref(served(server)[0])
            peer.writer.write(last)
            reset = socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)
            peer.writer.get_extra_info("socket").setsockopt(*reset)
            peer.writer.transport.abort()
            await until(lambda: is_alive() is None)  # noqa: B023
    finally:
        gc.enable()


@pytest.mark.ci
def test_the_libraries_are_not_loaded_before_a_client_connects():
    program = """if True:
        import asyncio, sys
        from odradek.testing import Broker

        async def main():
            async with Broker(settings={"odradek.http.listener": ""}, grpc=False):
                assert not [name for name in sys.modules if name.startswith(sys.argv[1])]
            async with Broker(settings={"odradek.http.listener": "127.0.0.1:0"}, grpc=False):
                await asyncio.sleep(0.05)
            async with Broker(grpc=False) as broker:
                assert broker.schema_registry_url and "odradek.node.schemas" not in sys.modules
            assert not {"uvicorn", "starlette", "h11", "prometheus_client"} & sys.modules.keys()

        asyncio.run(main())
    """
    subprocess.run([sys.executable, "-c", program, connection.__package__], check=True)


async def test_the_first_client_waits_while_a_thread_loads_the_libraries(server, connect, monkeypatch):
    load, threads = server._load, []

    def fail_once():
        threads.append(threading.current_thread())
        if len(threads) == 1:
            raise OSError("Too many open files")
        load()

    server._load = fail_once
    monkeypatch.setattr("odradek.node.api.http.server.RETRY_S", 0)
    assert await (await connect(request())).answer() == (200, "ok\n")
    assert len(threads) == 2 and threading.current_thread() not in threads


async def test_the_port_is_free_after_a_stop_without_any_client(broker, connect):
    await broker.stop()
    with pytest.raises(ConnectionRefusedError):
        await connect()


async def test_nothing_is_left_after_the_node_stops(broker, server, connect):
    callbacks, peer = len(gc.callbacks), await connect(request())
    await peer.answer()
    await broker.stop()
    assert await peer.is_closed()
    with pytest.raises(ConnectionRefusedError):
        await connect()
    assert len(gc.callbacks) == callbacks - 1 and server._sources.loop_lag._timer is None


async def test_an_address_in_use_stops_the_start_and_releases_the_data(server, tmp_path):
    with pytest.raises(ValueError, match=f"cannot listen on {server.address}"):
        await Broker(settings={"odradek.http.listener": server.address}, data=tmp_path, grpc=False).start()
    async with Broker(data=tmp_path, grpc=False) as again:
        assert again.bootstrap_servers
