"""The commands of "Lost passwords" in docs/operate/recovery.md, as written, and a start that needs none of them."""

import asyncio
import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support import waiting
from tests.support.in_process.controllers import ScramControllers
from tests.support.markdown import blocks
from tests.support.places import ROOT
from tests.support.processes.clusters import OdradekFromFile
from tests.support.processes.servers import HOST, Server, quiet_ports
from tests.support.security.logins import SCRAM
from tests.support.security.sasl_client import upsertion
from tests.support.waiting import wait_until

BOTH = "broker,controller"
LAYOUTS = {
    "one node": [BOTH],
    "three nodes": [BOTH] * 3,
    "separate roles": ["controller", "controller", "controller", "broker"],
}


def nodes_of(roles, folder):
    """The nodes, and the gRPC address of the last."""
    ports = {node: quiet_ports(3) for node in range(1, len(roles) + 1)}
    voters = [f"{node}@{HOST}:{ports[node][1]}" for node in ports if "controller" in roles[node - 1]]
    nodes = []
    for (node, (port, quorum, grpc)), role in zip(ports.items(), roles):
        listeners = {"broker": f"CLIENTS://{HOST}:{port}", "controller": f"CONTROLLER://{HOST}:{quorum}"}
        settings = {
            "node.id": node,
            "process.roles": role,
            "log.dirs": folder / f"data{node}",
            "controller.quorum.voters": ",".join(voters),
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "CLIENTS",
            "listeners": ",".join(listeners[one] for one in role.split(",")),
            "listener.security.protocol.map": "CLIENTS:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,GRPC:SASL_PLAINTEXT",
            "odradek.grpc.listener": f"{HOST}:{grpc}" if "broker" in role else "",
            "sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "sasl.mechanism.controller.protocol": "SCRAM-SHA-512",
            "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512",
            "sasl.jaas.config": f'{SCRAM} username=node password="node-secret";',
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:admin;User:node",
            "odradek.scram.users": "SCRAM-SHA-512=[name=node,password=node-secret],"
            "SCRAM-SHA-512=[name=admin,password=first]",
        }
        nodes.append(Server(OdradekFromFile(), folder / f"node{node}", settings, port))
    return nodes, f"{HOST}:{grpc}"


@pytest.mark.long
@pytest.mark.timeout(300)
@pytest.mark.parametrize("layout", LAYOUTS)
def test_one_controller_brings_the_super_user_back(tmp_path, layout):
    page = (
        (ROOT / "docs/operate/recovery.md")
        .read_text()
        .partition("## Lost passwords")[2]
        .partition("\n## ")[0]
    )
    start, set_password = (block.text for block in blocks(page, whole=True))
    nodes, address = nodes_of(LAYOUTS[layout], tmp_path)
    environ = os.environ | {
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "ODRADEK_SERVER": address,
        "ODRADEK_TLS": "false",
        "ODRADEK_USERNAME": "admin",
    }

    def works(command, password=""):
        given = environ | {"ODRADEK_PASSWORD": password}
        return not subprocess.run(["bash", "-c", command], cwd=tmp_path, env=given, check=False).returncode

    def restart(*options):
        assert nodes[0].stop() == 0
        nodes[0].spawn(*options)

    try:
        for node in nodes:
            node.spawn()
        wait_until(lambda: works("odradek user list", "first"), 90, nodes[-1].log_tail)
        assert works("odradek user delete admin --yes", "first")
        wait_until(lambda: not works("odradek user list", "first"), 30, "the lockout")
        assert start.startswith("odradek start --config server.properties ")
        restart(*shlex.split(start)[4:])
        wait_until(lambda: "remove this setting now" in nodes[0].log.read_text(), 90, nodes[0].log_tail)
        (tmp_path / "admin.password").write_text("second\n")
        wait_until(lambda: works(set_password), 30, "a new password")
        restart()
        wait_until(lambda: works("odradek user list", "second"), 90, nodes[0].log_tail)
        assert not works("odradek user list", "for-a-moment") and not works("odradek user list", "first")
        assert "for-a-moment" not in nodes[0].log.read_text()
    finally:
        for node in nodes:
            node.kill()


@pytest.fixture
async def cluster(tmp_path):
    async with ScramControllers(tmp_path) as controllers:
        yield controllers


@pytest.mark.long
async def test_without_a_quorum_a_first_user_counts_that_another_controller_names(cluster):
    await asyncio.gather(*cluster.boot(1, 2, 3))
    await cluster.alter(upsertions=[upsertion("seen")])
    await waiting.until(lambda: "seen" in cluster.servers[3]._node.image.scram)
    await cluster.stop(3)
    await waiting.until(lambda: any(node._node.controller.is_active for node in cluster.servers.values()))
    await cluster.alter(upsertions=[upsertion("one")])
    await asyncio.gather(cluster.stop(1), cluster.stop(2))
    more = {"odradek.scram.users": "SCRAM-SHA-256=[name=one,password=new]"}
    async with asyncio.timeout(30):
        await asyncio.gather(*cluster.boot(1, user="one", password="new"), *cluster.boot(3, more=more))
