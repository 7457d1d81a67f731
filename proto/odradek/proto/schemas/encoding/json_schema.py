"""Validates JSON by the graph of its JSON Schema.

`format` is only a comment, as the specification says. `unevaluatedProperties` and `unevaluatedItems` are checked where
`json_schema/parsing` can replace them, which it cannot beside `anyOf`, `oneOf` or `if`."""

from __future__ import annotations

import json
import operator
import re
from collections.abc import Callable
from decimal import Decimal
from fractions import Fraction
from functools import lru_cache
from typing import Any, Final

import re2

from odradek.proto.schemas import exact_json
from odradek.proto.schemas.encoding.cells import ColumnKind
from odradek.proto.schemas.encoding.values import (
    Misfit,
    inside,
    listed,
    shown,
    unknown_field,
    wrong,
)
from odradek.proto.schemas.json_schema.parsing import ANYTHING, NOTHING, Subschema, conjuncts
from odradek.proto.schemas.schema import SchemaError, canonical_json

_TYPES: Final = {type(None): "null", bool: "boolean", str: "string", list: "array", dict: "object"}
_BOUNDS: Final[dict[str, tuple[Callable[[Any, Any], bool], str]]] = {
    "minimum": (operator.ge, "at least"),
    "maximum": (operator.le, "at most"),
    "exclusiveMinimum": (operator.gt, "more than"),
    "exclusiveMaximum": (operator.lt, "less than"),
    "multipleOf": (lambda number, step: number % step == 0, "a multiple of"),
}
_CACHED_PATTERNS: Final = 512
_CACHED_SUBSCHEMAS: Final = 16_384
_CHOICES: Final = ("anyOf", "oneOf")

_Check = Callable[[Subschema, Any], None]


def validate(schema: Subschema, value: Any) -> None:
    """Raise Misfit if the value is not valid."""
    kind: type = type(value)
    for check, part in _checks(schema, kind):
        check(part, value)


@lru_cache(_CACHED_SUBSCHEMAS)
def _checks(schema: Subschema, kind: type) -> list[tuple[_Check, Subschema]]:
    """Return the checks that a value of a Python type may fail, each with the part of the schema that asks for it."""
    name = _TYPES.get(kind, "number")
    checks: list[tuple[_Check, Subschema]] = []
    for part in conjuncts(schema):
        allowed = part.get("type", {name})
        if "enum" in part or not (name in allowed or (kind is int and "integer" in allowed)):
            checks.append((_check_type, part))
        if name in _OF_TYPE and part.keys() - {"type", "enum", "allOf"}:
            checks.append((_OF_TYPE[name], part))
        if part.keys() & {*_CHOICES, "not", "if"}:
            checks.append((_check_choices, part))
    return checks


def column_kind(schema: Subschema, name: str) -> ColumnKind:
    """Return which readings of a cell may fit the property `name`."""
    parts = conjuncts(schema)
    own = [
        one
        for part in parts
        for one in _schemas_of(part, name) or [part.get("additionalProperties", ANYTHING)]
    ]
    return ColumnKind(
        may_be_string=all(_may_be(one, "string") for one in own),
        may_be_missing=not any(name in part.get("required", ()) for part in parts),
        may_be_null=all(_may_be(one, "null") for one in own),
    )


def _may_be(schema: Subschema, kind: str, outer: tuple[Subschema, ...] = ()) -> bool:
    """Return False if no string, or if null, can be valid. `outer` has the choices that have led here."""
    for part in conjuncts(schema) if schema not in outer else ():
        if kind not in part.get("type", {kind}):
            return False
        if "enum" in part and not any(_TYPES.get(type(json.loads(one))) == kind for one in part["enum"]):
            return False
        for keyword in part.keys() & _CHOICES:
            if not any(_may_be(one, kind, (*outer, schema)) for one in part[keyword]):
                return False
    return True


def _misfit(schema: Subschema, value: Any) -> Misfit | None:
    try:
        validate(schema, value)
    except Misfit as misfit:
        return misfit
    return None


def _canonical(value: Any) -> str:
    return canonical_json(json.loads(exact_json.dumps(value)))


def _check_type(schema: Subschema, value: Any) -> None:
    if "type" in schema:
        kind = _TYPES.get(type(value), "number")
        is_integer = kind == "number" and value == int(value)
        if not schema["type"]:
            raise Misfit("is not allowed")
        if kind not in schema["type"] and not (is_integer and "integer" in schema["type"]):
            raise wrong(f"of the type {listed(sorted(schema['type']))}", value)
    if "enum" in schema and _canonical(value) not in schema["enum"]:
        raise wrong(listed(sorted(schema["enum"])), value)


