import pytest
from tests.support.in_process.raft_transports import Node, addresses


@pytest.fixture
def peers():
    return addresses(1, 2)


@pytest.fixture
async def pair(peers):
    async with Node(1, peers) as one, Node(2, peers) as two:
        await one.record.heard("found 2")
        await two.record.heard("found 1")
        yield one, two
