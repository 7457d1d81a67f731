"""Java, librdkafka, franz-go and kafkajs log in with every mechanism, to one node and to three.

Only Alice and the nodes may do anything, so a record that comes back shows that the client had her principal. Sessions
are short, so every client and every node has to log in again.
"""

from __future__ import annotations

import itertools
import json
import re
import time
from typing import NamedTuple

import confluent_kafka
import pytest
from tests.support.clients import toolchains
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.presets import PROPERTIES
from tests.support.processes.servers import HOST, quiet_ports
from tests.support.security.logins import (
    MECHANISMS,
    OAUTH,
    PASSWORDS,
    PLAIN,
    SCRAM,
    Provider,
    every_mechanism,
)
from tests.support.security.pki import Authority
from tests.support.waiting import wait_until

from odradek.jepsen.db.kafka_jars import kafka_classpath

pytestmark = [pytest.mark.long, pytest.mark.timeout(1200)]
SESSION_S = 2.5
PROTOCOLS = "PLAINTEXT:PLAINTEXT,TLS:SSL,SASL:SASL_SSL,INTERNAL:SASL_SSL,CONTROLLER:SASL_SSL"
FROM_PROVIDER = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler"
WAYS = ("TLS", *MECHANISMS)
_topics = (f"logins-{number}" for number in itertools.count())


class Login(NamedTuple):
    servers: str
    topic: str
    mechanism: str
    user: str
    password: str
    token: bool
    authority: str
    identity: str
    pause: float = SESSION_S + 0.1


class Secured(Cluster):
    """The listener PLAINTEXT is for the probes of `Cluster`, and its clients are denied everything else."""

    def __init__(self, folder, nodes, provider, between=("SCRAM-SHA-256", "SCRAM-SHA-512")):
        self.provider, self.authority = provider, Authority(folder)
        self.alice = self.authority.issue("CN=alice").pem_file()
        self.ports = {
            node: dict(zip(("SASL", "TLS", "INTERNAL"), quiet_ports(3))) for node in range(1, nodes + 1)
        }
        settings = PROPERTIES | self.authority.node_properties() | every_mechanism("sasl", provider)
        for listener, kind, mechanism in zip(
            ("controller", "internal"), ("controller", "inter.broker"), between
        ):
            jaas = {
                "PLAIN": f'{PLAIN} username=node password="node-secret" user_node="node-secret";',
                "OAUTHBEARER": f'{OAUTH} clientId=node clientSecret="node-secret";',
            }.get(mechanism, f'{SCRAM} username=node password="node-secret";')
            settings[f"sasl.mechanism.{kind}.protocol"] = mechanism
            settings[f"listener.name.{listener}.sasl.enabled.mechanisms"] = mechanism
            settings[f"listener.name.{listener}.{mechanism.lower()}.sasl.jaas.config"] = jaas
        settings["odradek.scram.users"] += "".join(
            f",{one}=[name=node,password=node-secret]" for one in WAYS[2:4]
        )
        settings |= {
            "listener.security.protocol.map": PROTOCOLS,
            "inter.broker.listener.name": "INTERNAL",
            "listener.name.tls.ssl.client.auth": "required",
            "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
            "sasl.oauthbearer.token.endpoint.url": f"{provider.url}/token",
            "connections.max.reauth.ms": str(int(SESSION_S * 1000)),
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:node;User:alice",
            "default.replication.factor": str(nodes),
            "min.insync.replicas": str(nodes),
            "odradek.grpc.listener": "",
        }
        super().__init__(OdradekFromFile(), folder, nodes, settings)

    def properties_of(self, node, port=None):
        properties = super().properties_of(node, port)
        more = "".join(f",{name}://{HOST}:{port}" for name, port in self.ports[node].items())
        return properties | {name: properties[name] + more for name in ("listeners", "advertised.listeners")}

    def login(self, way, user="alice", password=None, token=False, node=1):
        servers = f"{HOST}:{self.ports[node]['TLS' if way == 'TLS' else 'SASL']}"
        password = password or PASSWORDS.get(way) or self.provider.token()
        return Login(servers, next(_topics), way, user, password, token, self.authority.file, self.alice)

    def java_properties(self, login):
        module = {"PLAIN": PLAIN, "OAUTHBEARER": OAUTH}.get(login.mechanism, SCRAM)
        options = (
            f'username="{login.user}" password="{login.password}" tokenauth="{str(login.token).lower()}"'
        )
        properties = {
            "bootstrap.servers": login.servers,
            "security.protocol": "SASL_SSL",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": login.authority,
            "sasl.mechanism": login.mechanism,
            "sasl.jaas.config": f"{module} {options};",
        }
        if login.mechanism == "TLS":
            properties |= {
                "security.protocol": "SSL",
                "ssl.keystore.type": "PEM",
                "ssl.keystore.location": login.identity,
            }
        elif login.mechanism == "OAUTHBEARER":
            properties |= {
                "sasl.login.callback.handler.class": FROM_PROVIDER,
                "sasl.oauthbearer.token.endpoint.url": f"{self.provider.url}/token",
                "sasl.jaas.config": f'{OAUTH} clientId="alice" clientSecret="alice-secret";',
            }
        file = self.folder / f"{login.topic}.properties"
        file.write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
        return str(file)

    def tool(self, name, *arguments, node=1):
        login = self.login("SCRAM-SHA-512", node=node)
        given = "--bootstrap-server", login.servers, "--command-config", self.java_properties(login)
        return toolchains.kafka_tool(name, *given, *arguments)

    def tokens(self, *arguments, node=1):
        return self.tool("org.apache.kafka.tools.DelegationTokenCommand", *arguments, node=node)

    def new_token(self, *arguments):
        """Its id and its HMAC."""
        printed = self.tokens("--create", "--max-life-time-period", "-1", *arguments, node=len(self.nodes))
        return re.search(r"(?m)^([\w-]{22}) +(\S{88}) +User:", printed).groups()


