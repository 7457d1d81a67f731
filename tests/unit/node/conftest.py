import pytest
from tests.support.in_process.replication_world import ClusterWorld


@pytest.fixture
async def cluster():
    """The partitions of several nodes, for the tests of partition, replication and log_dirs."""
    world = ClusterWorld()
    yield world
    world.stop()
