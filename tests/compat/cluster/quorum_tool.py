"""Runs Kafka's tool for the metadata quorum against a cluster, and reads what it needs and prints."""

from __future__ import annotations

import re

from tests.support.clients.toolchains import kafka_tool
from tests.support.processes.clusters import Cluster

TOOLS = "org.apache.kafka.tools"


def quorum(cluster: Cluster, *arguments: str) -> str:
    servers = cluster.bootstrap_of(cluster.running)
    return kafka_tool(f"{TOOLS}.MetadataQuorumCommand", "--bootstrap-server", servers, *arguments)


def members(cluster: Cluster) -> tuple[list[int], list[int]]:
    """(voters, observers), as the tool tells them."""
    status = quorum(cluster, "describe", "--status")
    lines = [line for line in status.splitlines() if line.startswith("Current")]
    voters, observers = ([int(one) for one in re.findall(r'"id": (\d+)', line)] for line in lines)
    return voters, observers


def directory_id(cluster: Cluster, node: int) -> str:
    text = (cluster.folder / f"node{node}" / "data" / "meta.properties").read_text()
    found = re.search(r"^directory.id=(.*)$", text, re.MULTILINE)
    assert found
    return found[1].strip()
