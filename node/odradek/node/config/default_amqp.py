"""Decides whether a node serves AMQP although its settings do not ask for that, and at which address.

By default the listener is for this machine only. A node that has any security never gets it. Neither does a node with
settings whose data is from a release before 0.5.0, because an upgrade must open no port.
"""

from __future__ import annotations

from typing import Final

from odradek.common import text_files
from odradek.common.addresses import format_address, is_wildcard
from odradek.node.config.listeners import AMQP_LISTENER, NON_KAFKA_LISTENERS
from odradek.node.config.node_config import NodeConfig

AMQP_PORT: Final = 5672
CREATED_BY: Final = "odradek.created.by"
"""The property of `meta.properties` with the release of a node's first start. Releases before 0.5.0 write none."""


def default_amqp_settings(config: NodeConfig, *, has_settings: bool) -> dict[str, str]:
    """Returns the settings of the AMQP listener that the node has without asking for it, if it has one."""
    if not config.is_standalone or config.is_set("odradek.amqp.listener") or _has_security(config):
        return {}
    if any(listener.name == AMQP_LISTENER for listener in config.listeners):  # it is one for Kafka's clients
        return {}
    if has_settings and _has_earlier_data(config):
        return {}
    # Binding would not notice the node's own listeners, which begin to listen later.
    others = filter(None, (config.grpc_listener, config.grpc_internal, config.http_listener))
    taken = [listener.port for listener in config.listeners] + [port for _, port in others]
    is_usual = config.listeners[0].port != 0 and AMQP_PORT not in taken
    address = format_address(_default_host(config), AMQP_PORT if is_usual else 0)
    return {"odradek.amqp.listener": address, "odradek.amqp.required": "false"}


def _default_host(config: NodeConfig) -> str:
    """Returns `odradek.amqp.default.host`, but all addresses only if a Kafka listener has them too."""
    host = str(config.value("odradek.amqp.default.host"))
    of_kafka = [listener.host for listener in config.client_listeners]
    if is_wildcard(host) and not any(map(is_wildcard, of_kafka)):
        return next(iter(of_kafka), "127.0.0.1")
    return host


def _has_security(config: NodeConfig) -> bool:
    names = [*(listener.name for listener in config.listeners), *NON_KAFKA_LISTENERS]
    is_guarded = any(config.security_of(name).protocol != "PLAINTEXT" for name in names)
    return is_guarded or bool(config.value("authorizer.class.name"))


def _has_earlier_data(config: NodeConfig) -> bool:
    """Whether a data directory is from a release before 0.5.0, or cannot be read and so may be."""
    for directory in {*config.log_dirs, config.metadata_log_dir}:
        try:
            if CREATED_BY not in text_files.read(f"{directory}/meta.properties"):
                return True
        except FileNotFoundError:
            continue
        except (OSError, ValueError):  # the start reports the directory
            return True
    return False
