"""Identity, printing, imports and compatibility of Protobuf schemas."""

import base64
import sys

import pytest
from google.protobuf import struct_pb2

from odradek.proto.schemas.formats import identity, incompatibilities, render
from odradek.proto.schemas.protobuf import parsing
from odradek.proto.schemas.schema import MissingExtraError, Schema, SchemaError

P3 = 'syntax = "proto3"; '
WRITTEN = """syntax = "proto3"; package io.confluent.shop; // option map_entry = true; {
import "google/type/date.proto"; import "confluent/meta.proto";
option java_package = "option map_entry = true;";
message Order {
  message Line {}
  oneof payment { string card = 1; Line voucher = 2; }
  map<string, Line> lines = 3;
  optional google.type.Date due_day = 4 [(confluent.field_meta).tags = "PII", deprecated = true];
  reserved 9, 7 to 8;
}"""
AS_JAVA_PRINTS = """syntax = "proto3"; package io.confluent.shop;
import "google/type/date.proto";
option java_package = "option map_entry = true;";
message Order {
  reserved 7 to 9;
  repeated .io.confluent.shop.Order.LinesEntry lines = 3;
  optional .google.type.Date due_day = 4 [
    json_name = "dueDay", deprecated = true, (confluent.field_meta) = { tags: ["PII"] }];
  oneof payment { string card = 1; Order.Line voucher = 2; }
  message LinesEntry { option map_entry = true; optional string key = 1; Line value = 2; }
  message Line {}
}"""
PROTO2 = r"""import public "google/protobuf/descriptor.proto";
message A {
  option (unit) = "m"; option (unit) = "é\n";
  message First {}
  required bytes b = 1 [default = "\001\"\377", json_name = "B"];
  repeated group G = 2 { optional double d = 1 [default = -inf]; }
  message Third {}
  oneof o { string s = 3 [default = "é\\\""]; E e = 4 [default = Y]; }
  extensions 100 to max; reserved "old";
  enum E { option allow_alias = true; X = 1; Z = 1; Y = -1 [deprecated = true]; reserved 5 to max; }
}
extend google.protobuf.MessageOptions { repeated string unit = 50000; }
service S { rpc Call(stream A) returns (A) { option idempotency_level = IDEMPOTENT; } }"""
EDITION = """edition = "2023"; option features.field_presence = IMPLICIT;
message A { message B {} B b = 1 [features.message_encoding = DELIMITED]; reserved old; }"""


def proto(text, *references):
    return Schema("PROTOBUF", text, references)


def test_every_printing_has_the_stored_identity():
    texts = [WRITTEN, AS_JAVA_PRINTS, "\ufeff" + WRITTEN.replace("\n", "\r\n"), WRITTEN.replace("\n", "\r")]
    texts += [render(proto(AS_JAVA_PRINTS), style) for style in ("normalized", "serialized")]
    assert {identity(proto(text))[:16] for text in texts} == {"e0f829c0c1ee49dd"}


def test_different_schemas_have_different_identities():
    changes = ("PII", "PCI"), ("optional ", ""), ("deprecated = true", 'json_name = "d"'), ("9, ", "")
    texts = [WRITTEN, *(WRITTEN.replace(*change) for change in changes)]
    texts += ["message A {} message B {}", "message B {} message A {}"]
    texts += ["enum E { A = 0; B = 1; }", "enum E { B = 1; A = 0; }"]
    assert len({identity(proto(text)) for text in texts}) == len(texts)


@pytest.mark.parametrize(
    "text",
    [WRITTEN, PROTO2, EDITION, base64.b64encode(struct_pb2.DESCRIPTOR.serialized_pb).decode()],
    ids=["proto3", "proto2", "edition", "generated"],
)
def test_a_printed_descriptor_compiles_to_itself(text):
    printed = proto(render(proto(render(proto(text), "serialized"))))
    assert not printed.is_serialized
    assert str(parsing.with_options(printed)) == str(parsing.with_options(proto(text)))


def test_text_and_descriptors_import_each_other_and_imported_types_are_compared():
    def order(amount):
        money = "shop/money.proto", P3 + f"message Money {{ {amount} amount = 1; }}"
        text = P3 + 'import "shop/money.proto"; message Line { Money price = 1; }'
        line = "line.proto", render(proto(text, money), "serialized")
        return proto(P3 + 'import "line.proto"; message Order { Line line = 1; }', money, line)

    assert "'Money.amount'" in incompatibilities(order("int32"), order("double"))[0]
    assert identity(order("int32")) != identity(order("double"))


