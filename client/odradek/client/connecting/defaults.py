"""The address and login of a client that was given no address."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, NamedTuple

from odradek.client.connecting import credentials, profiles
from odradek.client.connecting.errors import SettingsError

if TYPE_CHECKING:
    from odradek.client.security import Security


class ClusterAccess(NamedTuple):
    """Where a client connects, and how it logs in."""

    servers: tuple[str, ...]
    security: Security | None
    is_default: bool = False
    """Whether nothing names an address, so that another node of the cluster on this machine may stand in."""


class Defaults:
    """The cluster that the environment and the current profile name. `odradek worker` adds its options."""

    is_of_worker = False
    """Whether `odradek worker` runs the program."""

    def cluster(self) -> profiles.Profile:
        """Return the addresses, with the login that belongs to them. Raises SettingsError or OSError."""
        named = profiles.choose(None, None, os.environ)
        return named._replace(security=credentials.merged(named.security, os.environ, {}))

    def pattern_addresses(self) -> str | None:
        """Return what `Cluster().addresses` shows. None leaves the addresses to its clients."""
        return None

    def pattern_security(self, servers: str | None) -> Security | None:
        """Return the login for a pattern that has these addresses and no login. None leaves it to its clients."""
        return None


current = Defaults()
"""Replaced by `odradek worker`, before it imports the program."""


def default_access(security: Security | None) -> ClusterAccess:
    """Return the default addresses, with the default login unless the program has its own. Raises SettingsError."""
    try:
        cluster = current.cluster()
        login = security or credentials.security_of(cluster.security)
    except (SettingsError, OSError) as error:
        raise SettingsError(
            f"the client has no address, and the ODRADEK_ variables or the profile cannot be used: {error}"
        ) from None
    return ClusterAccess(cluster.servers, login, cluster.is_default)
