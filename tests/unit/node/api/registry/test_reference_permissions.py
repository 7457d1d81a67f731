"""What ACLs let a user do with the schemas that those of its topics refer to."""

import asyncio
from urllib.parse import quote

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from tests.support.clients.http_api import HttpApi
from tests.support.clients.schema_registry import Rest, record
from tests.support.security.kafka_permissions import grant, revoke
from tests.support.security.pki import Authority
from tests.support.security.secured import PASSWORDS, basic, secured

from odradek.testing import Broker
from odradek.v1.record_service_pb2 import PublishRequest

pytestmark = pytest.mark.ci
DENIED = 40301


def referring(name, subject, version=1):
    return record(name=name) | {"references": [{"name": subject, "subject": subject, "version": version}]}


@pytest.fixture
async def broker(tmp_path, monkeypatch):
    monkeypatch.setitem(PASSWORDS, "bob", "bob-secret")
    monkeypatch.setitem(PASSWORDS, "alice", "alice-secret")
    async with Broker(settings=secured(Authority(tmp_path), "SASL_PLAINTEXT"), grpc=False) as started:
        yield started


async def test_a_reference_opens_one_version_and_nothing_else(broker):
    node = HttpApi(broker._server).node
    root, alice = (Rest(broker.schema_registry_url, authorization=basic(one)) for one in ("root", "alice"))
    for subject, body in [
        ("cent", record(name="Cent")),
        ("cent", record("private", name="Cent")),
        ("money", referring("Money", "cent")),
        ("orders-value", referring("Order", "money")),
        *((name, record(name=name)) for name in ("secret", "by_type", "by_file", "by_topic")),
        ("orders-shop.Refund", referring("Refund", "by_type")),
        ("orders-common.proto", referring("Common", "by_file")),
        ("orders-EU", referring("Europe", "by_topic")),
    ]:
        assert "id" in await root.ask(f"POST /subjects/{subject}/versions", body)
    await HttpApi(broker._server, authorization=basic("root")).post("CreateTopic", {"name": "orders-EU"})
    await root.ask("DELETE /subjects/orders-value")
    assert await alice.ask("GET /subjects/money/versions/1") == DENIED

    await grant(node, "alice", "READ TOPIC orders", "WRITE TOPIC mine")
    for line, body in [
        ("GET /subjects/money/versions/latest", None),
        ("GET /subjects/cent/versions/1?deleted=true", None),
        ("GET /subjects/cent/versions/1/schema", None),
        ("GET /subjects/by_type/versions/1", None),
        ("GET /config/cent?defaultToGlobal=true", None),
        ("POST /subjects/cent", record(name="Cent")),
        ("POST /subjects/cent/versions", record(name="Cent")),
        ("POST /compatibility/subjects/mine-value/versions", referring("Mine", "money", -1)),
    ]:
        assert not isinstance(await alice.ask(line, body), int), line
    assert await alice.ask("GET /subjects/cent/versions") == [1]
    assert (await alice.ask("GET /subjects/cent/versions/latest"))["version"] == 1
    assert await alice.ask("GET /schemas/ids/1/subjects") == ["cent"]

    hidden = [
        ("cent", 2),
        ("cent", -1),
        ("cent", 3),
        ("secret", 1),
        ("none", 1),
        ("by_file", 1),
        ("by_topic", 1),
    ]
    for subject, version in hidden:
        for path in "subjects/mine/versions", "subjects/mine", "compatibility/subjects/mine/versions":
            assert await alice.ask(f"POST /{path}", referring("Mine", subject, version)) == DENIED
        if version > 0:
            assert await alice.ask(f"GET /subjects/{subject}/versions/{version}") == DENIED
    for line, body in [
        ("POST /subjects/cent", record("private", name="Cent")),
        ("POST /subjects/cent", record("other", name="Cent")),
        ("POST /subjects/cent/versions", record("private", name="Cent")),
        ("POST /subjects/cent/versions", record("other", name="Cent")),
        ("POST /compatibility/subjects/cent/versions", record(name="Cent")),
        ("PUT /config/cent", {"compatibility": "NONE"}),
        ("DELETE /subjects/cent/versions/1", None),
    ]:
        assert await alice.ask(line, body) == DENIED, line

    with_owner = record(name="Cent") | {"metadata": {"properties": {"owner": "bank"}}}
    await root.ask("PUT /config/cent", {"compatibility": "NONE"})
    assert (await root.ask("POST /subjects/cent/versions", with_owner))["id"] > 1
    for path in "subjects/cent", "subjects/cent/versions":
        assert (await alice.ask(f"POST /{path}", record(name="Cent")))["id"] == 1
        assert await alice.ask(f"POST /{path}", with_owner) == DENIED

    await root.ask("DELETE /subjects/orders-value?permanent=true")
    assert await alice.ask("GET /subjects/money/versions/1") == DENIED
    await revoke(node, "alice")
    assert await alice.ask("GET /subjects/by_type/versions/1") == DENIED


async def test_two_teams_share_an_import_that_one_of_them_owns(broker):
    def round_trip(user, topic):
        settings = {"url": broker.schema_registry_url, "basic.auth.user.info": f"{user}:{PASSWORDS[user]}"}
        context = SerializationContext(topic, MessageField.VALUE)
        with SchemaRegistryClient(settings) as writer, SchemaRegistryClient(settings) as reader:
            data = ProtobufSerializer(PublishRequest, writer)(PublishRequest(topic=topic), context)
            return ProtobufDeserializer(PublishRequest, schema_registry_client=reader)(data, context).topic

    node = HttpApi(broker._server).node
    imports = [f"odradek/v1/{name}.proto" for name in ("error", "record")]
    await grant(node, "alice", "WRITE TOPIC orders", *(f"WRITE TOPIC {one}" for one in imports))
    assert await asyncio.to_thread(round_trip, "alice", "orders") == "orders"
    await grant(node, "bob", "WRITE TOPIC bills")
    with pytest.raises(SchemaRegistryError, match="odradek/v1/"):
        await asyncio.to_thread(round_trip, "bob", "bills")
    await grant(node, "bob", *(f"DESCRIBE TOPIC {one}" for one in imports))
    assert await asyncio.to_thread(round_trip, "bob", "bills") == "bills"

    await revoke(node, "bob")
    await grant(node, "bob", "WRITE TOPIC bills")
    assert await asyncio.to_thread(round_trip, "bob", "bills") == "bills"
    bob = Rest(broker.schema_registry_url, authorization=basic("bob"))
    changed = {"schemaType": "PROTOBUF", "schema": 'syntax = "proto3";'}
    assert await bob.ask(f"POST /subjects/{quote(imports[1], safe='')}/versions", changed) == DENIED
