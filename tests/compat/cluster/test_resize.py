"""`controller.quorum.voters` is edited as people do it: one node becomes three, and three become one."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from tests.support.clients import confluent
from tests.support.processes.clusters import Cluster
from tests.support.processes.presets import OF_THREE, cluster_flavour, on_kafka
from tests.support.processes.servers import quiet_ports
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.timeout(180),
    pytest.mark.skipif(on_kafka(), reason="Apache Kafka changes a quorum with its tools only"),
]
VOTERS = "controller.quorum.voters"


@pytest.mark.ci
def test_one_node_becomes_three_and_three_become_one(tmp_path: Path) -> None:
    with Cluster(cluster_flavour(), tmp_path, properties=OF_THREE) as cluster:
        first = cluster.nodes[1]
        all_voters = first.properties[VOTERS]
        alone = {VOTERS: all_voters.partition(",")[0]}

        def await_carried_out(times: int) -> None:
            wait_until(
                lambda: first.log.read_text().count("controller.quorum.voters is complete") == times,
                60,
                first.log_tail,
            )

        first.configure(alone)
        cluster.start([1])
        cluster.create_topic("kept", replication=1)
        assert confluent.send(first, "kept", [b"of one"]) == [0]
        cluster.stop(1)
        first.configure({VOTERS: all_voters})
        cluster.start()
        cluster.kill(1)  # perhaps in the middle of the change
        cluster.start([1])
        await_carried_out(1)
        cluster.kill(1)
        cluster.controller()  # the two others are a majority
        cluster.start([1])

        cluster.stop(1)
        first.configure(alone)
        cluster.start([1])
        await_carried_out(2)
        cluster.kill(2, 3)
        assert confluent.send(first, "kept", [b"of one again"]) == [1]


@pytest.mark.long
def test_voters_move_while_the_nodes_are_restarted_one_after_the_other(tmp_path: Path) -> None:
    """Each serves before the next one is restarted, although half of the nodes have the old addresses."""
    with Cluster(cluster_flavour(), tmp_path, properties=OF_THREE) as cluster:
        cluster.start()
        cluster.create_topic("kept")
        cluster.controller_ports |= zip((2, 3), quiet_ports(2))
        for number, (node, server) in enumerate(cluster.nodes.items()):
            cluster.stop(node)
            server.configure(cluster.properties_of(node))
            cluster.start([node])
            assert confluent.send(server, "kept", [b"moving"], enable_idempotence=True) == [number]


@pytest.mark.long
def test_a_node_goes_on_alone_and_those_that_it_gave_up_come_back(tmp_path: Path) -> None:
    """First with their logs: by these they are a majority, and would be a second cluster."""
    with Cluster(cluster_flavour(), tmp_path, properties=OF_THREE) as cluster:
        first = cluster.nodes[1]
        all_voters = first.properties[VOTERS]
        cluster.start()
        cluster.create_topic("kept", 1, 3, {"min.insync.replicas": "1"})
        cluster.await_in_sync({"kept": 1}, 3)
        assert confluent.send(first, "kept", [b"of three"]) == [0]
        first.configure({VOTERS: all_voters.partition(",")[0]})
        cluster.kill(1)
        first.spawn("--force-voters")
        assert first.process is not None
        assert first.process.wait(60) == 2, "a mistake: the others are there"
        first.kill()
        assert "is only for lost voters, but node" in first.log_tail()
        cluster.kill_all()
        first.spawn("--force-voters")
        cluster.await_serving()
        assert confluent.send(first, "kept", [b"of one"]) == [1]

        returned = [cluster.nodes[2], cluster.nodes[3]]
        for lost in returned:
            lost.spawn()
        for lost in returned:
            assert lost.process is not None
            assert lost.process.wait(60) == 1, lost.log_tail()
            lost.kill()
            assert "(`--force-voters`), so the data of that node is outdated" in lost.log_tail()
            assert "Traceback" not in lost.log.read_text()
        cluster.stop(1)
        for lost in returned:
            lost.spawn()
            assert lost.process is not None
            assert lost.process.wait(60) == 2, "also while the node that said so is away"
            lost.kill()
            shutil.rmtree(lost.properties["log.dirs"])
        first.configure({VOTERS: all_voters})
        cluster.start()
        wait_until(
            lambda: "controller.quorum.voters is complete" in first.log.read_text(), 60, first.log_tail
        )
        cluster.await_in_sync({"kept": 1}, 3)
        assert confluent.send(first, "kept", [b"of three again"]) == [2]
