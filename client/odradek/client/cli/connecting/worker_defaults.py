"""Gives the clients and patterns of `odradek worker` the command's address and login, if the program names none.

A login belongs to the addresses that the options, ODRADEK_SERVER or the profile name, and goes to no others. If nothing
names an address, the program's own stands for `--server`.
"""

from __future__ import annotations

import argparse
import os
from collections.abc import Iterable
from typing import Final

from odradek.client.cli import exits
from odradek.client.cli.connecting import credentials
from odradek.client.cli.connecting.target import cluster_of
from odradek.client.cli.output.printing import complain
from odradek.client.cli.parsing import cluster_options
from odradek.client.connecting import defaults
from odradek.client.connecting.credentials import Settings
from odradek.client.connecting.errors import SettingsError
from odradek.client.connecting.profiles import Profile
from odradek.client.connection.local_cluster import THIS_MACHINE
from odradek.client.errors import OdradekError
from odradek.client.security import Security
from odradek.common.addresses import canonical_host, split_address

_PROBE_TIMEOUT_MS: Final = 15_000


class WorkerDefaults(defaults.Defaults):
    """The address and login of the command. They are read only when they are needed, so a profile that the program
    does not use cannot stop it. A pickled copy serves a child process, which then asks for no password again."""

    is_of_worker = True

    def __init__(self, options: argparse.Namespace) -> None:
        flags = {action.dest: getattr(options, action.dest) for action in cluster_options().values()}
        self._options = argparse.Namespace(**flags)
        self._has_flags = any(value is not None for value in flags.values())
        self._chosen: Profile | None = None
        self._logins: dict[str | None, Settings] = {}

    def install(self) -> None:
        """Apply the defaults to this process. Call it before the program is imported."""
        defaults.current = self

    def check_cluster_is_used(self) -> None:
        """Raise CommandError if the options name a cluster, and all patterns of the program name other ones."""
        from odradek.client.connection.cluster import parse_addresses

        if not (self._options.server or self._options.profile) or not self._logins or None in self._logins:
            return
        ours, named = self.pattern_addresses(), sorted(filter(None, self._logins))
        if _endpoints(parse_addresses(ours)).isdisjoint(_endpoints(parse_addresses(",".join(named)))):
            raise exits.usage(
                f"the program names {' and '.join(named)}, and would not work on {ours}: take the address out of"
                " the program, or leave out --server and --profile"
            )

    def pattern_addresses(self) -> str:
        try:
            return ",".join(self.cluster().servers)
        except (SettingsError, OSError) as error:
            raise _command_error(error) from None

    def pattern_security(self, servers: str | None) -> Security | None:
        try:
            if servers not in self._logins:
                is_meant = servers is None or self._is_meant_for(servers)
                self._logins[servers] = self._login() if is_meant else {}
            return credentials.security_of(self._logins[servers])
        except (SettingsError, OSError) as error:
            raise _command_error(error) from None

    def cluster(self) -> Profile:
        if self._chosen is None:
            named = cluster_of(self._options)
            login = credentials.settings_of(self._options, os.environ, named.security)
            self._chosen = named._replace(security=login)
        return self._chosen

    def _login(self) -> Settings:
        cluster = self.cluster()
        self._chosen = cluster._replace(security=credentials.with_password(cluster.security))
        return self._chosen.security

    def _is_meant_for(self, servers: str) -> bool:
        """Return whether the command's login is for the addresses that the program names."""
        from odradek.client.connection.cluster import parse_addresses

        try:
            cluster = self.cluster()
        except (SettingsError, OSError) as error:
            if self._has_flags:
                raise
            complain(f"using {servers} without a login: {error}")
            return False
        if cluster.is_default:
            # Variables may be set for commands that name another cluster with --server.
            return self._has_flags or (bool(cluster.security) and not _is_open(servers))
        if _endpoints(parse_addresses(servers)) <= _endpoints(cluster.servers):
            return True
        if cluster.security or self._has_flags:
            ours = ",".join(cluster.servers)
            complain(f"the program names {servers}, so the address and login of {ours} are not used there")
        return False


def _endpoints(addresses: Iterable[str]) -> set[tuple[str, int]]:
    pairs = ((canonical_host(host).lower(), port) for host, port in map(split_address, addresses))
    return {("localhost" if host in THIS_MACHINE else host, port) for host, port in pairs}


def _is_open(servers: str) -> bool:
    """Return whether a node serves a call without TLS and a login."""
    from odradek.client.sync.admin import Admin

    try:
        with Admin(servers, timeout_ms=_PROBE_TIMEOUT_MS) as admin:
            admin.get_cluster()
    except OdradekError:
        return False
    return True


def _command_error(error: SettingsError | OSError) -> exits.CommandError:
    """Convert the error, which the command would otherwise show as one of the program, with a traceback."""
    code, text = exits.describe(error) or (exits.FAILED, str(error))
    return exits.CommandError(text, code)
