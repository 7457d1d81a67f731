"""Avro schemas: their normal form, and the specification's rules of schema resolution.

The library's own printing changes between its releases, and its comparison names no field inside a union.

The normal form ignores spacing, comments, the order of keys, and short or full names. It keeps the order of fields,
defaults, `doc` and custom properties. Beyond the specification, a reader may not have an alias that makes a field
ambiguous, change a decimal's scale, or lower its precision.
"""

import json
import re
import warnings
from collections import Counter
from collections.abc import Iterator
from functools import lru_cache
from typing import Any

import avro.errors
import avro.name
import avro.schema

from odradek.proto.schemas.schema import CACHED_SCHEMAS, Schema, SchemaError, read_json

_PRIMITIVES = ("null", "boolean", "int", "long", "float", "double", "bytes", "string")
_NAMED = ("record", "error", "enum", "fixed")
_ELEMENTS = {"array": "items", "map": "values"}
_PROMOTIONS = {
    "int": ("long", "float", "double"),
    "long": ("float", "double"),
    "float": ("double",),
    "string": ("bytes",),
    "bytes": ("string",),
}
_NUMBER = r"[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?"
_NOT_PRINTED: Any = (("doc", None), ("doc", ""), ("aliases", []), ("order", "ascending"))
_KEYS_OF = {  # Java drops these from other types.
    **dict.fromkeys(("name", "namespace", "aliases", "doc"), _NAMED),
    "fields": ("record", "error"),
    "symbols": ("enum",),
    "size": ("fixed",),
    "items": ("array",),
    "values": ("map",),
}


def without_comments(text: str) -> str:
    """Java allows comments, and other clients do not. Lines and columns stay, for error messages."""
    tokens = r'("(?>\\.|[^"\\])*+"?)|//[^\r\n]*|/\*(?s:.*?)(?:\*/|\Z)'
    return re.sub(tokens, lambda found: found[1] or re.sub(".", " ", found[0]), text)


