"""What is decoded with a random schema can be encoded again, and JSON is validated as the library jsonschema does."""

import json
from random import Random

import jsonschema
import pytest
from tests.support.random_schemas import RandomAvro, RandomProtobuf

from odradek.proto.schemas.decoding.wire import to_json
from odradek.proto.schemas.encoding.wire import Encoded, Unencoded, WriterSchema, from_json
from odradek.proto.schemas.schema import Schema

ROUNDS = pytest.mark.parametrize("rounds", [1, pytest.param(20, marks=pytest.mark.long)])


def printed(schema, payloads):
    found = to_json(schema, payloads, 1 << 30)
    assert not any(why for _, why in found), (schema, found)
    return [text for text, _ in found]


def written(schema, texts):
    found = [
        Encoded(*one)
        for one in from_json(WriterSchema(1, schema), [Unencoded(text.encode()) for text in texts])
    ]
    for text, one in zip(texts, found, strict=True):
        assert not one.error, (schema.text, text, one.error)
    return [one.data.removeprefix(b"\0\0\0\0\1") for one in found]


@ROUNDS
def test_avro_gets_its_bytes_back(rounds):
    for seed in range(60 * rounds):
        source = RandomAvro(Random(seed), has_lookalikes=False)
        payloads = [source.payload() for _ in range(10)]
        assert written(source.schema, printed(source.schema, payloads)) == payloads, seed


@ROUNDS
def test_avro_with_branches_that_print_alike_prints_the_same_again(rounds):
    for seed in range(60 * rounds):
        source = RandomAvro(Random(seed), has_lookalikes=True)
        texts = printed(source.schema, [source.payload() for _ in range(10)])
        assert printed(source.schema, written(source.schema, texts)) == texts, seed


@ROUNDS
def test_protobuf_gets_its_bytes_back(rounds):
    for seed in range(8 * rounds):
        source = RandomProtobuf(Random(seed))
        payloads = [source.payload() for _ in range(20)]
        assert written(source.schema, printed(source.schema, payloads)) == payloads, seed


def random_json(chance, depth=0):
    kind = chance.randrange(4) if depth < 2 else 3
    if kind == 0:
        return [random_json(chance, depth + 1) for _ in range(chance.randrange(4))]
    if kind == 1:
        return {name: random_json(chance, depth + 1) for name in chance.sample("abc", chance.randrange(4))}
    return chance.choice([None, True, False, 0, 1, 1.0, 1.5, 2, -3, "", "a", "ab😀"])


def random_json_schema(chance, depth=0):
    if depth > 2 or chance.random() < 0.1:
        return chance.choice([True, False, {"type": "integer"}, {"$ref": "#/$defs/short"}])
    inner = {
        name: lambda: random_json_schema(chance, depth + 1)
        for name in [
            "items",
            "contains",
            "additionalProperties",
            "propertyNames",
            "not",
            "if",
            "then",
            "else",
        ]
    }
    lists = {
        name: lambda: [random_json_schema(chance, depth + 1) for _ in range(2)]
        for name in ("allOf", "anyOf", "oneOf", "prefixItems")
    }
    maps = {
        name: lambda: {chance.choice("abc"): random_json_schema(chance, depth + 1)}
        for name in ("properties", "patternProperties", "dependentSchemas")
    }
    counts = [end + what for end in ("min", "max") for what in ("Length", "Items", "Properties", "Contains")]
    bounds = ["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", *counts]
    others = {
        "type": lambda: chance.sample(
            ["null", "boolean", "integer", "number", "string", "array", "object"], 3
        ),
        "enum": lambda: [random_json(chance, 1) for _ in range(5)],
        "const": lambda: random_json(chance, 2),
        "required": lambda: chance.sample("abc", 1),
        "dependentRequired": lambda: {"a": ["b"]},
        "multipleOf": lambda: chance.choice([0.5, 2]),
        "pattern": lambda: chance.choice(["^a$", "b"]),
        "uniqueItems": lambda: True,
    }
    makers = inner | lists | maps | dict.fromkeys(bounds, lambda: chance.randrange(3)) | others
    return {name: makers[name]() for name in chance.sample(list(makers), 4)}


@ROUNDS
def test_json_is_valid_if_the_library_says_so(rounds):
    for seed in range(100 * rounds):
        chance = Random(seed)
        schema = {"allOf": [random_json_schema(chance)], "$defs": {"short": {"maxLength": 1}}}
        values = [random_json(chance) for _ in range(15)]
        target = WriterSchema(1, Schema("JSON", json.dumps(schema)))
        found = [
            Encoded(*one)
            for one in from_json(target, [Unencoded(json.dumps(value).encode()) for value in values])
        ]
        is_valid = jsonschema.Draft202012Validator(schema).is_valid
        for value, one in zip(values, found, strict=True):
            assert (not one.error) == is_valid(value), (seed, schema, value, one.error)
