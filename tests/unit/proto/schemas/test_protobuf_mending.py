"""Protobuf that Confluent's parser accepts and protoc refuses, as Kafka Connect writes it."""

import base64
import json

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from odradek.proto.schemas.decoding.wire import to_json
from odradek.proto.schemas.encoding.wire import Unencoded, WriterSchema, from_json
from odradek.proto.schemas.formats import full_identity, identity, incompatibilities, render
from odradek.proto.schemas.schema import Schema, SchemaError

CONNECT = """package my-db.2024.orders; // my-db
import "confluent/meta.proto";
message Value {
  string address1 = 1;
  optional string address_1 = 2 [(confluent.field_meta) = { params: [{ key: "a-b", value: "1x" }] }];
  .my-db.2024.orders.Value.State state = 3;
  Size size = 4;
  oneof paid-by { int32 2fa = 5; 3d-secure card = 6; }
  message 3d-secure { map<string, int32> address1 = 1; }
  enum State { UNKNOWN = 0; open = 1; OPEN = 2; }
  enum Size { UNKNOWN = 0; state = -1; }
  enum Rank { FIRST = 1; }
}"""
VALIDATED = """import "validate/validate.proto"; import "google/api/annotations.proto";
import "google/type/date.proto"; package google.shop;
message Order { int32 count = 1 [(validate.rules).int32.gt = 0]; google.type.Date day = 2; }
service Shop { rpc Get(Order) returns (Order) { option (google.api.http) = { get: "/v1/{id}" }; } }"""


def proto(text, *references):
    return Schema("PROTOBUF", f'syntax = "proto3"; {text}', references)


def descriptor(schema):
    return FileDescriptorProto.FromString(base64.b64decode(render(schema, "serialized")))


def serialized(file):
    return Schema("PROTOBUF", base64.b64encode(file.SerializeToString()).decode())


def test_every_printing_has_the_written_names_and_one_identity():
    file = descriptor(proto(CONNECT))
    assert file.package == "my-db.2024.orders"
    assert [each.json_name for each in file.message_type[0].field[:2]] == ["address1", "address1"]
    texts = [render(proto(CONNECT), "normalized"), render(serialized(file))]
    for text in texts:
        for part in (
            "package my-db.2024.orders;",
            "string address_1 = 2",
            "oneof paid-by",
            "  OPEN = 2;",
            '"a-b"',
        ):
            assert part in text
    assert [value.name for value in file.message_type[0].enum_type[2].value] == ["FIRST"]
    assert "standin" not in f"{file}{texts}"
    schemas = [proto(CONNECT), serialized(file), *(Schema("PROTOBUF", text) for text in texts)]
    assert len({identity(each) for each in schemas}) == 1


def test_it_evolves_and_refusals_have_the_written_names():
    def problems(old, new):
        return incompatibilities(proto(CONNECT.replace(old, new)), proto(CONNECT))

    assert problems("Size size = 4;", "Size size = 4; string address_2 = 7; string address2 = 8;") == []
    assert problems("string address1 = 1;", "") == []
    assert "'my-db.2024.orders.Value.address_1'" in problems("string address_1", "int32 address_1")[0]
    assert "'my_db.2024.orders', and the writer's is 'my-db.2024.orders'" in problems("my-db", "my_db")[0]
    assert identity(proto(CONNECT.replace("my-db", "my_db"))) != identity(proto(CONNECT))


@pytest.mark.parametrize("style", ["text", "serialized"])
def test_another_file_imports_it_and_names_its_types(style):
    text = 'package my-db.2024; import "o.proto"; message M { orders.Value a = 1; my-db.2024.orders.Value b = 2; }'
    file = descriptor(proto(text, ("o.proto", render(proto(CONNECT), style))))
    assert {each.type_name for each in file.message_type[0].field} == {".my-db.2024.orders.Value"}


def test_its_records_are_decoded_with_the_written_names():
    ((text, error),) = to_json(proto(CONNECT), [b"\0\x0a\x01a\x12\x01b\x18\x02\x28\x07"], 1000)
    assert not error
    assert json.loads(text) == {
        "address1": "a",
        "address_1": "b",
        "state": "OPEN",
        "size": "UNKNOWN",
        "2fa": 7,
    }


