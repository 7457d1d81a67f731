"""Reads and writes profiles, which are named clusters in a file, and chooses the cluster in this order:

    -s/--server  >  --profile  >  ODRADEK_SERVER  >  the profile in use  >  localhost:50051

The file is TOML, at $ODRADEK_CONFIG or ~/.config/odradek/profiles.toml:

    current = "staging"
    [profiles.staging]
    servers = ["staging-1:50051", "staging-2:50051"]
    client_id = "odradek-cli"
    tls_ca = "/etc/staging/ca.pem"      # and the other settings of `credentials`
"""

from __future__ import annotations

import logging
import os
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from types import MappingProxyType
from typing import Any, Final, NamedTuple

from odradek.client.connecting.credentials import SECRETS, SETTINGS, Settings, masked
from odradek.client.connecting.errors import SettingsError, UnknownProfileError
from odradek.common import text_files
from odradek.common.windows import IS_WINDOWS

DEFAULT_SERVER: Final = "localhost:50051"
DEFAULT_CLIENT_ID: Final = "odradek-cli"

_NAME: Final = re.compile(r"[A-Za-z0-9_-]{1,64}")
_SERVER: Final = re.compile(r"(\[[0-9A-Fa-f:.]+\]|[^\s:,\[\]]+):(\d{1,5})")
_STRING_OR_COMMENT: Final = r"""("(?:[^"\\\n]|\\.)*"|'[^'\n]*')|#.*"""
_FIELDS: Final = ("servers", "client_id", *SETTINGS)

log = logging.getLogger(__name__)


class Profile(NamedTuple):
    """The addresses, client id and security settings for one cluster."""

    servers: tuple[str, ...]
    client_id: str = DEFAULT_CLIENT_ID
    security: Settings = MappingProxyType({})
    #: Whether no option, variable or profile names a cluster, so that the one on this machine is used.
    is_default: bool = False

    def __repr__(self) -> str:
        return f"Profile({self.servers}, {self.client_id!r}, {masked(self.security)})"


class Profiles(NamedTuple):
    """The content of the profiles file: all profiles by name, and the name of the current one."""

    current: str | None = None
    #: Never changed in place: `put` and `without` make another.
    by_name: Mapping[str, Profile] = MappingProxyType({})

    @property
    def has_secrets(self) -> bool:
        return any(SECRETS & profile.security.keys() for profile in self.by_name.values())

    def get(self, name: str) -> Profile:
        """Return the profile of that name. Raises UnknownProfileError if there is none."""
        if name not in self.by_name:
            known = ", ".join(sorted(self.by_name)) or "none yet"
            raise UnknownProfileError(f"there is no profile {name!r}; there are: {known}")
        return self.by_name[name]

    def put(self, name: str, profile: Profile) -> Profiles:
        if _NAME.fullmatch(name) is None:
            raise SettingsError(
                f"{name!r} is not a name for a profile: use 1 to 64 letters, digits, '_' and '-'"
            )
        return self._replace(by_name={**self.by_name, name: profile})

    def without(self, name: str) -> Profiles:
        self.get(name)
        rest = {other: profile for other, profile in self.by_name.items() if other != name}
        return Profiles(None if self.current == name else self.current, rest)

    def using(self, name: str) -> Profiles:
        self.get(name)
        return self._replace(current=name)


def variable(environ: Mapping[str, str], name: str) -> str | None:
    """Return a variable that chooses the cluster, or None if it is not set. Raises SettingsError if it is empty, as
    after a failed substitution, because the default may be another cluster."""
    if environ.get(name) == "":
        raise SettingsError(f"{name} is empty: give it a value, or unset it")
    return environ.get(name)


def profiles_path(environ: Mapping[str, str]) -> str:
    """Return the path of the profiles file, which need not exist. Raises SettingsError."""
    if path := variable(environ, "ODRADEK_CONFIG"):
        return path
    return os.path.join(os.path.expanduser("~"), ".config", "odradek", "profiles.toml")


def parse_servers(text: str) -> tuple[str, ...]:
    """Parse `host:port,host:port`. The default port is 50051. Raises SettingsError."""
    servers = []
    for one in (part.strip().removeprefix("PLAINTEXT://") for part in text.split(",")):
        with_port = one if ":" in one and not one.endswith("]") else f"{one}:50051"
        found = _SERVER.fullmatch(with_port)
        if found is None or not 0 < int(found[2]) < 65536:
            raise SettingsError(
                f"{one!r} is not a server: write host:port, or several with commas between them"
            )
        servers.append(with_port)
    return tuple(servers)


def parse_profiles(text: str) -> Profiles:
    """Parse the text of a profiles file. Raises SettingsError."""
    import tomllib

    try:
        text_files.checked(re.sub(_STRING_OR_COMMENT, r"\1", text))
        data = tomllib.loads(text)
    except text_files.EncodingError as error:
        raise SettingsError(str(error)) from None
    except tomllib.TOMLDecodeError as error:
        raise SettingsError(f"not TOML: {error}") from None
    unknown = data.keys() - {"current", "profiles"}
    tables = data.get("profiles", {})
    if unknown or not isinstance(tables, dict):
        raise SettingsError(
            f"unknown: {', '.join(sorted(unknown)) or 'profiles'}; allowed: current, [profiles.NAME]"
        )
    profiles = Profiles()
    for name, table in tables.items():
        profiles = profiles.put(name, _parse_profile(name, table))
    current = data.get("current")
    if current is not None and str(current) not in profiles.by_name:
        raise SettingsError(f"current = {current!r} names a profile that is not in the file")
    return profiles._replace(current=current and str(current))


