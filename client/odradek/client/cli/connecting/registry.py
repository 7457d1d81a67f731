"""Finds the schema registry of a command's cluster: a node tells its HTTP port, and the host is that of its gRPC."""

from __future__ import annotations

import argparse
import os
from contextlib import aclosing
from typing import TYPE_CHECKING, Final

from odradek.client.cli.connecting import credentials
from odradek.client.cli.connecting.target import cluster_of, open_admin, target_of
from odradek.common.addresses import format_address, split_address

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from odradek.client.admin import Admin
    from odradek.client.descriptions import Cluster
    from odradek.client.errors import OdradekError
    from odradek.client.schemas.registry import RegistryClient

_ADVERTISED_TIMEOUT_S: Final = 5


def add_registry_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--registry", metavar="URL",
        help="the URL of Odradek's schema registry; your credentials are sent there; default: a node's HTTP"
        " port",
    )  # fmt: skip


async def open_registry(options: argparse.Namespace) -> RegistryClient:
    """Return a client for --registry, or for the first node whose registry answers. Raises OdradekError."""
    from odradek.client.errors import AccessDeniedError, NodeUnavailableError, OdradekError
    from odradek.client.schemas.registry import RegistryClient

    if options.registry is not None:
        settings = credentials.settings_of(options, os.environ, cluster_of(options).security)
        security = target_of(options).security if "dialled" in options else credentials.security_of(settings)
        return RegistryClient(options.registry, security=security)
    servers, _, security = target_of(options)
    failures: list[OdradekError] = []
    async with open_admin(options) as admin, aclosing(_nodes(admin, servers.split(","), failures)) as nodes:
        async for host, cluster in nodes:
            if not cluster.http_port:
                continue
            url = f"http{'s' * cluster.http_tls}://{format_address(host, cluster.http_port)}"
            try:
                # With containers or tunnels, that port of the host may belong to another cluster.
                async with RegistryClient(url, security=security, cluster_id=cluster.cluster_id) as registry:
                    await registry.get("/v1/metadata/id")
                    return registry
            except OdradekError as error:
                failures.append(error)
    if failures and isinstance(failures[0], AccessDeniedError):
        raise failures[0]
    why = failures[0].message if failures else "no broker has odradek.http.listener"
    raise NodeUnavailableError(
        "REGISTRY_UNAVAILABLE",
        f"{why}. See the setting odradek.schema.registry, or give the address with --registry URL",
    )


async def _nodes(
    admin: Admin, given: list[str], failures: list[OdradekError]
) -> AsyncGenerator[tuple[str, Cluster], None]:
    """Yield the host and the answer of each node that can be reached, the given ones first. Notes the `failures`."""
    import asyncio

    from odradek.client.errors import OdradekError

    async def ask(address: str) -> tuple[str, Cluster] | None:
        try:
            async with asyncio.timeout(None if address in given else _ADVERTISED_TIMEOUT_S):
                return split_address(address)[0], await admin.get_cluster(address)
        except OdradekError as error:
            failures.append(error)
        except TimeoutError:
            failures.append(OdradekError("DEADLINE_EXCEEDED", f"no answer from {address}"))
        return None

    nodes = (await admin.get_cluster()).nodes
    for address in given:
        if found := await ask(address):
            yield found
    listeners = [one for node in nodes if node.alive for one in node.listeners if one.name == "GRPC"]
    advertised = [format_address(one.host, one.port) for one in listeners]
    for found in await asyncio.gather(*(ask(one) for one in advertised if one not in given)):
        if found:
            yield found
