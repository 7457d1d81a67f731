"""librdkafka over TLS: its certificate names its user, and ACLs say what that user may do."""

from confluent_kafka import KafkaError, Producer
from tests.support.clients.confluent import DEADLINE_S, api
from tests.support.security.pki import Authority

from odradek.node.security.authorization.access import STANDARD_AUTHORIZER
from odradek.testing import BrokerThread

SETTINGS = {
    "listener.security.protocol.map": "PLAINTEXT:SSL",
    "ssl.client.auth": "required",
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:CN=admin",
}


def error_of_a_write(settings, topic):
    errors = []
    producer = Producer(settings)
    producer.produce(topic, b"x", on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(DEADLINE_S) == 0
    (error,) = errors
    return error and error.code()


def test_an_acl_lets_the_user_of_one_certificate_write(tmp_path):
    ca = Authority(tmp_path)
    with BrokerThread(settings=SETTINGS | ca.node_properties(), grpc=False) as broker:

        def settings_of(subject):
            return {"bootstrap.servers": broker.bootstrap_servers} | ca.librdkafka_properties(
                ca.issue(subject)
            )

        admin = api.AdminClient(settings_of("CN=admin"))
        admin.create_topics([api.NewTopic("orders", 1)])["orders"].result(DEADLINE_S)
        acl = api.AclBinding("TOPIC", "orders", "LITERAL", "User:CN=alice", "*", "WRITE", "ALLOW")
        admin.create_acls([acl])[acl].result(DEADLINE_S)
        assert error_of_a_write(settings_of("CN=alice"), "orders") is None
        assert error_of_a_write(settings_of("CN=bob"), "orders") == KafkaError.TOPIC_AUTHORIZATION_FAILED
