"""Adds the command's flags and a password prompt to the logins of `client/connecting/credentials`."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from odradek.client.cli import exits
from odradek.client.connecting import credentials
from odradek.client.connecting.credentials import Settings
from odradek.common.windows import is_terminal

if TYPE_CHECKING:
    from odradek.client.security import Security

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
    """Merge the security settings of the profile, the environment and the flags. Raises SettingsError."""
    flags = {name: getattr(options, name, None) for name in credentials.FLAGS}
    return credentials.merged(of_profile, environ, flags)


def security_of(settings: Settings, *, may_ask: bool = True) -> Security | None:
    """Build the client's `Security`. `may_ask` allows a password prompt. Raises CommandError, SettingsError or
    OSError."""
    return credentials.security_of(with_password(settings, may_ask=may_ask))


def with_password(settings: Settings, *, may_ask: bool = True) -> Settings:
    """Ask for the user's password if the settings have none. Raises CommandError."""
    if not credentials.lacks_password(settings):
        return settings
    user = settings["username"]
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
