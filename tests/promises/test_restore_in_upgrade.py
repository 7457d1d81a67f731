"""A restore works while a cluster is upgraded from release 0.4.0, and says what it leaves out."""

import pytest
from tests.promises.test_upgrade import RELEASES, cluster  # noqa: F401
from tests.support.clients import confluent
from tests.support.processes.clusters import OdradekFromFile

from odradek.client import sync
from odradek.node.cli import main


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("commit", [RELEASES["0.4.0"]])
def test_leader_epochs_are_raised_once_the_last_node_is_upgraded(cluster, tmp_path, capsys):  # noqa: F811
    location = str(tmp_path / "backups")
    addresses = {node: one.properties["odradek.grpc.listener"] for node, one in cluster.nodes.items()}
    cluster.create_topic("orders", 1, 3)
    confluent.send(cluster, "orders", [b"order"])
    assert main(["backup", "create", location, "-s", addresses[1]]) == 0
    for node, server in cluster.nodes.items():
        cluster.stop(node)
        server.flavour = OdradekFromFile()
        cluster.start([node])
        for at in 1, 3:
            name = f"with-{node}-at-{at}"
            assert (
                main(["backup", "restore", location, "--topic", "orders", "--as", name, "-s", addresses[at]])
                == 0
            )
            with sync.Admin(addresses[at]) as admin:
                (partition,) = admin.list_partitions(name)
            is_upgraded = node == 3
            assert (partition.leader_epoch > 1_000) == is_upgraded
            assert capsys.readouterr().err.count("leader epochs begin anew") == (0 if is_upgraded else 1)
