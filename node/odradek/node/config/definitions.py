"""Every broker setting: what is known about a name, and which name an unknown one was probably meant to be.

Decides: the definition behind a name, the groups of names that stand for one another, and whether a name
belongs to a plugin and is therefore not checked. Does not read files or values.

A row of a table is (name, type, default, allowed, flags, documentation); types and allowed values as in
`odradek.proto.kafka.config_types`. The flags are one letter each:
  importance  h high, m medium, l low
  update mode c for the whole cluster at runtime, b per broker at runtime, r at start only
  support     + this node acts on it, ~ nothing here that it could tune, - not acted on yet,
              ! keeps clients out in Kafka, or says who they are, and is not served: only its default lets a node start
  visibility  i internal: listed by DescribeConfigs only when it is set

The tables are imported when a definition is first asked for.
Source: Kafka 4.4.0, KafkaConfig and DynamicBrokerConfig, dumped. `log.flush.interval.messages` is 1 here, and
`socket.listen.backlog.size` 4096.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import Enum
from functools import cache
from typing import Final, NamedTuple

from odradek.proto.kafka.config_types import ConfigDefinition, ConfigType

LISTENER_PREFIX: Final = "listener.name."
#: A variable turns each _ into a dot, as in listener.name.sasl.ssl.scram.sha.256.
_PREFIX_PARTS_MAX: Final = 12

#: Settings of one meaning, the strongest first. The first of them that has a value counts.
_SYNONYM_GROUPS: Final = (
    ("log.retention.ms", "log.retention.minutes", "log.retention.hours"),
    ("log.roll.ms", "log.roll.hours"),
    ("log.roll.jitter.ms", "log.roll.jitter.hours"),
    ("log.flush.interval.ms", "log.flush.scheduler.interval.ms"),
    ("log.dirs", "log.dir"),
    ("node.id", "broker.id"),
)

#: Beginnings of names that belong to plugins and clients: passed on, never checked.
_FOREIGN_PREFIXES: Final = (
    "config.providers.",
    "rlmm.config.",
    "rsm.config.",
    "log4j.",
    "metrics.context.",
    "confluent.",
)

#: Each listener has its own: while the node runs they change only as `listener.name.NAME.` and this.
PER_LISTENER: Final = frozenset(
    (
        "ssl.key.password",
        "ssl.keystore.certificate.chain",
        "ssl.keystore.key",
        "ssl.keystore.location",
        "ssl.keystore.password",
        "ssl.keystore.type",
        "ssl.truststore.certificates",
        "ssl.truststore.location",
        "ssl.truststore.password",
        "ssl.truststore.type",
    )
)

#: Name, type, default, allowed, flags, documentation.
Row = tuple[str, str, str | None, str, str, str]


class UpdateMode(Enum):
    """When a setting may change."""

    READ_ONLY = "r"
    PER_BROKER = "b"
    CLUSTER_WIDE = "c"


class Support(Enum):
    """What Odradek does with a setting that Kafka knows."""

    ACTS = "+"
    NO_MEANING = "~"
    NOT_YET = "-"
    RESTRICTS = "!"


class BrokerDefinition(NamedTuple):
    """One broker setting: its value definition and how Odradek treats it."""

    value: ConfigDefinition
    importance: str
    update_mode: UpdateMode
    support: Support
    is_internal: bool

    @property
    def name(self) -> str:
        """The setting's name."""
        return self.value.name


def broker_definition(name: str) -> BrokerDefinition | None:
    """The definition of a broker setting, None for a name that nobody knows."""
    row = _rows().get(name)
    return None if row is None else _definition(*row)


def definition_of(name: str) -> BrokerDefinition | None:
    """The same, also for a listener's own setting, such as `listener.name.NAME.max.connections`."""
    row = _rows().get(plain_name(name))
    return None if row is None else _definition(name, *row[1:])


def plain_name(name: str) -> str:
    """The known setting at the end of `listener.name.NAME.[MECHANISM.]SETTING`. Any other name stays as it is."""
    if not name.startswith(LISTENER_PREFIX):
        return name
    parts = name.split(".", _PREFIX_PARTS_MAX)
    endings = (".".join(parts[start:]) for start in range(3, len(parts)))
    return next((ending for ending in endings if ending in _rows()), name)


def is_password(name: str) -> bool:
    """True for a known setting whose value is never shown."""
    row = _rows().get(plain_name(name))
    return row is not None and row[1] == "PASSWORD"


@cache
def broker_names() -> tuple[str, ...]:
    """The name of every broker setting, in alphabetical order."""
    return tuple(sorted(_rows()))


def synonyms_of(name: str) -> tuple[str, ...]:
    """The names of one meaning with `name`, the strongest first; `name` alone if it has no synonym.

    A name for one listener (`listener.name.internal.max.connections`) falls back on the name for all of them.
    """
    for group in _SYNONYM_GROUPS:
        if name in group:
            return group
    return tuple(dict.fromkeys((name, plain_name(name))))


def is_foreign(name: str) -> bool:
    """True for a name that belongs to a plugin or a client, which nobody here can check."""
    return name.startswith(_FOREIGN_PREFIXES)


def closest_name(name: str, among: Iterable[str] | None = None, cutoff: float = 0.7) -> str | None:
    """The name that is most like `name`, None if none is like it. Without `among`, of all broker settings."""
    from difflib import get_close_matches

    names = {one.replace("_", "."): one for one in among or broker_names()}
    matches = get_close_matches(name.lower().replace("_", "."), names, n=1, cutoff=cutoff)
    return names[matches[0]] if matches else None


@cache
def _rows() -> Mapping[str, Row]:
    from odradek.node.config.tables import access as table_access
    from odradek.node.config.tables import cluster as table_cluster
    from odradek.node.config.tables import groups as table_groups
    from odradek.node.config.tables import log as table_log
    from odradek.node.config.tables import logins as table_logins
    from odradek.node.config.tables import network as table_network
    from odradek.node.config.tables import tls as table_tls

    tables = (table_access, table_cluster, table_groups, table_log, table_logins, table_network, table_tls)
    return {row[0]: row for table in tables for row in table.ROWS}


@cache
def _definition(
    name: str, kind: str, default: str | None, allowed: str, flags: str, documentation: str
) -> BrokerDefinition:
    value = ConfigDefinition(name, ConfigType[kind], default, allowed, synonyms_of(name)[1:], documentation)
    return BrokerDefinition(value, flags[0], UpdateMode(flags[1]), Support(flags[2]), flags.endswith("i"))
