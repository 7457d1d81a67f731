"""`odradek produce --encode` with a node. Confluent's deserializers read what it writes."""

import json
from base64 import b64decode
from datetime import UTC, datetime
from decimal import Decimal
from random import Random

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf.message_factory import GetMessageClass
from tests.support.clients.schema_registry import Rest
from tests.support.random_schemas import RandomAvro, RandomProtobuf

from odradek.client import json_as
from odradek.client.cli import exits
from odradek.client.sync import Producer
from odradek.proto.schemas.protobuf.parsing import load
from odradek.proto.schemas.schema import Schema
from odradek.testing import BrokerThread

PRICE = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}


def record(**fields):
    listed = [{"name": field, "type": kind} for field, kind in fields.items()]
    return json.dumps({"type": "record", "name": "Order", "fields": listed})


@pytest.fixture(scope="module")
def broker():
    with BrokerThread(
        settings={"odradek.http.listener": "127.0.0.1:0", "num.partitions": "1"}, grpc=True
    ) as broker:
        Rest(broker.schema_registry_url)("PUT /config", {"compatibility": "NONE"})
        yield broker


class Shell:
    """Runs commands on the node."""

    def __init__(self, broker, alone, folder):
        self.run = alone
        self.file = folder / "input"
        self._rest = Rest(broker.schema_registry_url)

    def register(self, subject, text, kind="AVRO", references=()):
        named = []
        for name, other in references:
            self.register(f"{subject}-part", other, kind)
            version = self._rest(f"GET /subjects/{subject}-part/versions/latest")["version"]
            named.append({"name": name, "subject": f"{subject}-part", "version": version})
        return self._rest.add(subject, {"schema": text, "schemaType": kind, "references": named})

    def produce(self, arguments, text, code=exits.OK, **saved_as):
        self.file.write_text(text, **({"encoding": "utf-8"} | saved_as))
        topic, *options = arguments.split()
        done = self.run("produce", topic, str(self.file), *options)
        assert done.code == code, done
        return done.err

    def decoded(self, topic, template="%s\\n"):
        return self.run("consume", topic, "-e", "--decode", "-f", template).out.split("\n")[:-1]

    def stored(self, topic):
        lines = map(json.loads, self.run("consume", topic, "-e", "-f", "json").out.split("\n")[:-1])
        return [line | {"topic": None} for line in lines]


@pytest.fixture
def shell(broker, alone, monkeypatch, tmp_path):
    monkeypatch.setenv("ODRADEK_SERVER", broker.grpc_servers)
    return Shell(broker, alone, tmp_path)


def test_a_decoded_topic_is_copied_with_the_same_bytes(broker, shell):
    key = shell.register("old-key", '["null", "string"]').to_bytes(5)
    with Producer(broker.grpc_servers) as producer:
        for seed, source in enumerate([RandomAvro(Random(3), False), RandomProtobuf(Random(3))]):
            schema = source.schema
            start = shell.register("old-value", schema.text, schema.format, schema.references).to_bytes(5)
            for _ in range(10):
                producer.publish(
                    "old", start + source.payload(), key + b"\2\2%d" % seed, headers=[("h", b"\xff")]
                )
        text = shell.register("old-value", '["null", "string"]').to_bytes(5)
        for value in (
            None,
            text + b"\0",
            text + b"\2\0",
            text + b"\2\2" + b"7",
            b"\xff",
            b"\0\0\0\1\0?",
            b"plain",
        ):
            producer.publish("old", value, key + b"\0")
    lines = "\n".join(shell.decoded("old", "json"))
    assert "give --encode" in shell.produce("new -f json", lines, exits.FAILED)
    assert "copied as they are" in shell.produce("new -f json --encode", lines)
    assert shell.stored("new") == shell.stored("old")
    shell.produce("old -f json --encode", lines.rpartition("\n")[0])
    twice = [line | {"offset": None} for line in shell.stored("old")]
    assert twice[27:] == twice[:26]


@pytest.mark.ci
def test_confluents_deserializers_read_it(broker, shell):
    proto = (
        'syntax = "proto3"; message A {} message B { message In { sint64 n = 1; } map<string, int32> m = 1; }'
    )
    inner = GetMessageClass(load(Schema("PROTOBUF", proto)).pool.FindMessageTypeByName("B.In"))
    at = {"type": "long", "logicalType": "timestamp-micros"}
    ids = {
        '{"p":19.9,"at":"2026-01-31T08:00:00Z"}': shell.register("real-a", record(p=PRICE, at=at)),
        '{"@type":"B.In","n":"-5"}': shell.register("real-p", proto, "PROTOBUF"),
        '{"a":"é"}': shell.register("real-j", '{"title":"T","required":["a"]}', "JSON"),
    }
    lines = [f'{{"value":{text},"value_schema_id":{schema_id}}}' for text, schema_id in ids.items()]
    shell.produce("real -f json --encode", "\n".join(lines))
    context = SerializationContext("real", "value")
    with SchemaRegistryClient({"url": broker.schema_registry_url}) as registry:
        readers = [
            AvroDeserializer(registry),
            ProtobufDeserializer(inner, {}, registry),
            JSONDeserializer(None, schema_registry_client=registry),
        ]
        found = [
            read(bytes_of(line), context) for read, line in zip(readers, shell.stored("real"), strict=True)
        ]
    assert found == [
        {"p": Decimal("19.90"), "at": datetime(2026, 1, 31, 8, tzinfo=UTC)},
        inner(n=-5),
        {"a": "é"},
    ]


