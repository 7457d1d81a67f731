"""Derives the settings of each process of `odradek start --processes` from those of the node.

The first process is the node as it is configured, so its data also opens without the option. Each other one is a node
with only the broker role: its id and its ports are higher by a fixed step, and its data is in a folder inside each of
the node's directories. The ports of AMQP and SQS are the same for all (`server/shared_port`).

A node without `process.roles` has neither a controller listener nor a login for other nodes. Its processes get private
listeners on 127.0.0.1, with a user and a password that exist only in their memory. The supervisor keeps those sockets
open, so that no other program can take the port of a dead process and be sent the password. For the same reason the
processes dial only these addresses: the metadata has those of the last start until a process has registered again.
"""

from __future__ import annotations

import os
import secrets
import socket
from collections.abc import Collection, Iterable
from typing import Final, cast

from odradek.common.addresses import format_address
from odradek.node.config.listeners import (
    PRIVATE_BROKER_LISTENER,
    PRIVATE_CONTROLLER_LISTENER,
    PRIVATE_LISTENERS,
    ListenerConfig,
)
from odradek.node.config.node_config import NodeConfig, ProcessOfHost
from odradek.node.config.providers import ProvidedSecret
from odradek.proto.kafka.config_types import ConfigError, InvalidValueError

ID_STEP: Final = 1000
PROCESSES_MAX: Final = 256
_AUTO_BYTES_MIN: Final = 256 * 1024 * 1024
"""`auto` runs at most one process for this much memory."""
_PORT_STEP: Final = "odradek.processes.port.step"
_LOOPBACK: Final = "127.0.0.1"