@pytest.fixture(scope="module")
def provider():
    with Provider() as provider:
        yield provider


@pytest.fixture(scope="module", params=[1, 3], ids=["one node", "three nodes"])
def secured(request, tmp_path_factory, provider):
    with Secured(tmp_path_factory.mktemp("secured"), request.param, provider) as cluster:
        cluster.start()
        yield cluster
        for node in cluster.nodes.values():
            assert not re.search(r"ERROR|Traceback|\w+-secret|secret-\d", node.log.read_text())


@pytest.fixture(scope="module")
def delegated(secured):
    return secured.new_token()


@pytest.fixture(scope="module")
def java(tmp_path_factory):
    toolchains.kafka_tool("org.apache.kafka.tools.TopicCommand", "--version")  # skips without the jars
    return toolchains.java_with("Logins.java", tmp_path_factory.mktemp("classes"), kafka_classpath())


@pytest.fixture
def login(request, secured):
    if request.param == "token":
        return secured.login("SCRAM-SHA-256", *request.getfixturevalue("delegated"), token=True)
    return secured.login(request.param)


def through_librdkafka(login):
    """The record, or the first error."""
    errors = []
    settings = {
        "bootstrap.servers": login.servers,
        "ssl.ca.location": login.authority,
        "error_cb": errors.append,
    }
    if login.mechanism == "TLS":
        settings |= dict.fromkeys(("ssl.certificate.location", "ssl.key.location"), login.identity)
    elif login.mechanism == "OAUTHBEARER":
        settings |= {
            "sasl.mechanism": login.mechanism,
            "oauth_cb": lambda _: (login.password, time.time() + 600),
        }
    else:
        settings |= {
            "sasl.mechanism": login.mechanism,
            "sasl.username": login.user,
            "sasl.password": login.password,
        }
    settings["security.protocol"] = "SSL" if login.mechanism == "TLS" else "SASL_SSL"
    producer = confluent_kafka.Producer(settings)
    for pause in login.pause, 0:
        producer.produce(login.topic, b"hello", on_delivery=lambda error, _: error and errors.append(error))
        wait_until(lambda: not producer.flush(0.1) or bool(errors), 60, "the outcome of the record")
        if errors:
            return errors[0].name()
        time.sleep(pause)
    consumer = confluent_kafka.Consumer(settings | {"group.id": login.topic, "auto.offset.reset": "earliest"})
    try:
        consumer.subscribe([login.topic])
        return consumer.poll(60).value().decode()
    finally:
        consumer.close()


