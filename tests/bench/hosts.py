"""Clusters whose three nodes each have a network namespace, on a bridge that can drop their packets."""

import contextlib
import json
import os
import socket
from collections.abc import Iterator, Mapping
from pathlib import Path

from tests.bench.stage import PATIENCE_S
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.rabbitmq import RabbitMq, node_name
from tests.support.processes.servers import Flavour, Server
from tests.support.waiting import wait_until

from odradek.jepsen.db import leftovers, network

KAFKA_PORT, AMQP_PORT = 9092, 5672
_CONTROLLER_PORT = 9093


@contextlib.contextmanager
def own_network(folder: Path) -> Iterator[network.Network]:
    """Makes the namespaces, and moves this thread into that of the clients. At the end, kills what runs in them."""
    plan = network.plan(f"bench{os.getpid()}", nodes=3)
    with leftovers.claimed(plan.tag, folder):
        network.set_up(plan)
        with network.sockets_in(plan.clients.namespace):
            yield plan


class _InNamespace:
    """A flavour whose process runs in a network namespace."""

    def __init__(self, flavour: Flavour, namespace: str) -> None:
        self.name = flavour.name
        self.prepare = flavour.prepare
        self._flavour = flavour
        self._namespace = namespace

    def command(self, folder: Path, port: int, properties: Mapping[str, str]) -> list[str]:
        return network.entering(self._namespace, self._flavour.command(folder, port, properties))


class Hosts(Cluster):
    """Three nodes of Odradek or Kafka, each at an address of its own."""

    port = KAFKA_PORT

    def __init__(self, flavour: Flavour, folder: Path, plan: network.Network) -> None:
        self.flavour = flavour
        self.folder = folder
        self.nodes: dict[int, Server] = {}
        self._plan = plan
        for node, host in plan.nodes.items():
            inside = _InNamespace(flavour, host.namespace)
            properties = self._properties(node)
            self.nodes[node] = Server(inside, folder / f"node{node}", properties, self.port, host.address)

    def _properties(self, node: int) -> dict[str, str]:
        voters = {other: f"{host.address}:{_CONTROLLER_PORT}" for other, host in self._plan.nodes.items()}
        address = self._plan.nodes[node].address
        properties = {
            "node.id": str(node),
            "process.roles": "broker,controller",
            "controller.quorum.voters": ",".join(f"{other}@{voter}" for other, voter in voters.items()),
            "controller.listener.names": "CONTROLLER",
            "listeners": f"PLAINTEXT://{address}:{KAFKA_PORT},CONTROLLER://{voters[node]}",
            "advertised.listeners": f"PLAINTEXT://{address}:{KAFKA_PORT}",
            "log.dirs": str(self.folder / f"node{node}" / "data"),
        }
        if isinstance(self.flavour, OdradekFromFile):
            properties["odradek.amqp.listener"] = f"{address}:{AMQP_PORT}"
        return properties

    def cut(self, one: int, other: int) -> None:
        """Drops the packets between two nodes."""
        self._drop_between(self.nodes[one].host, self.nodes[other].host)

    def vanish(self, node: int) -> None:
        """Kills a node behind a dead link, so that the resets from its kernel reach no peer and no client."""
        self._drop_between(self.nodes[node].host, "0.0.0.0/0")
        self.kill(node)

    def _drop_between(self, one: str, other: str) -> None:
        # A rule on the sending host would report the loss to its TCP. ARP passes, so no host is reported unreachable.
        rules = f"""
            table bridge fault {{
                chain passing {{
                    type filter hook forward priority 0
                    ip saddr {one} ip daddr {other} drop
                    ip saddr {other} ip daddr {one} drop
                }}
            }}
        """
        network.run_in(self._plan.bridge, ["nft", "-f", "-"], stdin=rules)

    def mend(self) -> None:
        """Lets all packets pass, starts a node that has vanished, and waits until all nodes serve."""
        network.run_in(self._plan.bridge, ["nft", "delete", "table", "bridge", "fault"])
        self.heal()


class RabbitHosts(Hosts):
    """Three nodes of RabbitMQ. The leader of its metadata store stands for the active controller."""

    port = AMQP_PORT
    flavour: RabbitMq

    def await_serving(self, timeout_s: float = PATIENCE_S) -> None:
        def are_open() -> bool:
            self._refuse_ended()
            return all(_is_open(server) for server in self.nodes.values())

        wait_until(are_open, timeout_s, lambda: f"the ports of RabbitMQ\n{self.log_tails()}")

    def controller(self) -> int:
        return self._raft_leader("rabbitmq-diagnostics", "metadata_store_status")

    def leader_of(self, queue: str) -> int:
        return self._raft_leader("rabbitmq-queues", "quorum_status", queue)

    def _raft_leader(self, tool: str, *arguments: str) -> int:
        """The leader in the tool's table of a Raft group, once both other nodes follow it."""
        first = self.nodes[1]
        command = [*self.flavour.tool(tool, first.folder, first.properties), *arguments, "--formatter=json"]
        ids = {node_name(node, server.host): node for node, server in self.nodes.items()}
        outputs = []

        def look() -> int | None:
            done = network.run_in(self._plan.nodes[1].namespace, command, timeout_s=PATIENCE_S, check=False)
            outputs.append(done.stdout + done.stderr)
            if done.returncode:  # the tool fails while a member is disconnected
                return None
            members = json.loads(done.stdout)
            states = sorted((member["Raft State"], member["Node Name"]) for member in members)
            if [state for state, _ in states] != ["follower", "follower", "leader"]:
                return None
            return ids[states[-1][1]]

        return wait_until(look, PATIENCE_S, lambda: f"a leader and two followers in {outputs[-1]}")


def _is_open(server: Server) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((server.host, server.port)) == 0
