"""Three nodes in processes of their own, each with a gRPC listener."""

from __future__ import annotations

import itertools
from pathlib import Path

from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.presets import OF_THREE
from tests.support.processes.servers import HOST, quiet_ports

PARTITIONS = 3
NODES = (1, 2, 3)
_numbers = itertools.count(1)


class Doors:
    """A cluster whose nodes have gRPC doors."""

    def __init__(self, folder: Path) -> None:
        ports = dict(zip(NODES, quiet_ports(len(NODES)), strict=True))
        self.doors = {node: f"{HOST}:{port}" for node, port in ports.items()}
        own = {node: {"odradek.grpc.listener": door} for node, door in self.doors.items()}
        self.cluster = Cluster(OdradekFromFile(), folder, properties=OF_THREE, own=own)

    def addresses(self, first: int) -> str:
        """Those of all nodes, one of them before the others."""
        return ",".join(
            self.doors[node] for node in sorted(NODES, key=lambda node: (node - first) % len(NODES))
        )

    def topic(self, prefix: str) -> str:
        name = f"{prefix}-{next(_numbers)}"
        self.cluster.create_topic(name, PARTITIONS, 3, {"min.insync.replicas": "2"})
        self.cluster.await_in_sync({name: PARTITIONS}, 3)
        return name
