"""librdkafka's producers go on with few retries after a partition has forgotten them."""

import pytest
from tests.support.clients import confluent
from tests.support.clients.kafka_messages import ask
from tests.support.processes.clusters import Cluster
from tests.support.processes.presets import OF_THREE, cluster_flavour, replicated_topic
from tests.support.waiting import wait_until

from odradek.proto.kafka.api import ApiKey

pytestmark = pytest.mark.ci

SOON = dict.fromkeys(
    (
        "producer.id.expiration.ms",
        "producer.id.expiration.check.interval.ms",
        "log.retention.check.interval.ms",
    ),
    "300",
)


def test_an_idempotent_and_a_transactional_producer_write_after_their_ids_have_expired(tmp_path):
    with Cluster(cluster_flavour(), tmp_path, 3, OF_THREE | SOON) as cluster:
        cluster.start()
        topic, reports = replicated_topic(cluster), []
        idempotent = confluent.producer(cluster, enable_idempotence=True, retries=2, batch_num_messages=1)
        transactional = confluent.producer(cluster, transactional_id="x", retries=2, batch_num_messages=1)
        transactional.init_transactions(30)

        def are_forgotten():
            leader, topics = (
                cluster.nodes[cluster.leader_of(topic, 0)],
                [{"name": topic, "partition_indexes": [0]}],
            )
            described = ask(leader, ApiKey.DESCRIBE_PRODUCERS, 0, topics=topics)
            return not described.topics[0].partitions[0].active_producers or None

        for _ in range(2):
            wait_until(are_forgotten, 30, "the expiry of both producers")
            transactional.begin_transaction()
            for producer in idempotent, transactional:
                for _ in range(5):
                    producer.produce(
                        topic, b"v", on_delivery=lambda error, one: reports.append(error or one.offset())
                    )
                assert not producer.flush(30)
            transactional.commit_transaction(30)
        assert reports == [*range(10), *range(11, 21)]
