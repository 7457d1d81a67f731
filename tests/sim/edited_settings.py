"""A simulated cluster whose nodes a test restarts with other settings."""

from __future__ import annotations

from tests.sim.client import Address, Client, Wire
from tests.sim.cluster import CLIENT_PORT
from tests.sim.world import World

HOST_PORT = 19092
"""Of the machine that the containers are on. They themselves cannot connect there."""
ONE_REPLICA = {"default.replication.factor": "1", "min.insync.replicas": "1"}


class FromTheHost(Client):
    """Its connections to `HOST_PORT` arrive at the nodes."""

    async def wire(self, address: Address, purpose: str) -> Wire:
        host, port = address
        return await super().wire((host, CLIENT_PORT if port == HOST_PORT else port), purpose)


class EditedSettings(World):
    """Three nodes, and clients `FromTheHost`."""

    def __init__(self) -> None:
        super().__init__(seed=1, size=3)

    def new_client(self, name: str) -> Client:
        client = super().new_client(name)
        client.__class__ = FromTheHost
        return client

    def start(self) -> None:
        for node in self.cluster.nodes:
            node.start()
        self.until_started()

    def start_clients(self) -> None:
        self.add_member()
        self._start_clients()
        counts = self.verdict.counts
        self.until(
            lambda: bool(counts["records acknowledged"] and counts["commits"]), 20, "clients are served"
        )

    def until_started(self) -> None:
        self.until(lambda: all(node.is_started for node in self.cluster.nodes), 20, "every node serves")
