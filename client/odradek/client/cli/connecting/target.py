"""Finds the cluster that a command is aimed at, and the addresses at which it can be reached."""

from __future__ import annotations

import argparse
import os
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.client.cli import exits
from odradek.client.cli.connecting import credentials
from odradek.common.addresses import split_address
from odradek.common.windows import IS_WINDOWS

if TYPE_CHECKING:
    from odradek.client.admin import Admin
    from odradek.client.connecting.profiles import Profile
    from odradek.client.security import Security

CALL_TIMEOUT_MS: Final = 15_000
CONNECT_TIMEOUT_S: Final = 3.0


def cluster_of(options: argparse.Namespace) -> Profile:
    """Choose the cluster from the flags, the environment, the current profile or the default."""
    from odradek.client.connecting.profiles import choose, parse_servers

    servers = None if options.server is None else parse_servers(options.server)
    return choose(servers, options.profile, os.environ)


class ClientArguments(NamedTuple):
    """The addresses, client id and security settings with which a command creates its clients."""

    servers: str
    client_id: str
    security: Security | None


def target_of(options: argparse.Namespace) -> ClientArguments:
    """Return the client arguments, cached in `options` so that a password is asked once. Raises CommandError."""
    if "dialled" not in options:
        from odradek.client.network import wrong_port

        wrong_port.log.disabled = True  # the command's error says the same
        cluster = cluster_of(options)
        security = credentials.security_of(credentials.settings_of(options, os.environ, cluster.security))
        options.dialled = ClientArguments(reachable(cluster, security), cluster.client_id, security)
    target: ClientArguments = options.dialled
    return target


def open_admin(options: argparse.Namespace, extra_ms: int = 0) -> Admin:
    """Create an `Admin` for the cluster that the flags, environment or profile select. Use it with `async with`."""
    servers, client_id, security = target_of(options)
    from odradek.client.admin import Admin

    return Admin(servers, client_id=client_id, timeout_ms=CALL_TIMEOUT_MS + extra_ms, security=security)


def reachable(cluster: Profile, security: Security | None) -> str:
    """Return the servers that accept a TCP connection, joined by commas. Raises CommandError if none does.

    Without this check, gRPC would wait for a dead server until the call times out, and then give a vague error."""
    failures = {server: _why_closed(server) for server in cluster.servers}
    found = [server for server, why in failures.items() if not why]
    hint = ""
    if not found and cluster.is_default:
        from odradek.client.connection.local_cluster import next_addresses

        [default] = cluster.servers
        others = [one for one in next_addresses(default) if not _why_closed(one)]
        found = _stand_ins(default, cluster.client_id, security) if others else []
        hint = f". What listens at {others[0]} is not known to be of the same cluster" if others else ""
    if found:
        return ",".join(found)
    raise exits.CommandError(
        f"cannot reach the cluster at {', '.join(f'{server} ({why})' for server, why in failures.items())}:"
        f" start a node (`odradek start`), or give another address (-s HOST:PORT){hint}",
        exits.UNREACHABLE,
    )


def _stand_ins(default: str, client_id: str, security: Security | None) -> list[str]:
    import asyncio
    from concurrent.futures import ThreadPoolExecutor

    from odradek.client.connection.local_cluster import stand_ins
    from odradek.client.security import Security

    with ThreadPoolExecutor(1) as thread:  # the caller may be on an event loop
        search = stand_ins(default, client_id, security or Security(tls=False))
        return thread.submit(asyncio.run, search).result()


def _why_closed(server: str) -> str:
    """Return why a server accepts no TCP connection; empty if it accepts one."""
    import socket

    from odradek.client.network.proxies import may_use_proxy, proxy_advice

    if may_use_proxy(server):
        return ""  # only the proxy can tell
    host, port = split_address(server)
    if IS_WINDOWS and host == "localhost" and not _why_closed(f"127.0.0.1:{port}"):
        return ""  # Windows tries ::1 first, and takes 2 s to find a port closed
    try:
        socket.create_connection((host, port), CONNECT_TIMEOUT_S).close()
    except (OSError, UnicodeError) as error:
        return str(getattr(error, "strerror", None) or error) + proxy_advice(server)
    return ""
