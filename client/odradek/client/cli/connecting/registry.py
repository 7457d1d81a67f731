"""Finds the schema registry of a command's cluster: a node tells its HTTP port, and the host is that of its gRPC."""

from __future__ import annotations

import argparse
import os
from typing import TYPE_CHECKING

from odradek.client.cli.connecting import credentials
from odradek.client.cli.main import cluster_of, open_admin, target_of
from odradek.common.addresses import format_address, split_address

if TYPE_CHECKING:
    from odradek.client.schemas.registry import RegistryClient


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
    failures = []
    async with open_admin(options) as admin:
        nodes = (await admin.get_cluster()).nodes
        others = [one for node in nodes if node.alive for one in node.listeners if one.name == "GRPC"]
        for address in dict.fromkeys(
            [*servers.split(","), *(format_address(one.host, one.port) for one in others)]
        ):
            try:
                cluster = await admin.get_cluster(address)
                if not cluster.http_port:
                    continue
                at = format_address(split_address(address)[0], cluster.http_port)
                async with RegistryClient(
                    f"http{'s' * cluster.http_tls}://{at}", security=security
                ) as registry:
                    # With containers or tunnels, that port of the host may belong to another cluster.
                    if cluster.cluster_id in str(await registry.get("/v1/metadata/id")):
                        return registry
                failures.append(OdradekError("NOT_FOUND", f"{registry.url} belongs to another cluster"))
            except OdradekError as error:
                failures.append(error)
    if failures and isinstance(failures[0], AccessDeniedError):
        raise failures[0]
    why = failures[0].message if failures else "no broker of release 0.4.0 or later has odradek.http.listener"
    raise NodeUnavailableError(
        "REGISTRY_UNAVAILABLE",
        f"{why}. See the setting odradek.schema.registry, or give the address with --registry URL",
    )
