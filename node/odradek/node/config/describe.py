"""Builds the entries of DescribeConfigs for topics, brokers and groups: each setting's value, source and synonyms.

Passwords are never returned. Source: the responses of Kafka 4.3.1, and for groups of 4.4.0."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from odradek.node.config.definitions import (
    TASK_NOTE_PREFIX,
    BrokerDefinition,
    broker_definition,
    broker_names,
    definition_of,
    synonyms_of,
)
from odradek.node.config.group_configs import ASSIGNOR_NAME, CoordinatorSettings, group_configs
from odradek.node.config.node_config import ConfigSource, NodeConfig, SetValue
from odradek.node.config.row import UpdateMode
from odradek.proto.kafka.config_types import ConfigDefinition, ConfigType, format_value
from odradek.proto.queue_configs import DEAD_LETTER_DEFAULTS, keeps_dead_letters
from odradek.storage.log_config import in_topic_unit, topic_definitions

STORAGE_PROBLEMS: Final = "odradek.storage.problems"
"""The name by which the command asks a node which log directories take no writes, which logs could not be compacted,
and what computes CRCs. It is described only if asked for alone."""


class ConfigEntry(NamedTuple):
    """One setting as DescribeConfigs returns it.

    `value` is None for a password, and where there is no value. `synonyms` are in order of precedence."""

    name: str
    value: str | None
    source: ConfigSource
    is_read_only: bool
    is_sensitive: bool
    synonyms: tuple[tuple[str, str | None, ConfigSource], ...]
    type: ConfigType | None
    documentation: str


def topic_entries(overrides: Mapping[str, str], config: NodeConfig, topic: str = "") -> list[ConfigEntry]:
    """Returns the DescribeConfigs entries of all configs of a topic with these overrides, in alphabetical order."""
    entries = {
        name: _topic_entry(definition, overrides, config)
        for name, definition in topic_definitions().items()
        if not name.startswith("internal.")
    }
    if keeps_dead_letters(topic, overrides):
        for name, value in DEAD_LETTER_DEFAULTS.items():
            if name not in overrides and entries[name].value != value:
                source = ConfigSource.DEFAULT_CONFIG
                entries[name] = entries[name]._replace(value=value, source=source, synonyms=())
    return list(entries.values())


def broker_entries(config: NodeConfig) -> list[ConfigEntry]:
    """Returns the DescribeConfigs entries of all broker settings of a node, in alphabetical order."""
    public = {name for name in broker_names() if not _known(name).is_internal}
    entries = {
        name: _broker_entry(name, config, _with_defaults(name, config))
        for name in sorted(public | config.set_names())
    }
    # As in Kafka, the two names of the node's id have the same value and source, whichever was set.
    source = min(entries[name].source for name in synonyms_of("node.id"))
    for name in synonyms_of("node.id"):
        entries[name] = entries[name]._replace(value=str(config.node_id), source=source)
    return list(entries.values())


def cluster_entries(config: NodeConfig) -> list[ConfigEntry]:
    """Returns the dynamic cluster-wide defaults, which DescribeConfigs lists for the broker with an empty name."""
    wanted = ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG
    entries = (
        _broker_entry(name, config, [value for value in config.set_values(name) if value.source is wanted])
        for name in sorted(config.set_names())
    )
    return [entry for entry in entries if entry.source is wanted]


def group_entries(own: Mapping[str, str], settings: CoordinatorSettings) -> list[ConfigEntry]:
    """Returns the DescribeConfigs entries of a group with the configs `own`, in alphabetical order."""
    entries = []
    for name, (definition, setting, _, _, is_internal) in group_configs().items():
        values = settings.set_values(setting) if setting else []
        if name in own:
            text = format_value(definition.parse(own[name])) or ""
            values.insert(0, SetValue(name, text, ConfigSource.DYNAMIC_GROUP_CONFIG))
        if is_internal and not values:
            continue
        default = (_known(setting).value if setting else definition).default
        values.append(SetValue(setting or name, default or "", ConfigSource.DEFAULT_CONFIG))
        value = format_value(definition.parse(values[0].text))
        if name == ASSIGNOR_NAME and name not in own:
            value = settings.assignors("streams")[0]
        entries.append(_entry(definition, value, values[0].source, tuple(values), is_read_only=False))
    return entries


def _known(name: str) -> BrokerDefinition:
    definition = broker_definition(name)
    assert definition is not None, name
    return definition


def _topic_entry(
    definition: ConfigDefinition, overrides: Mapping[str, str], config: NodeConfig
) -> ConfigEntry:
    name = definition.name
    synonyms = [] if not definition.synonyms else _with_defaults(definition.synonyms[0], config)
    if name in overrides:
        text = format_value(definition.parse(overrides[name])) or ""
        synonyms.insert(0, SetValue(name, text, ConfigSource.DYNAMIC_TOPIC_CONFIG))
    if not synonyms:
        return _entry(definition, definition.default, ConfigSource.DEFAULT_CONFIG, (), is_read_only=False)
    first = synonyms[0]
    value: str | None = first.text
    if first.name != name:
        parsed = _known(first.name).value.parse(first.text)
        value = format_value(in_topic_unit(first.name, parsed))
    return _entry(definition, value, first.source, tuple(synonyms), is_read_only=False)


def _broker_entry(name: str, config: NodeConfig, values: list[SetValue]) -> ConfigEntry:
    """Builds the entry of a broker setting from the `values` of it and its synonyms, in order of precedence."""
    known = broker_definition(name)
    definition = definition_of(name)
    own = next((value for value in values if value.name == name), None)
    source = ConfigSource.DEFAULT_CONFIG if own is None else own.source
    if own is not None and name.startswith(TASK_NOTE_PREFIX):
        return ConfigEntry(name, own.text, source, False, False, tuple(values), ConfigType.STRING, "")
    if definition is None:  # the setting of a plugin or a tool, which may be secret
        hidden = tuple((value.name, None, value.source) for value in values)
        return ConfigEntry(name, None, source, True, True, hidden, None, "")
    value = config.value(name) if own is None else definition.value.parse(own.text)
    read_only = known is None or known.update_mode is UpdateMode.READ_ONLY
    return _entry(definition.value, format_value(value), source, tuple(values), is_read_only=read_only)


def _with_defaults(name: str, config: NodeConfig) -> list[SetValue]:
    """The values of a broker setting and its synonyms, the defaults last."""
    values = config.set_values(name)
    for synonym in synonyms_of(name):
        default = None if broker_definition(synonym) is None else config.default_text(synonym)
        if default is not None:
            values.append(SetValue(synonym, default, ConfigSource.DEFAULT_CONFIG))
    return values


def _entry(
    definition: ConfigDefinition,
    value: str | None,
    source: ConfigSource,
    synonyms: tuple[SetValue, ...],
    *,
    is_read_only: bool,
) -> ConfigEntry:
    secret = definition.type is ConfigType.PASSWORD
    return ConfigEntry(
        name=definition.name,
        value=None if secret else value,
        source=source,
        is_read_only=is_read_only,
        is_sensitive=secret,
        synonyms=tuple((one.name, None if secret else one.text, one.source) for one in synonyms),
        type=definition.type,
        documentation=definition.documentation,
    )
