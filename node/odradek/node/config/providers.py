"""Resolves config providers (KIP-421): `${NAME:PATH:KEY}` in a value stands for text from a file or the environment.

Only static settings are resolved. A client that may change settings could otherwise read any file of the node
(CVE-2024-31141). Kafka leaves an unresolved reference as it is. Here it stops the start, because the reference's text
would otherwise become the password.

`config.providers.NAME.param.allowed.paths` restricts the files that a provider may read, and
`config.providers.NAME.param.allowlist.pattern` restricts the variables.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from odradek.common import text_files
from odradek.node.config.properties import is_damaged, parse_properties
from odradek.proto.kafka.config_types import ConfigError, Secret, split_list

PROVIDERS: Final = "config.providers"
REFERENCE: Final = r"\$\{([^}:]*):(?:([^}:]*):)?([^}]*)\}"
_PACKAGE: Final = "org.apache.kafka.common.config.provider."
_FILE, _DIRECTORY, _VARIABLE = "FileConfigProvider", "DirectoryConfigProvider", "EnvVarConfigProvider"


class ProvidedSecret(Secret):
    """The value of a setting that came from a config provider or a secret file, and is not written in the settings."""

    __slots__ = ()


def fill_in(name: str, settings: Mapping[str, str], environ: Mapping[str, str]) -> str:
    """Returns a setting's value with its references to config providers resolved. Raises `ConfigError`."""
    providers = split_list(settings.get(PROVIDERS, ""))

    def value(reference: re.Match[str]) -> str:
        provider, path, key = reference.groups("")
        if provider not in providers:
            return reference[0]
        try:
            return _look_up(f"{PROVIDERS}.{provider}", path, key, settings, environ)
        except ConfigError as error:
            raise ConfigError(f"{reference[0]} in {name} has no value: {error}") from None

    text = re.sub(REFERENCE, value, settings[name])
    return settings[name] if text == settings[name] else ProvidedSecret(text)


def read_secret(path: str) -> str:
    """Reads a file that holds one secret, and drops the line end that editors add. Raises `ConfigError`."""
    try:
        return text_files.secret(_read(path))
    except text_files.EncodingError as error:
        raise ConfigError(f"{path}: {error}") from None


def _read(path: str) -> str:
    try:
        return text_files.read(path)
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}") from None


def _look_up(
    prefix: str, path: str, key: str, settings: Mapping[str, str], environ: Mapping[str, str]
) -> str:
    kind = settings.get(f"{prefix}.class", "").strip().removeprefix(_PACKAGE)
    if kind not in (_FILE, _DIRECTORY, _VARIABLE):
        plugin = f": Odradek cannot load the Java class {kind}" if kind else ""
        raise ConfigError(f"{prefix}.class must be {_PACKAGE}{_FILE}, {_DIRECTORY} or {_VARIABLE}{plugin}")
    if bool(path) == (kind == _VARIABLE):
        raise ConfigError(f"{kind} takes {'a variable without a path' if path else 'a path and a key'}")
    if kind == _VARIABLE:
        _check_variable(key, f"{prefix}.param.allowlist.pattern", settings)
        if key not in environ:
            raise ConfigError(f"the variable {key} is not set")
        return environ[key]
    _check_path(path, f"{prefix}.param.allowed.paths", settings)
    if kind == _DIRECTORY:
        if os.path.basename(key) != key:
            raise ConfigError(f"{key} is not the name of a file in {path}")
        return read_secret(os.path.join(path, key))
    properties = parse_properties(_read(path))
    if key not in properties:
        raise ConfigError(f"{path} has no line for {key}")
    if is_damaged(properties[key]):
        raise ConfigError(f"{key} in {path} is not UTF-8: save the file as UTF-8")
    return properties[key]


def _check_variable(variable: str, limit: str, settings: Mapping[str, str]) -> None:
    try:
        if not re.fullmatch(settings.get(limit, ".*").strip(), variable):
            raise ConfigError(f"{variable} does not match {limit}")
    except re.error as error:
        raise ConfigError(f"{limit} is not a regular expression: {error}") from None


def _check_path(path: str, limit: str, settings: Mapping[str, str]) -> None:
    allowed = [os.path.realpath(one) for one in split_list(settings.get(limit, "")) if one]
    if allowed and not any(map(Path(os.path.realpath(path)).is_relative_to, allowed)):
        raise ConfigError(f"{path} is outside {limit}")
