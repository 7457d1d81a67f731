"""Looks up the definition of a broker setting by its name, with or without a listener prefix, and finds its synonyms.

The tables in `config/tables` are imported when a definition is first asked for."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cache
from typing import Final, NamedTuple

from odradek.node.config.row import Row, Support, UpdateMode
from odradek.proto.kafka.config_types import ConfigDefinition, ConfigType

LISTENER_PREFIX: Final = "listener.name."
#: In an environment variable each _ becomes a dot, so a prefix can be long: listener.name.sasl.ssl.scram.sha.256.
_PREFIX_PARTS_MAX: Final = 12
#: Of the note in which a cluster task records the throttle that it has replaced.
TASK_NOTE_PREFIX: Final = "odradek.task.throttle."

#: Synonyms, in order of precedence: the first that has a value is used.
_SYNONYM_GROUPS: Final = (
    ("log.retention.ms", "log.retention.minutes", "log.retention.hours"),
    ("log.roll.ms", "log.roll.hours"),
    ("log.roll.jitter.ms", "log.roll.jitter.hours"),
    ("log.flush.interval.ms", "log.flush.scheduler.interval.ms"),
    ("log.dirs", "log.dir"),
    ("node.id", "broker.id"),
)

#: Prefixes of settings that belong to plugins and clients. The node does not check them.
_FOREIGN_PREFIXES: Final = (
    "config.providers.",
    "rlmm.config.",
    "rsm.config.",
    "log4j.",
    "metrics.context.",
    "confluent.",
    TASK_NOTE_PREFIX,
)

#: Settings that can be changed dynamically only with the prefix `listener.name.NAME.`.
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

#: Settings that Kafka can change at runtime. A node accepts such a change, but keeps the value of its file.
FROM_THE_FILE: Final = ("listeners", "listener.security.protocol.map")

NO_EFFECT: Final = "Has no effect"
"""Begins the documentation of each ignored setting of a broker, topic or group. The command warns of "no effect"."""
_WHY_IGNORED: Final = {
    Support.NOT_APPLICABLE: f"{NO_EFFECT}: it is for a part of Kafka that Odradek does not have.",
    Support.NOT_IMPLEMENTED: f"{NO_EFFECT}: it is not implemented.",
}


class BrokerDefinition(NamedTuple):
    """The definition of one broker setting: its type and default, its update mode, and whether Odradek supports it."""

    value: ConfigDefinition
    update_mode: UpdateMode
    support: Support
    is_internal: bool

    @property
    def name(self) -> str:
        return self.value.name


def broker_definition(name: str) -> BrokerDefinition | None:
    return _definition(name, name) if name in _rows() else None


def definition_of(name: str) -> BrokerDefinition | None:
    """Like `broker_definition`, but also accepts a listener prefix, as in `listener.name.NAME.max.connections`."""
    plain = plain_name(name)
    return _definition(name, plain) if plain in _rows() else None


def plain_name(name: str) -> str:
    """Strips the prefix `listener.name.NAME.[MECHANISM.]` from a known setting. Other names stay as they are."""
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
    return tuple(sorted(_rows()))


def synonyms_of(name: str) -> tuple[str, ...]:
    """Returns `name` and its synonyms, in order of precedence.

    A setting of one listener (`listener.name.internal.max.connections`) falls back on that for all listeners."""
    for group in _SYNONYM_GROUPS:
        if name in group:
            return group
    return tuple(dict.fromkeys((name, plain_name(name))))


def is_foreign(name: str) -> bool:
    """Whether a setting belongs to a plugin or a client, so that the node cannot check it."""
    return name.startswith(_FOREIGN_PREFIXES)


def closest_name(name: str, among: Iterable[str] | None = None, cutoff: float = 0.7) -> str | None:
    """Returns the name most similar to `name` in `among` (by default all broker settings); None if none is close."""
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
    doc = row.doc if "no effect" in row.doc else _WHY_IGNORED.get(row.support, row.doc)
    if name in FROM_THE_FILE:
        doc += " A change at runtime has no effect: change the file, and restart the node."
    value = ConfigDefinition(name, ConfigType[row.type], row.default, row.allowed, synonyms, doc)
    return BrokerDefinition(value, row.update_mode, row.support, row.is_internal)
