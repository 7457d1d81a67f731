"""Kafka's tools at the controller listener, and a quorum that grows from one voter to three and shrinks again."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest
from tests.compat.cluster.quorum_tool import TOOLS, directory_id, members
from tests.support.clients import confluent
from tests.support.clients.toolchains import kafka_tool
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.servers import HOST, quiet_ports
from tests.support.security.pki import Authority
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(1200)  # the jars may have to be fetched first
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


def bootstrapped(cluster: Cluster, node: int, *servers: int, role: str = "") -> None:
    listed = ",".join(f"{HOST}:{cluster.controller_ports[one]}" for one in servers)
    settings = {"controller.quorum.voters": "", "controller.quorum.bootstrap.servers": listed}
    if role:
        own = f"CONTROLLER://{HOST}:{cluster.controller_ports[node]}"
        settings |= {"process.roles": role, "listeners": own, "advertised.listeners": own}
    cluster.nodes[node].configure(settings)


def tool(cluster: Cluster, node: int, name: str, *arguments: str, command: str = "") -> str:
    address = ["--bootstrap-controller", f"{HOST}:{cluster.controller_ports[node]}"]
    return kafka_tool(f"{TOOLS}.{name}", *command.split(), *address, *arguments)


@pytest.mark.long
def test_kafkas_tools_work_at_a_controller_that_is_not_the_active_one(tmp_path: Path) -> None:
    with Cluster(OdradekFromFile(), tmp_path, properties=AUTHORIZER) as cluster:
        for node in cluster.nodes:
            bootstrapped(cluster, node, 1, 2, 3)
        cluster.start()
        cluster.create_topic("t")
        leader = cluster.controller()

        def run(name: str, arguments: str = "", command: str = "") -> str:
            return tool(cluster, leader % 3 + 1, name, *arguments.split(), command=command)

        assert re.search(rf"LeaderId:\s+{leader}\b", run("MetadataQuorumCommand", "describe --status"))
        replication = run("MetadataQuorumCommand", "describe --replication")
        assert all(directory_id(cluster, node) in replication for node in cluster.nodes)
        assert re.search(r"kraft.version.*FinalizedVersionLevel: 1", run("FeatureCommand", "describe"))
        assert "was disabled" in run("FeatureCommand", "disable --feature eligible.leader.replicas.version")
        assert "Cluster ID: " in run("ClusterTool", command="cluster-id")
        endpoints = run("ClusterTool", command="list-endpoints")
        assert all(str(port) in endpoints for port in cluster.controller_ports.values())
        for entity in (
            "--entity-type brokers --entity-default",
            f"--entity-type brokers --entity-name {leader}",
        ):
            run("ConfigCommand", f"{entity} --alter --add-config compression.type=lz4")
            assert "compression.type=lz4" in run("ConfigCommand", f"{entity} --describe")
        run("AclCommand", "--add --allow-principal User:alice --operation Read --topic t")
        assert "principal=User:alice" in run("AclCommand", "--list")
        assert "No partition reassignments" in run("reassign.ReassignPartitionsCommand", "--list")
        gone = (leader + 1) % 3 + 1
        cluster.stop(gone)
        assert "no longer registered" in run("ClusterTool", f"--id {gone}", command="unregister")


@pytest.mark.long
def test_one_voter_becomes_three_and_one_again(tmp_path: Path) -> None:
    with Cluster(OdradekFromFile(), tmp_path) as cluster:
        bootstrapped(cluster, 1, 1)
        bootstrapped(cluster, 2, 1)
        bootstrapped(cluster, 3, 1, role="controller")
        cluster.nodes[2].configure({"controller.quorum.auto.join.enable": "true"})
        cluster.start([1])
        cluster.create_topic("t", replication=1)
        assert confluent.send(cluster, "t", [b"alone"]) == [0]

        cluster.start([2])
        cluster.nodes[3].spawn()
        wait_until(lambda: members(cluster) == ([1, 2], [3]), 60, cluster.log_tails)
        config = ["--command-config", str(tmp_path / "node3" / "server.properties")]
        assert "Added controller 3" in tool(cluster, 3, "MetadataQuorumCommand", *config, "add-controller")
        assert members(cluster) == ([1, 2, 3], [])

        cluster.kill(1)
        cluster.controller(besides=[1])
        cluster.kill_all()
        for node in cluster.nodes.values():
            node.spawn()
        wait_until(lambda: cluster.maybe_view(["t"], 1), 60, cluster.log_tails)
        assert confluent.send(cluster, "t", [b"of three"], enable_idempotence=True) == [1]

        for node in (3, 2):
            named = ["--controller-id", str(node), "--controller-directory-id", directory_id(cluster, node)]
            tool(cluster, 1, "MetadataQuorumCommand", "remove-controller", *named)
            cluster.stop(node)
            tool(cluster, 1, "ClusterTool", "--id", str(node), command="unregister-controller")
        cluster.kill(1)
        cluster.start([1])
        assert members(cluster) == ([1], [])
        assert confluent.send(cluster, "t", [b"alone again"], enable_idempotence=True) == [2]


def restart(cluster: Cluster, node: int, settings: dict[str, str]) -> None:
    cluster.kill(node)
    cluster.nodes[node].configure(settings)
    cluster.start([node])


@pytest.mark.long
def test_a_running_cluster_gets_tls_and_a_login_on_its_controller_listener(tmp_path: Path) -> None:
    """In the three rounds of docs/reference/nodes.md. The controllers move to other ports by that."""
    secure = dict(zip((1, 2, 3), quiet_ports(3), strict=True))
    with Cluster(OdradekFromFile(), tmp_path) as cluster:
        for node in cluster.nodes:
            bootstrapped(cluster, node, 1, 2, 3)
        cluster.start()
        security = Authority(tmp_path).node_properties() | {
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURE:SASL_SSL",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256",
            "sasl.mechanism.controller.protocol": "SCRAM-SHA-256",
            "odradek.scram.users": "SCRAM-SHA-256=[name=node,password=secret]",
            "listener.name.secure.scram-sha-256.sasl.jaas.config": "org.apache.kafka.common.security.scram"
            '.ScramLoginModule required username="node" password="secret";',
        }
        for names in ("CONTROLLER,SECURE", "SECURE,CONTROLLER", "SECURE"):
            for node, server in cluster.nodes.items():
                ports = {"CONTROLLER": cluster.controller_ports, "SECURE": secure}
                listeners = [f"{name}://{HOST}:{ports[name][node]}" for name in names.split(",")]
                servers = [f"{HOST}:{port}" for port in ports[names.split(",")[0]].values()]
                settings = {
                    "listeners": ",".join([f"PLAINTEXT://{server.bootstrap}", *listeners]),
                    "controller.listener.names": names,
                    "controller.quorum.bootstrap.servers": ",".join(servers),
                }
                restart(cluster, node, security | settings)
        cluster.create_topic("t")
        leader = cluster.controller()
        cluster.kill(leader)
        cluster.controller(besides=[leader])
        shutil.rmtree(tmp_path / f"node{leader}" / "data")
        cluster.start([leader])
        cluster.await_in_sync({"t": 1}, 3)


@pytest.mark.long
def test_a_controller_moves_and_then_continues_without_the_others(tmp_path: Path) -> None:
    with Cluster(OdradekFromFile(), tmp_path) as cluster:
        for node in cluster.nodes:
            bootstrapped(cluster, node, 1, 2, 3)
        cluster.start()
        cluster.create_topic("t")
        cluster.controller_ports[3] = quiet_ports(1)[0]
        restart(cluster, 3, {"listeners": cluster.properties_of(3)["listeners"]})
        cluster.kill_all()
        cluster.start([2, 3])

        cluster.kill_all()
        cluster.nodes[2].spawn("--force-voters")
        cluster.await_serving()
        assert cluster.controller() == 2
        shutil.rmtree(tmp_path / "node1" / "data")
        cluster.start([1])
        assert "t" in cluster.view(["t"], of=1).topics
