"""The procedures of docs/operate/cluster.md on real nodes, under a writer that must lose nothing."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections import Counter
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from confluent_kafka import KafkaException, TopicPartition
from tests.support.clients import confluent
from tests.support.clients.load import PARTITIONS, Load
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.presets import OF_THREE, on_kafka
from tests.support.processes.roles import Isolated
from tests.support.processes.servers import HOST, Server, free_port
from tests.support.waiting import wait_until

from odradek.client.cli import exits
from odradek.common.version import VERSION

pytestmark = [
    pytest.mark.long,
    pytest.mark.timeout(600),
    pytest.mark.skipif(on_kafka(), reason="the odradek command needs gRPC"),
]
PROGRAM = Path(sys.executable).parent / "odradek"
SETTINGS = OF_THREE | {"min.insync.replicas": "2"}
THROTTLE = "odradek.reassignment.throttled.rate"


class Operator:
    """Someone with the `odradek` command, which is told of the one node `asked`."""

    def __init__(self, cluster, brokers):
        self.cluster, self.asked = cluster, 1
        for node in brokers:
            cluster.nodes[node].configure({"odradek.grpc.listener": f"{HOST}:{free_port()}"})

    def begin(self, command):
        server = self.cluster.nodes[self.asked].properties["odradek.grpc.listener"]
        return subprocess.Popen(
            [PROGRAM, *command.split()],
            env={"ODRADEK_SERVER": server, "ODRADEK_CONFIG": "/nonexistent/profiles.toml"},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def finish(self, process, code=exits.OK):
        try:
            out, errors = process.communicate(timeout=180)
        finally:
            process.kill()
        assert process.returncode == code, out + errors + self.cluster.log_tails()
        return out, errors

    def run(self, command, code=exits.OK):
        return "".join(self.finish(self.begin(command), code))

    def get(self, command):
        out, _ = self.begin(f"{command} -o json").communicate(timeout=60)
        return json.loads(out)

    def begin_slowly(self, command):
        """Start a command under a low throttle, and return when its moves have begun."""
        process = self.begin(f"{command} --yes --throttle 100KiB")
        wait_until(lambda: self.get("cluster reassign") or None, 60, lambda: str(self.finish(process)))
        return process

    def join(self, node, roles="broker,controller", **more):
        """Start a node with empty directories, which knows the controllers by the addresses of the voters."""
        folder, port = self.cluster.folder / f"node{node}", free_port()
        shutil.rmtree(folder, ignore_errors=True)
        listeners = {
            "broker": f"PLAINTEXT://{HOST}:{port}",
            "controller": f"CONTROLLER://{HOST}:{free_port()}",
        }
        settings = SETTINGS | {
            "node.id": str(node),
            "process.roles": roles,
            "controller.quorum.bootstrap.servers": ",".join(
                one["address"] for one in self.get("cluster voters list")
            ),
            "controller.listener.names": "CONTROLLER",
            "listeners": ",".join(listeners[role] for role in roles.split(",")),
            "log.dirs": str(folder / "data"),
            "odradek.grpc.listener": f"{HOST}:{free_port()}" if "broker" in roles else "",
        }
        self.cluster.nodes[node] = Server(OdradekFromFile(), folder, settings | more, port)
        self.cluster.nodes[node].spawn()
        wait_until(lambda: node in self.nodes(alive=True), 60, self.cluster.log_tails)

    def nodes(self, *, alive=False):
        info = self.get("cluster")
        return {one["node"]: one for one in info["nodes"] + info["controllers"] if one["alive"] or not alive}

    def voters(self):
        return [one["node"] for one in self.get("cluster voters list") if one["role"] == "voter"]

    def await_exit(self, node):
        assert self.cluster.nodes[node].wait(60) == 0, self.cluster.log_tails()

    def check(self, brokers, factors):
        """The cluster is healthy with exactly these brokers and numbers of replicas, and has no throttle left."""
        wait_until(lambda: self.get("cluster health")["healthy"], 60, lambda: self.run("cluster health"))
        assert [one["node"] for one in self.get("cluster brokers")] == brokers
        partitions = self.get("cluster partitions")
        assert {(one["topic"], len(one["replicas"])) for one in partitions} == set(factors.items())
        assert {node for one in partitions for node in one["replicas"]} <= set(brokers)
        assert not re.search(r"odradek\S+throttle", self.run("config list cluster"))
        return partitions

    def fill(self, topic, partitions, replicas):
        """Create a topic with 2 MB in each partition."""
        self.run(f"topic create {topic} --partitions {partitions} --replication-factor {replicas}")
        for partition in range(partitions):
            confluent.send(self.cluster, topic, [os.urandom(50_000)] * 40, partition, enable_idempotence=True)

    def read(self, topic, partitions, count):
        client = confluent.consumer(self.cluster, "reader")
        client.assign([TopicPartition(topic, number, 0) for number in range(partitions)])
        messages = confluent.poll(client, count, 60) + confluent.poll(client, 1, 1)
        client.close()
        return messages


@contextmanager
def writer(operator, topic):
    """Write with acks=all meanwhile. Afterwards the topic has each record once, in order, where it was acknowledged."""
    load = Load(operator.cluster, topic, per_s=200, acks="all", enable_idempotence=True)
    try:
        load.reach(10)
        yield load
        load.reach(len(load.acknowledged) + 10, 60)
        load.finish(60)
    finally:
        load.abandon()
    assert not load.failed
    messages = operator.read(topic, PARTITIONS, load.sent)
    assert sorted(int(one.value()) for one in messages) == list(range(load.sent))
    for one in messages:
        assert divmod(int(one.value()), PARTITIONS) == (one.offset(), one.partition())
        assert load.acknowledged[int(one.value())][1] in (one.offset(), -1)


@pytest.fixture
def operator(tmp_path):
    """Three nodes with a list of voters, as the manual sets them up."""
    with Cluster(OdradekFromFile(), tmp_path, properties=SETTINGS) as cluster:
        operator = Operator(cluster, cluster.nodes)
        cluster.start()
        operator.run(f"topic create orders -p {PARTITIONS}")
        yield operator


def spread(nodes):
    counts = Counter(nodes)
    return len(counts), max(counts.values()) - min(counts.values()) <= 1


def test_three_nodes_grow_to_five_and_shrink_again(operator):
    operator.fill("bulk", 7, 3)
    operator.run("config set cluster follower.replication.throttled.rate=77777")
    group = confluent.consumer(operator.cluster, "billing")
    group.commit(offsets=[TopicPartition("bulk", 0, 17)], asynchronous=False)
    factors = {"orders": 3, "bulk": 3}
    with writer(operator, "orders"):
        assert "set-replicas" in operator.run("cluster decommission 3 --yes", exits.FAILED)
        operator.join(4)
        operator.join(5)
        assert "bootstrap.servers" in operator.run("cluster voters add 4 5")
        assert operator.voters() == [1, 2, 3, 4, 5]
        assert {one["version"] for one in operator.nodes().values()} == {VERSION}

        before = operator.get("cluster partitions")
        assert "copy" in operator.run("cluster rebalance --dry-run")
        operator.run("cluster rebalance", exits.USAGE)
        assert [one["replicas"] for one in operator.get("cluster partitions")] == [
            one["replicas"] for one in before
        ]
        interrupted = operator.begin_slowly("cluster rebalance")
        interrupted.send_signal(signal.SIGINT)
        assert "Run the command again" in operator.finish(interrupted, exits.INTERRUPTED)[1]
        assert operator.get("cluster rebalance --dry-run")["throttle_bytes_per_second"] == 100 * 1024
        operator.run("cluster rebalance --yes --throttle off")
        partitions = operator.check([1, 2, 3, 4, 5], factors)
        assert spread(node for one in partitions for node in one["replicas"]) == (5, True)
        assert spread(one["leader"] for one in partitions) == (5, True)
        assert operator.get("cluster rebalance --dry-run")["steps"] == []

        # The active controller leaves, and it is the only node that the command is told of.
        operator.asked = first = operator.get("cluster")["controller"]
        second = 1 if first != 1 else 2
        killed = operator.begin_slowly(f"cluster decommission {first} {second}")
        killed.kill()
        operator.finish(killed, -signal.SIGKILL)
        operator.run("topic create late -p 5")
        assert not {first, second} & {
            node for one in operator.get("cluster partitions late") for node in one["replicas"]
        }
        said = operator.run(f"cluster decommission {first} {second} --yes --throttle 1MiB")
        assert "moving: " in said and "from now on use -s" in said
        operator.await_exit(first)
        operator.await_exit(second)
        rest = sorted({1, 2, 3, 4, 5} - {first, second})
        operator.asked = rest[0]
        operator.check(rest, factors | {"late": 3})
        assert operator.voters() == sorted(operator.nodes()) == rest

        operator.cluster.nodes[first].spawn()
        assert operator.cluster.nodes[first].wait(30) != 0
        assert "was decommissioned" in operator.cluster.nodes[first].log_tail()
        # The nodes that are left start again with the files that they have.
        operator.cluster.stop()
        operator.cluster.start(rest)
        operator.check(rest, factors | {"late": 3})
    assert len(operator.read("bulk", 7, 7 * 40)) == 7 * 40
    assert "77777" in operator.run("config list cluster")

    def committed():
        with suppress(KafkaException):  # the client may still ask the coordinator from before the restart
            return group.committed([TopicPartition("bulk", 0)], 30)[0].offset

    assert wait_until(committed, 60, "the committed offset") == 17
    group.close()


def test_nodes_are_replaced(operator):
    operator.fill("bulk", 2, 3)
    factors = {"orders": 3, "bulk": 3}
    with writer(operator, "orders"):
        # The same id and address, with an empty disk.
        operator.cluster.kill(2)
        shutil.rmtree(operator.cluster.folder / "node2" / "data")
        operator.cluster.start([2])
        operator.check([1, 2, 3], factors)

        # Another machine, for a node that is lost for good. The first replacement dies during the copy.
        operator.cluster.kill(3)
        assert operator.nodes()[3]["version"] is None
        operator.join(4)
        waiting = operator.begin_slowly("cluster decommission 3")
        operator.cluster.kill(4)
        while "node 4 is down" not in (line := waiting.stderr.readline()):
            assert line
        waiting.send_signal(signal.SIGINT)
        operator.finish(waiting, exits.INTERRUPTED)
        operator.join(5)
        operator.run("cluster decommission 3 4 --yes --throttle off")
        operator.run("cluster voters add 5")
        operator.check([1, 2, 5], factors)
        assert operator.voters() == sorted(operator.nodes()) == [1, 2, 5]

        # A running node makes way for one with an id that was used before.
        operator.join(4)
        operator.run("cluster voters add 4")
        operator.run("cluster decommission 2 --yes")
        operator.await_exit(2)
        operator.check([1, 4, 5], factors)
        operator.run("cluster features upgrade --dry-run")
        operator.cluster.kill(1)  # the new voters are the majority
        operator.asked = 4
        wait_until(lambda: operator.get("cluster")["controller"] in (4, 5), 60, "a new controller")
    assert len(operator.read("bulk", 2, 2 * 40)) == 2 * 40


def test_a_topic_takes_writes_while_it_gets_more_replicas(operator):
    operator.run(f"topic create single -p {PARTITIONS} -r 1")
    operator.fill("bulk", 1, 1)
    with writer(operator, "single"):
        slow = operator.begin_slowly("topic set-replicas bulk 3")
        assert confluent.send(operator.cluster, "bulk", [b"meanwhile"], acks="all", retries=0) == [40]
        assert operator.get("cluster reassign")
        operator.run(f"config set cluster {THROTTLE}=100000000")
        operator.finish(slow)
        assert THROTTLE in operator.run("config list cluster")
        operator.run(f"config delete cluster {THROTTLE}")
        operator.run("topic set-replicas single 3 --yes")
        operator.check([1, 2, 3], {"orders": 3, "single": 3, "bulk": 3})
        assert "room for 3" in operator.run("topic set-replicas single 4 --yes", exits.FAILED)
        assert "min.insync.replicas=2" in operator.run("topic set-replicas single 1 --yes")
        operator.check([1, 2, 3], {"orders": 3, "single": 1, "bulk": 3})


def test_moves_are_cancelled_by_topic_and_not_begun_if_they_cannot_end(operator):
    operator.fill("bulk", 1, 1)
    operator.run("topic add-partitions bulk -n 1")
    operator.run(f"config set cluster {THROTTLE}=1000")
    operator.run("cluster reassign bulk/0:1,2,3")
    operator.run("config set cluster odradek.task.throttle.1000.replaces.7777=1")  # as after Ctrl-C
    operator.run("cluster reassign --cancel bulk")
    assert [one["value"] for one in operator.get("config list cluster")] == ["7777"]
    operator.join(4, "broker")
    operator.join(5, "broker")
    operator.cluster.kill(3)
    assert "while node 3 is down" in operator.run("topic set-replicas orders 4 --yes", exits.FAILED)
    assert operator.get("cluster reassign") == []


def test_separate_roles_replace_a_controller_and_a_host_of_two_processes(tmp_path):
    with Isolated(tmp_path, brokers=2, properties=SETTINGS | {"default.replication.factor": "2"}) as cluster:
        operator = Operator(cluster, cluster.brokers)
        cluster.start(cluster.nodes)
        operator.run(f"topic create orders -p {PARTITIONS}")
        with writer(operator, "orders"):
            operator.join(104, "controller")
            cluster.controller_ports[104] = 0
            assert operator.nodes()[104]["roles"] == ["observer"]
            assert {one["version"] for one in operator.nodes().values()} == {VERSION}
            operator.run("cluster voters add 104")
            operator.run("cluster voters remove 101")
            assert operator.nodes()[101]["roles"] == ["observer"]
            operator.run("cluster decommission 101 --yes")
            operator.await_exit(101)
            assert operator.voters() == [102, 103, 104]

            operator.join(3, "broker", **{"odradek.processes": "2", "odradek.processes.port.step": "1"})
            wait_until(lambda: 1003 in operator.nodes(alive=True), 60, cluster.log_tails)
            operator.run("cluster rebalance --yes")
            assert operator.nodes()[1003]["replicas"]
            assert "name that alone" in operator.run("cluster decommission 3 1003 --yes", exits.FAILED)
            operator.run("cluster decommission 3 --yes")
            operator.await_exit(3)
            operator.check([1, 2], {"orders": 2})
            assert sorted(operator.nodes()) == [1, 2, 102, 103, 104]


@pytest.mark.parametrize("setting", ["voters", "bootstrap.servers"])
def test_one_node_grows_to_three_and_gets_another_disk(tmp_path, setting):
    with Cluster(OdradekFromFile(), tmp_path, 1, properties=SETTINGS) as cluster:
        operator, first = Operator(cluster, cluster.nodes), cluster.nodes[1]

        def name(addresses):
            first.configure(
                {"controller.quorum.voters": "", "controller.quorum.bootstrap.servers": addresses}
            )

        if setting != "voters":
            name(f"{HOST}:{cluster.controller_ports[1]}")
        cluster.start()
        cluster_id = operator.get("cluster")["cluster_id"]
        operator.join(2)
        operator.join(3)
        assert "second cluster" in operator.run("cluster voters add 2 3")
        assert "second cluster" in operator.run("doctor --watch 0", exits.PARTLY)
        wait_until(lambda: "second cluster" in first.log_tail(100_000), 30, first.log_tail)
        name(",".join(one["address"] for one in operator.get("cluster voters list")))
        cluster.stop(1)
        cluster.start([1])
        assert not [one for one in operator.get("doctor --watch 0")["findings"] if one["check"] == "settings"]
        cluster.stop(1)
        shutil.rmtree(cluster.folder / "node1" / "data")
        cluster.start([1])
        operator.check([1, 2, 3], {})
        assert operator.get("cluster")["cluster_id"] == cluster_id


def test_a_lost_node_returns_and_its_id_is_used_again(operator):
    operator.run("topic set-replicas orders 2 --yes")
    operator.cluster.kill(3)
    wait_until(lambda: 3 not in operator.nodes(alive=True), 60, "node 3 is down")
    operator.run("cluster decommission 3 --yes")
    operator.cluster.nodes[3].spawn()
    wait_until(lambda: len(operator.get("cluster voters list")) == 3, 60, operator.cluster.log_tails)
    began_s, again = time.monotonic(), operator.begin("cluster decommission 3 --yes")
    while "stop it by hand" not in (line := again.stderr.readline()):
        assert line
    assert time.monotonic() - began_s < 25
    operator.cluster.kill(3)
    operator.finish(again)

    operator.join(3)
    operator.run("cluster voters add 3")
    address = operator.get("cluster voters list")[2]["address"]
    assert f"CONTROLLER://{address}" in operator.cluster.nodes[3].properties["listeners"]
