"""Writes JSON in Avro's binary encoding.

The library's writer is not used: it knows no unions of bare values that look alike, and lacks some logical types."""

from __future__ import annotations

import json
import struct
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from odradek.proto.schemas.avro import parse
from odradek.proto.schemas.decoding.avro import RECORDS, AvroData, branch_name, lateness
from odradek.proto.schemas.encoding import avro_logical, values
from odradek.proto.schemas.encoding.cells import ColumnKind, has_json_word
from odradek.proto.schemas.encoding.values import Misfit, inside, listed, wrong, zigzag
from odradek.proto.schemas.schema import Schema

Write = Callable[[Any], bytes]

_RANGES: Final = {"int": range(-(2**31), 2**31), "long": range(-(2**63), 2**63)}
_LAYOUTS: Final = {"float": "<f", "double": "<d"}


def writer(schema: Schema, *, for_cells: bool = False) -> Write:
    """Return a function from a JSON value to its payload, which raises Misfit. Raises SchemaError."""
    parsed = parse(schema)
    if parsed.type == "bytes":  # Confluent's serializers write these without a length.
        return partial(avro_logical.bytes_of, schema=parsed)
    return partial(_whole, _Writers(for_cells=for_cells).of(parsed))


def column_kind(schema: Schema, name: str) -> ColumnKind:
    """Return which readings of a cell may fit the field `name`, in any type that a row may be."""
    holders = [one for one in _branches(parse(schema)) if one.type in (*RECORDS, "map")]
    fields = [one.fields_dict[name] for one in holders if one.type in RECORDS and name in one.fields_dict]
    types = [field.type for field in fields] + [one.values for one in holders if one.type == "map"]
    branches = [branch for one in types for branch in _branches(one)]
    if not branches:
        return ColumnKind()
    return ColumnKind(
        may_be_string=any(map(_may_take_json_as_string, branches)),
        may_be_missing=len(fields) < len(holders) or any(field.has_default for field in fields),
        may_be_null=any(branch.type == "null" for branch in branches),
    )


def _branches(schema: Any) -> list[Any]:
    return list(schema.schemas) if schema.type == "union" else [schema]


def _may_take_json_as_string(schema: Any) -> bool:
    """Times and the names of infinite numbers are strings too, but none of them spells JSON."""
    if schema.type in ("bytes", "fixed"):
        return not avro_logical.is_decimal(schema)
    return has_json_word(schema.symbols) if schema.type == "enum" else bool(schema.type == "string")


def _whole(write: Write, value: Any) -> bytes:
    """Write a payload, which is in `@value` if it has `@branches` and is no record."""
    if type(value) is dict and value.keys() == {"@value", "@branches"}:
        value = inside("@branches", _with_branches, value["@value"], value["@branches"])
    return write(value)


class _Writers:
    """Builds the function that writes a type. With `for_defaults` it reads the JSON of a schema's defaults, which
    knows no logical types, and has a character for each byte. With `for_cells` it reads what a spreadsheet has
    saved, where a number may be a date or a time without its punctuation."""

    def __init__(self, *, for_defaults: bool = False, for_cells: bool = False) -> None:
        self._for_cells = for_cells
        self.for_defaults = for_defaults
        self.defaults: _Writers = self if for_defaults else _Writers(for_defaults=True)
        self._records: dict[str, _Record] = {}

    def of(self, schema: Any) -> Write:
        logical = "" if self.for_defaults else avro_logical.logical_type_of(schema)
        match schema.type:
            case "record" | "error":
                return self._record(schema)
            case "union":
                return _Union(schema, self).write
            case "array":
                return partial(_array, self.of(schema.items))
            case "map":
                return partial(_map, self.of(schema.values))
            case "enum":
                return partial(_enum, {symbol: zigzag(index) for index, symbol in enumerate(schema.symbols)})
            case "string":
                return _uuid_string if logical == "uuid" else _string
            case "int" | "long" if logical:
                return partial(_count, _RANGES[schema.type], logical, self._for_cells)
            case "int" | "long":
                return partial(_integer, _RANGES[schema.type])
            case "float" | "double":
                return partial(_float, _LAYOUTS[schema.type])
            case "bytes" | "fixed":
                return partial(_bytes, schema, self.for_defaults)
            case "boolean":
                return _boolean
        return _null

    def _record(self, schema: Any) -> Write:
        if schema.fullname not in self._records:
            record = _Record(schema, self.defaults)
            self._records[schema.fullname] = record  # before its fields, which may have its type
            record.fields = {field.name: self.of(field.type) for field in schema.fields}
        return self._records[schema.fullname].write