class AvroTypes:
    """A schema and its references as JSON in normal form: with full names, and without what is implied."""

    def __init__(self, schema: Schema) -> None:
        self.named: dict[str, Any] = {}
        self.documents = []
        for text in [*dict(schema.references).values(), schema.text]:
            self._own: set[str] = set()
            self.documents.append(self._type(read_json(without_comments(text)), "", "The schema"))
        self.root = self.documents[-1]

    def _type(self, given: Any, space: str, where: str) -> Any:
        if isinstance(given, list):
            return [self._type(branch, space, where) for branch in given]
        if isinstance(given, str):
            for name in (given,) if given in _PRIMITIVES else (_full_name(given, space), given):
                if name in self.named or name in _PRIMITIVES:
                    return name
            raise SchemaError(f"{where} has the type {given!r}, which is neither defined nor referenced")
        kind = _attribute(given, "type", str, where)
        given = {key: value for key, value in given.items() if kind in _KEYS_OF.get(key, (kind,))}
        if given.get("logicalType") == "decimal":
            given.setdefault("scale", 0)
        if kind in _NAMED:
            return self._define(given, space, where)
        if key := _ELEMENTS.get(kind):
            given[key] = self._type(_attribute(given, key, object, where), space, where)
        elif kind not in _PRIMITIVES or len(given) == 1:
            return self._type(kind, space, where)
        return _ordered(given, "type")

    def _define(self, given: Any, outer: str, where: str) -> Any:
        space = outer if given.get("namespace") is None else _attribute(given, "namespace", str, where)
        name = _full_name(_attribute(given, "name", str, where), space)
        if name in self._own:
            raise SchemaError(f"The type {name!r} is defined twice")
        self._own.add(name)
        space, _, given["name"] = name.rpartition(".")
        given["namespace"], where = space, f"The type {name!r}"
        if not space and not outer:
            del given["namespace"]
        given["aliases"] = sorted({_full_name(alias, space) for alias in _aliases(given, where)})
        given = _ordered(given, "type", "name", "namespace")
        first = self.named.setdefault(name, given)
        if given["type"] == "enum":
            _attribute(given, "symbols", list, where)
        elif given["type"] != "fixed":
            given["fields"] = [self._field(each, name) for each in _attribute(given, "fields", list, where)]
        # Generated schemas each have a copy of the types that they share.
        if first is not given and _outline(first) != _outline(given):
            raise SchemaError(f"{where} has another definition in a reference")
        return given

    def _field(self, given: Any, record: str) -> Any:
        where = f"The field {_attribute(given, 'name', str, f'A field of {record!r}')!r} of {record!r}"
        given["type"] = self._type(_attribute(given, "type", object, where), record.rpartition(".")[0], where)
        given["order"] = str(given.get("order") or "ascending").lower()
        if given["type"] in ("float", "double") and re.fullmatch(r"-?\d+\.?\d*", str(given.get("default"))):
            given["default"] = float(given["default"])  # Java reads "0.5" as a number.
        return _ordered(given | {"aliases": _aliases(given, where)}, "name", "type")

    def inlined(self, type_: Any, defined: set[str], outer: str = "") -> Any:
        """A type that needs no references: each named type is defined where it first occurs."""
        if isinstance(type_, list):
            return [self.inlined(branch, defined, outer) for branch in type_]
        if type_ in _PRIMITIVES:
            return type_
        copy = dict(self.branches(type_)[0])
        if key := _ELEMENTS.get(copy["type"]):
            copy[key] = self.inlined(copy[key], defined, outer)
        elif copy["type"] in _NAMED:
            if (name := _label(copy)) in defined:
                return name
            defined.add(name)
            if (space := copy.pop("namespace", "")) or outer:
                copy["namespace"] = space
            if fields := copy.get("fields"):
                copy["fields"] = [f | {"type": self.inlined(f["type"], defined, space)} for f in fields]
        return _ordered(copy, "type", "name", "namespace")

    def branches(self, type_: Any) -> list[dict[str, Any]]:
        """The definitions of a union's types, or of any other type alone."""
        types = type_ if isinstance(type_, list) else [type_]
        return [self.named.get(each, {"type": each}) if isinstance(each, str) else each for each in types]

    def flaws(self) -> Iterator[str]:
        """What the specification forbids and some clients refuse, in the types that the schema itself defines."""
        for name in sorted(self._own):
            type_ = self.named[name]
            fields = (field["name"] for field in type_.get("fields", ()))
            for word in (type_["name"], *type_.get("symbols", ()), *fields):
                if not word.isidentifier():
                    yield f"{word!r} in the type {name!r} is not a valid name"
            if "symbols" in type_ and "default" in type_ and type_["default"] not in type_["symbols"]:
                yield f"The default {_quoted(type_['default'])} of the enum {name!r} is none of its symbols"
        for path, record, field in self._fields():
            if record in self._own and not self._has_valid_default(field):
                yield _wrong_default(path, record, field)

    def _fields(self) -> Iterator[tuple[str, str, Any]]:
        """Each field once, after the shortest path to it and the name of its record."""
        waiting = [("", self.root)]
        seen = set()
        for path, type_ in waiting:
            for branch in self.branches(type_):
                if key := _ELEMENTS.get(branch["type"]):
                    waiting.append((f"{path}[]", branch[key]))
                elif "fields" in branch and (record := _label(branch)) not in seen:
                    seen.add(record)
                    for field in branch["fields"]:
                        inner = f"{path}.{field['name']}".removeprefix(".")
                        waiting.append((inner, field["type"]))
                        yield inner, record, field

    def _has_valid_default(self, field: Any) -> bool:
        """A union's default may be of any branch. Java and fastavro read a plain float's default from a string."""
        if "default" not in field or self.allows(field["type"], field["default"]):
            return True
        return field["type"] in ("float", "double") and bool(re.fullmatch(_NUMBER, str(field["default"])))

    def allows(self, type_: Any, default: Any) -> bool:
        return any(self._branch_allows(branch, default) for branch in self.branches(type_))

    def _branch_allows(self, type_: Any, value: Any) -> bool:
        match type_["type"], value:
            case ("null", None) | ("boolean", bool()) | ("string" | "bytes" | "fixed", str()):
                return True
            case "int" | "long" as kind, int() if type(value) is int:
                return max(value, ~value).bit_length() < (32 if kind == "int" else 64)
            case "float" | "double", _:
                return type(value) in (int, float) or value in ("NaN", "Infinity", "-Infinity")
            case "enum", str():
                return value in type_["symbols"]
            case "array", list():
                return all(self.allows(type_["items"], each) for each in value)
            case "map", dict():
                return all(self.allows(type_["values"], each) for each in value.values())
            case "record" | "error", dict():
                return all(
                    self.allows(f["type"], value[f["name"]]) if f["name"] in value else "default" in f
                    for f in type_["fields"]
                )
        return False


def _wrong_default(path: str, record: str, field: Any) -> str:
    advice = "Correct or remove the default"
    if field["default"] is None:
        advice = 'To allow null, make the type a union with "null"'
    return (
        f"The field {path!r} (in the type {record!r}) has the default {_quoted(field['default'])}, "
        f"which is not a value of its type, {_label(field['type'])}. {advice}"
    )


def _quoted(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False)[:80]


def _attribute(given: Any, key: str, expected: type, where: str) -> Any:
    if not isinstance(given, dict) or key not in given or not isinstance(given[key], expected):
        raise SchemaError(f"{where} has no valid {key!r}")
    return given[key]


def _aliases(given: Any, where: str) -> list[str]:
    return sorted({*map(str, _attribute(given, "aliases", list, where))}) if given.get("aliases") else []


def _ordered(given: dict[str, Any], *first: str) -> dict[str, Any]:
    keys = (key for key in (*first, *sorted(given)) if key in given)
    return {key: given[key] for key in keys if (key, given[key]) not in _NOT_PRINTED}


def _full_name(name: str, space: str) -> str:
    return (name if "." in name else f"{space}.{name}").removeprefix(".")