def _check_choices(schema: Subschema, value: Any) -> None:
    for keyword in schema.keys() & _CHOICES:
        misfits = [misfit for one in schema[keyword] if (misfit := _misfit(one, value))]
        fitting = len(schema[keyword]) - len(misfits)
        if not fitting:
            raise _of_choices(keyword, misfits)
        if fitting > 1 and keyword == "oneOf":
            raise Misfit(f"fits {fitting} schemas of a oneOf, and must fit just one")
    if "not" in schema and not _misfit(schema["not"], value):
        raise Misfit('fits the schema under "not"')
    if "if" in schema:
        validate(schema.get("else" if _misfit(schema["if"], value) else "then", ANYTHING), value)


def _of_choices(keyword: str, misfits: list[Misfit]) -> Misfit:
    """Tell why a value fits no choice. A single choice that fails only inside the value was probably meant."""
    deeper = [misfit for misfit in misfits if misfit.path]
    if len(deeper) == 1:
        return deeper[0]
    return Misfit(f"fits no schema of {keyword}: {'; '.join(map(str, (deeper or misfits)[:3]))}")


def _check_count(schema: Subschema, suffix: str, count: int, things: str) -> None:
    if count < (least := schema.get(f"min{suffix}", 0)):
        raise Misfit(f"must have at least {least} {things}, not {count}")
    if count > (most := schema.get(f"max{suffix}", count)):
        raise Misfit(f"must have at most {most} {things}, not {count}")


def _check_number(schema: Subschema, value: int | Decimal) -> None:
    for keyword, (holds, words) in _BOUNDS.items():
        if keyword in schema and not holds(Fraction(value), Fraction(str(schema[keyword]))):
            raise wrong(f"{words} {schema[keyword]}", value)


def _check_string(schema: Subschema, value: str) -> None:
    _check_count(schema, "Length", len(value), "characters")
    if "pattern" in schema and not _compiled(schema["pattern"]).search(value):
        raise Misfit(f"must match the pattern {schema['pattern']}, which {shown(value)} does not")


@lru_cache(_CACHED_PATTERNS)
def _compiled(pattern: str) -> Any:
    """Compile a pattern. RE2 has what schemas from Java use and Python lacks, such as \\p{L}."""
    try:
        return re.compile(pattern, re.ASCII)
    except re.error:
        options = re2.Options()
        options.log_errors = False
    try:
        return re2.compile(pattern, options)
    except re2.error:
        raise SchemaError(f"the schema's pattern {pattern} has a syntax that cannot be checked") from None


def _check_array(schema: Subschema, value: list[Any]) -> None:
    _check_count(schema, "Items", len(value), "items")
    first = schema.get("prefixItems", ())
    for index, item in enumerate(value):
        inside(index, validate, first[index] if index < len(first) else schema.get("items", ANYTHING), item)
    if schema.get("uniqueItems") and len(set(map(_canonical, value))) < len(value):
        raise Misfit("must not have an item twice")
    if "contains" in schema:
        count = sum(not _misfit(schema["contains"], item) for item in value)
        _check_count(Subschema({"minContains": 1} | schema), "Contains", count, 'items that fit "contains"')


def _check_object(schema: Subschema, value: dict[str, Any]) -> None:
    for name, item in value.items():
        _check_property(schema, name, item)
    if missing := schema.get("required", frozenset()) - value.keys():
        raise Misfit("is missing, and is required", min(missing))
    _check_count(schema, "Properties", len(value), "fields")
    for name, dependent in schema.get("dependentSchemas", {}).items():
        if name in value:
            validate(dependent, value)


def _check_property(schema: Subschema, name: str, value: Any) -> None:
    if "propertyNames" in schema and (misfit := _misfit(schema["propertyNames"], name)):
        raise Misfit(f"has a name that {misfit.reason}", name)
    own = _schemas_of(schema, name)
    if not own:
        own = [schema.get("additionalProperties", ANYTHING)]
        if own[0] is NOTHING:
            raise unknown_field(name, "the schema", schema.get("properties", {}))
    try:
        for one in own:
            validate(one, value)
    except Misfit as misfit:
        raise misfit.within(name) from None


def _schemas_of(schema: Subschema, name: str) -> list[Subschema]:
    """Return the schemas that an object's schema has for a property, by a pattern or by its name."""
    own = []
    if "patternProperties" in schema:
        own = [one for pattern, one in schema["patternProperties"].items() if _compiled(pattern).search(name)]
    if name in schema.get("properties", ()):
        own.append(schema["properties"][name])
    return own


_OF_TYPE: Final[dict[str, _Check]] = {
    "object": _check_object,
    "array": _check_array,
    "string": _check_string,
    "number": _check_number,
}