def test_an_import_that_only_options_use_needs_no_reference():
    assert render(proto(VALIDATED), "normalized") == proto(VALIDATED).text
    file = descriptor(proto(VALIDATED))
    assert file.dependency == ["google/type/date.proto"]
    file.dependency.insert(0, "validate/validate.proto")
    assert identity(serialized(file)) == identity(proto(VALIDATED))


def test_a_default_in_proto3_is_ignored():
    text = 'message M { string a = 1 [default = "],"]; int32 default = 2 [default = -1, deprecated = true]; }'
    plain = "message M { string a = 1; int32 default = 2 [deprecated = true]; }"
    assert identity(proto(text)) == identity(proto(plain))


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ('import "money.proto"; message M { Money m = 1; }', '"Money" is not defined.*"money.proto"'),
        ('import public "money.proto";', "money.proto"),
        ("package my-db; message M { my_db.M m = 1; }", '"my_db.M" is not defined'),
        ("package my-db; message M { int32 a = 1; int32 a = 2; }", '"a" is already defined in "my-db.M"'),
        ("enum E { A = 0; A = 1; }", '"A" is already defined'),
    ],
)
def test_what_no_parser_accepts_is_still_refused(text, cause):
    with pytest.raises(SchemaError, match=cause):
        identity(proto(text))


@pytest.mark.ci
def test_the_full_identity_has_what_is_dropped_but_not_its_formatting():
    text = """message M { option (x) = { a: [1, 2], b { c: "d" } };
        int32 a = 1 [(v.rules).gt = 0, default = 3]; int32 b = 2; }"""
    reformatted = """message M { int32 b = 2; // [default = 4]
        int32 a = 1 [default=3,(v.rules).gt=0]; option (x) = { b: { c: 'd' } a: [1, 2] }; }"""
    assert full_identity(proto(reformatted)) == full_identity(proto(text))
    changes = ("gt = 0", "gt = 1"), ("= 3", "= 4"), ("1, 2", "2, 1"), ('"d"', '"e"'), ("(x)", "(y)")
    texts = [text, *(text.replace(*change) for change in changes), f'import "v.proto"; {text}']
    texts += [text.replace("a = 1 [", "a = 1; int32 b = 2 [").replace("]; int32 b = 2;", "];")]
    assert len({identity(proto(one)) for one in texts}) == 1
    assert len({full_identity(proto(one)) for one in texts}) == len(texts)
    importers = [proto('import "m.proto";', ("m.proto", proto(one).text)) for one in texts[:2]]
    assert full_identity(importers[0]) != full_identity(importers[1])
    assert render(proto(text), "normalized") == proto(text).text


def test_enums_without_zero_or_with_aliases_are_decoded_as_java_does():
    text = "message M { E e = 1; F f = 2; enum E { A = 1; B = 2; } enum F { X = 0; Y = 1; Z = 1; } }"
    assert to_json(proto(text), [b"\0\x10\x01"], 1000) == [('{"f":"Y","e":"A"}', "")]


def test_an_enum_whose_zero_is_not_first_keeps_apart_the_zero_and_the_default_that_java_omits():
    schema = proto("message M { E e = 1; enum E { A = 1; Z = 0; } }")
    payloads = [b"\0", b"\0\x08\0", b"\0\x08\1"]
    lines = ["{}", '{"e":"Z"}', '{"e":"A"}']
    serialized = Schema("PROTOBUF", render(schema, "serialized"))
    for one in schema, serialized:
        assert [text for text, _ in to_json(one, payloads, 1000)] == lines
    written = from_json(WriterSchema(1, schema), [Unencoded(line.encode()) for line in lines])
    assert [data[5:] for data, _ in written] == payloads
    assert identity(serialized) == identity(schema)
    assert "alias" not in render(serialized)
    assert not incompatibilities(proto("message M { E e = 1; enum E { A = 1; Z = 0; B = 2; } }"), schema)


def test_fields_share_a_json_name_in_proto2_too_where_protoc_only_warns():
    text = (
        'syntax = "proto2"; message M { optional int32 line1 = 1; required int32 line_1 = 2 [default = 3]; }'
    )
    schema = Schema("PROTOBUF", text)
    for one in schema, serialized(descriptor(schema)):
        assert identity(one) == identity(schema)
        assert to_json(one, [b"\0\x08\1\x10\2"], 1000) == [('{"line1":1,"line_1":2}', "")]