def _label(type_: Any) -> str:
    if not isinstance(type_, dict):
        return type_ if isinstance(type_, str) else " or ".join(map(_label, type_))
    if (kind := str(type_["type"])) in _NAMED:
        return _full_name(type_["name"], type_.get("namespace", ""))
    return f"{kind}<{_label(type_[_ELEMENTS[kind]])}>" if kind in _ELEMENTS else kind


def _outline(named: Any) -> Any:
    fields = [(field["name"], _label(field["type"])) for field in named.get("fields", ())]
    return fields, named.get("symbols"), named.get("size")


class _FullNames(avro.name.Names):
    """The library's table of types, for documents whose names `AvroTypes` has resolved and checked."""

    def has_name(self, name_attr: str, space_attr: str | None = None) -> bool:
        return name_attr in self.names

    def get_name(self, name_attr: str, space_attr: str | None = None) -> Any:
        return self.names.get(name_attr)

    def add_name(self, name_attr: str, space_attr: str | None, new_schema: Any) -> avro.name.Name:
        self.names.pop(_full_name(name_attr, space_attr or ""), None)
        return super().add_name(name_attr, space_attr, new_schema)


resolve = lru_cache(CACHED_SCHEMAS)(AvroTypes)


@lru_cache(CACHED_SCHEMAS)
def parse(schema: Schema) -> avro.schema.Schema:
    """The schema as the library's object, which can decode records."""
    names = _FullNames(validate_names=False)
    try:
        with warnings.catch_warnings(action="ignore"):  # An unknown logical type is valid.
            for document in resolve(schema).documents:
                known = isinstance(document, str) and names.get_name(document)
                parsed = known or avro.schema.make_avsc_object(document, names, False, False)
    except (avro.errors.AvroException, TypeError) as error:
        cause: BaseException = error
        while isinstance(cause.__context__, avro.errors.AvroException):  # Each level quotes its whole type.
            cause = cause.__context__
        raise SchemaError(str(cause)) from None
    return parsed


def compare(reader: Schema, writer: Schema) -> Iterator[str]:
    reads, writes = resolve(reader), resolve(writer)
    pairs, seen = [(reads.root, writes.root, "")], set()
    for read_type, written_type, path in pairs:
        where = f"The field {path!r}" if path else "The schema"
        for written in writes.branches(written_type):
            read = _branch_for(written, reads.branches(read_type))
            if read is None:
                yield f"{where} is {_label(read_type)} for the reader, and the writer may write {_label(written)}"
                continue
            if (kind := read["type"]) in _NAMED:
                if (id(read), id(written)) in seen:
                    continue
                seen.add((id(read), id(written)))
            decimal = read.get("logicalType") == written.get("logicalType") == "decimal"
            digits = [each["precision"] for each in (read, written) if type(each.get("precision")) is int]
            shorter = decimal and len(digits) == 2 and digits[0] < digits[1]
            for key, matters in ("size", kind == "fixed"), ("scale", decimal), ("precision", shorter):
                if matters and read[key] != written[key]:
                    yield f"{where} has the {key} {read[key]} for the reader, and {written[key]} for the writer"
            if kind in _ELEMENTS:
                pairs.append((read[_ELEMENTS[kind]], written[_ELEMENTS[kind]], f"{path}[]"))
            elif kind == "enum" and read.get("default") not in read["symbols"]:
                if missing := ", ".join(sorted({*written["symbols"]} - {*read["symbols"]})):
                    yield f"{where} may be {missing} for the writer, which the reader's enum {_label(read)} lacks"
            elif kind in ("record", "error"):
                types = {field["name"]: field["type"] for field in written["fields"]}
                # Libraries differ in whether a name or an alias wins, so each choice must work.
                claims = Counter(name for field in read["fields"] for name in _names(field))
                for field in read["fields"]:
                    inner = f"{path}.{field['name']}".removeprefix(".")
                    names = sorted(_names(field) & types.keys())
                    pairs += [(field["type"], types[name], inner) for name in names]
                    if len(names) > 1:
                        yield f"The reader's field {inner!r} matches several of the writer by its aliases: {names}"
                    is_written = any(claims[name] == 1 for name in names)
                    if not is_written and not reads.allows(field["type"], field.get("default", ...)):
                        lack = "no default of its type" if "default" in field else "no default"
                        why = f"shares the name {names[0]!r} by an alias" if names else "the writer lacks it"
                        yield f"The reader's field {inner!r} has {lack}, and {why}"


def _names(field: Any) -> set[str]:
    return {field["name"], *field.get("aliases", ())}


def _branch_for(written: Any, branches: list[Any]) -> Any:
    """The branch that a decoder chooses, or None."""
    kind = written["type"].replace("error", "record")
    found = [each for each in branches if each["type"].replace("error", "record") == kind]
    if kind in _NAMED:
        name = _label(written)
        similar = (
            each for each in found if each["name"] == written["name"] or name in each.get("aliases", ())
        )
        return max(similar, key=lambda each: _label(each) == name, default=None)
    found += [each for each in branches if each["type"] in _PROMOTIONS.get(kind, ())]
    return found[0] if found else None
