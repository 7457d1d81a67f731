"""librdkafka over TLS, on one node and on three."""

from pathlib import Path
from socket import create_connection

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer
from tests.compat import confluent
from tests.compat.clusters import Cluster, until
from tests.compat.confluent import api
from tests.compat.conftest import OF_THREE, cluster_flavour, on_kafka, replicated_topic
from tests.compat.servers import HOST, quiet_ports
from tests.pki import PASSWORD, Authority

VALUES = [b"%d" % number * 100_000 for number in range(30)]


class Secured:
    """Nodes with an SSL listener for clients and for each other. The plain one is for the test's own questions."""

    def __init__(self, folder, count, properties):
        self.ca = Authority(folder)
        self.ports = dict(enumerate(quiet_ports(count), 1))
        self.bootstrap = ",".join(f"{HOST}:{port}" for port in self.ports.values())
        shared = {
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL",
            "ssl.client.auth": "required",
        }
        self.cluster = Cluster(cluster_flavour(), folder, count, shared | self.ca.node_properties())
        for number, node in self.cluster.nodes.items():
            lists = {
                name: f"{node.properties[name]},SSL://{HOST}:{self.ports[number]}"
                for name in ("listeners", "advertised.listeners")
            }
            node.configure(lists | {"inter.broker.listener.name": "SSL"} | properties)
        self.client = self.ca.librdkafka_properties(self.ca.issue("CN=alice"))

    def certificate_of(self, node):
        with self.connect(node) as connection:
            return connection.getpeercert(True)

    def connect(self, node):
        context = self.ca.client_context(self.ca.issue())
        return context.wrap_socket(create_connection((HOST, self.ports[node]), 10), server_hostname=HOST)

    def alter(self, node, settings):
        admin = api.AdminClient({"bootstrap.servers": self.bootstrap} | self.client)
        entries = [
            api.ConfigEntry(
                f"listener.name.ssl.{name}", value, incremental_operation=api.AlterConfigOpType.SET
            )
            for name, value in settings.items()
        ]
        resource = api.ConfigResource("broker", str(node), incremental_configs=entries)
        admin.incremental_alter_configs([resource])[resource].result(30)

    def consume(self, topic, count):
        consumer = confluent.consumer(self, topic, **self.client)
        consumer.subscribe([topic])
        values = [message.value() for message in confluent.poll(consumer, count)]
        consumer.close()
        return values


def first_error(secured, settings):
    errors = []
    producer = Producer({"bootstrap.servers": secured.bootstrap, "error_cb": errors.append} | settings)

    def look():
        producer.poll(0.05)
        return errors[0].str() if errors else None

    return until(look, 20, "an error")


def test_one_node_with_tls_12_refuses_clients_without_a_certificate(tmp_path):
    secured = Secured(
        tmp_path,
        1,
        {
            "ssl.enabled.protocols": "TLSv1.2",
            "offsets.topic.replication.factor": "1",
            "group.initial.rebalance.delay.ms": "0",
        },
    )
    with secured.cluster as cluster:
        cluster.start()
        confluent.send(secured, "topic", VALUES, **secured.client)
        assert secured.consume("topic", len(VALUES)) == VALUES
        with secured.connect(1) as connection:
            assert connection.version() == "TLSv1.2"
        assert "alert" in first_error(secured, secured.ca.librdkafka_properties())
        first_error(secured, {})
        first_error(cluster, secured.client)
        for cause in "ssl.client.auth is required", "uses plain text", "does not use TLS":
            assert on_kafka() or cluster.nodes[1].log.read_text().count(cause) == 1


def test_three_nodes_replace_their_certificates_while_they_replicate(tmp_path):
    secured = Secured(tmp_path, 3, OF_THREE | {"min.insync.replicas": "3"})
    with secured.cluster as cluster:
        cluster.start()
        topic, errors = replicated_topic(cluster), []
        producer = Producer(
            {"bootstrap.servers": secured.bootstrap, "error_cb": errors.append} | secured.client
        )
        for node in cluster.nodes:
            for value in VALUES[10 * node - 10 : 10 * node]:
                producer.produce(topic, value)
            old, new = secured.certificate_of(node), secured.ca.issue("CN=node")
            store = {"ssl.keystore.type": "PKCS12", "ssl.keystore.location": new.pkcs12_file()}
            with pytest.raises(KafkaException) as refusal:
                secured.alter(node, store | {"ssl.keystore.password": "wrong"})
            assert refusal.value.args[0].code() == KafkaError.INVALID_REQUEST
            assert secured.certificate_of(node) == old
            secured.alter(node, store | {"ssl.keystore.password": PASSWORD})
            until(
                lambda node=node, new=new: secured.certificate_of(node) == new.der, 20, "the new certificate"
            )
        newest = secured.ca.issue("CN=node")
        Path(newest.pkcs12_file()).replace(store["ssl.keystore.location"])
        secured.alter(3, store)
        until(lambda: secured.certificate_of(3) == newest.der, 20, "the certificate at the same path")
        assert (producer.flush(30), errors) == (0, [])
        assert secured.consume(topic, len(VALUES)) == VALUES
