import pytest

from odradek.testing import Broker


@pytest.fixture
async def broker(request):
    settings = {"odradek.http.listener": "127.0.0.1:0", **getattr(request, "param", {})}
    async with Broker(settings=settings, grpc=False) as running:
        yield running


@pytest.fixture
def server(broker):
    return broker._server._http


@pytest.fixture
def node(server):
    return server._sources.node
