"""Reads Avro's binary encoding as JSON.

The library's reader is not used: it follows any count of items that a record claims, and lacks some logical types."""

from __future__ import annotations

import json
import math
import struct
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import datetime, timedelta
from decimal import Decimal
from typing import Any, Final
from uuid import UUID

from odradek.proto.schemas.avro import parse
from odradek.proto.schemas.schema import Schema

EPOCH: Final = datetime(1970, 1, 1)  # noqa: DTZ001 (local timestamps have no zone)
DIGITS: Final = {"millis": 3, "micros": 6, "nanos": 9}
RECORDS: Final = ("record", "error")
_VALUES_PER_BYTE: Final = 10
_SPARE_VALUES: Final = 10_000
"""A null takes no bytes, so a short record can claim billions of them."""
SCALE_MAX: Final = 1000
_LATER_BRANCHES: Final = {"float": 1, "map": 1, "string": 2, "bytes": 3, "fixed": 3}
_NOT_FINITE: Final = ('"NaN"', '"Infinity"', '"-Infinity"')

_quoted: Final = json.JSONEncoder(ensure_ascii=False).encode


def reader(schema: Schema) -> Callable[[bytes], str]:
    """Return a function from a payload to its JSON, which raises ValueError. Raises SchemaError."""
    parsed = parse(schema)

    def read(payload: bytes) -> str:
        if parsed.type == "bytes":  # Confluent's serializers write these without a length.
            return _bytes(payload, parsed)
        data = AvroData(payload)
        text = data.value(parsed)
        if data.at < len(payload):
            raise ValueError(f"the value ends after {data.at} of {len(payload)} bytes")
        return data.with_branches(text)

    return read


class AvroData:
    """A payload and the position in it."""

    def __init__(self, payload: bytes) -> None:
        self._payload, self.at = payload, 0
        self._values_left = _SPARE_VALUES + _VALUES_PER_BYTE * len(payload)
        self._branches = ""
        """What `@branches` must say of the value that was read last, as JSON."""

    def value(self, schema: Any, shows_type: bool = False) -> str:
        self._values_left -= 1
        if self._values_left < 0:
            raise ValueError("it claims too many values for its size")
        match kind := schema.type:
            case "record" | "error":
                return self._record(schema, shows_type)
            case "array" | "map":
                return self._collection(schema)
            case "union":
                branch = self.one_of(schema.schemas)
                text = self.value(branch, _has_several_objects(schema))
                if text[0] == '"' and branch is not _first_for_text(schema, text):
                    self._branches = _quoted(branch_name(branch))
                return text
            case "enum":
                return _quoted(self.one_of(schema.symbols))
            case "string":
                return self._string()
            case "int" | "long":
                return _integer(self.long(), str(schema.get_prop("logicalType")))
            case "bytes" | "fixed":
                return _bytes(self._take(schema.size if kind == "fixed" else self.long()), schema)
            case "float" | "double":
                return _float(self._take(4 if kind == "float" else 8))
            case "boolean":
                return "true" if self._take(1)[0] else "false"
        return "null"

    def with_branches(self, text: str) -> str:
        """Put a whole payload's JSON into an object if it needs `@branches`, and is no record that could have it."""
        return f'{{"@value":{text},"@branches":{self._branches}}}' if self._branches else text

    def long(self) -> int:
        number = 0
        for shift in range(0, 64, 7):
            byte = self._take(1)[0]
            number |= (byte & 0x7F) << shift
            if byte < 0x80 and not number >> 64:
                return (number >> 1) ^ -(number & 1)
        raise ValueError("a number has more than 64 bits")

    def one_of(self, choices: Any) -> Any:
        if not 0 <= (index := self.long()) < len(choices):
            raise ValueError(f"it has the index {index} where the schema allows 0 to {len(choices) - 1}")
        return choices[index]

    def _record(self, schema: Any, shows_type: bool) -> str:
        members = [f'"@type":{_quoted(schema.fullname)}'] if shows_type else []
        branches = []
        for field in schema.fields:
            members.append(f"{_quoted(field.name)}:{self.value(field.type)}")
            if self._branches:
                branches.append(self._take_branches(_quoted(field.name)))
        if branches:
            members.append(f'"@branches":{_object(branches)}')
        return _object(members)

    def _collection(self, schema: Any) -> str:
        is_map = schema.type == "map"
        members = []
        branches = []
        for index, _ in enumerate(self._items()):
            key = self._string() if is_map else f'"{index}"'
            members.append(f"{key}:{self.value(schema.values)}" if is_map else self.value(schema.items))
            if self._branches:
                branches.append(self._take_branches(key))
        if branches:
            self._branches = _object(branches)
        return _object(members) if is_map else "[" + ",".join(members) + "]"

    def _take_branches(self, key: str) -> str:
        member = f"{key}:{self._branches}"
        self._branches = ""
        return member

    def _items(self) -> Iterator[int]:
        while count := self.long():
            if count < 0:
                self.long()  # the size of the block
            yield from range(abs(count))

    def _string(self) -> str:
        return _quoted(self._take(self.long()).decode())

    def _take(self, size: int) -> bytes:
        if not 0 <= size <= len(self._payload) - self.at:
            raise ValueError("it ends before the value is complete")
        self.at += size
        return self._payload[self.at - size : self.at]


