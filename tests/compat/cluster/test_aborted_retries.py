"""librdkafka aborts a transaction while a written batch waits for its retry, and uses its sequence numbers again."""

import pytest
from confluent_kafka import KafkaException, TopicPartition
from tests.support.clients import confluent
from tests.support.processes.presets import replicated_topic

pytestmark = pytest.mark.ci


def test_the_next_transaction_that_commits_has_its_record(cluster):
    topic = replicated_topic(cluster)
    follower = min(set(cluster.nodes) - {cluster.leader_of(topic), cluster.controller()})
    producer = confluent.producer(
        cluster,
        transactional_id=topic,
        request_timeout_ms=300,
        retry_backoff_ms=2000,
        retry_backoff_max_ms=2000,
    )
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(topic, b"aborted")
    assert not producer.flush(30)
    cluster.pause(follower)
    producer.produce(topic, b"written, but timed out")
    producer.flush(0.8)
    cluster.resume(follower)
    producer.abort_transaction(30)

    def commit():
        producer.begin_transaction()
        producer.produce(topic, b"committed")
        producer.commit_transaction(30)

    try:
        commit()
    except KafkaException as error:
        assert error.args[0].txn_requires_abort()
        producer.abort_transaction(30)
        commit()
    confluent.send(cluster, topic, [b"last"])
    consumer = confluent.consumer(cluster, topic)
    consumer.assign([TopicPartition(topic, 0, 0)])
    values = [message.value() for message in confluent.poll(consumer, 2)]
    consumer.close()
    assert values == [b"committed", b"last"]
