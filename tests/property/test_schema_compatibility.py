"""Data that is written with one schema is readable with each that is called compatible.

The schemas of a family come from the same random choices, except for a few. Other libraries write and read."""

import io
import json
from itertools import count, permutations, product
from random import Random

import fastavro
import pytest
from google.protobuf.message_factory import GetMessageClass
from jsonschema import Draft202012Validator

from odradek.proto.schemas.formats import identity, incompatibilities
from odradek.proto.schemas.protobuf.parsing import load
from odradek.proto.schemas.schema import Schema


class Choices:
    """Random choices by their place in a schema, so that one mutation leaves the others as they are."""

    def __init__(self, family, member):
        self.family, self.own = family, Random(f"{family} {member}")

    def __call__(self, place, *options):
        return (self.own if self.own.random() < 0.15 else Random(f"{self.family} {place}")).choice(options)


def avro_type(pick, at="T", in_union=False):
    kinds = ["int", "long", "double", "string", "bytes", "boolean", "enum", "fixed"]
    kinds += ["record", "record", "array", "map", *["union"] * (not in_union)] * 2 * (len(at) < 4)
    kind = pick(at, *kinds)
    named = {"type": kind, "name": pick(at + "n", at, at + "_"), "aliases": pick(at + "l", [], [at])}
    if kind == "union":
        return ["null", avro_type(pick, at, True)]
    if kind == "enum":
        return named | {"symbols": [*pick(at + "s", "A", "BA", "ABC")]} | pick(at + "d", {}, {"default": "A"})
    if kind == "fixed":
        return named | {"size": pick(at + "s", 1, 2)}
    if kind == "record":
        fields = [
            {"name": name, "type": avro_type(pick, at + name)} for name in pick(at + "f", "a", "ab", "cba")
        ]
        fields[0]["aliases"] = pick(at + "o", [], [], ["a"], ["b"])
        return named | {"fields": [f | {"default": None} if type(f["type"]) is list else f for f in fields]}
    key = {"array": "items", "map": "values"}.get(kind)
    return {"type": kind, key: avro_type(pick, at + "e")} if key else kind


def avro_value(type_, random):
    match type_:
        case list():
            return avro_value(random.choice(type_), random)
        case {"fields": fields}:
            return {field["name"]: avro_value(field["type"], random) for field in fields}
        case {"symbols": symbols}:
            return random.choice(symbols)
        case {"size": size}:
            return bytes(size)
        case {"items": inner}:
            return [avro_value(inner, random)]
        case {"values": inner}:
            return {"k": avro_value(inner, random)}
    return {"int": 7, "long": 2**40, "double": 0.5, "string": "s", "bytes": b"b", "boolean": True}.get(type_)


def read_avro(reader, writer, random):
    reads, writes = json.loads(reader.text), json.loads(writer.text)
    for _ in range(6):
        fastavro.schemaless_writer(data := io.BytesIO(), writes, avro_value(writes, random))
        fastavro.schemaless_reader(io.BytesIO(data.getvalue()), writes, reads)


def proto_text(pick):
    types = (
        "int32",
        "uint64",
        "sint32",
        "sint64",
        "fixed32",
        "sfixed32",
        "float",
        "double",
        "string",
        "bytes",
        "M",
    )
    fields, joined = "", ""
    for number in pick("numbers", "12", "123", "23"):
        type_ = pick("type" + number, *types)
        label = pick(number, "optional", "repeated", "", "", "optional" if type_ == "M" else "required")
        packed = "[packed = true]" * (label == "repeated" and type_ in types[:8])
        line = f"{label} {type_} f{number} = {number} {packed};"
        fields, joined = fields + line * bool(label), joined + line * (not label)
    return f"message M {{ {fields} {joined and f'oneof o {{ {joined} }}'} }}"


def fill(message, random, inner=False):
    for field in message.DESCRIPTOR.fields:
        if field.is_required or (not inner and random.random() < 0.7):
            old = getattr(message, field.name)
            value = {field.TYPE_STRING: "s", field.TYPE_BYTES: b"s"}.get(field.type, 7)
            if field.message_type:
                fill(old.add() if field.is_repeated else old, random, True).SetInParent()
            elif field.is_repeated:
                old.append(value)
            else:
                setattr(message, field.name, value)
    return message


def read_proto(reader, writer, random):
    reads, writes = (GetMessageClass(load(each).message_types_by_name["M"]) for each in (reader, writer))
    for _ in range(6):
        written = fill(writes(), random)
        read = reads.FromString(written.SerializeToString())
        assert read.IsInitialized()
        sent = {field.number for field, _ in written.ListFields()} & {*reads.DESCRIPTOR.fields_by_number}
        assert {field.number for field, _ in read.ListFields()} == sent
        for field, value in read.ListFields():
            assert field.message_type or (value[0] if field.is_repeated else value) in (7, "s", b"s")


