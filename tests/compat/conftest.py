"""The nodes and clusters that the tests of real processes share."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.processes.grpc_cluster import GrpcCluster
from tests.support.processes.presets import (
    NO_FAILOVER,
    OF_THREE,
    PROPERTIES,
    QUICK_ABORTS,
    QUICK_GROUPS,
    CreateTopic,
    create_topic,
    flavour,
)
from tests.support.processes.servers import Server


@pytest.fixture(scope="session")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """One node for all tests that leave it running."""
    properties = PROPERTIES | QUICK_GROUPS | QUICK_ABORTS
    with Server(flavour(), tmp_path_factory.mktemp("node"), properties) as server:
        server.start()
        yield server
        assert server.process is not None
        assert server.process.poll() is None, f"the node ended during the tests\n{server.log_tail()}"


@pytest.fixture
def own_node(tmp_path: Path) -> Iterator[Server]:
    """A started node of one's own, to kill and restart."""
    with Server(flavour(), tmp_path, PROPERTIES) as server:
        server.start()
        yield server


@pytest.fixture
def topic(node: Server) -> CreateTopic:
    """Creates topics on the shared node."""
    return lambda partitions=1: create_topic(node, partitions)


@pytest.fixture(scope="session")
def _shared_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GrpcCluster]:
    with GrpcCluster(tmp_path_factory.mktemp("cluster"), OF_THREE | QUICK_GROUPS) as cluster:
        yield cluster


@pytest.fixture
def cluster(_shared_cluster: GrpcCluster) -> GrpcCluster:
    """Three nodes that a test may hurt: they are whole again for the next one. Its topics and settings stay."""
    return _shared_cluster.heal()


@pytest.fixture(scope="session")
def steady_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GrpcCluster]:
    """Three nodes for tests that leave them running, and that a change of a leader or the controller would fail."""
    with GrpcCluster(tmp_path_factory.mktemp("steady"), OF_THREE | QUICK_GROUPS | NO_FAILOVER) as cluster:
        cluster.start()
        yield cluster
