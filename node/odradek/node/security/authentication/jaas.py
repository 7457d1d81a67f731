"""Finds the JAAS entries of a listener's SASL mechanisms, and checks the settings that name Java classes."""

from __future__ import annotations

import logging
import re
from typing import Final

from odradek.common import text_files
from odradek.node.config import ConfigError, ListenerSecurity, NodeConfig, jaas_syntax, jvm
from odradek.node.config.jaas_syntax import JaasEntry
from odradek.proto.kafka.config_types import split_list

_SETTING: Final = "sasl.jaas.config"
_FILE: Final = "odradek.sasl.jaas.file"
_PACKAGE: Final = "org.apache.kafka.common.security."
_CLASS: Final = r"(\w+\.){2,}[\w$]+|[\w.$]*(Login|Module)\w*"
_MODULES: Final = {
    "PlainLoginModule": _PACKAGE + "plain.PlainLoginModule",
    "ScramLoginModule": _PACKAGE + "scram.ScramLoginModule",
    "OAuthBearerLoginModule": _PACKAGE + "oauthbearer.OAuthBearerLoginModule",
    "Krb5LoginModule": "com.sun.security.auth.module.Krb5LoginModule",
}
"""The login modules that come with Kafka or the JDK, by their short name."""

log = logging.getLogger(__name__)


def entries_of(config: NodeConfig, listener: str, mechanism: str) -> list[JaasEntry]:
    """Returns the JAAS entries of a mechanism's login module on a listener. Raises ConfigError.

    The setting for the listener and the mechanism counts first, then the file. A setting without the mechanism in its
    name, which Kafka ignores, counts last. As in Kafka, `${name}` is filled in only in the file."""
    security = config.security_of(listener)
    name, text = security.name_of(_SETTING, mechanism), security.text(_SETTING, mechanism)
    source = f"{_FILE}={config.value(_FILE)}"
    is_own = text and name.endswith(f".{mechanism.lower()}.{_SETTING}")
    of_file = [] if is_own else _section(config, security, source)
    if text and not of_file:
        return _served([jaas_syntax.sole_entry(text, name)], config, mechanism, name)
    return [_filled(entry, config, source) for entry in _served(of_file, config, mechanism, source)]


def missing(listener: str, mechanism: str, what: str) -> ConfigError:
    return ConfigError(
        f"{mechanism} on the listener {listener} needs a {_module_of(mechanism)} {what}: set"
        f" listener.name.{listener.lower()}.{mechanism.lower()}.{_SETTING}, or {_FILE} to a file with the section"
        " KafkaServer"
    )


def kafka_class(security: ListenerSecurity, setting: str, mechanism: str, served: tuple[str, ...]) -> str:
    """Returns the simple name of the Java class in a setting, or "" if it is not set.

    Raises ConfigError unless it is in `served`, the Kafka security classes that Odradek emulates.
    """
    name = security.text(setting, mechanism)
    if name and name not in (_PACKAGE + one for one in served):
        raise ConfigError(
            f"{security.name_of(setting, mechanism)}={name}: Odradek cannot load Java classes, and of those in"
            f" {_PACKAGE[:-1]} it serves {', '.join(served)}"
        )
    return name.rpartition(".")[2]


def _section(config: NodeConfig, security: ListenerSecurity, source: str) -> list[JaasEntry]:
    path = config.value(_FILE)
    if not path:
        return []
    try:
        sections = jaas_syntax.sections(text_files.read(str(path)), source)
    except OSError as error:
        raise ConfigError(f"{_FILE}: cannot read {path}: {error.strerror}") from None
    names = [*(f"{name.lower()}.KafkaServer" for name in security.names), "KafkaServer"]
    return next((sections[name] for name in names if name in sections), [])


def _served(entries: list[JaasEntry], config: NodeConfig, mechanism: str, source: str) -> list[JaasEntry]:
    """Returns the JAAS entries of Kafka's login module for the mechanism. A custom module is an error if that one is
    missing, and otherwise only a warning."""
    wanted = _MODULES[_module_of(mechanism)]
    classes = [_MODULES.get(entry.module, entry.module) for entry in entries]
    for module in classes:
        # What does not look like a class may be a password in the wrong place.
        shown = module if re.fullmatch(_CLASS, module) else "of an unknown name"
        has = f"{source} has the login module {shown}"
        _check_allowed(module, config, has)
        if module not in _MODULES.values():
            problem = f"{has}, but Odradek cannot load Java classes"
            if wanted not in classes:
                raise ConfigError(f"{problem}: for {mechanism} it serves {wanted}")
            log.warning("%s: for %s only %s counts", problem, mechanism, wanted)
    return [entry for entry, module in zip(entries, classes, strict=True) if module == wanted]


def _check_allowed(module: str, config: NodeConfig, place: str) -> None:
    """Refuses a login module that the JVM's properties forbid. As in Kafka, an allow list overrides the deny list."""
    limit = jvm.ALLOWED_MODULES if jvm.ALLOWED_MODULES in config.jvm else jvm.DISALLOWED_MODULES
    if (module in split_list(config.jvm.get(limit, ""))) != (limit == jvm.ALLOWED_MODULES):
        raise ConfigError(f"{place}, which -D{limit} does not allow")


def _filled(entry: JaasEntry, config: NodeConfig, source: str) -> JaasEntry:
    options = {}
    for option, text in entry.options.items():
        try:
            options[option] = jvm.expand(text, config.jvm)
        except KeyError as error:
            # Inside a longer value, it may be a part of a password that only looks like a placeholder.
            name = error.args[0] if re.fullmatch(r"\$\{[\w.-]+\}", text) else "NAME"
            raise ConfigError(
                f"{source}: ${{{name}}} in the option {option} has no value: add -D{name}=VALUE to KAFKA_OPTS"
            ) from None
        if text and not options[option]:
            raise ConfigError(f"{source}: {text} in the option {option} is empty")
    return JaasEntry(entry.module, options)


def _module_of(mechanism: str) -> str:
    return {"PLAIN": "Plain", "OAUTHBEARER": "OAuthBearer"}.get(mechanism, "Scram") + "LoginModule"
