"""The nodes and clusters that the tests of real processes share, and how xdist divides these tests."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.processes.clusters import Cluster
from tests.support.processes.presets import (
    OF_THREE,
    PROPERTIES,
    QUICK_GROUPS,
    CreateTopic,
    cluster_flavour,
    create_topic,
    flavour,
)
from tests.support.processes.servers import Server
from xdist.scheduler import LoadFileScheduling


class FilesAndClusters(LoadFileScheduling):  # type: ignore[misc]
    """Where tests are divided between processes, files stay together with the nodes that they have started, and only
    one cluster of three is hurt at a time."""

    def _split_scope(self, nodeid: str) -> str:
        file: str = super()._split_scope(nodeid)
        return "three nodes" if file.startswith("tests/compat/") and "cluster" in file else file


def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> LoadFileScheduling | None:
    """Not by the marks of `--dist loadgroup`, which pytest 9.2 made xdist 3.8 lose without a word."""
    return FilesAndClusters(config, log) if config.getvalue("dist") == "loadfile" else None


@pytest.fixture(scope="session")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """One node for all tests that leave it running."""
    with Server(flavour(), tmp_path_factory.mktemp("node"), PROPERTIES | QUICK_GROUPS) as server:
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


@pytest.fixture(scope="module")
def _shared_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """For one file: a start takes less CPU time than the heartbeats of three nodes during all other files."""
    with Cluster(
        cluster_flavour(), tmp_path_factory.mktemp("cluster"), properties=OF_THREE | QUICK_GROUPS
    ) as cluster:
        cluster.start()
        yield cluster


@pytest.fixture
def cluster(_shared_cluster: Cluster) -> Cluster:
    """Three nodes that a test may hurt: they are whole again for the next one."""
    for node in _shared_cluster.running:
        _shared_cluster.resume(node)
    gone = [node for node in _shared_cluster.nodes if node not in _shared_cluster.running]
    _shared_cluster.start(gone)
    return _shared_cluster
