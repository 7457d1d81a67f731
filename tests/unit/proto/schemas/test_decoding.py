"""Keys and values in Confluent's wire format as JSON. fastavro writes the Avro data."""

import io
import json
import random
from contextlib import closing
from decimal import Decimal

import fastavro
import pytest

from odradek.proto.schemas.decoding.wire import decode_all, to_json
from odradek.proto.schemas.formats import render
from odradek.proto.schemas.schema import Schema
from odradek.proto.schemas.worker import SchemaWorker

CHAIN = {"type": "record", "name": "Chain", "fields": [{"name": "next", "type": ["null", "Chain"]}]}
NULLS = {"type": "array", "items": "null"}
SHIPPED = {"type": "record", "name": "shop.Shipped", "fields": [{"name": "order", "type": "long"}]}
LOST = {"type": "record", "name": "Lost", "fields": []}
PRICES = Schema(
    "PROTOBUF",
    """syntax = "proto3"; import "confluent/type/decimal.proto";
    message Prices { repeated confluent.type.Decimal all = 1; message Unused {} }""",
)
PROTO = Schema(
    "PROTOBUF",
    """syntax = "proto3"; package shop; import "money.proto"; import "google/protobuf/timestamp.proto";
    message Zebra { uint64 order_id = 1; }
    message Order {
      map<string, int32> counts = 1;
      message Line { Money price = 1; google.protobuf.Timestamp at = 2; }
    }""",
    (("money.proto", 'syntax = "proto3"; package shop; message Money { int32 cents = 1; }'),),
)


def avro(schema):
    return Schema("AVRO", json.dumps(schema))


def written(schema, value):
    fastavro.schemaless_writer(out := io.BytesIO(), schema, value)
    return out.getvalue()


def logical(kind, name, /, **more):
    return {"type": kind, "logicalType": name, **more}


def decoded(schema, payload):
    return to_json(schema, [payload], 1 << 20)[0]


AVRO = [
    ("long", -(2**63), "-9223372036854775808"),
    ("float", 0.1, "0.1"),
    ("double", float("-inf"), '"-Infinity"'),
    (["bytes"], b"\xff", '"/w=="'),
    ({"type": "map", "values": ["boolean", "string"]}, {'"': True, "b": "ü\n"}, '{"\\"":true,"b":"ü\\n"}'),
    (
        {"type": "array", "items": {"type": "enum", "name": "E", "symbols": ["A", "B"]}},
        ["B", "A"],
        '["B","A"]',
    ),
    ([SHIPPED, LOST], ("shop.Shipped", {"order": 7}), '{"@type":"shop.Shipped","order":7}'),
    ({"type": "array", "items": ["null", SHIPPED, LOST]}, [("Lost", {})], '[{"@type":"Lost"}]'),
    ([LOST, {"type": "map", "values": "int"}], ("Lost", {}), '{"@type":"Lost"}'),
    ([LOST, "string", "null"], {}, "{}"),
    (CHAIN, {"next": {"next": None}}, '{"next":{"next":null}}'),
    ([logical("bytes", "decimal", precision=40, scale=2)], Decimal(f"-{'7' * 35}.10"), f"-{'7' * 35}.10"),
    (logical("fixed", "decimal", name="D", size=4, precision=5), Decimal(12), "12"),
    ([logical("bytes", "big-decimal")], b"\x02\x7b\x04", "1.23"),
    (logical("int", "date"), 365, '"1971-01-01"'),
    (logical("int", "time-millis"), 3_600_001, '"01:00:00.001"'),
    (logical("long", "timestamp-millis"), -1, '"1969-12-31T23:59:59.999Z"'),
    (logical("long", "timestamp-millis"), 2**63 - 1, "9223372036854775807"),
    (logical("long", "timestamp-nanos"), 1, '"1970-01-01T00:00:00.000000001Z"'),
    (logical("long", "local-timestamp-micros"), 1, '"1970-01-01T00:00:00.000001"'),
    (logical("fixed", "uuid", name="U", size=16), bytes(16), '"00000000-0000-0000-0000-000000000000"'),
    (
        logical("fixed", "duration", name="D", size=12),
        b"\1" + bytes(11),
        '{"months":1,"days":0,"milliseconds":0}',
    ),
]
SAMPLES = [
    *((avro(schema), written(schema, value), text) for schema, value, text in AVRO),
    (
        avro({"type": "array", "items": "int"}),
        b"\x03\x04\x02\x04\x02\x06\0",
        "[1,2,3]",
    ),  # a block with its size
    (PROTO, b"\0\x08" + b"\xff" * 9 + b"\1", '{"@type":"shop.Zebra","order_id":"18446744073709551615"}'),
    (PROTO, b"\0", '{"@type":"shop.Zebra","order_id":"0"}'),
    (PROTO, b"\x08\x07", '{"@type":"shop.Zebra","order_id":"7"}'),  # without indexes
    (PROTO, b"\2\2", '{"@type":"shop.Order","counts":{}}'),
    (
        PROTO,
        b"\4\2\2\x0a\2\x08\5\x12\0",
        '{"@type":"shop.Order.Line","price":{"cents":5},"at":"1970-01-01T00:00:00Z"}',
    ),
    (
        PROTO,
        b"\4\2\0\x0a\2\x08\5",
        '{"@type":"shop.Order.Line","@indexes":[1,0],"price":{"cents":5}}',
    ),  # by a writer that does not count the map's entry
    (PRICES, bytes.fromhex("00 0a080a0207cf10041802 0a00 0a050a01ff1809"), '{"all":[19.99,0,-0.000000001]}'),
    (PRICES, bytes.fromhex("00 0a0418ffff7f"), '{"all":[{"scale":2097151,"value":"","precision":0}]}'),
    (avro("bytes"), b"\4hi", '"BGhp"'),
    (PROTO, b"\0\x10\1", '{"@type":"shop.Zebra","order_id":"0","@unknown_bytes":2}'),
    (Schema("PROTOBUF", 'import public "money.proto";', PROTO.references), b"\0\x08\5", '{"cents":5}'),
    (
        Schema(
            "PROTOBUF",
            'import "google/protobuf/any.proto"; message M { optional google.protobuf.Any a = 1; }',
        ),
        b"\0\x0a\x09\x0a\3t/Y\x12\2\x08\1",
        '{"a":{"@type":"t/Y","@bytes":"CAE="}}',
    ),
    (Schema("JSON", "{}"), b'{\r\n  "a": 1.10000000000000000001\n}', '{"a": 1.10000000000000000001}'),
]


