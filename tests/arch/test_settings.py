"""A setting that the table says is acted on is read by somebody: the start must not promise what nobody
does."""

from __future__ import annotations

import re
from fnmatch import fnmatch
from functools import cache
from unittest.mock import patch

import pytest
from tests.support.places import ROOT

from odradek.node.config.definitions import broker_definition, broker_names
from odradek.node.config.group_configs import CoordinatorSettings, group_configs
from odradek.node.config.node_config import NodeConfig
from odradek.node.config.row import Support
from odradek.node.coordinator.config import CoordinatorConfig
from odradek.node.metadata.image import EMPTY_IMAGE
from odradek.storage.log_config import topic_definitions

#: Settings that `NodeConfig` itself turns into roles, listeners, directories and identity.
_READ_BY_NODE_CONFIG = {
    "config.providers",
    "process.roles",
    "node.id",
    "broker.id",
    "broker.rack",
    "odradek.remote.storage.url",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
    "controller.listener.names",
    "listeners",
    "advertised.listeners",
    "listener.security.protocol.map",
    "inter.broker.listener.name",
    "security.inter.broker.protocol",
    "odradek.amqp.default.host",
    "odradek.aws.account",
    "odradek.aws.default.host",
    "odradek.aws.region",
    "odradek.http.api.default",
    "odradek.http.hosts",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "odradek.cluster.id",
    "odradek.grpc.listener",
    "odradek.grpc.advertised.listener",
    "odradek.http.listener",
    "odradek.processes.port.step",
}
#: Settings that are a property of NodeConfig.
_PROPERTIES = {
    "max.connections.per.ip.overrides": "max_connections_per_ip_overrides",
    "replica.selector.class": "replica_selector_class",
}


def _acted_on() -> list[str]:
    names = []
    for name in broker_names():
        definition = broker_definition(name)
        assert definition is not None
        if definition.support is Support.SUPPORTED:
            names.append(name)
    return names


def _attributes() -> dict[str, str]:
    """The attribute of NodeConfig behind each setting."""
    found = {
        descriptor._name: attribute
        for attribute, descriptor in vars(NodeConfig).items()
        if type(descriptor).__name__ == "_Setting"
    }
    return found | _PROPERTIES


def _sources() -> str:
    """Everything that could read a setting, outside the configuration itself."""
    own = ROOT / "node/odradek/node/config"
    paths = [path for path in (ROOT / "node/odradek").rglob("*.py") if not path.is_relative_to(own)]
    return "\n".join(path.read_text(encoding="utf-8") for path in paths)


_SOURCES = _sources()
#: Names that the code puts together, such as f"ssl.{store}.type".
_BUILT = [re.sub(r"\{\w+\}", "*", text) for text in re.findall(r'f"((?:ssl|sasl)\.[\w.{}]+)"', _SOURCES)]
_OF_TOPICS = {synonym for definition in topic_definitions().values() for synonym in definition.synonyms}


@cache
def _settings_of_groups() -> set[str]:
    """The settings that are read to resolve those of the groups of all types."""
    config = CoordinatorConfig(NodeConfig(), EMPTY_IMAGE)
    with patch.object(NodeConfig, "value", autospec=True, side_effect=NodeConfig.value) as value:
        for kind in ("consumer", "share", "streams"):
            config.of_group(EMPTY_IMAGE, kind, "group")
        for name in filter(lambda name: name.startswith("share."), group_configs()):
            CoordinatorSettings(NodeConfig(), {}).of_group({}, name)
    return {call.args[1] for call in value.call_args_list}


@pytest.mark.parametrize("name", _acted_on())
def test_it_is_read(name: str) -> None:
    if name in _READ_BY_NODE_CONFIG or name in _OF_TOPICS or f'"{name}"' in _SOURCES:
        return
    if any(fnmatch(name, pattern) for pattern in _BUILT):
        return
    if name.startswith(("group.consumer.", "group.share.", "group.streams.")):
        assert name in _settings_of_groups(), f"{name} is marked as acted on, but no group depends on it"
        return
    attribute = _attributes().get(name)
    assert attribute is not None, f"{name} is marked as acted on, but NodeConfig has no attribute for it"
    is_read = re.search(rf"\.{attribute}\b", _SOURCES) is not None
    assert is_read, f"nobody reads {attribute}: mark {name} NOT_IMPLEMENTED in its table until somebody does"
