"""Definitions at the start of real nodes, and an export that RabbitMQ imports."""

import json
import urllib.request
from collections import Counter

import pika
import pytest
from tests.support.clients.management_api import ManagementApi
from tests.support.processes.hosts import queue_broker
from tests.support.processes.rabbitmq import running_rabbitmq
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

from odradek.client.sync import Admin
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER

ALL = {"configure": ".*", "write": ".*", "read": ".*"}


def is_ready(port):
    try:
        return urllib.request.urlopen(f"http://{HOST}:{port}/healthz/ready", timeout=5).status == 200
    except OSError:
        return False


@pytest.mark.ci
def test_a_secured_node_of_two_processes_gets_its_first_user_and_shares_the_queues(start_amqp_node, tmp_path):
    names = [f"q{number}" for number in range(6)]
    (tmp_path / "users.json").write_text(
        json.dumps(
            {"users": [{"name": "shop", "password": "secret"}], "permissions": [{"user": "shop", **ALL}]}
        )
    )
    (tmp_path / "queues.yaml").write_text("queues:\n" + "".join(f"  - name: {name}\n" for name in names))
    http_port = free_port()
    grpc = f"{HOST}:{free_port()}"
    node = start_amqp_node(
        {
            "odradek.definitions": tmp_path,
            "odradek.processes": 2,
            "odradek.http.listener": f"{HOST}:{http_port}",
            "odradek.grpc.listener": grpc,
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,AMQP:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "authorizer.class.name": STANDARD_AUTHORIZER,
            "super.users": "User:ANONYMOUS",
        }
    )
    wait_until(lambda: is_ready(http_port), what="the health check")
    with pika.BlockingConnection(
        pika.URLParameters(f"amqp://shop:secret@{HOST}:{node.amqp_port}")
    ) as connection:
        for name in names:
            connection.channel().queue_declare(name, passive=True)
    with Admin(grpc) as admin:
        assert sorted(Counter(one.leader_id for one in admin.list_partitions()).values()) == [3, 3]


QUORUM = {"x-queue-type": "quorum"}
ARGUMENTS = {
    "x-max-priority": 3,
    "x-queue-mode": "lazy",
    "x-queue-version": 2,
    "x-delivery-limit": 3,
    "x-dead-letter-strategy": "at-least-once",
    "x-quorum-initial-group-size": 3,
    "x-overflow": "reject-publish-dlx",
    "x-max-length": False,
    "x-message-ttl": None,
    "x-expires": 600_000,
    "x-single-active-consumer": True,
    "x-consumer-timeout": 60_000,
    "x-queue-leader-locator": "balanced",
    "team": {"names": ["a", 1.5]},
}
QUEUES = [
    *({"name": f"classic {name}", "arguments": {name: value}} for name, value in ARGUMENTS.items()),
    *({"name": f"quorum {name}", "arguments": QUORUM | {name: value}} for name, value in ARGUMENTS.items()),
    {"name": "transient", "durable": False, "arguments": QUORUM},
    {"name": "auto-delete", "auto_delete": True, "arguments": QUORUM | {"x-delivery-limit": 1}},
    {"name": "alias", "arguments": {"x-odradek-queue": "mails"}},
    {"name": "ä/b", "vhost": "a shop"},
]
OF_STORAGE = {
    "ha-mode": "all",
    "ha-sync-batch-size": 5,
    "queue-mode": "lazy",
    "queue-master-locator": "min-masters",
    "queue-version": 2,
    "max-in-memory-length": 5,
    "max-in-memory-bytes": 5,
    "target-group-size": 3,
}
DEFINITIONS = {
    "native_queues": [{"name": "mails"}],
    "policies": [
        {"name": "p", "pattern": "^classic", "definition": {"max-length": 9}, "apply-to": "queues"},
        *({"name": key, "pattern": "^m", "definition": {key: value}} for key, value in OF_STORAGE.items()),
    ],
    "exchanges": [
        {"name": "by-size", "type": "headers", "internal": True},
        {"name": "by-key", "type": "x-consistent-hash", "arguments": {"hash-header": "customer"}},
    ],
    "queues": QUEUES,
    "bindings": [
        {"source": "amq.topic", "destination": "by-size", "destination_type": "exchange", "routing_key": "#"},
        {"source": "by-size", "destination": "alias", "arguments": {"x-match": "any", "size": 7}},
        {"source": "by-key", "destination": "alias", "routing_key": "2"},
    ],
}


@pytest.mark.long
@pytest.mark.timeout(300)
def test_an_export_loads_into_rabbitmq_and_rabbitmqs_export_loads_here(tmp_path):
    with queue_broker(grpc=True, definitions=DEFINITIONS) as broker, broker.admin() as admin:
        exported = admin.export_definitions()
    http_port = free_port()
    settings = [f"management.tcp.ip = {HOST}", f"management.tcp.port = {http_port}"]
    with running_rabbitmq(tmp_path, ["rabbitmq_management", "rabbitmq_consistent_hash_exchange"], settings):
        api = ManagementApi(f"{HOST}:{http_port}")
        api.ok("POST definitions", exported.encode())
        whole = api.ok("GET definitions")
        of_vhost = api.ok("GET definitions/%2F")
    assert {one["name"] for one in whole["queues"]} == {one["name"] for one in QUEUES}
    assert len(whole["bindings"]) == 3
    assert {one["name"] for one in whole["policies"]} == {"p", *OF_STORAGE}
    with queue_broker(grpc=True) as broker, broker.admin() as admin:
        admin.create_queue("mails")
        assert admin.import_definitions(whole).obstacles == []
        assert {item.outcome for item in admin.import_definitions(of_vhost).items} == {"unchanged"}
