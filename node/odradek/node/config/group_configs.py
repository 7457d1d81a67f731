"""Defines the configs of a group (the GROUP resource), validates them, and resolves their values.

A group config falls back on the broker setting `group.` + its name, and other broker settings may bound it. A value is
validated when it is set, and clamped when it is used, because the bounds may have changed since.

Source: Kafka 4.4.0 GroupConfig, observed.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from functools import cache
from types import EllipsisType
from typing import Final, NamedTuple

from odradek.node.config.assignors import assignor_names
from odradek.node.config.definitions import broker_definition
from odradek.node.config.node_config import ConfigSource, NodeConfig, SetValue
from odradek.proto.kafka.config_types import (
    ConfigDefinition,
    ConfigError,
    ConfigType,
    ConfigValue,
    InvalidValueError,
    split_list,
)
from odradek.proto.queue_configs import BINDINGS, DEAD_LETTER_TOPIC, DELETING, LOCK, is_queue
from odradek.proto.queue_options import QUEUE_OPTIONS
from odradek.proto.routes import parse_bindings

ASSIGNOR_NAME: Final = "streams.assignor.name"
_QUEUE_LOCK_MS_MAX: Final = 12 * 3_600_000
"""Replaces the broker's upper bound for a queue, because some Kafka clients cannot renew a lock."""
_TAGS: Final = "streams.rack.aware.assignment.tags"
_GROUP_TYPES: Final = ("consumer", "share", "streams")

#: (name, type, default, allowed, documentation). A default of `...` is that of the broker setting `group.` + name.
_ROWS: Final[tuple[tuple[str, str, str | EllipsisType | None, str, str], ...]] = (
    *(
        row
        for kind in _GROUP_TYPES
        for row in (
            (f"{kind}.assignment.interval.ms", "INT", ..., ">=0",
             f"Minimum time between two rebalances of a {kind} group."),
            (f"{kind}.assignor.offload.enable", "BOOLEAN", ..., "",
             "Has no effect: assignments are computed in slices, between other requests."),
            (f"{kind}.heartbeat.interval.ms", "INT", ..., ">=1",
             f"How often a member of a {kind} group sends a heartbeat to show that it is still running."),
            (f"{kind}.session.timeout.ms", "INT", ..., ">=1",
             f"Time without a heartbeat after which a member is removed from a {kind} group."),
        )
    ),
    *(option.config for option in QUEUE_OPTIONS if option.config),
    (DELETING, "BOOLEAN", "false", "",
     "Do not set this yourself. Odradek uses it to mark a queue that is being deleted, so that a new queue with the"
     " same name does not inherit the old queue's settings."),
    ("streams.acceptable.recovery.lag", "LONG", ..., ">=0",
     "Number of records by which a backup copy of a task's state may be behind and still count as up to date. The"
     " node only passes this number on to the application, and ignores it when assigning tasks."),
    (ASSIGNOR_NAME, "STRING", None, "",
     "Strategy for dividing tasks among the members. The only strategy is `sticky`, which spreads the tasks evenly"
     " and avoids moving them."),
    ("streams.initial.rebalance.delay.ms", "INT", ..., ">=0",
     "How long an empty streams group waits for more members to join before it assigns tasks."),
    ("streams.num.standby.replicas", "INT", ..., ">=0",
     "Number of other members that keep a copy of each task's state, so that they can take over quickly."),
    ("streams.num.warmup.replicas", "INT", ..., ">=0",
     "Has no effect: no warm-up tasks are assigned."),
    (_TAGS, "LIST", ..., "",
     "Names of the location labels (tags), such as `zone`, that each member is expected to send to the node. The"
     " node warns a member that omits one of these labels, but ignores the labels when assigning tasks."),
    ("streams.task.offset.interval.ms", "INT", ..., ">=1",
     "How often a member of a streams group reports the progress of its tasks."),
)  # fmt: skip
_DURATION: Final = re.compile(r"by_duration:P(?!$)(\d+D)?(T(?=\d)(\d+H)?(\d+M)?(\d+(\.\d+)?S)?)?", re.ASCII)


class GroupConfig(NamedTuple):
    """The definition of one group config, with the broker settings that give its default and bounds ("" for none)."""

    definition: ConfigDefinition
    default_setting: str
    lower_bound_setting: str
    upper_bound_setting: str
    is_internal: bool


@cache
def group_configs() -> Mapping[str, GroupConfig]:
    """Returns the definitions of all group configs by name, in alphabetical order."""
    configs = {}
    for name, kind, default, allowed, text in _ROWS:
        setting = "group.streams.assignors" if name == ASSIGNOR_NAME else f"group.{name}"
        broker = broker_definition(setting)
        if isinstance(default, EllipsisType):
            assert broker is not None, name
            default = broker.value.default
        group_type, _, rest = name.partition(".")
        bounds = (f"group.{group_type}.{side}.{rest.removeprefix('num.')}" for side in ("min", "max"))
        lower, upper = (bound if broker_definition(bound) else "" for bound in bounds)
        definition = ConfigDefinition(name, ConfigType[kind], default, allowed, (), text)
        is_internal = name == DELETING or (broker is not None and broker.is_internal)
        configs[name] = GroupConfig(definition, setting if broker else "", lower, upper, is_internal)
    return dict(sorted(configs.items()))


