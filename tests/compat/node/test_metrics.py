"""Metrics of a real node that real clients have used, as the tools for Prometheus see them."""

from __future__ import annotations

import http.client
from collections.abc import Iterator

import pytest
from tests.support.clients import confluent
from tests.support.clients.toolchains import needed, run
from tests.support.processes.servers import HOST, Odradek, Server, free_port


@pytest.fixture(scope="module")
def scraped(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """Both formats, from a node that has topics, records, a group with lag, and a topic that is gone."""
    port = free_port()
    folder = tmp_path_factory.mktemp("metrics")
    with Server(Odradek(), folder, {"odradek.http.listener": f"{HOST}:{port}"}) as server:
        server.start()
        confluent.send(server, "orders", [b"x" * 100] * 50)
        consumer = confluent.consumer(server, "readers")
        consumer.subscribe(["orders"])
        messages = confluent.poll(consumer, 20)
        consumer.commit(message=messages[-1], asynchronous=False)
        confluent.send(server, "gone", [b"y"])
        admin = confluent.admin(server)
        for future in admin.delete_topics(["gone"]).values():
            future.result(30)
        yield {
            "text": get(port, "text/plain;version=0.0.4"),
            "openmetrics": get(port, "application/openmetrics-text;version=1.0.0"),
        }
        consumer.close()


def get(port: int, accept: str) -> str:
    connection = http.client.HTTPConnection(HOST, port, timeout=30)
    connection.request("GET", "/metrics", headers={"accept": accept})
    answer = connection.getresponse()
    text = answer.read().decode()
    connection.close()
    assert answer.status == 200, text
    return text


def samples(text: str) -> dict[str, float]:
    lines = (line for line in text.splitlines() if not line.startswith("#"))
    return {name: float(number) for name, number in (line.rsplit(" ", 1) for line in lines)}


def test_the_numbers_are_those_of_what_clients_did(scraped: dict[str, str]) -> None:
    found = samples(scraped["text"])
    partition = 'partition="0",topic="orders"'
    assert found[f"kafka_topic_partition_current_offset{{{partition}}}"] == 50
    assert found[f"kafka_topic_partition_oldest_offset{{{partition}}}"] == 0
    assert found[f"kafka_log_size{{{partition}}}"] > 5000
    group = 'consumergroup="readers",topic="orders"'
    assert found[f'kafka_consumergroup_current_offset{{{group},partition="0"}}'] == 20
    assert found[f'kafka_consumergroup_lag{{{group},partition="0"}}'] == 30
    assert found[f"kafka_consumergroup_lag_sum{{{group}}}"] == 30
    assert found['kafka_consumergroup_members{consumergroup="readers"}'] == 1
    prefix = "kafka_server_brokertopicmetrics_"
    assert found[prefix + 'messagesin_total{topic="orders"}'] == 50
    assert found[prefix + "messagesin_total"] == 51, "what was deleted was produced all the same"
    assert found[prefix + 'bytesout_total{topic="orders"}'] >= 2000
    assert 1 <= found[prefix + 'totalproducerequests_total{topic="orders"}'] <= 50
    assert found[prefix + 'totalfetchrequests_total{topic="orders"}'] >= 1
    assert found['kafka_network_requestmetrics_requests_total{request="Produce"}'] >= 2
    assert not [name for name in found if "gone" in name]


@pytest.mark.long
def test_promtool_has_nothing_to_complain_of(scraped: dict[str, str]) -> None:
    assert run([needed("promtool", "it checks the metrics"), "check", "metrics"], stdin=scraped["text"]) == ""
