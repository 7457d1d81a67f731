"""Quotas as librdkafka and Kafka's tools see them, on one node."""

import pytest
from confluent_kafka import Consumer, TopicPartition
from tests.support.clients import confluent
from tests.support.clients.quotas import administer_quotas, set_quota, throttles_of_a_producer
from tests.support.processes.presets import create_topic


def test_a_producer_is_told_its_throttle_time(node, topic):
    name = topic()
    set_quota(node, {"client-id": "slow-writer"}, "producer_byte_rate", 25_000)
    assert not throttles_of_a_producer(node, name, "another")
    assert throttles_of_a_producer(node, name, "slow-writer", 30)


def test_a_consumer_whose_quota_is_below_one_batch_is_throttled_and_gets_all_records(node, topic):
    name, events, values = topic(), [], [bytes([number]) * 11_000 for number in range(2)]
    confluent.send(node, name, values, batch_num_messages=1)
    set_quota(node, {"client-id": "slow-reader"}, "consumer_byte_rate", 10_000)
    settings = {"bootstrap.servers": node.bootstrap, "group.id": name, "client.id": "slow-reader"}
    client = Consumer(settings | {"throttle_cb": events.append})
    client.assign([TopicPartition(name, 0, 0)])
    assert [message.value() for message in confluent.poll(client, 2)] == values
    confluent.poll_until([client], lambda: any(event.throttle_time for event in events))
    client.close()


@pytest.mark.long
@pytest.mark.timeout(1200)
def test_kafka_configs_sets_quotas_that_outlive_a_kill(own_node):
    def restart():
        own_node.kill()
        own_node.start()

    administer_quotas(own_node.bootstrap, restart)
    assert throttles_of_a_producer(own_node, create_topic(own_node), "app", 30)
