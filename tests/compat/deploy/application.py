"""The tests of an application that has installed the wheel. `test_install` runs them in that environment.

They import nothing from this repository's tests."""

import json
import os
import pty
import socket
import ssl
import subprocess
import sys
import time
import urllib.request
from dataclasses import make_dataclass
from decimal import Decimal
from pathlib import Path
from typing import Literal

import confluent_kafka
import grpc
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection_pb2, reflection_pb2_grpc

from odradek.client import json_as, json_serializer
from odradek.client.errors import OdradekError
from odradek.client.sync import Admin, Consumer, Producer
from odradek.v1 import topic_service_pb2, topic_service_pb2_grpc

pytestmark = pytest.mark.odradek(grpc=True)

ODRADEK = Path(sys.executable).with_name("odradek")


def odradek(*arguments, text="", stderr=None):
    return subprocess.run(
        [ODRADEK, *arguments],
        input=text,
        stdout=subprocess.PIPE,
        stderr=stderr,
        text=True,
        check=True,
        timeout=60,
    ).stdout


@pytest.mark.parametrize("codec", ["gzip", "snappy", "lz4", "zstd"])
def test_a_kafka_client_and_the_python_client_meet_in_the_fixture(odradek_broker, codec):
    kafka = confluent_kafka.Producer(
        {"bootstrap.servers": odradek_broker.bootstrap_servers, "compression.type": codec}
    )
    kafka.produce("orders", b"a" * 1000)
    assert kafka.flush(30) == 0
    with Producer(odradek_broker.grpc_servers) as producer:
        producer.publish("orders", b"b")
    with Consumer(odradek_broker.grpc_servers, topics=["orders"], group_id="billing") as consumer:
        records = iter(consumer)
        assert [next(records).value, next(records).value] == [b"a" * 1000, b"b"]


def test_a_typed_message_comes_back():
    placed = make_dataclass("Placed", [("type", Literal["placed"])])
    refunded = make_dataclass("Refunded", [("type", Literal["refunded"]), ("amount", Decimal)])
    envelope = make_dataclass("Envelope", [("event", placed | refunded)])
    sent = envelope(refunded("refunded", Decimal("12.10")))
    assert json_as(envelope)(json_serializer(sent)) == sent


def test_errors_stubs_health_and_reflection(odradek_broker):
    odradek_broker.create_topic("orders")
    with (
        Admin(odradek_broker.grpc_servers) as admin,
        pytest.raises(OdradekError, match="TOPIC_ALREADY_EXISTS"),
    ):
        admin.create_topic("orders")
    with grpc.insecure_channel(odradek_broker.grpc_servers) as channel:
        topics = topic_service_pb2_grpc.TopicServiceStub(channel).ListTopics(
            topic_service_pb2.ListTopicsRequest()
        )
        assert [topic.name for topic in topics.topics] == ["orders"]
        health = health_pb2_grpc.HealthStub(channel).Check(health_pb2.HealthCheckRequest())
        assert health.status == health.SERVING
        question = reflection_pb2.ServerReflectionRequest(file_containing_symbol="odradek.v1.TopicService")
        (answer,) = reflection_pb2_grpc.ServerReflectionStub(channel).ServerReflectionInfo(iter([question]))
        assert answer.file_descriptor_response.file_descriptor_proto


def test_a_secured_node_and_the_command(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    odradek("make-secrets", ".", "localhost")
    with socket.socket() as a, socket.socket() as b, socket.socket() as c:
        kafka, rpc, http = (one.bind(("127.0.0.1", 0)) or one.getsockname()[1] for one in (a, b, c))
    Path("server.properties").write_text(f"""
        listeners=SASL_SSL://127.0.0.1:{kafka}
        odradek.grpc.listener=127.0.0.1:{rpc}
        odradek.http.listener=127.0.0.1:{http}
        ssl.keystore.type=PEM
        ssl.keystore.location=localhost.pem
        ssl.truststore.type=PEM
        ssl.truststore.location=ca.pem
        sasl.enabled.mechanisms=SCRAM-SHA-512
        odradek.scram.users=SCRAM-SHA-512=[name=admin,password=secret]
    """)
    for name, value in {
        "SERVER": f"127.0.0.1:{rpc}",
        "TLS_CA": "ca.pem",
        "USERNAME": "admin",
        "PASSWORD": "secret",
    }.items():
        monkeypatch.setenv(f"ODRADEK_{name}", value)
    with subprocess.Popen(
        [ODRADEK, "start", "--config", "server.properties"], stdout=subprocess.PIPE, text=True
    ) as node:
        try:
            assert "is listening" in node.stdout.readline()
            Path("lines").write_text("hello\n")
            screen, terminal = pty.openpty()  # for the progress bar
            odradek("produce", "greetings", "lines", stderr=terminal)
            os.close(screen)
            assert odradek("consume", "greetings", "-e") == "hello\n"
            assert "name: greetings" in odradek("topic", "list", "-o", "yaml")
            request = urllib.request.Request(f"https://127.0.0.1:{http}/metrics")
            request.add_header("Authorization", "Basic YWRtaW46c2VjcmV0")
            with urllib.request.urlopen(
                request, context=ssl.create_default_context(cafile="ca.pem")
            ) as answer:
                assert 'topic="greetings"' in answer.read().decode()
        finally:
            node.terminate()
    assert node.returncode == 0


def test_a_subscription_by_pattern(odradek_broker):
    odradek_broker.create_topic("orders")
    settings = {
        "bootstrap.servers": odradek_broker.bootstrap_servers,
        "group.id": "g",
        "group.protocol": "consumer",
    }
    consumer, deadline = confluent_kafka.Consumer(settings), time.monotonic() + 30
    consumer.subscribe(["^ord.*"])
    while not consumer.assignment() and time.monotonic() < deadline:
        consumer.poll(0.1)
    assert [partition.topic for partition in consumer.assignment()] == ["orders"]
    consumer.close()


def test_only_protobuf_schemas_need_an_extra(odradek_broker):
    def register(kind, text):
        request = urllib.request.Request(
            f"{odradek_broker.schema_registry_url}/subjects/{kind}/versions",
            json.dumps({"schemaType": kind, "schema": text}).encode(),
            {"Content-Type": "application/json"},
        )
        return json.load(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request))["id"]

    assert [register("AVRO", '"int"'), register("JSON", "{}")] == [1, 2]
    with pytest.raises(urllib.error.HTTPError) as refusal:
        register("PROTOBUF", "message A {}")
    assert b"odradek[protobuf]" in refusal.value.read()
