"""Reads a command's TLS settings and credentials: flags override environment variables, which override the profile.

The setting `tls_ca` is the flag `--tls-ca` and the variable ODRADEK_TLS_CA. Secrets have no flag, because other users
of a machine can read command lines.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from odradek.client.cli import exits
from odradek.common import text_files
from odradek.common.windows import is_terminal

if TYPE_CHECKING:
    from odradek.client.security import Security

Settings: TypeAlias = Mapping[str, Any]

_FLAGS: Final = {
    "tls_ca": ("FILE", "PEM file of the CA certificates to trust; default: the system's CAs"),
    "tls_cert": ("FILE", "PEM file of the client certificate"),
    "tls_key": (
        "FILE",
        "PEM file of the client's private key; an encrypted key needs ODRADEK_TLS_KEY_PASSWORD",
    ),
    "tls_server_name": (
        "NAME",
        "the name to expect in the nodes' certificates; default: the host in each address",
    ),
    "username": (
        "NAME",
        "authenticate as this user; the password comes from ODRADEK_PASSWORD, --password-file or a prompt",
    ),
    "password_file": ("FILE", "file that holds the password"),
    "token_file": ("FILE", "authenticate with the OAuth token in this file, or set ODRADEK_TOKEN instead"),
}
SECRETS: Final = frozenset({"password", "token", "tls_key_password"})
SETTINGS: Final = ("tls", *_FLAGS, *sorted(SECRETS))
_FILES: Final = frozenset(name for name, (kind, _) in _FLAGS.items() if kind == "FILE")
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


def add_options(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group(
        "security (also as variables, such as ODRADEK_TLS_CA, and in a profile)"
    )
    group.add_argument(
        "--tls",
        action=argparse.BooleanOptionalAction,
        help="turn TLS on or off; default: on if any other security option is set",
    )
    for name, (kind, text) in _FLAGS.items():
        group.add_argument(f"--{name.replace('_', '-')}", metavar=kind, help=text)


def settings_of(options: argparse.Namespace, environ: Mapping[str, str], of_profile: Settings) -> Settings:
    """Merge the security settings of the profile, the environment and the flags. Raises CommandError."""
    variables: dict[str, Any] = {name: environ.get(f"ODRADEK_{name.upper()}") for name in SETTINGS}
    if variables["tls"]:
        variables["tls"] = _SWITCH.get(variables["tls"].lower())
        if variables["tls"] is None:
            raise exits.usage("ODRADEK_TLS must be true or false")
    flags = {name: getattr(options, name, None) for name in ("tls", *_FLAGS)}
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


def security_of(settings: Settings, *, may_ask: bool = True) -> Security | None:
    """Build the client's `Security`. `may_ask` allows a password prompt. Raises CommandError or OSError."""
    if not settings:
        return None
    from odradek.client.security import Security

    chosen = dict(with_absolute_paths(with_password(settings, may_ask=may_ask)))
    if path := chosen.pop("password_file", None):
        chosen["password"] = _read_secret(path)
    if path := chosen.pop("token_file", None):
        _read_secret(path)
        chosen["token"] = partial(_read_secret, path)  # its issuer may replace it while the command runs
    try:
        return Security(**chosen)
    except ValueError as error:
        raise exits.usage(str(error)) from None


def with_password(settings: Settings, *, may_ask: bool = True) -> Settings:
    """Ask for the user's password if the settings have none. Raises CommandError."""
    if not (user := settings.get("username")) or "password" in settings or settings.get("password_file"):
        return settings
    if not (may_ask and (is_terminal(0) or (sys.stderr.isatty() and is_terminal(2)))):
        raise exits.usage(f"{user} needs a password: set ODRADEK_PASSWORD or --password-file")
    return {**settings, "password": ask_password(f"Password of {user}: ")}


def ask_password(prompt: str) -> str:
    """Prompt for a password on the terminal, without an echo."""
    import signal
    from getpass import getpass

    # With asyncio's SIGINT handler, Ctrl-C would take effect only after Enter.
    on_interrupt = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        return getpass(prompt)
    except EOFError:
        raise exits.usage("no password was typed") from None
    finally:
        signal.signal(signal.SIGINT, on_interrupt)


def secret_in(text: str, source: str) -> str:
    """Read a secret from a file, without the trailing newline that editors add. Raises CommandError."""
    try:
        return text_files.secret(text)
    except text_files.EncodingError as error:
        raise exits.usage(f"{source}: {error}") from None


def _read_secret(path: str) -> str:
    if secret := secret_in(text_files.read(path), path):
        return secret
    raise exits.usage(f"{path} is empty")
