"""Looks up the definition of a broker setting by its name, also behind a listener prefix, and finds its synonyms.

The tables in `config/tables` are imported when a definition is first asked for.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cache
from typing import Final, NamedTuple

from odradek.node.config.row import Row, Support, UpdateMode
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


class BrokerDefinition(NamedTuple):
    """One broker setting: its value definition and how Odradek treats it."""

    value: ConfigDefinition
    update_mode: UpdateMode
    support: Support
    is_internal: bool

    @property
    def name(self) -> str:
        """The setting's name."""
        return self.value.name


def broker_definition(name: str) -> BrokerDefinition | None:
    """The definition of a broker setting, None for a name that nobody knows."""
    return _definition(name, name) if name in _rows() else None


def definition_of(name: str) -> BrokerDefinition | None:
    """The same, also for a listener's own setting, such as `listener.name.NAME.max.connections`."""
    plain = plain_name(name)
    return _definition(name, plain) if plain in _rows() else None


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
    return row is not None and row.type == "PASSWORD"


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
    from odradek.node.config.tables import authorization, cluster, groups, log, network, sasl, tls

    tables = (authorization, cluster, groups, log, network, sasl, tls)
    return {row.name: row for table in tables for row in table.ROWS}


@cache
def _definition(name: str, plain: str) -> BrokerDefinition:
    row = _rows()[plain]
    synonyms = synonyms_of(name)[1:]
    value = ConfigDefinition(name, ConfigType[row.type], row.default, row.allowed, synonyms, row.doc)
    return BrokerDefinition(value, row.update_mode, row.support, row.is_internal)