def _parse_profile(name: str, table: Any) -> Profile:
    allowed = f'allowed are servers = ["host:port"], {", ".join(_FIELDS[1:])}'
    if not isinstance(table, dict):
        raise SettingsError(f"profile {name} must be a table, which begins with [profiles.{name}]: {allowed}")
    if unknown := sorted(table.keys() - set(_FIELDS)):
        from difflib import get_close_matches

        meant = get_close_matches(unknown[0].lower(), _FIELDS, 1)
        advice = f"is {meant[0]} meant?" if meant else allowed
        if unknown[0] == "current":
            advice = "it belongs above the first [profiles.NAME]"
        raise SettingsError(f"profile {name} cannot have the key {unknown[0]!r}: {advice}")
    servers, client_id = table.get("servers"), table.get("client_id", DEFAULT_CLIENT_ID)
    if not isinstance(servers, list) or not servers or not all(isinstance(one, str) for one in servers):
        raise SettingsError(f'profile {name}: servers must be a list, such as ["localhost:50051"]')
    if not isinstance(client_id, str) or not client_id:
        raise SettingsError(f"profile {name}: client_id must be a string that is not empty")
    security = {setting: table[setting] for setting in SETTINGS if setting in table}
    for setting, value in security.items():
        kind, wanted = (bool, "true or false") if setting == "tls" else (str, "a string in quotes")
        if not isinstance(value, kind):
            raise SettingsError(f"profile {name}: {setting} must be {wanted}")
    try:
        return Profile(parse_servers(",".join(servers)), client_id, security)
    except SettingsError as error:
        raise SettingsError(f"profile {name}: {error}") from None


def format_profiles(profiles: Profiles) -> str:
    lines = ["# `odradek profile` rewrites this file, without other comments."]
    if profiles.current is not None:
        lines.append(f"current = {_quoted(profiles.current)}")
    for name, profile in profiles.by_name.items():
        servers = ", ".join(_quoted(server) for server in profile.servers)
        lines += [
            "",
            f"[profiles.{name}]",
            f"servers = [{servers}]",
            f"client_id = {_quoted(profile.client_id)}",
            *(f"{setting} = {_quoted(value)}" for setting, value in profile.security.items()),
        ]
    return "\n".join(lines) + "\n"


def _quoted(text: str | bool) -> str:
    """Format a TOML value. JSON's escapes are also valid in TOML."""
    import json

    return json.dumps(text, ensure_ascii=False)


def read_profiles(environ: Mapping[str, str]) -> Profiles:
    """Read the profiles file; without a file there are no profiles. Raises SettingsError or OSError."""
    path = profiles_path(environ)
    try:
        profiles = parse_profiles(text_files.read(path))
        is_shared = not IS_WINDOWS and os.stat(path).st_mode & 0o044
    except FileNotFoundError:
        return Profiles()
    except SettingsError as error:
        raise SettingsError(f"{path}: {error}") from None
    if is_shared and profiles.has_secrets:
        log.warning("other users can read the secrets in %s: run chmod 600 on it", path)
    return profiles


def write_profiles(environ: Mapping[str, str], profiles: Profiles) -> None:
    """Write the profiles file atomically, through a temporary file and a rename. A link to it stays a link, and its
    permissions stay unless it gets a secret."""
    path = os.path.realpath(profiles_path(environ))
    os.makedirs(os.path.dirname(path), exist_ok=True)
    beside = f"{path}.{os.getpid()}.new"
    mode = os.stat(path).st_mode & 0o777 if os.path.exists(path) else 0o666
    try:
        descriptor = os.open(
            beside, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600 if profiles.has_secrets else mode
        )
        with open(descriptor, "w", encoding="utf-8") as file:
            file.write(format_profiles(profiles))
        os.replace(beside, path)
    except OSError as error:  # it would name the temporary file
        raise OSError(error.errno, error.strerror, path) from None
    finally:
        with suppress(OSError):
            os.unlink(beside)


def choose(servers: Sequence[str] | None, profile_name: str | None, environ: Mapping[str, str]) -> Profile:
    """Choose the cluster from a command's flags, else ODRADEK_SERVER, the current profile, or localhost. Raises
    SettingsError or OSError."""
    if profile_name is not None:
        profile = read_profiles(environ).get(profile_name)
        return profile._replace(servers=tuple(servers)) if servers else profile
    if servers:
        return Profile(tuple(servers))
    if named := variable(environ, "ODRADEK_SERVER"):
        return Profile(parse_servers(named))
    profiles = read_profiles(environ)
    return profiles.get(profiles.current) if profiles.current else Profile((DEFAULT_SERVER,), is_default=True)
