"""One node for all tests of the apis, in this process, and both ways into it."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from itertools import count
from pathlib import Path

import pytest
import pytest_asyncio
from tests.apis.inside import Api, NewTopic, NodeInside, nothing_is_left
from tests.apis.streams import GrpcWire
from tests.support.clients.grpc_carrier import GrpcCarrier
from tests.support.in_process.heartbeats import frequent_heartbeats  # noqa: F401

APIS = ("kafka", "grpc")


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """All in one loop: the node lives in it."""
    here = Path(__file__).parent
    for item in items:
        if here in item.path.parents and pytest_asyncio.is_async_test(item):
            item.add_marker(pytest.mark.asyncio(loop_scope="session"), append=False)


@pytest_asyncio.fixture(scope="session", loop_scope="session")
async def node(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[NodeInside]:
    node = await NodeInside(tmp_path_factory.mktemp("apis")).start()
    yield node
    await node.broker.stop()


@pytest_asyncio.fixture(scope="session", loop_scope="session")
async def apis(node: NodeInside) -> AsyncIterator[dict[str, Api]]:
    apis = {name: node.api(name) for name in APIS}
    yield apis
    for api in apis.values():
        await api.close()


@pytest.fixture(params=APIS)
def api(request: pytest.FixtureRequest, apis: dict[str, Api]) -> Api:
    """Each api in turn."""
    return apis[request.param]


_numbers = count()


@pytest.fixture
def new_name() -> Callable[[], str]:
    """Names that nobody had before, for topics and groups."""
    return lambda: f"apis-{next(_numbers)}"


@pytest.fixture
def new_topic(apis: dict[str, Api]) -> NewTopic:
    """Create a topic (through the Kafka api) and return its name."""

    async def create(partitions: int = 1, **configs: str) -> str:
        name = f"apis-{next(_numbers)}"
        settings = {key.replace("_", "."): value for key, value in configs.items()}
        assert await apis["kafka"].create_topic(name, partitions, settings) == "NONE"
        return name

    return create


@pytest_asyncio.fixture(loop_scope="session")
async def node_api(node: NodeInside) -> AsyncIterator[Callable[[str], Api]]:
    """Another api by its name, with a connection of its own."""
    opened: list[Api] = []

    def open_one(name: str) -> Api:
        opened.append(node.api(name))
        return opened[-1]

    yield open_one
    for one in opened:
        await one.close()


@pytest_asyncio.fixture(loop_scope="session")
async def open_wire(node: NodeInside) -> AsyncIterator[Callable[..., GrpcWire]]:
    """Begin a Consume call. What is still open is cancelled."""
    opened: list[GrpcWire] = []
    carriers: list[GrpcCarrier] = []

    def open_one(client_id: str | None = None, timeout_s: float | None = None) -> GrpcWire:
        carriers.append(GrpcCarrier(node.grpc_address, client_id))
        opened.append(GrpcWire(carriers[-1], timeout_s))
        return opened[-1]

    yield open_one
    for wire in opened:
        wire.cancel()
    for carrier in carriers:
        await carrier.close()


@pytest.fixture
def kafka(apis: dict[str, Api]) -> Api:
    return apis["kafka"]


@pytest_asyncio.fixture(loop_scope="session")
async def nothing_stays(node: NodeInside) -> AsyncIterator[None]:
    """At the end of the test no reader is left, and no task of one."""
    yield
    await nothing_is_left(node)
