"""Three nodes in processes of their own, each with a gRPC listener."""

from __future__ import annotations

import itertools
from pathlib import Path

from tests.support.processes.clusters import Cluster
from tests.support.processes.presets import OF_THREE, cluster_flavour
from tests.support.processes.servers import HOST, free_port

from odradek.common.addresses import format_address

PARTITIONS = 3
NODES = (1, 2, 3)
_numbers = itertools.count(1)


class GrpcCluster(Cluster):
    """`grpc` has the address of each node's gRPC listener."""

    def __init__(self, folder: Path, properties=OF_THREE, host: str = HOST) -> None:
        self.host = host
        self.grpc = {node: format_address(host, free_port()) for node in NODES}
        own = {node: {"odradek.grpc.listener": address} for node, address in self.grpc.items()}
        super().__init__(cluster_flavour(), folder, properties=properties, own=own)

    def addresses(self, first: int = 1) -> str:
        """The gRPC addresses of all nodes, beginning with that of `first`."""
        return ",".join(self.grpc[node] for node in NODES[first - 1 :] + NODES[: first - 1])

    def topic(self, prefix: str) -> str:
        name = f"{prefix}-{next(_numbers)}"
        self.create_topic(name, PARTITIONS, 3, {"min.insync.replicas": "2"})
        self.await_in_sync({name: PARTITIONS}, 3)
        return name
