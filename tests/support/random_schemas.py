"""Random schemas with random data. fastavro and the protobuf library write the data, so it owes nothing to Odradek."""

import io
import json
import math
import struct
import uuid
from itertools import count

import fastavro
from google.protobuf.descriptor import FieldDescriptor as Field
from google.protobuf.message_factory import GetMessageClass

from odradek.proto.schemas.protobuf.parsing import load
from odradek.proto.schemas.schema import Schema

TEXTS = ["", "a", "7", "null", "ü😀", 'a"\\\n\0', "{}"]
FLOATS = [0.0, -0.0, 0.1, 5.0, 1e22, 1e-45, 3.4028234e38, math.nan, math.inf, -math.inf]
DOUBLES = [*FLOATS, 5e-324, 1.7976931348623157e308, 1 / 3]
TIMES = [f"{zone}timestamp-{unit}" for zone in ("", "local-") for unit in ("millis", "micros", "nanos")]


def integer(chance, bits):
    limit = 2 ** chance.choice([3, bits // 2, bits - 1])
    return chance.choice([-limit, limit - 1, chance.randrange(-limit, limit)])


class RandomAvro:
    """A schema with a reference and a recursive type. Unless it `has_lookalikes`, no two values print alike."""

    def __init__(self, chance, has_lookalikes):
        self._chance = chance
        self._has_lookalikes = has_lookalikes
        self._numbers = count()
        money = {"type": "record", "name": "lib.Money", "fields": [{"name": "n", "type": self._scalar()}]}
        self._named = {"lib.Money": money}
        self.root = chance.choice([self._record, self._union])(0)
        self.schema = Schema("AVRO", json.dumps(self.root), (("lib.Money", json.dumps(money)),))
        inlined = self.schema.text.replace('"lib.Money"', json.dumps(money), 1)
        # Without logical types, fastavro takes the stored numbers, also those that Python's classes cannot hold.
        self._parsed = fastavro.parse_schema(json.loads(inlined.replace("logicalType", "was")))

    def payload(self):
        fastavro.schemaless_writer(out := io.BytesIO(), self._parsed, self._value(self.root, 0))
        return out.getvalue()

    def _name(self):
        return f"shop.T{next(self._numbers)}"

    def _scalar(self):
        chance = self._chance
        digits = {"logicalType": "decimal", "precision": 38, "scale": chance.choice([0, 2, 38])}
        fixed = {"type": "fixed", "name": self._name()}
        return chance.choice(
            [
                *({"type": one} for one in ("boolean", "int", "long", "float", "double", "string", "bytes")),
                {"type": "enum", "name": self._name(), "symbols": ["a", "B"]},
                {"type": "int", "logicalType": chance.choice(["date", "time-millis"])},
                {"type": "long", "logicalType": chance.choice(["time-micros", *TIMES])},
                {"type": "string", "logicalType": "uuid"},
                {"type": "bytes", "logicalType": "big-decimal"},
                {"type": "bytes"} | digits,
                fixed | {"size": 17} | digits,
                fixed | {"size": 3},
                fixed | {"size": 16, "logicalType": "uuid"},
                fixed | {"size": 12, "logicalType": "duration"},
            ]
        )

    def _type(self, depth):
        kind = self._chance.randrange(8) if depth < 3 else 7
        if kind < 3:
            return (self._record, self._union, self._collection)[kind](depth + 1)
        return "lib.Money" if kind == 3 else self._scalar()

    def _collection(self, depth):
        kind, key = self._chance.choice([("array", "items"), ("map", "values")])
        return {"type": kind, key: self._type(depth)}

    def _record(self, depth):
        name = self._name()
        fields = [{"name": f"f{at}", "type": self._type(depth)} for at in range(self._chance.randrange(4))]
        if self._chance.random() < 0.2:
            fields.append({"name": "next", "type": ["null", name]})
        self._named[name] = {"type": "record", "name": name, "fields": fields}
        return self._named[name]

    def _union(self, depth):
        scalars = [self._scalar() for _ in range(4 if self._has_lookalikes else 1)]
        branches = [
            {"type": "null"},
            *{one.get("name", one["type"]): one for one in scalars}.values(),
            *(self._record(depth + 1) for _ in range(self._chance.randrange(3))),
            self._collection(depth + 1),
        ]
        return self._chance.sample(branches, len(branches))

    def _value(self, schema, depth):
        chance = self._chance
        if isinstance(schema, list):
            branch = self._resolved(chance.choice(schema) if depth < 8 else schema[0])
            return branch.get("name", branch["type"]), self._value(branch, depth + 1)
        schema = self._resolved(schema)
        match schema["type"]:
            case "record":
                return {field["name"]: self._value(field["type"], depth + 1) for field in schema["fields"]}
            case "array":
                return [self._value(schema["items"], depth + 1) for _ in range(chance.randrange(3))]
            case "map":
                keys = chance.sample([*TEXTS, "f0", "@type"], chance.randrange(3))
                return {key: self._value(schema["values"], depth + 1) for key in keys}
        return self._scalar_value(schema)

    def _resolved(self, schema):
        return self._named.get(schema, {"type": schema}) if isinstance(schema, str) else schema

    def _scalar_value(self, schema):
        chance = self._chance
        digits = integer(chance, 120)
        shortest = digits.to_bytes(max(digits, ~digits).bit_length() // 8 + 1, signed=True)
        match schema["type"], schema.get("logicalType"):
            case "fixed", "decimal":
                return digits.to_bytes(schema["size"], signed=True)
            case "bytes", "decimal":
                return shortest
            case "bytes", "big-decimal":
                return bytes([2 * len(shortest)]) + shortest + bytes([2 * chance.randrange(60)])
            case "string", "uuid":
                return str(uuid.UUID(int=chance.getrandbits(128)))
            case "bytes" | "fixed", _:
                return chance.randbytes(schema.get("size", chance.randrange(5)))
            case "int" | "long" as kind, _:
                return integer(chance, 32 if kind == "int" else 64)
        choices = {
            "null": [None],
            "boolean": [False, True],
            "float": FLOATS,
            "double": DOUBLES,
            "string": TEXTS,
        }
        return chance.choice(schema.get("symbols") or choices[schema["type"]])


KEY_TYPES = [
    "int32",
    "int64",
    "uint32",
    "uint64",
    "sint32",
    "sint64",
    "fixed32",
    "fixed64",
    "sfixed32",
    "sfixed64",
    "bool",
    "string",
]
WELL_KNOWN = [
    "Any",
    "Duration",
    "Empty",
    "FieldMask",
    "Int64Value",
    "BytesValue",
    "FloatValue",
    "Struct",
    "Timestamp",
    "Value",
]
IMPORTS = ["any", "duration", "empty", "field_mask", "struct", "timestamp", "wrappers"]
FIELD_TYPES = [
    *KEY_TYPES,
    *[
        "float",
        "double",
        "bytes",
        "Colour",
        "lib.Money",
        "A",
        "B",
        "B.Inner",
        "confluent.type.Decimal",
        "confluent.type.Decimal",
    ],
    *(f"google.protobuf.{name}" for name in WELL_KNOWN),
]
MONEY = 'syntax = "proto3"; package lib; message Money { sint64 cents = 1; }'
INDEXES = {"shop.A": b"\0", "shop.B": b"\2\2", "shop.B.Inner": b"\4\2\0"}


class RandomProtobuf:
    """A file with two messages and a nested one, which may contain each other."""

    def __init__(self, chance):
        self._chance = chance
        self._syntax = chance.choice(["proto2", "proto3", "proto3"])
        paths = [*(f"google/protobuf/{name}" for name in IMPORTS), "confluent/type/decimal", "money"]
        imports = "".join(f'import "{path}.proto";' for path in paths)
        text = f"""syntax = "{self._syntax}"; package shop; {imports} enum Colour {{ NONE = 0; RED = 5; }}
            message A {{ {self._fields()} }}
            message B {{ message Inner {{ {self._fields()} }} {self._fields()} }}"""
        self.schema = Schema("PROTOBUF", text, (("money.proto", MONEY),))

    def payload(self):
        name = self._chance.choice(list(INDEXES))
        message = GetMessageClass(load(self.schema).pool.FindMessageTypeByName(name))()
        self._fill(message, 0)
        return INDEXES[name] + message.SerializeToString(deterministic=True)

    def _fields(self):
        chance = self._chance
        plain = "{}" if self._syntax == "proto3" else "optional {}"
        forms = [plain, "optional {}", "repeated {}", f"map<{chance.choice(KEY_TYPES)}, {{}}>"]
        types = [chance.choice(forms).format(chance.choice(FIELD_TYPES)) for _ in range(12)]
        fields = "".join(f"{kind} field_{number} = {number};" for number, kind in enumerate(types, 1))
        left, right = chance.choices(FIELD_TYPES, k=2)
        return f"{fields} oneof either {{ {left} left = 20; {right} right = 21; }}"

    def _fill(self, message, depth):
        message.SetInParent()
        if self._fill_special(message):
            return
        for field in message.DESCRIPTOR.fields:
            if self._chance.random() > 0.7 / (1 + depth**2):
                continue
            target = getattr(message, field.name)
            if field.message_type and field.message_type.GetOptions().map_entry:
                self._put(target, *field.message_type.fields, depth)
            elif field.message_type:
                self._fill(target.add() if hasattr(target, "add") else target, depth + 1)
            elif hasattr(target, "extend"):
                target.extend([self._scalar(field), self._scalar(field)])
            else:
                setattr(message, field.name, self._scalar(field))

    def _put(self, target, key, value, depth):
        if value.message_type:
            self._fill(target[self._scalar(key)], depth + 1)
        else:
            target[self._scalar(key)] = self._scalar(value)

    def _fill_special(self, message):
        chance = self._chance
        match message.DESCRIPTOR.name:
            case "Decimal":
                digits = integer(chance, 120)
                message.value = digits.to_bytes(max(digits, ~digits).bit_length() // 8 + 1, signed=True)
                message.precision = len(str(abs(digits)))
                message.scale = chance.randrange(40)
            case "Timestamp" | "Duration":
                message.FromNanoseconds(integer(chance, 64))
            case "FieldMask":
                message.paths.extend(chance.sample(["a", "user.display_name"], chance.randrange(3)))
            case "Struct":
                message.update({"@type": None, "list": [1.5, True, {}, [], "NaN"]})
            case "Value":
                setattr(
                    message, *chance.choice([("null_value", 0), ("number_value", 3), ("string_value", "1")])
                )
            case "Any":
                message.type_url = chance.choice(["t/lib.Money", "t/google.protobuf.Duration", "t/Unknown"])
                message.value = b"\x08\x05"
            case _:
                return False
        return True

    def _scalar(self, field):
        chance = self._chance
        if field.type == Field.TYPE_BYTES:
            return chance.randbytes(chance.randrange(5))
        if field.enum_type:
            return chance.choice([0, 5] if field.enum_type.is_closed else [0, 5, -9])
        choices = {
            Field.CPPTYPE_INT32: [integer(chance, 32)],
            Field.CPPTYPE_INT64: [integer(chance, 64)],
            Field.CPPTYPE_UINT32: [0, 2**32 - 1],
            Field.CPPTYPE_UINT64: [0, 2**64 - 1],
            Field.CPPTYPE_FLOAT: [struct.unpack("f", struct.pack("f", one))[0] for one in FLOATS],
            Field.CPPTYPE_DOUBLE: DOUBLES,
            Field.CPPTYPE_BOOL: [False, True],
            Field.CPPTYPE_STRING: TEXTS,
        }
        return chance.choice(choices[field.cpp_type])
