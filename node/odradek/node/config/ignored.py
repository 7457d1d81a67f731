"""Builds the warnings about settings that the node ignores: unknown names, and known ones without effect here.

Such a setting does not stop the start. One whose name is `misspelt` does."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from typing import Final, NamedTuple

from odradek.node.config.assignors import BUILT_IN, short_name
from odradek.node.config.definitions import (
    FROM_THE_FILE,
    LISTENER_PREFIX,
    NO_EFFECT,
    broker_definition,
    closest_name,
    definition_of,
    is_foreign,
    plain_name,
)
from odradek.node.config.row import RACK_AWARE_SELECTOR, Support, UpdateMode
from odradek.proto.kafka.config_types import ConfigDefinition, split_list

#: The settings that take effect with the prefix `listener.name.NAME.`.
OF_LISTENERS: Final = (
    r"(odradek\.)?(ssl|sasl)\..*|principal\.builder\.class|connections\.max\.reauth\.ms"
    r"|max\.connections|max\.connection\.creation\.rate|num\.network\.threads"
)
MECHANISMS: Final = ("", "plain.", "scram-sha-256.", "scram-sha-512.", "oauthbearer.", "gssapi.")
_REMOTE_STORAGE_SWITCH: Final = "remote.log.storage.system.enable"
_STORE_URL: Final = "odradek.remote.storage.url"

#: Settings that Kafka 4.0 removed, each with its replacement, if any.
_REMOVED: Final = {
    "advertised.host.name": "advertised.listeners",
    "advertised.port": "advertised.listeners",
    "host.name": "listeners",
    "port": "listeners",
    "control.plane.listener.name": "controller.listener.names",
    "delegation.token.master.key": "delegation.token.secret.key",
    "log.message.timestamp.difference.max.ms": "log.message.timestamp.before.max.ms",
    "log.message.format.version": "",
    "log.message.downconversion.enable": "",
    "inter.broker.protocol.version": "",
    "broker.id.generation.enable": "",
    "reserved.broker.max.id": "",
    "offsets.commit.required.acks": "",
    "auto.include.jmx.reporter": "",
}


class StartupNote(NamedTuple):
    """A line about the configuration that the node logs at its start, as a warning or as information."""

    is_warning: bool
    text: str


def notes_on_ignored(settings: Mapping[str, str], listeners: Collection[str] = ()) -> tuple[StartupNote, ...]:
    """Returns a warning for each unknown name, and notes that list the known settings without effect.

    A setting at its default is not mentioned. The values of known settings must be valid. `listeners` are the names
    that `listener.name.NAME.` may have; if it is empty, any is accepted."""
    notes: list[StartupNote] = []
    unused: dict[Support, list[str]] = {Support.NOT_IMPLEMENTED: [], Support.NOT_APPLICABLE: []}
    for name, text in settings.items():
        known = definition_of(name)
        if unknown := note_on_unknown(name, listeners):
            notes.append(StartupNote(True, unknown))
        elif known and known.support in unused and known.value.parse(text) != known.value.default_value:
            unused[known.support].append(name)
    for kind in BUILT_IN:
        for given in split_list(settings.get(name := f"group.{kind}.assignors", "")):
            if short_name(kind, given) is None:
                notes.append(
                    StartupNote(
                        True, f"{name} has {given}, which is ignored: use {' or '.join(BUILT_IN[kind])}"
                    )
                )
    if (selector := settings.get("replica.selector.class", "").strip()) not in ("", RACK_AWARE_SELECTOR):
        advice = f"consumers read from the leader. The only supported class is {RACK_AWARE_SELECTOR}"
        notes.append(StartupNote(True, f"replica.selector.class={selector} is ignored, so {advice}"))
    if _REMOTE_STORAGE_SWITCH in unused[Support.NOT_APPLICABLE] and not settings.get(_STORE_URL):
        advice = (
            f"for tiered storage, set {_STORE_URL} to a folder or s3://BUCKET/PREFIX. It needs no plug-in"
        )
        notes.append(StartupNote(True, f"{_REMOTE_STORAGE_SWITCH} is ignored: {advice}"))
    if unused[Support.NOT_IMPLEMENTED]:
        notes.append(
            StartupNote(True, f"these settings have no effect yet: {_list(unused[Support.NOT_IMPLEMENTED])}")
        )
    if unused[Support.NOT_APPLICABLE]:
        names = _list(unused[Support.NOT_APPLICABLE])
        notes.append(
            StartupNote(False, f"these settings are for parts of Kafka that Odradek does not have: {names}")
        )
    return tuple(notes)


def notes_on_change(settings: Mapping[str, str], *, per_broker: bool) -> list[str]:
    """Returns the warnings about valid broker settings that are changed at runtime and do not take effect."""
    notes = [note.text for note in notes_on_ignored(settings)]
    for name in settings:
        known = definition_of(name)
        is_static = (
            known is not None and known.update_mode is UpdateMode.READ_ONLY
        )  # with a listener's prefix
        if name in FROM_THE_FILE or (is_static and not plain_name(name).startswith("ssl.")):
            notes.append(f"{name} is read only from the file: change it there, and restart the node")
        elif per_broker and name == "unclean.leader.election.enable":
            notes.append(
                f"{name} of one node counts only while it is the active controller: set it for the cluster"
            )
    return notes


def note_on_config(definition: ConfigDefinition, text: str) -> str | None:
    """Returns the warning about a config of a topic or group that has no effect, unless `text` is its default."""
    _, is_ignored, why = definition.documentation.partition(NO_EFFECT)
    if is_ignored and definition.parse(text) != definition.default_value:
        return f"{definition.name} has no effect{why}"
    return None


def note_on_unknown(name: str, listeners: Collection[str] = ()) -> str | None:
    """Returns the warning for a name that is no broker setting, or None if Odradek or Kafka knows it."""
    if broker_definition(name) is not None or is_foreign(name):
        return None
    if name.startswith(LISTENER_PREFIX):
        return _note_on_prefixed(name, listeners)
    if is_removed(name):
        since = _REMOVED.get(name)
        return f"{name} is not a known setting and is ignored; Kafka 4.0 removed it{f': use {since}' if since else ''}"
    if not name:
        return "a line begins with its separator and is ignored: the name of the setting is missing"
    return _ignored(name, "is not a known setting", closest_name(name))


def is_removed(name: str) -> bool:
    """Whether Kafka had this setting before its release 4.0."""
    return name in _REMOVED or name.startswith(("zookeeper.", "password.encoder."))


def _note_on_prefixed(name: str, listeners: Collection[str]) -> str | None:
    setting = plain_name(name)
    if setting == name:
        return _ignored(name, "is not a known setting")
    if not re.fullmatch(OF_LISTENERS, setting):
        return _ignored(name, "cannot be set for one listener", setting)
    prefixes = (
        f"{LISTENER_PREFIX}{listener.lower()}.{mechanism}"
        for listener in listeners or [name.split(".")[2]]
        for mechanism in MECHANISMS
    )
    if name.removesuffix(setting) in prefixes:
        return None
    return _ignored(name, "names no listener or mechanism of this node")


def _ignored(name: str, why: str, meant: str | None = None) -> str:
    return f"{name} {why} and is ignored{f'; did you mean {meant}?' if meant else ''}"


def _list(names: Iterable[str]) -> str:
    return ", ".join(sorted(names))