def _object(members: list[str]) -> str:
    return "{" + ",".join(members) + "}"


def branch_name(branch: Any) -> str:
    return str(branch.fullname if branch.type in (*RECORDS, "enum", "fixed") else branch.type)


def lateness(branch: Any) -> int:
    """Of branches that print alike, a double is before a float, an enum before a string, and that before base64."""
    return 0 if branch.get_prop("logicalType") else _LATER_BRANCHES.get(branch.type, 0)


def _first_for_text(union: Any, text: str) -> Any:
    """Return the branch that the encoder tries first for a JSON string."""
    branches = union.schemas
    if len(branches) == 2 and branches[0].type == "null":  # most unions
        return branches[1]
    return min((one for one in branches if _may_print(one, text)), key=lateness, default=None)


def _may_print(branch: Any, text: str) -> bool:
    match branch.type:
        case "float" | "double":
            return text in _NOT_FINITE
        case "int" | "long":
            return bool(branch.get_prop("logicalType"))
        case "enum":
            return text[1:-1] in branch.symbols
        case "bytes" | "fixed":
            return branch.get_prop("logicalType") not in ("decimal", "big-decimal")
    return bool(branch.type == "string")


def _has_several_objects(union: Any) -> bool:
    """Return whether several branches of a union are printed as objects, so that a record must show its name."""
    branches = union.schemas
    if len(branches) == 2 and branches[0].type == "null":  # most unions
        return False
    return (
        sum(one.type in (*RECORDS, "map") or one.get_prop("logicalType") == "duration" for one in branches)
        > 1
    )


def _integer(number: int, logical: str) -> str:
    """Format dates and times by ISO 8601. One that is out of range stays a number."""
    kind, _, unit = logical.rpartition("-")
    with suppress(OverflowError):
        if logical == "date":
            return f'"{(EPOCH + timedelta(number)).date()}"'
        if digits := DIGITS.get(unit):
            seconds, fraction = divmod(number, 10**digits)
            text = f"{(EPOCH + timedelta(0, seconds)).isoformat()}.{fraction:0{digits}}"
            if kind in ("timestamp", "local-timestamp"):
                return _quoted(text + "Z" * (kind == "timestamp"))
            if kind == "time" and 0 <= seconds < 86_400:
                return _quoted(text.partition("T")[2])
    return str(number)


def _bytes(data: bytes, schema: Any) -> str:
    logical, scale = schema.get_prop("logicalType"), schema.get_prop("scale") or 0
    if logical == "big-decimal":
        inner = AvroData(data)
        data, scale = inner._take(inner.long()), inner.long()
    if logical in ("decimal", "big-decimal") and isinstance(scale, int) and abs(scale) <= SCALE_MAX:
        return format(Decimal(f"{int.from_bytes(data, signed=True)}e{-scale}"), "f")
    if logical == "uuid" and len(data) == 16:
        return f'"{UUID(bytes=data)}"'
    if logical == "duration" and len(data) == 12:
        return '{{"months":{},"days":{},"milliseconds":{}}}'.format(*struct.unpack("<3I", data))
    return f'"{b64encode(data).decode()}"'


def _float(data: bytes) -> str:
    [number] = struct.unpack("<f" if len(data) == 4 else "<d", data)
    if not math.isfinite(number):
        return f'"{json.dumps(number)}"'
    for digits in range(6, 10) if len(data) == 4 else ():  # 0.1, and not 0.10000000149011612
        with suppress(OverflowError):
            if struct.pack("<f", short := float(f"{number:.{digits}g}")) == data:
                return repr(short)
    return repr(number)
