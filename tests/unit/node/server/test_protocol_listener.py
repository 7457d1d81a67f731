"""A process's side of a shared port. The test plays the supervisor."""

import asyncio
import socket
import struct
from contextlib import ExitStack
from dataclasses import replace

import pytest

from odradek.node.config import load_config
from odradek.node.net.handoff import HandoffKind as Kind
from odradek.node.net.handoff import HandoffMessage, handoff_pair, received_handoffs, send_handoff
from odradek.node.server import protocol_listener
from odradek.node.server.server import Server

HOST = "127.0.0.1"
METHOD_FRAME = b"\x01"


class PlayedSupervisor:
    """Has one process, whose `server` gets its AMQP connections from here."""

    def __init__(self, stack, folder):
        self._stack = stack
        self._end, inlet = map(stack.enter_context, handoff_pair())
        self._listening = stack.enter_context(socket.create_server((HOST, 0)))
        settings = [f"odradek.amqp.listener={HOST}:0", "odradek.aws.listener=", "max.connections.per.ip=2"]
        settings += ["odradek.grpc.listener=", "odradek.http.listener="]
        config = load_config(assignments=settings, data=str(folder), listen=f"{HOST}:0").config
        self.server = Server(config, inlets={"AMQP": inlet})

    async def next_kind(self):
        async with asyncio.timeout(30):
            while (message := next(received_handoffs(self._end), None)) is None:  # noqa: ASYNC110
                await asyncio.sleep(0.001)
        return message.kind

    async def ask(self, kind, number=0, connection=None):
        assert send_handoff(self._end, HandoffMessage(kind, number, connection))
        return await self.next_kind()

    def send_offer(self):
        self._stack.enter_context(socket.create_connection(self._listening.getsockname()))
        with self._listening.accept()[0] as connection:
            assert send_handoff(self._end, HandoffMessage(Kind.OFFER, 1, connection))

    async def offer_reset(self):
        client = socket.create_connection(self._listening.getsockname())
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        with client, self._listening.accept()[0] as connection:
            client.close()
            await self.ask(Kind.OFFER, 1, connection)

    async def offer(self, kind):
        """Offer a new client's connection. Returns the answer, and the first byte that the client gets."""
        client = self._stack.enter_context(socket.create_connection(self._listening.getsockname()))
        client.setblocking(False)
        with self._listening.accept()[0] as connection:
            answer = await self.ask(kind, 1, connection)
        try:
            client.send(b"AMQP\x00\x00\x09\x01")
            return answer, await asyncio.get_running_loop().sock_recv(client, 1)
        except ConnectionError:
            return answer, b""


@pytest.fixture
async def supervisor(tmp_path):
    with ExitStack() as stack:
        supervisor = PlayedSupervisor(stack, tmp_path)
        started = asyncio.create_task(supervisor.server.start())
        assert await supervisor.next_kind() is Kind.OPENED
        assert await supervisor.ask(Kind.PROBE, 1234) is Kind.READY
        await started
        yield supervisor
        await supervisor.server.stop()
        assert await supervisor.next_kind() is Kind.CLOSED


async def test_a_process_serves_what_it_is_offered_within_its_limits(supervisor):
    assert supervisor.server.amqp_address == f"{HOST}:1234"
    for _ in range(2):
        assert await supervisor.offer(Kind.OFFER) == (Kind.TAKEN, METHOD_FRAME)
    assert await supervisor.offer(Kind.OFFER) == (Kind.DECLINED, b"")
    assert supervisor.server._amqp.refused == 0, "another process may have room"
    assert await supervisor.offer(Kind.LAST_OFFER) == (Kind.TAKEN, b"")
    assert supervisor.server._amqp.refused == 1


@pytest.mark.parametrize("limit", ["connections_max", "listener_connections_max", "connections_per_ip_max"])
async def test_of_offers_that_arrive_together_a_process_takes_only_what_it_has_room_for(supervisor, limit):
    listener = supervisor.server._amqp
    listener.limits = replace(listener.limits, **{limit: 1})
    for _ in range(3):
        supervisor.send_offer()
    assert [await supervisor.next_kind() for _ in range(3)] == [Kind.TAKEN, Kind.DECLINED, Kind.DECLINED]


async def test_a_connection_that_fails_before_it_is_admitted_frees_its_place(supervisor, monkeypatch):
    def fail(connection):
        raise ConnectionResetError

    with monkeypatch.context() as patched:
        patched.setattr(supervisor.server._amqp, "wrap", fail)
        for _ in range(3):
            assert await supervisor.offer(Kind.OFFER) == (Kind.TAKEN, b"")
    assert await supervisor.offer(Kind.OFFER) == (Kind.TAKEN, METHOD_FRAME)


async def test_a_connection_whose_address_is_lost_is_not_admitted(supervisor):
    await supervisor.offer_reset()
    await supervisor.offer(Kind.OFFER)
    assert supervisor.server._amqp.accepted == 1


async def test_a_process_without_a_lease_or_descriptors_takes_only_a_last_offer(supervisor, monkeypatch):
    assert await supervisor.ask(Kind.LAST_OFFER) is Kind.DECLINED, "the descriptor has not arrived"
    for lack in (
        (supervisor.server.node.lease, "is_alone", False),
        (protocol_listener, "refusal", lambda descriptor: "too many open files"),
    ):
        with monkeypatch.context() as patched:
            patched.setattr(*lack)
            assert await supervisor.offer(Kind.OFFER) == (Kind.DECLINED, b"")
            assert await supervisor.offer(Kind.LAST_OFFER) == (Kind.TAKEN, METHOD_FRAME)


async def test_a_connection_is_left_alone_if_the_supervisor_cannot_be_told(supervisor, monkeypatch):
    def send_and_report_failure(end, message):
        send_handoff(end, message)  # only so that the test can go on
        return False

    with monkeypatch.context() as patched:
        patched.setattr(protocol_listener, "send_handoff", send_and_report_failure)
        _, first_byte = await supervisor.offer(Kind.OFFER)
    assert first_byte == b""


async def test_a_process_reports_that_it_has_closed_its_clients(supervisor):
    await supervisor.offer(Kind.OFFER)
    assert await supervisor.ask(Kind.DRAIN) is Kind.CLOSED
    assert await supervisor.next_kind() is Kind.DRAINED