def test_a_reference_to_a_built_in_file_makes_no_difference():
    date = "google/type/date.proto", P3 + "package google.type; message Date {}"
    assert identity(proto(WRITTEN, date)) == identity(proto(WRITTEN))


def test_writers_that_number_a_record_differently_have_different_schemas():
    parts = "map<string, string> tags = 1;", "message Credit {}"
    above, below = (proto(P3 + f"message Event {{ {a} {b} }}") for a, b in (parts, parts[::-1]))
    descriptor = proto(render(above, "serialized"))
    assert len({identity(above), identity(below), identity(descriptor)}) == 3
    for_java = render(descriptor)
    assert for_java.index("message TagsEntry") < for_java.index("message Credit")
    assert identity(proto(for_java)) == identity(descriptor)
    assert identity(proto(render(proto(for_java), "normalized"))) == identity(above)
    assert identity(proto(render(below, "serialized"))) == identity(below)


def test_options_that_are_not_declared_are_ignored():
    text = """message M { option (x) = { a: [1, 2], b { c: "};" } };
        M a = 1 [(my.y).min = 1, (my.y).max = 2]; M b = 2 [(z) = "]", deprecated = true, (x) = -1]; }"""
    plain = "message M { M a = 1; M b = 2 [deprecated = true]; }"
    assert identity(proto(P3 + text)) == identity(proto(P3 + plain))


def test_no_import_or_reference_reaches_a_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (file := tmp_path / "own.proto").write_text("message Own {}")
    outside = str(file), f"../../../../../../..{file}"
    for name in (*outside, "own.proto"):
        with pytest.raises(SchemaError, match="not found"):
            identity(proto(f'import "{name}"; message A {{ optional Own own = 1; }}'))
    for name in outside:
        with pytest.raises(SchemaError, match="relative path"):
            identity(proto("message A {}", (name, "message B {}")))
    assert file.read_text() == "message Own {}"


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (P3 + "\nmessage A { Money m = 1; }", '^Line 2, column 13: "Money" is not defined'),
        ("nonsense", "neither"),
        (P3 + "message A { repeated B b = 1; message B { option map_entry = true; } }", "map_entry"),
    ],
)
def test_an_invalid_schema_is_refused_with_its_cause(text, cause, capfd):
    with pytest.raises(SchemaError, match=cause):
        identity(proto(text))
    assert capfd.readouterr() == ("", "")


def test_without_protoc_the_error_names_the_extra(monkeypatch):
    monkeypatch.setitem(sys.modules, "grpc_tools", None)
    parsing.built_in_files.cache_clear()
    with pytest.raises(MissingExtraError, match=r"odradek\[protobuf\]"):
        identity(proto("message NeverSeen {}"))


@pytest.mark.parametrize(
    ("reader", "writer", "cause"),
    [
        ("int64 b = 1; string c = 2;", "bool a = 1; map<int32, M> d = 3;", None),
        ("sint32 a = 1;", "int32 a = 1;", "'M.a' (number 1) is sint32"),
        ("repeated string a = 1;", "bytes a = 1;", None),
        ("int32 a = 1;", "repeated int32 a = 1;", "repeated only for the writer"),
        ("optional int32 a = 2;", "optional int32 a = 1;", None),
        ("map<int64, M> b = 1;", "map<int32, M> a = 1;", None),
        ("map<int32, M> a = 1;", "map<int32, bool> a = 1;", "'M.a.value'"),
        ("", "message I {}", "'M.I'"),
        ("message I {} I a = 1;", "M a = 1;", "message M.I"),
        ("oneof o { M a = 1; M b = 2; }", "M a = 1;", None),
        ("oneof o { M a = 1; M b = 2; }", "oneof o { M a = 1; } M b = 2;", "joins 'a', 'b'"),
        ("oneof o { M a = 1; }", "oneof o { M a = 1; M b = 2; }", "field 'b'"),
        ("oneof p { M a = 1; }", "oneof o { M a = 1; M b = 2; }", "field 'b'"),
        ("required M a = 1;", "", "required for the reader"),
        ("", "required M a = 1;", "required for the writer"),
        ("} package p; message N {", "", "package"),
    ],
)
def test_compatibility(reader, writer, cause):
    syntax = "" if "required" in reader + writer else P3
    found = incompatibilities(*(proto(f"{syntax}message M {{ {each} }}") for each in (reader, writer)))
    assert cause in found[0] if cause else not found