def bytes_of(line):
    return line["value"].encode() if "value" in line else b64decode(line["value_base64"])


@pytest.mark.ci
def test_a_copy_loses_the_header_that_names_its_schema(broker, shell):
    context = SerializationContext("guid", "value", [])
    with SchemaRegistryClient({"url": broker.schema_registry_url}) as registry:
        conf = {"schema.id.serializer": header_schema_id_serializer}
        value = AvroSerializer(registry, record(n="int"), conf=conf)({"n": 1}, context)
    with Producer(broker.grpc_servers) as producer:
        producer.publish("guid", value, headers=context.headers)
    shell.produce("guid -f json --encode", shell.decoded("guid", "json")[0])
    assert shell.decoded("guid") == ['{"n":1}'] * 2
    assert shell.stored("guid")[1]["headers"] == []


@pytest.mark.ci
def test_a_line_that_does_not_fit_ends_the_input_or_is_skipped(shell):
    shell.register("bad-value", record(price=PRICE))
    lines = '{"price":1}\n\n{"prize":2}\n{"price":3}\n'
    said = shell.produce("bad --encode", lines, exits.PARTLY, encoding="utf-16", newline="\r\n")
    assert "input: line 3 of the input: the value does not fit" in said and "the field prize" in said
    assert "records written: 1" in said
    assert "records skipped: 1" in shell.produce("bad --encode --skip-bad", lines)
    said = shell.produce("bad --encode -f csv", "price\n4\n4.001\n", exits.FAILED)
    assert "nothing was written" in said and "line 3" in said
    assert "records skipped: 2;" in shell.produce("bad --encode -f csv --skip-bad", "price\n4\n4.001\n4,4\n")
    shell.produce("bad --encode --whole-files", '{\n "price": 5\n}\n', encoding="utf-8-sig", newline="\r\n")
    assert shell.decoded("bad") == [f'{{"price":{n}.00}}' for n in (1, 1, 3, 4, 5)]


@pytest.mark.ci
def test_keys_are_encoded_wherever_they_come_from(shell):
    shell.register("keyed-key", '"string"')
    shell.register("keyed-value", record(id="int"))
    shell.produce("keyed --encode -K: --empty-is-tombstone", 'a:{"id":1}\n"a":\n')
    shell.produce("keyed --encode -f csv --key-column id", "id\n2\n")
    shell.produce("keyed --encode -k 3 -f json", '{"value":{"id":3}}')
    shell.produce("keyed --encode-only value -k plain", '{"id":4}')
    assert shell.run("produce", "keyed", "--encode", "-k", "a", "--tombstone").code == exits.OK
    assert shell.decoded("keyed", "%k\\n") == ['"a"', '"a"', '"2"', '"3"', "plain", '"a"']
    assert [line["value"] for line in shell.stored("keyed")[1::4]] == [None, None]


@pytest.mark.ci
def test_the_schema_can_be_chosen(shell):
    first = shell.register("chosen-value", record(a="int"))
    shell.register("chosen-value", record(b="int"))
    foreign = shell.register("foreign", record(b="long"))
    for options in "--schema-version 1", f"--schema-id {first}":
        shell.produce(f"chosen --encode {options}", '{"a":1}')
    shell.produce("chosen --encode -f json", f'{{"value":{{"b":1}},"value_schema_id":{foreign}}}')
    shell.produce("chosen --encode --subject foreign", '{"b":1}')
    ids = [json.loads(line)["value_schema_id"] for line in shell.decoded("chosen", "json")]
    assert ids == [first, first, first + 1, foreign]
    for arguments in (
        "none",
        "chosen --schema-version 9",
        "chosen --schema-id 9999",
        "chosen -k a --key-subject x",
    ):
        shell.produce(f"{arguments} --encode", '{"b":1}', exits.NOT_FOUND)
    for options in "--subject x", "--encode --schema-id 1 --subject x", "--encode -f csv --no-header":
        shell.produce(f"chosen {options}", "", exits.USAGE)


@pytest.mark.ci
def test_a_line_from_another_cluster_does_not_get_the_schema_that_has_its_id_here(shell):
    own = shell.register("near-value", record(far="int"))
    other = shell.register("near-value", record(far="double"))
    shell.produce("near --encode --schema-version 1", '{"far":1}')
    line = json.loads(shell.decoded("near", "json")[0])
    shell.produce("far --encode -f json", json.dumps(line | {"value_schema_id": other}))
    assert json.loads(shell.decoded("far", "json")[0])["value_schema_id"] == own
    unknown = json.dumps(line | {"value_schema_guid": "00000000-0000-0000-0000-000000000001"})
    assert "no subject 'far-value'" in shell.produce("far --encode -f json", unknown, exits.NOT_FOUND)


@pytest.mark.ci
def test_the_python_client_reads_what_was_encoded_with_a_json_schema(broker, shell):
    shell.register("signups-key", '{"type": "string"}', "JSON")
    shell.register("signups-value", '{"type": "object"}', "JSON")
    shell.produce("signups --encode --key ann", '{"age": 30}\n')
    [record] = broker.records("signups")
    assert record.key[0] == record.value[0] == 0
    assert (json_as(str)(record.key), json_as(dict[str, int])(record.value)) == ("ann", {"age": 30})
