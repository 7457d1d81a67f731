"""Odradek as the cluster under test: the settings of its nodes, and the command that runs one."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from odradek.jepsen.db.process_ids import port_of
from odradek.jepsen.db.roles import Roles

CLIENT, INTERNAL, CONTROLLER, GRPC, HTTP = "CLIENT", "INTERNAL", "CONTROLLER", "GRPC", "HTTP"
KAFKA_PORTS: Mapping[str, int] = {CLIENT: 9092, INTERNAL: 9093, CONTROLLER: 9094}
AMQP_LISTENER, AMQP_PORT = "AMQP", 9095
AWS_LISTENER = "AWS"
AWS_PORT = 9324
GROUP_SETTINGS: Mapping[str, str] = {
    **{
        f"group.{protocol}.{bound}{name}": value
        for protocol in ("consumer", "streams")
        for bound in ("", "min.")
        for name, value in (("heartbeat.interval.ms", "500"), ("session.timeout.ms", "6000"))
    },
    "group.initial.rebalance.delay.ms": "100",
    "group.streams.initial.rebalance.delay.ms": "100",
    "group.streams.num.standby.replicas": "1",
}
"""Group settings that make sessions as short as those that the classic members ask for."""


def has_listener(roles: Roles, node: int, listener: str) -> bool:
    return node in (roles.controllers if listener == CONTROLLER else roles.brokers)


def ports_on(roles: Roles, node: int, listener: str, port: int) -> dict[int, int]:
    """Return the ports of a node's listener by the id of their process. A port that all share counts as the first's."""
    if listener in (CONTROLLER, AMQP_LISTENER, AWS_LISTENER):
        return {node: port}
    return {process: port_of(process, port) for process in roles.ids_on(node)}


def common_properties(node: int, addresses: Mapping[int, str], roles: Roles, data: Path) -> dict[str, str]:
    """Return the settings that Odradek and Apache Kafka share, with listeners for the node's roles."""
    own = addresses[node]
    replication = min(3, len(roles.brokers))
    spoken = {
        name: f"{name}://{own}:{port}"
        for name, port in KAFKA_PORTS.items()
        if has_listener(roles, node, name)
    }
    voters = ",".join(f"{other}@{addresses[other]}:{KAFKA_PORTS[CONTROLLER]}" for other in roles.controllers)
    own_roles = {"broker": roles.brokers, "controller": roles.controllers}
    of_broker = {
        "advertised.listeners": ",".join(spoken[name] for name in spoken if name != CONTROLLER),
        "inter.broker.listener.name": INTERNAL,
    }
    return {
        "node.id": str(node),
        "process.roles": ",".join(role for role, nodes in own_roles.items() if node in nodes),
        "controller.quorum.voters": voters,
        "controller.listener.names": CONTROLLER,
        "listeners": ",".join(spoken.values()),
        **(of_broker if node in roles.brokers else {}),
        "listener.security.protocol.map": ",".join(f"{name}:PLAINTEXT" for name in KAFKA_PORTS),
        "log.dirs": str(data),
        "default.replication.factor": str(replication),
        "min.insync.replicas": str(min(2, replication)),
        "auto.create.topics.enable": "false",
        **GROUP_SETTINGS,
        "log.cleaner.backoff.ms": "1000",
    }


class Odradek:
    """The `Flavour` for Odradek. `command` (a string or a list) replaces the program, and is given `start ...`.

    Brokers get an AMQP listener only with `amqp`, and one for SQS only with `aws`, so that `command` can be a release
    that has none.
    """

    name = "odradek"
    ports: Mapping[str, int] = {**KAFKA_PORTS, GRPC: 50051}

    def __init__(
        self, command: str | Sequence[str] | None = None, *, amqp: bool = False, aws: bool = False
    ) -> None:
        if amqp:
            self.ports = {**self.ports, AMQP_LISTENER: AMQP_PORT}
        if aws:
            self.ports = {**self.ports, AWS_LISTENER: AWS_PORT}
        if command is None:
            command = [str(Path(sys.executable).parent / "odradek")]
        self._command = shlex.split(command) if isinstance(command, str) else list(command)

    def properties(self, node: int, addresses: Mapping[int, str], roles: Roles, data: Path) -> dict[str, str]:
        spoken = f"{addresses[node]}:{self.ports[GRPC]}"
        own = {"odradek.grpc.listener": spoken, "odradek.grpc.advertised.listener": spoken}
        if AMQP_LISTENER in self.ports:
            own["odradek.amqp.listener"] = f"{addresses[node]}:{AMQP_PORT}"
        if AWS_LISTENER in self.ports:
            own["odradek.aws.listener"] = f"{addresses[node]}:{AWS_PORT}"
        if roles.processes > 1:
            own["odradek.processes"] = str(roles.processes)
        return common_properties(node, addresses, roles, data) | (own if node in roles.brokers else {})

    def command(self, config: Path, data: Path) -> Sequence[str]:
        """Return the server's command line. The node initialises an empty data folder itself."""
        return [*self._command, "start", "--config", str(config)]
