"""confluent-kafka's serializers, franz-go's `sr` and kafkajs's registry client against the schema registry."""

import json

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.message_factory import GetMessages
from tests.support.clients import toolchains

from odradek.testing import BrokerThread
from odradek.v1.record_service_pb2 import PublishRequest

CONTEXT = SerializationContext("orders", MessageField.VALUE)
SCHEMAS = {
    "AVRO": '{"type": "record", "name": "Order", "namespace": "shop", "fields": [{"name": "item", "type": "string"}]}',
    "JSON": '{"title": "Order", "type": "object", "properties": {"item": {"type": "string"}}}',
    "PROTOBUF": 'syntax = "proto3"; package shop; message Order { string item = 1; }',
}
ITEM = {"name": "item", "number": 1, "type": "TYPE_STRING", "label": "LABEL_OPTIONAL"}
FILE = {"name": "order.proto", "package": "shop", "message_type": [{"name": "Order", "field": [ITEM]}]}
Order = GetMessages([FileDescriptorProto(syntax="proto3", **FILE)])["shop.Order"]


@pytest.fixture
def url():
    with BrokerThread() as broker:
        yield broker.schema_registry_url


def write(url, kind, conf=None):
    with SchemaRegistryClient({"url": url}) as client:
        if kind == "PROTOBUF":
            return ProtobufSerializer(Order, client, conf)(Order(item="python"), CONTEXT)
        serializer = AvroSerializer if kind == "AVRO" else JSONSerializer
        return serializer(schema_registry_client=client, schema_str=SCHEMAS[kind], conf=conf)(
            {"item": "python"}, CONTEXT
        )


def read(url, kind, data):
    with SchemaRegistryClient({"url": url}) as client:
        if kind == "PROTOBUF":
            return ProtobufDeserializer(Order, schema_registry_client=client)(data, CONTEXT).item
        deserializer = AvroDeserializer if kind == "AVRO" else JSONDeserializer
        return deserializer(schema_registry_client=client, schema_str=None)(data, CONTEXT)["item"]


@pytest.mark.parametrize("kind", SCHEMAS)
def test_serializers_register_look_up_and_read(url, kind):
    data = write(url, kind)
    for conf in {}, {"use.latest.version": True}, {"normalize.schemas": True}:
        assert write(url, kind, {"auto.register.schemas": False} | conf) == data
    assert read(url, kind, data) == "python"


@pytest.mark.ci
def test_the_imports_of_a_protobuf_file_become_references(url):
    with SchemaRegistryClient({"url": url}) as writer, SchemaRegistryClient({"url": url}) as reader:
        data = ProtobufSerializer(PublishRequest, writer)(PublishRequest(topic="t"), CONTEXT)
        for one in (reader, writer):
            assert (
                ProtobufDeserializer(PublishRequest, schema_registry_client=one)(data, CONTEXT).topic == "t"
            )
        assert "odradek/v1/record.proto" in reader.get_subjects()
        assert "message PublishRequest {" in reader.get_latest_version("orders-value").schema.schema_str


@pytest.mark.long
@pytest.mark.parametrize("first", ["python", "franz-go", "kafkajs"])
@pytest.mark.parametrize("kind", SCHEMAS)
def test_each_client_reads_what_the_others_wrote(url, kind, first):
    programs = {
        "franz-go": [str(toolchains.go_program("schemas", "./schemas"))],
        "kafkajs": ["node", str(toolchains.node_programs() / "schemas.js")],
    }

    def run(client, records=()):
        """Returns the items that the client reads, and its own record."""
        if client == "python":
            return [read(url, kind, one) for one in records], write(url, kind)
        arguments = [url, "orders-value", kind, SCHEMAS[kind], *(one.hex() for one in records)]
        *lines, own = toolchains.run(programs[client] + arguments).splitlines()
        return [json.loads(line)["item"] for line in lines], bytes.fromhex(own)

    written = {client: run(client)[1] for client in dict.fromkeys([first, "python", *programs])}
    assert {one[:5] for one in written.values()} == {b"\0\0\0\0\1"}
    for client in written:
        assert run(client, written.values())[0] == list(written), client
