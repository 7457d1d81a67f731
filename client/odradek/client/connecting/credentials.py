"""Reads TLS settings and credentials: a command's flags override environment variables, which override the profile.

The setting `tls_ca` is the flag `--tls-ca` and the variable ODRADEK_TLS_CA. Secrets have no flag, because other users
of a machine can read command lines.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from odradek.client.connecting.errors import SettingsError
from odradek.common import text_files

if TYPE_CHECKING:
    from odradek.client.security import Security

Settings: TypeAlias = Mapping[str, Any]

FLAGS: Final = (
    "tls",
    "tls_ca",
    "tls_cert",
    "tls_key",
    "tls_server_name",
    "username",
    "password_file",
    "token_file",
)
SECRETS: Final = frozenset({"password", "token", "tls_key_password"})
SETTINGS: Final = (*FLAGS, *sorted(SECRETS))
_FILES: Final = frozenset({"tls_ca", "tls_cert", "tls_key", "password_file", "token_file"})
_REPLACES: Final = {
    "tls_cert": ("tls_key",),
    "username": ("token", "token_file"),
    "password": ("password_file",),
    "password_file": ("password",),
    "token": ("username", "password", "password_file", "token_file"),
    "token_file": ("username", "password", "password_file", "token"),
}
"""For each setting, the settings that it discards if they come from a source of lower priority, such as the profile."""
_SWITCH: Final = {"true": True, "1": True, "false": False, "0": False}


def merged(of_profile: Settings, environ: Mapping[str, str], flags: Settings) -> Settings:
    """Merge the security settings of the profile, the environment and the flags. Raises SettingsError."""
    variables: dict[str, Any] = {name: environ.get(f"ODRADEK_{name.upper()}") for name in SETTINGS}
    if variables["tls"]:
        variables["tls"] = _SWITCH.get(variables["tls"].lower())
        if variables["tls"] is None:
            raise SettingsError("ODRADEK_TLS must be true or false")
    settings = dict(of_profile)
    for source in (variables, flags):
        given = {name: value for name, value in source.items() if value not in (None, "")}
        void = {other for name in given for other in _REPLACES.get(name, ())}
        if given.get("tls") is False:
            void |= {name for name in settings if name.startswith("tls_")}
        settings = {name: value for name, value in settings.items() if name not in void} | given
    return settings


def masked(settings: Settings) -> Settings:
    return {name: "********" if name in SECRETS else value for name, value in settings.items()}


def with_absolute_paths(settings: Settings) -> Settings:
    return {
        name: os.path.abspath(os.path.expanduser(value)) if name in _FILES else value
        for name, value in settings.items()
    }


def lacks_password(settings: Settings) -> bool:
    return bool(settings.get("username")) and "password" not in settings and not settings.get("password_file")


def security_of(settings: Settings) -> Security | None:
    """Build the client's `Security`. Raises SettingsError or OSError."""
    if not settings:
        return None
    if lacks_password(settings):
        raise SettingsError(
            f"{settings['username']} needs a password: set ODRADEK_PASSWORD or ODRADEK_PASSWORD_FILE"
        )
    from odradek.client.security import Security

    chosen = dict(with_absolute_paths(settings))
    if path := chosen.pop("password_file", None):
        chosen["password"] = _read_secret(path)
    if path := chosen.pop("token_file", None):
        _read_secret(path)
        chosen["token"] = partial(_read_secret, path)  # its issuer may replace it while the program runs
    try:
        return Security(**chosen)
    except ValueError as error:
        raise SettingsError(str(error)) from None


def secret_in(text: str, source: str) -> str:
    """Read a secret from a file, without the trailing newline that editors add. Raises SettingsError."""
    try:
        return text_files.secret(text)
    except text_files.EncodingError as error:
        raise SettingsError(f"{source}: {error}") from None


def _read_secret(path: str) -> str:
    if secret := secret_in(text_files.read(path), path):
        return secret
    raise SettingsError(f"{path} is empty")
