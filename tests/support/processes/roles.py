"""A cluster whose controllers are processes of their own."""

from __future__ import annotations

from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.servers import HOST, Server, quiet_ports
from tests.support.waiting import wait_until


class Isolated(Cluster):
    """Controllers have the ids from 101 on. `nodes` has all processes, `running` and `bootstrap` only brokers."""

    def __init__(
        self, folder, brokers=3, controllers=3, properties=None, *, by_bootstrap=False, flavour=None
    ):
        self.flavour, self.folder, self.nodes = flavour or OdradekFromFile(), folder, {}
        self.controller_ports = dict(enumerate(quiet_ports(controllers), 101))
        addresses = {node: f"{HOST}:{port}" for node, port in self.controller_ports.items()}
        self.common = {"controller.listener.names": "CONTROLLER", **(properties or {})}
        if by_bootstrap:
            self.common["controller.quorum.bootstrap.servers"] = ",".join(addresses.values())
        else:
            self.common["controller.quorum.voters"] = ",".join(
                f"{node}@{at}" for node, at in addresses.items()
            )
        for node, port in self.controller_ports.items():
            self._add(node, "controller", "CONTROLLER", port)
        for node in range(1, brokers + 1):
            self.add_broker(node)

    def add_broker(self, node):
        self._add(node, "broker", "PLAINTEXT", *quiet_ports(1))

    def _add(self, node, role, listener, port):
        folder = self.folder / f"node{node}"
        own = {
            "node.id": str(node),
            "process.roles": role,
            "listeners": f"{listener}://{HOST}:{port}",
            **(
                {"advertised.listeners": f"{listener}://{HOST}:{port}"}
                if self.flavour.name == "kafka"
                else {}
            ),
            "log.dirs": str(folder / "data"),
        }
        self.nodes[node] = Server(self.flavour, folder, self.common | own, port)

    @property
    def brokers(self):
        return [node for node in self.nodes if node not in self.controller_ports]

    @property
    def running(self):
        return [node for node in self.brokers if self.nodes[node].process is not None]

    @property
    def bootstrap(self):
        return self.bootstrap_of(self.brokers)

    def await_end(self, node):
        """The log of a node that must stop by itself."""
        wait_until(self.nodes[node].process.poll, 30, self.log_tails)
        self.kill(node)
        return self.nodes[node].log_tail()