@pytest.mark.parametrize(("schema", "payload", "text"), SAMPLES, ids=range(len(SAMPLES)))
def test_a_value_is_exact_and_a_damaged_one_gives_json_or_a_reason(schema, payload, text):
    assert decoded(schema, payload) == (text, "")
    chance = random.Random(1)
    places = chance.choices(range(len(payload)), k=60)
    damaged = [payload[:at] + chance.randbytes(chance.randrange(4)) + payload[at + 1 :] for at in places]
    for found, why in to_json(schema, damaged, 1 << 20):
        assert bool(found) != bool(why)
        json.loads(found or "0", parse_constant=int)


@pytest.mark.parametrize(
    ("schema", "payload", "why"),
    [
        (avro(NULLS), written("long", 2**20) + b"\0", "too many values"),
        (avro("string"), written("long", 2**60), "ends before"),
        (avro("string"), written("long", -1), "ends before"),
        (avro("long"), b"\xff" * 11, "64 bits"),
        (avro("long"), b"\0\0", "ends after 1 of 2"),
        (avro(CHAIN), b"\1", "index -1"),
        pytest.param(avro(CHAIN), b"\2" * 100_000, "nested too deeply", id="deep"),
        (avro("nothing"), b"", "nothing"),
        (PROTO, b"\x10\1", "fields that shop.Zebra lacks"),
        (PROTO, b"\2\x10", "parsing"),
        (Schema("JSON", "{}"), b'1,"key":2', "not JSON"),
    ],
)
def test_a_malformed_value_has_a_reason(schema, payload, why):
    assert why in decoded(schema, payload)[1]


@pytest.mark.ci
async def test_a_value_beyond_the_limits_does_not_spoil_the_others():
    wide = {"type": "record", "name": "R", "fields": [{"name": "n" * 500_000, "type": "null"}]}

    async def schema_of(_):
        return avro({"type": "array", "items": wide})

    huge, large, empty = (b"\0\0\0\0\1" + end for end in (written("long", 4900) + b"\0", b"\2\0", b"\0"))
    with closing(SchemaWorker()) as worker:
        found = await decode_all([huge, large, empty, None, b"plain", bytes(8)], schema_of, worker, 1000)
    assert {value: one.json for value, one in found.items()} == {huge: "", large: "", empty: "[]"}
    assert "too large" in found[large].error


def test_a_message_beside_a_map_is_never_shown_as_its_sibling():
    def second(body, style="text"):
        text = render(Schema("PROTOBUF", f'syntax = "proto3"; message E {{ {body} }}'), style)
        return "".join(decoded(Schema("PROTOBUF", text), b"\4\0\2\x08\5"))

    tags, types = "map<bool, bool> tags = 1;", "message A { int32 a = 1; } message B { int32 b = 1; }"
    assert "may be E.A or E.B" in second(tags + types)
    assert "may be E.A or E.B" in second(types + tags + "A a = 2; B b = 3;")
    assert second(tags + types, "serialized") == '{"@type":"E.A","a":5}'
    assert second(types + tags) == '{"@type":"E.B","b":5}'
    assert second(tags + types.replace("int32 a", "string a")) == '{"@type":"E.B","@indexes":[0,1],"b":5}'
