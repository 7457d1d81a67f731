"""Nodes with an SSL listener beside the plain one, which `Cluster` needs for its own questions."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Mapping
from pathlib import Path

from tests.support.processes.clusters import Cluster
from tests.support.processes.servers import HOST, Flavour, quiet_ports
from tests.support.security.pki import Authority


class TlsCluster(Cluster):
    def __init__(self, flavour: Flavour, folder: Path, nodes: int, properties: Mapping[str, str]) -> None:
        self.ca = Authority(folder)
        self.tls_ports = dict(enumerate(quiet_ports(nodes), 1))
        self.tls_bootstrap = ",".join(f"{HOST}:{port}" for port in self.tls_ports.values())
        self.librdkafka = self.ca.librdkafka_properties(self.ca.issue("CN=alice"))
        self.librdkafka["bootstrap.servers"] = self.tls_bootstrap
        super().__init__(flavour, folder, nodes, self.ca.node_properties() | dict(properties))

    def properties_of(self, node: int, port: int | None = None) -> dict[str, str]:
        properties = super().properties_of(node, port)
        for name in "listeners", "advertised.listeners":
            properties[name] += f",SSL://{HOST}:{self.tls_ports[node]}"
        properties["listener.security.protocol.map"] += ",SSL:SSL"
        return properties

    def connect_tls(self, node: int) -> ssl.SSLSocket:
        plain = socket.create_connection((HOST, self.tls_ports[node]), 10)
        return self.ca.client_context(self.ca.issue()).wrap_socket(plain, server_hostname=HOST)

    def certificate_of(self, node: int) -> bytes | None:
        with self.connect_tls(node) as connection:
            return connection.getpeercert(True)