class _Record:
    """Writes an object as a record."""

    def __init__(self, schema: Any, defaults: _Writers) -> None:
        self.fields: dict[str, Write] = {}
        self._schema = schema
        self._defaults = defaults
        self._default_bytes: dict[str, bytes] = {}

    def write(self, value: Any) -> bytes:
        if not values.as_object(value).keys() <= self.fields.keys():
            self._check_names(value)
            value = inside("@branches", _with_branches, value, value.get("@branches", {}))
        parts = []
        for name, write in self.fields.items():
            try:
                parts.append(write(value[name]) if name in value else self._default(name))
            except Misfit as misfit:
                raise misfit.within(name) from None
        return b"".join(parts)

    def _check_names(self, value: dict[str, Any]) -> None:
        own_name = self._schema.fullname
        for name, given in value.items():
            if name == "@type" and not values.is_named(own_name, given):
                raise Misfit(f"must be {own_name}, not {values.shown(given)}", name)
            if name not in ("@type", "@branches") and name not in self.fields:
                raise values.unknown_field(name, own_name, self.fields)

    def _default(self, name: str) -> bytes:
        if name not in self._default_bytes:
            field = self._schema.fields_dict[name]
            if not field.has_default:
                raise Misfit("is missing, and has no default")
            try:
                default = values.parsed(json.dumps(field.default))
                self._default_bytes[name] = self._defaults.of(field.type)(default)
            except Misfit as misfit:
                raise Misfit(f"is missing, and its default in the schema {misfit.reason}") from None
        return self._default_bytes[name]


class _InBranch(str):
    """A string for which `@branches` names the branch of its union. Only a union accepts it."""

    branch: str


def _with_branches(value: Any, branches: Any) -> Any:
    """Return a value with an `_InBranch` for each string that `branches` names. What the value lacks is passed over."""
    if type(branches) is str:
        if type(value) is str:
            value = _InBranch(value)
            value.branch = branches
        return value
    inner = values.as_object(branches)
    if type(value) is list:
        return [_with_branches(item, inner.get(str(index), {})) for index, item in enumerate(value)]
    if type(value) is dict:
        return value | {key: _with_branches(value[key], inner[key]) for key in inner.keys() & value.keys()}
    return value