@pytest.mark.parametrize("login", [*WAYS, "token"], indirect=True)
def test_java(secured, provider, java, login):
    allowed = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={provider.url}/token"
    arguments = secured.java_properties(login), login.topic, str(int(login.pause * 1000))
    assert toolchains.run([*java, allowed, "Logins", *arguments], timeout_s=180) == "hello\n"


@pytest.mark.ci
@pytest.mark.parametrize("login", WAYS, indirect=True)
def test_librdkafka(login):
    assert through_librdkafka(login) == "hello"


@pytest.mark.parametrize("login", [*WAYS, "token"], indirect=True)
def test_franz_go(login):
    program = toolchains.go_program("logins", "./logins")
    assert toolchains.run([str(program), json.dumps(login._asdict())], timeout_s=120) == "hello\n"


@pytest.mark.parametrize("login", WAYS, indirect=True)
def test_kafkajs(login):
    command = ["node", "logins.js", json.dumps(login._asdict())]
    assert toolchains.run(command, timeout_s=120, cwd=toolchains.kafkajs()) == "hello\n"


def test_kafka_configs_manages_users(secured):
    def configs(*arguments):
        user = "--entity-type", "users", "--entity-name", "dave"
        return secured.tool(
            "org.apache.kafka.tools.ConfigCommand", *user, *arguments, node=len(secured.nodes)
        )

    def outcome():
        return through_librdkafka(secured.login("SCRAM-SHA-512", "dave", "d"))

    configs("--alter", "--add-config", "SCRAM-SHA-512=[iterations=8192,password=d]")
    assert "are SCRAM-SHA-512=iterations=8192" in configs("--describe")
    assert outcome() in ("TOPIC_AUTHORIZATION_FAILED", "CLUSTER_AUTHORIZATION_FAILED")
    configs("--alter", "--delete-config", "SCRAM-SHA-512")
    assert outcome() == "_AUTHENTICATION"


def test_kafka_delegation_tokens(secured):
    token_id, hmac = secured.new_token("--owner-principal", "User:bob", "--renewer-principal", "User:alice")
    described = secured.tokens("--describe", "--owner-principal", "User:bob")
    assert re.search(rf"{token_id} .* User:bob +User:alice +\[User:alice\]", described)
    assert "New expiry date" in secured.tokens("--renew", "--renew-time-period", "-1", "--hmac", hmac)
    secured.tokens("--expire", "--expiry-time-period", "-1", "--hmac", hmac)
    assert token_id not in secured.tokens("--describe")


@pytest.mark.ci
def test_all_nodes_restart_without_the_first_users(secured):
    secured.kill_all()
    for node in secured.nodes.values():
        node.configure({"odradek.scram.users": ""})
    secured.start()
    assert through_librdkafka(secured.login("SCRAM-SHA-256")) == "hello"


@pytest.mark.ci
def test_nodes_log_in_to_each_other_with_oauthbearer_and_plain(tmp_path, provider):
    with Secured(tmp_path, 3, provider, between=("OAUTHBEARER", "PLAIN")) as cluster:
        cluster.start()
        assert through_librdkafka(cluster.login("PLAIN")) == "hello"