class CoordinatorSettings:
    """The broker settings as the coordinators use them.

    `registered` has the static settings of a broker-only node. They override those of `config`, except dynamic ones.
    `of_brokers` has dynamic settings of single brokers, for a node that is no broker itself. They override all."""

    def __init__(
        self, config: NodeConfig, registered: Mapping[str, str], of_brokers: Mapping[str, str] | None = None
    ) -> None:
        self._of_brokers = of_brokers or {}
        self._config = config
        self._registered = registered

    def set_values(self, name: str) -> list[SetValue]:
        """Returns the values that are set for a broker setting, in order of precedence."""
        values, static = self._config.set_values(name), ConfigSource.STATIC_BROKER_CONFIG
        if name in self._registered:
            values = [one for one in values if one.source is not static]
            values.append(SetValue(name, self._registered[name], static))
        if name in self._of_brokers:
            values.insert(0, SetValue(name, self._of_brokers[name], ConfigSource.DYNAMIC_BROKER_CONFIG))
        return values

    def value(self, name: str) -> ConfigValue:
        """Returns the value of a broker setting."""
        known = broker_definition(name)
        assert known is not None, name
        for one in self.set_values(name):
            with suppress(InvalidValueError):  # a broker of another release may have registered it
                return known.value.parse(one.text)
        return self._config.value(name)

    def of_group(self, own: Mapping[str, str], name: str) -> ConfigValue:
        """Returns the value of the config `name` for a group that has the configs `own`, within the broker's bounds."""
        group = group_configs()[name]
        value = group.definition.default_value
        if group.default_setting and name != ASSIGNOR_NAME:
            value = self.value(group.default_setting)
        if name in own:
            with suppress(InvalidValueError):
                value = group.definition.parse(own[name])
        if type(value) is int:
            lower, upper = self._bound(group.lower_bound_setting), self._bound(group.upper_bound_setting)
            upper = _QUEUE_LOCK_MS_MAX if name == LOCK and is_queue(own) else upper
            value = value if lower is None else max(value, lower)
            value = value if upper is None else min(value, upper)
        return value

    def assignors(self, group_type: str) -> tuple[str, ...]:
        """Returns the short names of the assignors that a group of this type may use. The first is the default."""
        given = self.value(f"group.{group_type}.assignors")
        return assignor_names(group_type, given if isinstance(given, tuple) else ())

    def check_group(self, configs: Mapping[str, str]) -> None:
        """Validates the configs of a group. Raises `ConfigError`."""
        for name, text in configs.items():
            group = group_configs().get(name)
            if group is None:
                raise ConfigError(f"{name} is not a group setting")
            value = group.definition.parse(text)
            if type(value) is int:
                self._check_bounds(name, group, value, is_of_queue=is_queue(configs))
            elif expected := self._expected_text(name, text.strip()):
                raise InvalidValueError(name, text, f"expected {expected}")
        for kind in _GROUP_TYPES:
            names = f"{kind}.heartbeat.interval.ms", f"{kind}.session.timeout.ms"
            interval, timeout = (int(str(self.of_group(configs, name))) for name in names)
            if interval >= timeout and any(name in configs for name in names):
                raise ConfigError(f"{names[0]}={interval} must be less than {names[1]}={timeout}")

    def check_default(self, setting: str, text: str) -> None:
        """Checks the bounds of a dynamic broker setting that is the default of a group config. Raises `ConfigError`."""
        group = group_configs().get(setting.removeprefix("group."))
        if group and group.default_setting == setting and type(value := group.definition.parse(text)) is int:
            self._check_bounds(setting, group, value)

    def _bound(self, setting: str) -> int | None:
        value = self.value(setting) if setting else None
        return value if isinstance(value, int) else None

    def _check_bounds(self, name: str, group: GroupConfig, value: int, *, is_of_queue: bool = False) -> None:
        lower, upper = self._bound(group.lower_bound_setting), self._bound(group.upper_bound_setting)
        if lower is not None and value < lower:
            raise ConfigError(f"{name}={value} is below {group.lower_bound_setting}, which is {lower}")
        if name == LOCK and is_of_queue:
            if value > _QUEUE_LOCK_MS_MAX:
                raise ConfigError(f"{name}={value} is above 12 hours, the longest lock of a queue")
        elif upper is not None and value > upper:
            raise ConfigError(f"{name}={value} is above {group.upper_bound_setting}, which is {upper}")

    def _expected_text(self, name: str, text: str) -> str | None:
        """Returns what is expected of a config that is not a number, if `text` is not that."""
        if (
            name == "share.auto.offset.reset"
            and text not in ("earliest", "latest")
            and not _DURATION.fullmatch(text)
        ):
            return "earliest, latest or by_duration:PnDTnHnMnS"
        if name == ASSIGNOR_NAME and text not in self.assignors("streams"):
            return f"one of group.streams.assignors: {', '.join(self.assignors('streams'))}"
        if name == _TAGS and len(set(split_list(text))) < len(split_list(text)):
            return "each tag only once"
        if name == DEAD_LETTER_TOPIC and text.startswith("__"):
            return "a name that does not begin with __"
        if name == BINDINGS:
            try:
                parse_bindings(split_list(text))
            except ValueError as error:
                return str(error).removeprefix("expected ")
        return None
