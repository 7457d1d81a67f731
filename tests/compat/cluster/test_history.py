"""The history of real processes that are written to by a Kafka client, killed and started again."""

import json
from urllib.request import Request, urlopen

import pytest
from tests.support.clients import confluent
from tests.support.processes.clusters import Cluster, OdradekFromFile, until
from tests.support.processes.presets import OF_THREE, replicated_topic
from tests.support.processes.servers import HOST, quiet_ports

pytestmark = pytest.mark.long


def test_the_past_survives_each_node(tmp_path):
    http = {node: f"{HOST}:{port}" for node, port in enumerate(quiet_ports(3), 1)}

    def samples(node):
        url = f"http://{http[node]}/odradek.v1.ClusterService/GetHistory"
        with urlopen(Request(url, b"{}", {"content-type": "application/json"}), timeout=20) as answer:
            return json.load(answer)["samples"]

    def records(node):
        return sum(5 * one["recordsInRate"] for one in samples(node))

    own = {node: {"odradek.http.listener": address} for node, address in http.items()}
    with Cluster(OdradekFromFile(), tmp_path, 3, OF_THREE, own) as cluster:
        cluster.start()
        topic = replicated_topic(cluster)
        until(lambda: all(map(samples, http)), 30, "a sample on each node")
        confluent.send(cluster, topic, [b"v"] * 1000)
        until(lambda: all(records(node) > 800 for node in http), 30, "the records in each history")
        assert any("produceP99Ms" in one for one in samples(1))
        cluster.kill(1)
        cluster.start([1])
        count = len(samples(2))
        until(lambda: len(samples(2)) > count + 1, 30, "two more samples")
        for node in http:
            assert records(node) == pytest.approx(1000, rel=0.2)
            assert all(one["recordsInRate"] >= 0 == one["bytesOutRate"] for one in samples(node))
