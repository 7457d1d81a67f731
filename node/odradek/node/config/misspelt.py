"""Refuses the name of a broker setting that is no setting, but was evidently meant as one.

Ignoring `log.retention.hour=-1` would delete records after a week. Other unknown names may belong to a plug-in, a tool
or another release of Kafka, so they only cause a warning (`ignored`)."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from functools import cache
from typing import Final

from odradek.node.config.definitions import (
    LISTENER_PREFIX,
    broker_definition,
    broker_names,
    closest_name,
    is_foreign,
    plain_name,
)
from odradek.node.config.ignored import MECHANISMS, OF_LISTENERS, is_removed
from odradek.node.config.locations import GivenSetting
from odradek.node.config.providers import REFERENCE
from odradek.proto.kafka.config_types import ConfigError
from odradek.storage.log_config import topic_definitions

_SIMILARITY: Final = 0.85
_NAME_LENGTH_MAX: Final = 200
"""A longer name is no typo, and would be slow to compare."""
_UNIT: Final = r"\.(ms|millis|milliseconds|s|secs?|seconds|mins?|minutes|h|hours|days?|weeks|bytes|[kmg]b)$"
#: Real settings that resemble one of a broker: those of earlier releases of Kafka, and of its clients and tools.
_OF_OTHERS: Final = (
    r"unstable\.metadata\.versions\.enable|metadata\.log\.segment\.min\.bytes"
    r"|fetch\.(min|message\.max)\.bytes|(send|receive)\.buffer\.bytes"
    r"|heartbeat\.interval\.ms|transaction\.timeout\.ms|ssl\.(key|crl)\.location|kafka\.rest\..*"
)
_CLIENT_AUTH: Final = "ssl.client.auth"
#: The variables that Kubernetes sets for a service, such as one called kafka-odradek, with their values.
_SERVICE_LINK: Final = (
    r"(?s)\w+_(SERVICE_(HOST|PORT)\w*=.*|PORT_\d+_(TCP|UDP|SCTP)\w*=.*|PORT=(tcp|udp|sctp)://.*)"
)


def refuse_misspelt(given: Mapping[str, GivenSetting], listeners: Collection[str]) -> None:
    """Raises `ConfigError` for the misspelt names among a node's settings, whose references must be unresolved."""
    referenced = {key for one in given.values() for _, _, key in re.findall(REFERENCE, one.text)}
    reasons = [
        reason
        for name, one in given.items()
        if one.source not in referenced
        and not re.fullmatch(_SERVICE_LINK, f"{one.source}={one.text}")
        and (reason := misspelling(name, listeners))
    ]
    if reasons:
        raise ConfigError(f"{' '.join(reasons)} Correct the name, or remove the setting")


def misspelling(name: str, listeners: Collection[str] = ()) -> str | None:
    """Returns a sentence that says which setting `name` must be meant as, or None if the name can be right.

    `listeners` are the names that `listener.name.NAME.` may have; if it is empty, any is accepted."""
    if broker_definition(name) or len(name) > _NAME_LENGTH_MAX:
        return None
    if topic := topic_definitions().get(name.removeprefix("default.")):
        if topic.synonyms:
            return f"{name} is a topic setting: did you mean {topic.synonyms[0]}, the default of all topics?"
        return f"{name} is a topic setting, and has no default for all topics: set it on each topic."
    if is_foreign(name):
        return None
    if name.startswith(LISTENER_PREFIX):
        meant = _meant_for_listener(name, listeners)
    else:
        meant = _meant(name, broker_names()) or _with_listener_prefix(name)
    if meant:
        return f"{name} is not a known setting: did you mean {meant}?"
    return f"{name} is not a setting of Odradek's nodes." if name.lower().startswith("odradek.") else None


def _meant(name: str, among: Collection[str]) -> str | None:
    """Returns the name in `among` from which `name` differs by a few letters, by its unit, or by a missing word."""
    name = name.lower().replace("_", ".").replace("-", ".")
    if is_foreign(name) or is_removed(name) or re.fullmatch(_OF_OTHERS, name):
        return None
    owner, _, rest = name.partition(".")
    if rest in among and owner not in _first_words():
        return None  # a plug-in's own copy of a setting, such as ldap.ssl.truststore.location
    if f"{name}.enable" in among:
        return f"{name}.enable"
    stem = re.sub(_UNIT, "", name)
    in_other_unit = [one for one in among if re.sub(_UNIT, "", one) == stem]
    meant = closest_name(name, among, _SIMILARITY) or max(in_other_unit, default=None)  # .ms sorts last
    return meant or _meant_for_security(name, among)


def _meant_for_security(name: str, among: Collection[str]) -> str | None:
    """Ignoring one of these settings admits strangers, so their names may differ by more."""
    if name.startswith(_CLIENT_AUTH):
        return _CLIENT_AUTH
    words = name.split(".")
    if len(words) < 3 or words[0] not in ("ssl", "sasl"):
        return None
    for one in among:
        its = one.split(".")
        if any(its[:inner] + its[inner + 1 :] == words for inner in range(1, len(its) - 1)):
            return one
    return None


def _with_listener_prefix(name: str) -> str | None:
    """Returns the setting of a listener that `name` is but for its prefix, such as `listeners.name.`."""
    mended = re.sub(r"^listeners?\.(names?\.)?", LISTENER_PREFIX, name)
    return mended if plain_name(mended) != mended else None


@cache
def _first_words() -> frozenset[str]:
    return frozenset(name.partition(".")[0] for name in broker_names())


def _meant_for_listener(name: str, listeners: Collection[str]) -> str | None:
    """Returns the right spelling of `listener.name.LISTENER.[MECHANISM.]SETTING`, if one of the three is misspelt."""
    own = [f"{one.lower()}." for one in listeners or [name.split(".")[2]]]
    scopes = [listener + mechanism for listener in own for mechanism in MECHANISMS]
    rest, setting = name.removeprefix(LISTENER_PREFIX), plain_name(name)
    if setting == name:
        scope = max(filter(rest.startswith, scopes), key=len, default=rest.partition(".")[0] + ".")
        settings = [one for one in broker_names() if re.fullmatch(OF_LISTENERS, one)]
        written = rest.removeprefix(scope)
        # A listener is often called SSL, and the word must then stand twice.
        meant = f"ssl.{written}" if f"ssl.{written}" in settings else _meant(written, settings)
        return meant and LISTENER_PREFIX + scope + meant
    scope = rest.removesuffix(setting)
    if not listeners or scope in scopes or not re.fullmatch(OF_LISTENERS, setting):
        return None
    # A mechanism that is right must not make the names of two listeners look alike.
    mechanism = max(filter(scope.endswith, MECHANISMS), key=len)
    meant = closest_name(scope.removesuffix(mechanism), own if mechanism else scopes, _SIMILARITY)
    return meant and LISTENER_PREFIX + meant + mechanism + setting
