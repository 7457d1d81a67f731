"""TLS, logins, ACLs, quotas and the audit log of the cluster hold for AMQP."""

import json
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path

import pika
import pytest
from confluent_kafka import Consumer, KafkaError, TopicPartition
from tests.support.clients.amqp_wire import Disconnected, Refused, connect
from tests.support.processes.hosts import Host
from tests.support.processes.servers import HOST, Odradek, Server, free_port
from tests.support.security.pki import Authority
from tests.support.security.secured import token
from tests.support.waiting import wait_until

from odradek.node.security.authorization.access import STANDARD_AUTHORIZER

_MODULE = "org.apache.kafka.common.security"
USERS = ("root", "team", "writer", "reader", "rpc", "slow", "nobody", "astray")


class SecuredNode(Host):
    """Its Kafka listener has SASL_SSL, which AMQP follows. gRPC is open, to a super user."""

    def __init__(self, folder):
        self.ca, self.amqp_port, self.grpc = Authority(folder / "ca"), free_port(), f"{HOST}:{free_port()}"
        users = " ".join(f'user_{name}="{name}-secret"' for name in USERS)
        self.audit = folder / "audit.log"
        settings = {
            "odradek.amqp.listener": f"{HOST}:{self.amqp_port}",
            "odradek.grpc.listener": self.grpc,
            "listener.security.protocol.map": "PLAINTEXT:SASL_SSL,GRPC:PLAINTEXT",
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512,OAUTHBEARER",
            "listener.name.plaintext.plain.sasl.jaas.config": f"{_MODULE}.plain.PlainLoginModule required {users};",
            "listener.name.plaintext.oauthbearer.sasl.jaas.config": (
                f"{_MODULE}.oauthbearer.OAuthBearerLoginModule required;"
            ),
            "connection.failed.authentication.delay.ms": "0",
            "authorizer.class.name": STANDARD_AUTHORIZER,
            "super.users": "User:root;User:ANONYMOUS",
            "odradek.audit.log": str(self.audit),
        }
        super().__init__(folder, settings | self.ca.node_properties())

    def serve(self):
        self.spawn()
        wait_until(lambda: "amqps://" in self.log_tail(), what=self.log_tail)

    def odradek(self, line, text=None):
        command = [Path(sys.executable).parent / "odradek", *line.split(), "-s", self.grpc]
        return subprocess.run(command, check=True, capture_output=True, text=True, input=text).stdout

    def amqp(self, user, vhost="/", password=None):
        login = {"user": user, "password": password or f"{user}-secret", "virtual_host": vhost}
        return connect(HOST, self.amqp_port, range(1, 12), tls=self.ca.client_context(), **login)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with SecuredNode(tmp_path_factory.mktemp("secured")) as secured:
        secured.serve()
        yield secured


def refused(client, channel, method, **fields):
    with pytest.raises(Refused) as refusal:
        if method == "Basic.Publish":
            client.publish(channel, **fields)
            method, fields = "Basic.Qos", {}
        client.call(channel, method, **fields)
    return refusal.value.code


def test_guest_a_wrong_password_and_plain_text_do_not_get_in(node):
    for user, password in ("guest", "guest"), ("root", "wrong"):
        with pytest.raises(Refused, match="ACCESS_REFUSED"):
            node.amqp(user, password=password)
    with pytest.raises(Disconnected):
        connect(HOST, node.amqp_port, user="root", password="root-secret")
    wait_until(lambda: "begin its URL with amqps://" in node.log_tail())
    wait_until(lambda: '"User:guest"' in node.audit.read_text())


def test_a_virtual_host_in_which_a_user_may_do_nothing_refuses_the_connection(node):
    node.odradek("acl add astray --operation all --topic amqp-shop. --group amqp-shop. --prefixed")

    def connection_to(vhost):
        tls = pika.SSLOptions(node.ca.client_context(), "localhost")
        login = pika.PlainCredentials("astray", "astray-secret")
        return pika.BlockingConnection(
            pika.ConnectionParameters(HOST, node.amqp_port, vhost, login, ssl_options=tls)
        )

    connection_to("shop").close()
    for vhost in "/", "/shop", "sho", "shop.x":
        with pytest.raises(pika.exceptions.ProbableAccessDeniedError, match=f"530.*vhost '{vhost}' refused"):
            connection_to(vhost)
    wait_until(lambda: '"connection.open"' in node.audit.read_text())


