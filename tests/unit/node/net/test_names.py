"""A name that the name server does not answer has one lookup at a time, and its last addresses serve meanwhile."""

import asyncio
import socket

import pytest

from odradek.node.net import names


class NameServer:
    def __init__(self):
        self.answers = []

    async def getaddrinfo(self, host, port, type):
        self.answers.append(asyncio.get_running_loop().create_future())
        return [(socket.AF_INET, type, 0, "", (one, 0)) for one in await self.answers[-1]]


@pytest.fixture
async def server(monkeypatch):
    made, loop = NameServer(), asyncio.get_running_loop()

    class Loop:
        getaddrinfo = made.getaddrinfo
        create_task = loop.create_task

    monkeypatch.setattr(names, "_PATIENCE_S", 0.001)
    monkeypatch.setattr(
        names, "asyncio", type("Asyncio", (), {"wait": asyncio.wait, "get_running_loop": lambda: Loop})
    )
    return made


async def test_attempts_that_give_up_share_one_lookup_whose_late_result_is_kept(server):
    for _ in range(5):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(names.resolve(("node1", 9092)), 0.001)
    (first,) = server.answers
    first.set_result(["192.0.2.1"])
    await asyncio.sleep(0)
    assert await names.resolve(("node1", 9093)) == [("192.0.2.1", 9093)]
    server.answers[1].set_result(["192.0.2.11"])
    assert await names.resolve(("node1", 9093)) == [("192.0.2.11", 9093)]


async def test_a_name_that_is_gone_is_an_error(server):
    resolving = asyncio.ensure_future(names.resolve(("node1", 9092)))
    for _ in range(2):
        await asyncio.sleep(0)
    server.answers[0].set_exception(socket.gaierror(socket.EAI_NONAME, "not known"))
    with pytest.raises(socket.gaierror, match="not known"):
        await resolving


async def test_an_ip_address_needs_no_lookup(server):
    assert await names.resolve(("::1", 9092)) == [("::1", 9092)]
    assert not server.answers