def process_count(config: NodeConfig, cpus: int, memory_bytes: int) -> int:
    """Returns the number of processes that `odradek.processes` asks for, on such a machine. Raises `ConfigError`."""
    text = str(config.value("odradek.processes"))
    if text == "auto" and not config.is_broker:
        return 1
    if text == "auto":
        # Never fewer than before, so that a node also starts after it has moved to a smaller machine.
        stored = [
            number + 1
            for number in range(1, PROCESSES_MAX)
            if any(os.path.isdir(_folder(one, config.node_id + number * ID_STEP)) for one in config.log_dirs)
        ]
        return max(1, min(cpus, memory_bytes // _AUTO_BYTES_MIN, PROCESSES_MAX), *stored)
    if not (text.isascii() and text.isdecimal() and len(text) < 9 and 1 <= int(text) <= PROCESSES_MAX):
        raise InvalidValueError("odradek.processes", text, f"expected auto, or 1 to {PROCESSES_MAX}")
    if int(text) > 1 and not config.is_broker:
        raise ConfigError(f"odradek.processes={text} needs the role broker: a controller is one process")
    return int(text)


def process_configs(config: NodeConfig, count: int) -> list[NodeConfig]:
    """Returns the configuration of each process, and binds their private listeners, if any. Raises `ConfigError`."""
    taken = _check_ports(config, count)
    ids = tuple(config.node_id + number * ID_STEP for number in range(count))
    # gRPC clients are sent to the leader of a partition, so no process may go without its listener.
    shared = config.static_settings() | {"odradek.grpc.required": "true"}
    if config.http_listener and not config.http_required and config.http_listener[1] in taken:
        shared["odradek.http.listener"] = format_address(config.http_listener[0], 0)
    controller = {}
    if config.is_standalone:
        controller[PRIVATE_CONTROLLER_LISTENER] = socket.create_server((_LOOPBACK, 0))
        shared |= _as_cluster(config, controller[PRIVATE_CONTROLLER_LISTENER])
    is_private = shared.get("inter.broker.listener.name") == PRIVATE_BROKER_LISTENER
    brokers = {node_id: socket.create_server((_LOOPBACK, 0)) for node_id in ids if is_private}
    addresses = {node_id: bound.getsockname() for node_id, bound in brokers.items()}
    configs = []
    for number, node_id in enumerate(ids):
        settings = shared | (_of_broker(config, node_id, number) if number else {})
        sockets = {} if number else controller
        if is_private:
            sockets = sockets | {PRIVATE_BROKER_LISTENER: brokers[node_id]}
        for name, bound in sockets.items():
            for setting in settings.keys() & {"listeners", "advertised.listeners"}:
                settings[setting] += f",{name}://{format_address(*bound.getsockname())}"
        configs.append(config.for_process(settings, ProcessOfHost(ids, sockets, addresses)))
    return configs


def port_offset(config: NodeConfig, number: int) -> int:
    """Returns how much higher the ports of a process are than those of the first, whose `number` is 0."""
    return number * cast(int, config.value(_PORT_STEP))


def _folder(directory: str, node_id: int) -> str:
    return f"{directory}/node{node_id}"


def _as_cluster(config: NodeConfig, controller: socket.socket) -> dict[str, str]:
    """Returns the settings that make a node without `process.roles` the only voter of a cluster."""
    user, password = f"odradek-process-{secrets.token_hex(8)}", secrets.token_hex(32)
    protocols = {**config.security_map, **dict.fromkeys(PRIVATE_LISTENERS, "SASL_PLAINTEXT")}
    settings = {
        "controller.quorum.voters": f"{config.node_id}@{format_address(*controller.getsockname())}",
        "controller.listener.names": ",".join(
            [PRIVATE_CONTROLLER_LISTENER, *config.controller_listener_names]
        ),
        "listener.security.protocol.map": ",".join(map(":".join, protocols.items())),
        "sasl.mechanism.controller.protocol": "PLAIN",
        "super.users": ";".join(filter(None, [f"User:{user}", str(config.value("super.users") or "")])),
    }
    if not config.security_of(config.inter_broker_listener_name).is_inter_broker:  # the settings name none
        settings["inter.broker.listener.name"] = PRIVATE_BROKER_LISTENER
        settings["sasl.mechanism.inter.broker.protocol"] = "PLAIN"
    for name in map(str.lower, PRIVATE_LISTENERS):
        settings[f"listener.name.{name}.sasl.enabled.mechanisms"] = "PLAIN"
        settings[f"listener.name.{name}.plain.sasl.jaas.config"] = ProvidedSecret(
            "org.apache.kafka.common.security.plain.PlainLoginModule required"
            f' username="{user}" password="{password}" user_{user}="{password}";'
        )
    return settings


def _of_broker(config: NodeConfig, node_id: int, number: int) -> dict[str, str]:
    """Returns the settings in which a further process differs from the first."""
    offset = port_offset(config, number)

    def address(host: str, port: int) -> str:
        return format_address(host, port and port + offset)

    def listed(listeners: Iterable[ListenerConfig]) -> str:
        kept = (one for one in listeners if one.name not in config.controller_listener_names)
        return ",".join(f"{one.name}://{address(one.host, one.port)}" for one in kept)

    settings = {
        "process.roles": "broker",
        "node.id": str(node_id),
        "broker.id": str(node_id),
        "listeners": listed(config.listeners),
        "advertised.listeners": listed(config.advertised_listeners.values()),
        "log.dirs": ",".join(_folder(one, node_id) for one in config.log_dirs),
        "metadata.log.dir": _folder(config.metadata_log_dir, node_id),
        "odradek.grpc.listener": config.grpc_listener and address(*config.grpc_listener),
        "odradek.grpc.advertised.listener": config.grpc_advertised and address(*config.grpc_advertised),
        "odradek.grpc.internal.listener": config.grpc_internal and address(*config.grpc_internal),
    }
    http = _http_of_all(config)
    changed = {name: text for name, text in settings.items() if text}
    changed["odradek.http.listener"] = address(*http) if http else ""
    if not config.spreads_connections:
        changed["odradek.amqp.listener"] = ""
        changed["odradek.aws.listener"] = ""
    return changed


def _http_of_all(config: NodeConfig) -> tuple[str, int] | None:
    """Returns the HTTP listener if every process has one. The default one is for the console, and one is enough."""
    return config.http_listener if config.http_required else None


def _check_ports(config: NodeConfig, count: int) -> Collection[int]:
    """Returns the ports that the processes need. Raises `ConfigError` if two would share one, or one is too high."""
    step = port_offset(config, 1)
    own = [one.port for one in config.client_listeners]
    own += [one[1] for one in (config.grpc_listener, config.grpc_internal, _http_of_all(config)) if one]
    taken = {one.port: one.port for one in config.controller_listeners}
    for first in filter(None, own):
        for port in range(first, first + count * step, step):
            if port > 65535 or taken.setdefault(port, first) != first:
                why = "is too high" if port > 65535 else f"the listener at port {taken[port]} needs too"
                raise ConfigError(
                    f"with {count} processes and {_PORT_STEP}={step}, the listener at port {first} needs port"
                    f" {port}, which {why}: choose another step, or other ports"
                )
    return taken