@pytest.mark.ci
def test_write_on_the_topic_of_an_alias_opens_the_virtual_host_of_that_alias(node):
    node.odradek("topic create bridged")
    node.odradek("acl add astray --operation write --topic bridged")
    with node.amqp("root", "bridge") as root:
        root.call(1, "Queue.Declare", queue="to-kafka", arguments={"x-odradek-topic": "bridged"})
    with node.amqp("astray", "bridge") as client:
        client.call(1, "Confirm.Select")
        client.publish(1, "", "to-kafka")
        client.expect(1, "Basic.Ack")
    with pytest.raises(Refused, match="NOT_ALLOWED"):
        node.amqp("astray", "other")


def test_a_user_without_acls_on_a_queue_or_an_exchange_can_do_nothing_with_them(node):
    node.odradek("acl add nobody --operation describe --topic amqp-closed.other")
    with node.amqp("root", "closed") as root, node.amqp("nobody", "closed") as client:
        root.call(1, "Queue.Declare", queue="q")
        root.call(1, "Exchange.Declare", exchange="e", exchange_type="fanout")
        root.call(1, "Queue.Bind", queue="q", exchange="e")
        attempts = [
            ("Queue.Declare", {}),
            ("Queue.Declare", {"queue": "q", "passive": True}),
            ("Queue.Unbind", {"queue": "q", "exchange": "e"}),
            ("Queue.Purge", {"queue": "q"}),
            ("Queue.Delete", {"queue": "q"}),
            ("Exchange.Declare", {"exchange": "f"}),
            ("Exchange.Delete", {"exchange": "e"}),
            ("Exchange.Bind", {"source": "e", "destination": "amq.fanout"}),
            ("Basic.Get", {"queue": "q"}),
            ("Basic.Consume", {"queue": "q"}),
            ("Basic.Publish", {"exchange": "e", "routing_key": ""}),
        ]
        for channel, (method, fields) in enumerate(attempts, 1):
            assert refused(client, channel, method, **fields) == 403, method
        assert root.call(1, "Basic.Get", queue="q").name == "Basic.GetEmpty"


@pytest.mark.ci
def test_two_acls_give_a_virtual_host_and_no_way_out_of_it(node):
    node.odradek("acl add team --operation all --topic amqp-shop. --group amqp-shop. --prefixed")
    node.odradek("queue create mails")
    with node.amqp("team", "shop") as client:
        client.call(1, "Queue.Declare", queue="q")
        client.publish(1, "", "q", b"x", user_id="team")
        assert client.call(1, "Basic.Get", queue="q").body == b"x"
        assert refused(client, 2, "Basic.Publish", exchange="", routing_key="q", user_id="root") == 406
        assert refused(client, 3, "Queue.Declare", queue="a", arguments={"x-odradek-topic": "mails"}) == 403
        with node.amqp("root", "shop") as root:
            root.call(1, "Queue.Declare", queue="m", arguments={"x-odradek-queue": "mails"})
        assert refused(client, 4, "Basic.Consume", queue="m") == 403
        assert refused(client, 5, "Queue.Purge", queue="m") == 403
        assert refused(client, 6, "Basic.Publish", exchange="", routing_key="m") == 403
    changes = [json.loads(line) for line in node.audit.read_text().splitlines() if '"queue.declare"' in line]
    assert any(
        one["principal"] == "User:team" and one.get("request") == {"key": "amqp-shop.q"} for one in changes
    )