SCALARS = [None, True, False, -1, 0, 1, 1.5, 2, 3, 4, "", "a", "b", "ab", "abc"]
KEYWORDS = {
    "number": "minimum maximum exclusiveMinimum exclusiveMaximum multipleOf enum oneOf",
    "string": "minLength maxLength pattern enum const oneOf",
    "array": "items prefixItems minItems maxItems uniqueItems contains unevaluatedItems allOf",
    "object": "properties properties required additionalProperties patternProperties maxProperties "
    "dependentRequired dependentSchemas propertyNames unevaluatedProperties allOf",
    "any": "anyOf allOf not if then else enum",
}


def json_schema(pick, at="", kind=None):
    if at.count("/") > 2 or (at and pick(at + "leaf", True, False, False)):
        cycle = [{"$ref": "#"}] * ("/items" in at or "/properties" in at)
        return pick(at, True, False, {"type": "integer"}, {"type": ["string", "null"]}, *cycle)
    kind = kind or pick(at, *KEYWORDS, "object")
    schema = {} if kind == "any" else {"type": pick(at + "type", kind, kind, kind, [kind, "boolean"])}
    for key in (key for key in KEYWORDS[kind].split() if pick(at + key, True, False, False)):
        place = f"{at}/{key}"
        plain = {
            "enum": ([1, "a"], [1, 1.5, "a", "ab", None], [True, [1], {"a": 1}]),
            "const": ("a", 1),
            "pattern": ("^a", "b"),
            "uniqueItems": (True, False),
            "required": (["a"], ["a", "b"]),
            "dependentRequired": ({"a": ["b"]}, {"a": ["b", "ab"]}, {"b": ["a"]}),
        }
        if key in plain or key.startswith(("m", "exclusive")):
            schema[key] = pick(place, *plain.get(key, (1, 2, 3)))
        elif key.endswith("Of") or key == "prefixItems":
            inner = kind if key.endswith("Of") and kind != "any" else None
            schema[key] = [json_schema(pick, place + each, inner) for each in pick(place, "1", "12", "21")]
        elif key in ("properties", "patternProperties", "dependentSchemas"):
            start = "^" * (key == "patternProperties")
            schema[key] = {
                start + name: json_schema(pick, place + name) for name in pick(place, "a", "ab", "b")
            }
        else:
            schema[key] = json_schema(pick, place)
    return schema


def json_value(random, depth=2):
    kind, size = random.randrange(2 if depth == 2 else 6) if depth else 2, random.randrange(4)
    if kind == 0:
        return {name: json_value(random, depth - 1) for name in random.sample(["a", "b", "ab", "c"], size)}
    return [json_value(random, depth - 1) for _ in range(size)] if kind == 1 else random.choice(SCALARS)


def read_json(reader, writer, random):
    reads, writes = (Draft202012Validator(json.loads(each.text)) for each in (reader, writer))
    for value in filter(writes.is_valid, SCALARS + [json_value(random) for _ in range(60)]):
        reads.validate(value)


def json_events(pick):
    def event(at):
        kinds = {"type": "integer"}, {"const": 1}, {"const": "a"}, True
        properties = {name: pick(at + name, *kinds) for name in pick(at, "a", "ab", "ac", "bc")}
        required = [name for name in properties if pick(at + name + "required", True, False)]
        return {
            "type": "object",
            "properties": properties,
            "required": required,
            "additionalProperties": False,
        }

    return json.dumps({"oneOf": [event(at) for at in pick("events", "1", "12", "123", "31")]})


def read_events(reader, writer, _):
    reads, writes = (Draft202012Validator(json.loads(each.text)) for each in (reader, writer))
    for values in product((None, 1, 2, "a"), repeat=3):
        event = {name: value for name, value in zip("abc", values) if value}
        assert not writes.is_valid(event) or reads.is_valid(event)


FORMATS = {
    "AVRO": (lambda pick: json.dumps(avro_type(pick)), read_avro),
    "PROTOBUF": (proto_text, read_proto),
    "JSON": (lambda pick: json.dumps(json_schema(pick)), read_json),
    "JSON-events": (json_events, read_events),
}


@pytest.mark.parametrize(
    "pairs", [20, pytest.param(150, marks=pytest.mark.ci), pytest.param(3000, marks=pytest.mark.long)]
)
@pytest.mark.parametrize("format_", FORMATS)
def test_a_compatible_schema_reads_the_data(format_, pairs):
    make, read = FORMATS[format_]
    families = count()
    while pairs > 0:
        family = next(families)
        schemas = (Schema(format_.partition("-")[0], make(Choices(family, member))) for member in range(6))
        for reader, writer in permutations({identity(each): each for each in schemas}.values(), 2):
            if not incompatibilities(reader, writer):
                read(reader, writer, Random(family))
                pairs -= 4 if make is json_events else 1  # Few of these are compatible.
