"""The history and the findings of real processes that are frozen, killed and started again."""

import json
from urllib.request import Request, urlopen

import pytest
from tests.support.clients import confluent
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.presets import OF_THREE, replicated_topic
from tests.support.processes.servers import HOST, quiet_ports
from tests.support.waiting import wait_until

pytestmark = pytest.mark.ci


@pytest.fixture
def http():
    return {node: f"{HOST}:{port}" for node, port in enumerate(quiet_ports(3), 1)}


@pytest.fixture
def cluster(tmp_path, http):
    own = {node: {"odradek.http.listener": address} for node, address in http.items()}
    with Cluster(OdradekFromFile(), tmp_path, 3, OF_THREE, own) as three:
        three.start()
        yield three


def post(address, path):
    request = Request(f"http://{address}/{path}", b"{}", {"content-type": "application/json"})
    with urlopen(request, timeout=20) as answer:
        return json.load(answer)


def test_the_past_survives_a_restart(cluster, http):
    def samples(node):
        return post(http[node], "odradek.v1.ClusterService/GetHistory")["samples"]

    def records(node):
        return sum(5 * one["recordsInRate"] for one in samples(node))

    topic = replicated_topic(cluster)
    wait_until(lambda: all(map(samples, http)), 30, "a sample on each node")
    confluent.send(cluster, topic, [b"v"] * 1000)
    wait_until(lambda: all(records(node) > 800 for node in http), 30, "the records in each history")
    assert any("produceP99Ms" in one for one in samples(1))
    cluster.kill(1)
    cluster.start([1])
    count = len(samples(2))
    wait_until(lambda: len(samples(2)) > count + 1, 30, "two more samples")
    for node in http:
        assert records(node) == pytest.approx(1000, rel=0.2)
        assert all(one["recordsInRate"] >= 0 == one["bytesOutRate"] for one in samples(node))


def test_a_frozen_controller_is_found_while_it_is_frozen(cluster, http):
    def alerts():
        found = post(http[frozen % 3 + 1], "console/findings")["findings"]
        return {one["alert"] for one in found} - {"", "OdradekDiskSpaceLow"}

    replicated_topic(cluster)
    frozen = cluster.controller()
    wait_until(lambda: not alerts(), 60, lambda: str(alerts()))
    cluster.pause(frozen)
    expected = {"OdradekBrokerDown", "OdradekVoterDown", "OdradekPartitionsUnderReplicated"}
    wait_until(lambda: alerts() == expected, 30, lambda: str(alerts()))
    cluster.resume(frozen)
    wait_until(lambda: not alerts(), 60, lambda: str(alerts()))