class _Union:
    """Writes a bare value in the branch that fits it. Branches are known by their indexes."""

    def __init__(self, schema: Any, writers: _Writers) -> None:
        self._branches = schema.schemas
        self._for_defaults = writers.for_defaults
        self._writers = [writers.of(branch) for branch in self._branches]
        kinds = [branch.type for branch in self._branches]
        self._null = kinds.index("null") if "null" in kinds else None
        self._others = [index for index, kind in enumerate(kinds) if kind != "null"]
        self._records = {self._branches[at].fullname: at for at, kind in enumerate(kinds) if kind in RECORDS}
        self._has_map = "map" in kinds

    def write(self, value: Any) -> bytes:
        if value is None and self._null is not None:
            return zigzag(self._null)
        if type(value) is _InBranch:
            return self._in_branch(value)
        candidates = self._candidates(value)
        if len(candidates) == 1:
            return zigzag(candidates[0]) + self._writers[candidates[0]](value)
        fits: dict[int, bytes] = {}
        misfits: dict[int, Misfit] = {}
        for index in candidates:
            try:
                fits[index] = self._writers[index](value)
            except Misfit as misfit:
                misfits[index] = misfit
        if not fits:
            raise self._refusal(value, misfits)
        index = min(fits) if len(fits) == 1 or self._for_defaults else self._best(value, fits)
        return zigzag(index) + fits[index]

    def _in_branch(self, value: _InBranch) -> bytes:
        names = [branch_name(branch) for branch in self._branches]
        if value.branch not in names:
            raise Misfit(f"must be {listed(names)}, and @branches says {values.shown(value.branch)}")
        index = names.index(value.branch)
        return zigzag(index) + self._writers[index](str(value))

    def _candidates(self, value: Any) -> list[int]:
        if type(value) is dict and "@type" in value and self._records:
            if name := values.type_named(value["@type"], self._records):
                return [self._records[name]]
            if not self._has_map:
                raise Misfit(f"must be {listed(self._records)}, not {values.shown(value['@type'])}", "@type")
        return self._others

    def _best(self, value: Any, fits: dict[int, bytes]) -> int:
        # A record beside a map is printed with its @type, so an object without one is the map.
        if unnamed := [index for index in fits if self._branches[index].type not in RECORDS]:
            return min(unnamed, key=lambda index: self._rank(value, self._branches[index], fits[index]))
        raise values.ambiguous([self._branches[index].fullname for index in fits])

    @staticmethod
    def _rank(value: Any, branch: Any, data: bytes) -> tuple[bool, bool, int]:
        """Order first the branch that prints the value as it is written, then one that does not round it."""
        printed = values.parsed(AvroData(data).value(branch))
        is_as_written = type(printed) is type(value) and str(printed) == str(value)
        return not is_as_written, printed != value, lateness(branch)

    def _refusal(self, value: Any, misfits: dict[int, Misfit]) -> Misfit:
        if type(value) is dict and self._records:
            fields_of = {name: self._branches[index].fields_dict for name, index in self._records.items()}
            return misfits[self._records[values.closest(value, fields_of)]]
        deeper = [misfit for misfit in misfits.values() if misfit.path]
        return deeper[0] if deeper else wrong(listed([_label(branch) for branch in self._branches]), value)


def _label(schema: Any) -> str:
    return str(schema.get_prop("name") or schema.get_prop("logicalType") or schema.type)


def _array(write: Write, value: Any) -> bytes:
    return _block([inside(index, write, item) for index, item in enumerate(values.as_array(value))])


def _map(write: Write, value: Any) -> bytes:
    entries = values.as_object(value).items()
    return _block([inside(key, _string, key) + inside(key, write, item) for key, item in entries])


def _block(items: list[bytes]) -> bytes:
    return zigzag(len(items)) + b"".join(items) + b"\0" if items else b"\0"


def _enum(symbols: dict[str, bytes], value: Any) -> bytes:
    if type(value) is not str or value not in symbols:
        raise wrong(listed(symbols), value)
    return symbols[value]


def _string(value: Any) -> bytes:
    data = values.as_utf8(value)
    return zigzag(len(data)) + data


def _uuid_string(value: Any) -> bytes:
    avro_logical.uuid_of(value)
    return _string(value)


def _integer(allowed: range, value: Any) -> bytes:
    return zigzag(values.as_integer(value, allowed))


def _count(allowed: range, logical: str, is_cell: bool, value: Any) -> bytes:
    """Write an integer that has a logical type, such as a date."""
    if is_cell and values.is_number(value):
        avro_logical.check_count_in_cell(value, logical)
    return _integer(allowed, avro_logical.number_of(value, logical))


def _float(layout: str, value: Any) -> bytes:
    return struct.pack(layout, values.as_float(value, layout))


def _bytes(schema: Any, is_default: bool, value: Any) -> bytes:
    data = _default_bytes(value) if is_default else avro_logical.bytes_of(value, schema)
    if schema.type == "bytes":
        return zigzag(len(data)) + data
    if len(data) != schema.size:
        raise Misfit(f"must have {schema.size} bytes, not {len(data)}")
    return data


def _default_bytes(value: Any) -> bytes:
    if type(value) is not str or max(value, default="") > "\xff":
        raise wrong("a string of the characters U+0000 to U+00FF", value)
    return value.encode("latin-1")


def _boolean(value: Any) -> bytes:
    return b"\1" if values.as_boolean(value) else b"\0"


def _null(value: Any) -> bytes:
    if value is not None:
        raise wrong("null", value)
    return b""
