import pytest
import pytest_asyncio
from tests.unit.node.api.grpc.cluster import Staged, ThreeNodes


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster():
    async with ThreeNodes() as cluster:
        yield cluster


@pytest.fixture
def client(cluster):
    """Of a node that is not the active controller."""
    return next(one for one in cluster.clients.values() if not one.node.controller.is_active)


@pytest.fixture
def staged(client, monkeypatch):
    staged = Staged(client.node)
    monkeypatch.setattr(client.broker._grpc, "_node", staged)
    return staged
