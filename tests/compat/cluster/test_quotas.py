"""Quotas on three nodes."""

import struct

import pytest
from tests.support.clients import wire
from tests.support.clients.quotas import administer_quotas, set_quota, throttles_of_a_producer
from tests.support.processes.presets import replicated_topic
from tests.support.waiting import wait_until


def test_the_controller_throttles_mutations_that_another_node_forwards(steady_cluster):
    server = steady_cluster.nodes[min(set(steady_cluster.nodes) - {steady_cluster.controller()})]
    set_quota(server, {"client-id": "wire"}, "controller_mutation_rate", 1)
    topic = wire.string("costly") + struct.pack(">ih", 20, 1) + wire.array([]) * 2
    with server.connect() as connection:
        answer = connection.call(wire.CREATE_TOPICS, 4, wire.array([topic]) + struct.pack(">ib", 30_000, 0))
        assert 0 < answer.int32() <= 9_000
        connection.socket.settimeout(0.2)
        connection.send(wire.request(wire.API_VERSIONS, 0, 0, b""))
        with pytest.raises(TimeoutError):
            connection.receive()
        set_quota(server, {"client-id": "wire"}, "controller_mutation_rate", None)
        connection.socket.settimeout(30)
        assert connection.receive()


def test_replication_is_exempt_from_default_quotas(steady_cluster):
    topic, batch = (
        replicated_topic(steady_cluster, configs={"min.insync.replicas": "3"}),
        wire.record_batch([bytes(9999)]),
    )
    leader = steady_cluster.nodes[steady_cluster.leader_of(topic, 0)]
    set_quota(leader, {"user": None}, "consumer_byte_rate", 1)
    with leader.connect() as connection:
        assert [wire.produce(connection, {topic: [0]}, batch)[0].error for _ in range(5)] == [0] * 5
        wait_until(
            lambda: connection.call(wire.FETCH, 4, wire.fetch_body(topic, 0, 0)).int32() or None,
            30,
            "a throttle",
        )
    set_quota(leader, {"user": None}, "consumer_byte_rate", None)


@pytest.mark.long
@pytest.mark.timeout(1200)
def test_kafka_configs_sets_quotas_that_outlive_a_kill_of_all_nodes(cluster):
    def restart():
        cluster.kill_all()
        cluster.start()

    administer_quotas(cluster.bootstrap, restart)
    assert throttles_of_a_producer(cluster, replicated_topic(cluster), "app", 30)