@pytest.mark.ci
def test_a_dead_letter_that_may_not_reach_its_queue_waits_for_the_operator(node):
    node.odradek("acl add writer --operation all --topic amqp-any.mine")
    with node.amqp("root", "any") as root, node.amqp("writer", "any") as client:
        root.call(1, "Queue.Declare", queue="payments")
        root.call(1, "Basic.Consume", queue="payments")
        dead_letters = {"x-dead-letter-exchange": "", "x-message-ttl": 1}
        client.call(1, "Queue.Declare", queue="mine", arguments=dead_letters)
        client.call(1, "Exchange.Declare", exchange="mine", exchange_type="fanout")
        client.call(1, "Queue.Bind", queue="mine", exchange="mine")
        client.publish(1, "mine", "payments", b"purged")
        wait_until(lambda: "lacks WRITE" in node.odradek("queue describe amqp-any.mine"))
        assert refused(root, 2, "Queue.Delete", queue="mine", if_empty=True) == 406
        assert root.call(1, "Queue.Purge", queue="mine")["message_count"] == 0
        node.odradek("queue purge amqp-any.mine --dead --yes")
        client.publish(1, "mine", "payments", b"permitted later")
        node.odradek("acl add writer --operation write --topic amqp-any.payments")
        assert root.expect(1, "Basic.Deliver").body == b"permitted later"


@pytest.mark.ci
def test_a_consumer_and_a_publisher_lose_access_with_their_acl(node):
    acl = "reader --operation read --operation write --topic amqp.news --group amqp.news"
    node.odradek(f"acl add {acl}")
    with node.amqp("root") as root, node.amqp("reader") as client:
        root.call(1, "Queue.Declare", queue="news")
        client.call(1, "Queue.Declare", queue="news")
        client.call(1, "Basic.Consume", queue="news")
        client.publish(2, "", "news", b"x")
        client.expect(1, "Basic.Deliver")
        node.odradek(f"acl delete {acl}")
        with pytest.raises(Refused, match="ACCESS_REFUSED"):
            client.expect(1, "Basic.Deliver")
        assert refused(client, 2, "Basic.Publish", exchange="", routing_key="news") == 403
        assert root.call(1, "Queue.Declare", queue="news").fields["message_count"] == 1


@pytest.mark.ci
def test_a_client_needs_only_create_for_its_own_reply_queue(node):
    node.odradek("acl add rpc --operation create --topic amqp.amq. --prefixed")
    with node.amqp("rpc") as client, node.amqp("root") as root:
        client.call(1, "Basic.Consume", queue="amq.rabbitmq.reply-to", no_ack=True)
        client.call(1, "Basic.Consume", queue=client.call(1, "Queue.Declare", exclusive=True)["queue"])
        assert refused(client, 2, "Basic.Consume", queue=root.call(1, "Queue.Declare")["queue"]) == 403


@pytest.mark.ci
def test_a_kafka_consumer_cannot_read_another_users_exclusive_queue(node):
    node.odradek("acl add team --operation all --prefixed --topic amqp-private. --group amqp-private.")
    settings = {
        "bootstrap.servers": node.bootstrap,
        "group.id": "amqp-private.group",
        "enable.auto.commit": False,
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": node.ca.file,
        "sasl.mechanism": "PLAIN",
        "sasl.username": "team",
        "sasl.password": "team-secret",
    }
    with node.amqp("root", "private") as root, closing(Consumer(settings)) as consumer:
        queue = root.call(1, "Queue.Declare", exclusive=True)["queue"]
        root.publish(1, "", queue, b"x")
        consumer.assign([TopicPartition(f"amqp-private.{queue}", 0, 0)])
        assert consumer.poll(30).error().code() == KafkaError.TOPIC_AUTHORIZATION_FAILED


