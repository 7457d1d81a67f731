"""librdkafka over TLS, on one node and on three."""

from pathlib import Path

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer
from tests.support.clients import confluent
from tests.support.clients.confluent import api
from tests.support.processes.presets import OF_THREE, PROPERTIES, cluster_flavour, on_kafka, replicated_topic
from tests.support.processes.tls_cluster import TlsCluster
from tests.support.security.pki import PASSWORD
from tests.support.waiting import wait_until

pytestmark = pytest.mark.ci

VALUES = [b"%02d" % number * 100_000 for number in range(30)]
MUTUAL = {"inter.broker.listener.name": "SSL", "ssl.client.auth": "required"}


def alter(cluster, node, settings):
    admin, operation = api.AdminClient(cluster.librdkafka), api.AlterConfigOpType.SET
    entries = [
        api.ConfigEntry(f"listener.name.ssl.{name}", value, incremental_operation=operation)
        for name, value in settings.items()
    ]
    resource = api.ConfigResource("broker", str(node), incremental_configs=entries)
    admin.incremental_alter_configs([resource])[resource].result(30)


def consume(cluster, topic):
    consumer = confluent.consumer(cluster, topic, **cluster.librdkafka)
    consumer.subscribe([topic])
    values = [message.value() for message in confluent.poll(consumer, len(VALUES))]
    consumer.close()
    return values


def first_error(bootstrap, settings):
    errors = []
    producer = Producer(settings | {"bootstrap.servers": bootstrap, "error_cb": errors.append})

    def look():
        producer.poll(0.05)
        return errors[0].str() if errors else None

    return wait_until(look, 20, "an error")


def await_certificate(cluster, node, identity):
    wait_until(
        lambda: cluster.certificate_of(node) == identity.der, 20, f"the new certificate of node {node}"
    )


def test_one_node_with_tls_12_says_why_it_refuses_a_client(tmp_path):
    properties = (
        PROPERTIES | MUTUAL | {"ssl.enabled.protocols": "TLSv1.2", "offsets.topic.replication.factor": "1"}
    )
    with TlsCluster(cluster_flavour(), tmp_path, 1, properties) as cluster:
        cluster.start()
        confluent.send(cluster, "topic", VALUES, enable_idempotence=True, **cluster.librdkafka)
        assert consume(cluster, "topic") == VALUES
        with cluster.connect_tls(1) as connection:
            assert connection.version() == "TLSv1.2"
        assert "alert" in first_error(cluster.tls_bootstrap, cluster.ca.librdkafka_properties())
        first_error(cluster.tls_bootstrap, {})
        first_error(cluster.bootstrap, cluster.librdkafka)
        for cause in "ssl.client.auth is required", "uses plain text", "does not use TLS":
            assert on_kafka() or cluster.nodes[1].log.read_text().count(cause) == 1


def test_three_nodes_replace_their_certificates_while_they_replicate(tmp_path):
    with TlsCluster(
        cluster_flavour(), tmp_path, 3, OF_THREE | MUTUAL | {"min.insync.replicas": "3"}
    ) as cluster:
        cluster.start()
        topic, errors = replicated_topic(cluster), []
        producer = Producer(cluster.librdkafka | {"error_cb": errors.append, "enable.idempotence": True})
        for node in cluster.nodes:
            for value in VALUES[10 * node - 10 : 10 * node]:
                producer.produce(topic, value)
            old, new = cluster.certificate_of(node), cluster.ca.issue("CN=node")
            store = {"ssl.keystore.type": "PKCS12", "ssl.keystore.location": new.pkcs12_file()}
            with pytest.raises(KafkaException) as refusal:
                alter(cluster, node, store | {"ssl.keystore.password": "wrong"})
            assert refusal.value.args[0].code() == KafkaError.INVALID_REQUEST
            assert cluster.certificate_of(node) == old
            alter(cluster, node, store | {"ssl.keystore.password": PASSWORD})
            await_certificate(cluster, node, new)
        at_the_same_path = cluster.ca.issue("CN=node")
        Path(at_the_same_path.pkcs12_file()).replace(store["ssl.keystore.location"])
        alter(cluster, 3, store)
        await_certificate(cluster, 3, at_the_same_path)
        assert (producer.flush(30), errors) == (0, [])
        assert consume(cluster, topic) == VALUES
