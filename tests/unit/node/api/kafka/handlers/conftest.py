"""`kafka`: a real node in memory, whose handlers get requests and give responses as they travel in one version."""

import socket
from contextlib import AsyncExitStack

import pytest
from tests.support.in_process.handlers import Kafka
from tests.support.in_process.share_members import INDEXED

from odradek.node.controller.controller import Controller
from odradek.testing import Broker
from odradek.testing.clock import AdvancedServer


@pytest.fixture
async def start():
    async with AsyncExitStack() as stack:
        closed = stack.enter_context(socket.socket())
        closed.bind(("127.0.0.1", 0))

        async def start(settings=(), data=None):
            broker = await stack.enter_async_context(Broker(settings=dict(settings), data=data, grpc=False))
            return Kafka(broker, closed.getsockname()[1])

        yield start


@pytest.fixture
async def kafka(start):
    return await start()


@pytest.fixture(autouse=True)
def _replicas_as_in_production(monkeypatch):
    monkeypatch.setattr(AdvancedServer.node_class, "controller_class", Controller)


@pytest.fixture(params=[{}, INDEXED], ids=["plain", "indexed"])
async def any_topic(kafka, request):
    await kafka.create("t", configs=request.param)
    return kafka


@pytest.fixture
async def indexed(kafka):
    await kafka.create("t", configs=INDEXED)
    return kafka