@pytest.mark.ci
def test_write_on_an_exchange_reaches_its_queues_only_through_it(node):
    node.odradek("acl add writer --operation write --topic amqp-events.e")
    with node.amqp("root", "events") as root, node.amqp("writer", "events") as client:
        root.call(1, "Exchange.Declare", exchange="e", exchange_type="direct")
        generated = root.call(1, "Queue.Declare", exclusive=True)["queue"]
        for queue in generated, root.call(1, "Queue.Declare", queue="named")["queue"]:
            root.call(1, "Queue.Bind", queue=queue, exchange="e", routing_key=queue)
        client.publish(1, "e", generated, b"x")
        assert wait_until(lambda: root.call(1, "Basic.Get", queue=generated).body) == b"x"
        client.publish(1, "e", "named", b"y")
        assert wait_until(lambda: root.call(1, "Basic.Get", queue="named").body) == b"y"
        assert refused(client, 1, "Basic.Publish", exchange="", routing_key="named") == 403
        assert refused(client, 2, "Basic.Publish", exchange="", routing_key=generated) == 403
        node.odradek("acl add reader --operation write --topic amqp-events.amq. --prefixed")
        with node.amqp("reader", "events") as replier:
            assert refused(replier, 1, "Basic.Publish", exchange="e", routing_key=generated) == 403
    node.odradek("acl add rpc --operation all --topic amqp-events.mine")
    with node.amqp("rpc", "events") as other:
        detour = {"exchange": "mine", "arguments": {"alternate-exchange": "e"}}
        assert refused(other, 1, "Exchange.Declare", **detour) == 403


@pytest.mark.ci
def test_scram_users_log_in_and_a_connection_ends_with_its_token(node):
    node.odradek("user set carol", "ž: secret\n")
    node.odradek("acl add carol --operation read --topic amqp.jobs")
    node.amqp("carol", password="ž: secret").close()
    with node.amqp("", password=token("root", 2)) as client, pytest.raises(Refused, match="login has ended"):
        client.call(1, "Queue.Declare", exclusive=True)
        client.expect(1, "Basic.Deliver")


@pytest.mark.ci
def test_a_connection_goes_on_with_a_new_token_of_its_user(node):
    with node.amqp("", password=token("root", 2)) as client:
        client.call(0, "Connection.UpdateSecret", new_secret=token("root", 5), reason="")
        assert not client.has_input(3)
        with pytest.raises(Refused, match="login has ended"):
            client.expect(1, "Basic.Deliver")
    for secret, code in (token("nobody", 60), 530), ("wrong", 403):
        with node.amqp("", password=token("root", 60)) as client:
            assert refused(client, 0, "Connection.UpdateSecret", new_secret=secret, reason="") == code


@pytest.mark.ci
def test_quotas_slow_a_publisher_and_a_consumer(node):
    node.odradek("acl add slow --operation all --topic amqp-slow. --group amqp-slow. --prefixed")
    node.odradek("quota set --user slow producer_byte_rate=100000 consumer_byte_rate=50000")
    with node.amqp("slow", "slow") as client:
        client.call(1, "Queue.Declare", queue="q")
        client.call(1, "Confirm.Select")
        began = time.monotonic()
        for _ in range(40):
            client.publish(1, "", "q", bytes(10_000))
            client.expect(1, "Basic.Ack")
        published = time.monotonic()
        assert all(client.call(1, "Basic.Get", queue="q").body for _ in range(40))
        assert published - began > 2 and time.monotonic() - published > 2


@pytest.mark.ci
def test_a_client_certificate_is_the_login(tmp_path):
    ca, port = Authority(tmp_path / "ca"), free_port()
    settings = ca.node_properties() | {
        "odradek.amqp.listener": f"{HOST}:{port}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,AMQP:SSL",
        "ssl.client.auth": "required",
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "super.users": "User:CN=ann;User:ANONYMOUS",
    }

    def declare(subject, credentials):
        tls = pika.SSLOptions(ca.client_context(ca.issue(subject)), "localhost")
        with pika.BlockingConnection(
            pika.ConnectionParameters(HOST, port, "/", credentials, ssl_options=tls)
        ) as c:
            return c.channel().queue_declare("q").method.queue

    with Server(Odradek(), tmp_path, settings) as server:
        server.start()
        assert declare("CN=ann", pika.credentials.ExternalCredentials()) == "q"
        with pytest.raises(pika.exceptions.ProbableAccessDeniedError, match="refused for user 'CN=bob'"):
            declare("CN=bob", pika.PlainCredentials("CN=ann", "x"))
