"""The defaults that a new Avro schema may have."""

import json

import fastavro
import pytest

from odradek.proto.schemas.formats import identity, incompatibilities
from odradek.proto.schemas.schema import Schema, SchemaError

ENUM = {"type": "enum", "name": "Size", "symbols": ["S"]}
DATE = {"type": "int", "logicalType": "date"}
DECIMAL = {"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}
POINT = {
    "type": "record",
    "name": "Point",
    "fields": [{"name": "x", "type": "int"}, {"name": "y", "type": "int", "default": 0}],
}


def user(type_, default):
    home = {"type": "record", "name": "Home", "fields": [{"name": "zip", "type": type_, "default": default}]}
    homes = ["null", {"type": "array", "items": home}]
    return Schema(
        "AVRO", json.dumps({"type": "record", "name": "User", "fields": [{"name": "homes", "type": homes}]})
    )


@pytest.mark.parametrize(
    ("type_", "good", "bad"),
    [
        ("string", "", None),
        (["null", "string"], "second branch", 0),
        (["string", "null"], None, False),
        ("int", -(2**31), 2**31),
        ("long", 0, "0"),
        ("boolean", False, "false"),
        ("double", "1e-3", "none"),
        ("float", "NaN", True),
        (DATE, 0, "2020-01-01"),
        (DECIMAL, "\0\xff", 0.0),
        ({"type": "fixed", "name": "Two", "size": 2}, "ab", None),
        (ENUM, "S", "XL"),
        (POINT, {"x": 1}, {"y": 1}),
        ({"type": "array", "items": "int"}, [], [None]),
        ({"type": "map", "values": "int"}, {}, []),
    ],
)
def test_a_default_must_be_a_value_of_its_type(type_, good, bad):
    identity(user(type_, good))
    fastavro.parse_schema(json.loads(user(type_, good).text))
    with pytest.raises(SchemaError, match=r"'homes\[\].zip' \(in the type 'Home'\) has the default"):
        identity(user(type_, bad))


def test_an_enum_s_default_is_one_of_its_symbols():
    with pytest.raises(SchemaError, match="XL"):
        identity(user(ENUM | {"default": "XL"}, "S"))


def test_a_stored_schema_with_a_wrong_default_is_found_compared_and_referenced():
    stored = user("string", None)
    assert identity(stored, strict=False)
    assert incompatibilities(user(["null", "string"], None), stored) == []
    assert identity(Schema("AVRO", '{"type": "array", "items": "User"}', (("User", stored.text),)))
