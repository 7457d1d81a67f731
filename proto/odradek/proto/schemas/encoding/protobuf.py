"""Writes JSON as a Protobuf message, after the indexes of its type in the schema's file.

The library's parser is not used: it drops what is not base64, cuts 1.5 to the enum value 1, and rounds long numbers."""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Any, Final

from google.protobuf.descriptor import FieldDescriptor as Field
from google.protobuf.message import DecodeError, EncodeError
from google.protobuf.message_factory import GetMessageClass

from odradek.proto.schemas.decoding.protobuf import file_of_records, has_own_form, is_decimal, is_wrapper
from odradek.proto.schemas.encoding import values
from odradek.proto.schemas.encoding.values import Misfit, inside, listed, shown, wrong, zigzag
from odradek.proto.schemas.protobuf.late_zeros import pool_for_records
from odradek.proto.schemas.protobuf.numbering import places
from odradek.proto.schemas.protobuf.stand_ins import as_written, valid_name
from odradek.proto.schemas.schema import Schema, SchemaError

_RANGES: Final = {
    Field.CPPTYPE_INT32: range(-(2**31), 2**31),
    Field.CPPTYPE_INT64: range(-(2**63), 2**63),
    Field.CPPTYPE_UINT32: range(2**32),
    Field.CPPTYPE_UINT64: range(2**64),
}
_LAYOUTS: Final = {Field.CPPTYPE_FLOAT: "<f", Field.CPPTYPE_DOUBLE: "<d"}
_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?")
_SMALL_NUMBER: Final = re.compile(r"-?[0-9]{1,3}")
_TEXT_FORMS: Final = {
    "google.protobuf.Timestamp": (
        re.compile(r"[\d-]{10}T[\d:]{8}(\.\d{1,9})?(Z|[+-]\d\d:\d\d)"),
        "a time with its zone, such as 2026-01-31T08:00:00Z",
    ),
    "google.protobuf.Duration": (re.compile(r"-?\d+(\.\d{1,9})?s"), "a duration such as 1.5s"),
    "google.protobuf.FieldMask": (re.compile(r"[^_]*"), "paths such as user.displayName,photo"),
}
_ONLY_FIELDS: Final = {"google.protobuf.Struct": "fields", "google.protobuf.ListValue": "values"}
_VALUE_FIELDS: Final = {
    type(None): "null_value",
    bool: "bool_value",
    str: "string_value",
    dict: "struct_value",
    list: "list_value",
}
_CACHED_TYPES: Final = 1024


class ProtobufWriter:
    """Writes JSON as the message that `chosen` or the JSON's `@type` names, or else as the only one that it fits.

    The constructor raises SchemaError."""

    def __init__(self, schema: Schema, chosen: str) -> None:
        pool = pool_for_records(schema)
        self._places = {as_written(place.name): place for place in places(file_of_records(schema))}
        if not self._places:
            raise SchemaError("the schema has no message")
        self._types = {name: pool.FindMessageTypeByName(place.name) for name, place in self._places.items()}
        self._outermost = [name for name, place in self._places.items() if len(place.indexes) == 1]
        self._chosen = values.type_named(chosen, self._places) if chosen else None
        if chosen and not self._chosen:
            raise SchemaError(f"the message must be {listed(self._places)}, not {shown(chosen)}")

    def write(self, value: Any) -> bytes:
        """Return the payload. Raises Misfit."""
        names = [self._chosen] if self._chosen else self._outermost
        indexes = None
        if type(value) is dict and "@type" in value and not has_own_form(self._types[names[0]]):
            names = [self._named(value["@type"])]
            value = _without_type(value)
            if "@indexes" in value:
                indexes = inside("@indexes", self._indexes, names[0], value.pop("@indexes"))
        fits: dict[str, bytes] = {}
        misfits: dict[str, Misfit] = {}
        for name in names:
            try:
                fits[name] = _serialized(self._types[name], value)
            except Misfit as misfit:
                misfits[name] = misfit
        if not fits:
            raise misfits[values.closest(value, {name: _fields_of(self._types[name]) for name in names})]
        # A message that is the type of a field is seldom meant for whole records.
        likely = [name for name in fits if not self._places[name].is_field] or list(fits)
        if len(likely) > 1:
            raise values.ambiguous(likely)
        return _path(indexes or self._places[likely[0]].indexes) + fits[likely[0]]

    def _indexes(self, name: str, given: Any) -> tuple[int, ...]:
        """A copy keeps the indexes of its writer, because the topic's readers count as that one does."""
        indexes = tuple(values.as_array(given))
        if not all(type(one) is int for one in indexes) or not self._places[name].may_have(indexes):
            raise Misfit(f"does not lead to {name} in this schema: remove it")
        return indexes

    def _named(self, given: Any) -> str:
        allowed = [self._chosen] if self._chosen else list(self._places)
        if name := values.type_named(given, allowed):
            return name
        raise Misfit(f"must be {listed(allowed)}, not {shown(given)}", "@type")


def _path(indexes: tuple[int, ...]) -> bytes:
    return b"\0" if indexes == (0,) else b"".join(map(zigzag, (len(indexes), *indexes)))


def _without_type(value: dict[str, Any]) -> dict[str, Any]:
    return {name: one for name, one in value.items() if name != "@type"}


def _serialized(descriptor: Any, value: Any) -> bytes:
    message: Any = GetMessageClass(descriptor)()
    _fill(message, value)
    try:
        # Equal keys must have equal bytes, also with a map in them.
        data: bytes = message.SerializePartialToString(deterministic=True)
        type(message).FromString(data)  # Readers allow less depth than the writer.
    except (EncodeError, DecodeError):
        raise Misfit("is nested too deeply") from None
    if not message.IsInitialized():
        steps = re.findall(r"[\w-]+", as_written(message.FindInitializationErrors()[0]))
        raise Misfit("is missing, and is required", *[int(one) if one.isdigit() else one for one in steps])
    return data


def _fill(message: Any, value: Any, field: Any = None) -> None:
    """Fill a message, which may be the value of a `field`."""
    descriptor = message.DESCRIPTOR
    name = descriptor.full_name
    message.SetInParent()
    if is_decimal(descriptor) and type(value) is not dict:
        _fill_decimal(message, value, _declared_digits(field) if field else {})
    elif not has_own_form(descriptor):
        _fill_fields(message, values.as_object(value))
    elif is_wrapper(descriptor):
        _set(message, descriptor.fields_by_name["value"], value)
    elif name in _TEXT_FORMS:
        _fill_from_text(message, value)
    elif name in _ONLY_FIELDS:
        _set(message, descriptor.fields_by_name[_ONLY_FIELDS[name]], value)
    elif name == "google.protobuf.Value":
        _set(message, descriptor.fields_by_name[_VALUE_FIELDS.get(type(value), "number_value")], value)
    else:
        _fill_any(message, values.as_object(value))


def _fill_decimal(message: Any, value: Any, declared: dict[str, int]) -> None:
    number = values.as_decimal(_unquoted(value))
    message.scale = declared.get("scale", values.scale_of(number))
    digits = values.unscaled(number, message.scale, declared.get("precision"))
    message.value = values.twos_complement(digits)
    message.precision = len(str(abs(digits)))


@lru_cache(_CACHED_TYPES)
def _declared_digits(field: Any) -> dict[str, int]:
    """Return the precision and scale that Kafka Connect declares for a decimal. Its sinks refuse another scale."""
    pool = field.message_type.file.pool
    try:
        meta = pool.FindExtensionByName("confluent.field_meta")
    except KeyError:
        return {}
    options = GetMessageClass(meta.containing_type).FromString(field.GetOptions().SerializeToString())
    params = options.Extensions[meta].params
    return {
        name: int(params[name])
        for name in ("precision", "scale")
        if _SMALL_NUMBER.fullmatch(params.get(name, ""))
    }


def _fill_from_text(message: Any, value: Any) -> None:
    pattern, wanted = _TEXT_FORMS[message.DESCRIPTOR.full_name]
    if type(value) is not str or not pattern.fullmatch(value):
        raise wrong(wanted, value)
    try:
        message.FromJsonString(value)
    except (ValueError, OverflowError):
        raise wrong(wanted, value) from None


def _fill_any(message: Any, value: dict[str, Any]) -> None:
    if not value:
        return
    if "@type" not in value:
        raise Misfit("is missing, and an Any needs it", "@type")
    message.type_url = inside("@type", values.as_utf8, value["@type"]).decode()
    rest = _without_type(value)
    if rest.keys() == {"@bytes"}:
        message.value = inside("@bytes", values.as_bytes, rest["@bytes"])
        return
    type_name = valid_name(message.type_url.rpartition("/")[2])
    try:
        descriptor = message.DESCRIPTOR.file.pool.FindMessageTypeByName(type_name)
    except KeyError:
        raise Misfit("names no message of the schema: give the data in base64, as @bytes", "@type") from None
    if not has_own_form(descriptor):
        message.value = _serialized(descriptor, rest)
    elif rest.keys() == {"value"}:
        message.value = inside("value", _serialized, descriptor, rest["value"])
    else:
        raise Misfit("must have just the fields @type and value")


@lru_cache(_CACHED_TYPES)
def _fields_of(descriptor: Any) -> dict[str, Any]:
    """Return a message's fields by each name that JSON may have for them."""
    extensions = descriptor.file.pool.FindAllExtensions(descriptor)
    return (
        {field.json_name: field for field in descriptor.fields}
        | {as_written(field.name): field for field in descriptor.fields}
        | {f"[{as_written(field.full_name)}]": field for field in extensions}
    )


def _fill_fields(message: Any, value: dict[str, Any]) -> None:
    descriptor = message.DESCRIPTOR
    fields = _fields_of(descriptor)
    taken: dict[Any, str] = {}
    for name, given in value.items():
        field = fields.get(name)
        if field is None:
            known = [as_written(one.name) for one in descriptor.fields]
            raise values.unknown_field(name, as_written(descriptor.full_name), known)
        if given is None and not _holds_null(field):
            continue
        rival = taken.setdefault(field.containing_oneof or field, name)
        if rival != name:
            why = "the same field" if fields[rival] is field else "in the same oneof"
            raise Misfit(f"cannot be given with {rival}, which is {why}", name)
        inside(name, _set, message, field, given)


def _holds_null(field: Any) -> bool:
    named_type = field.message_type or field.enum_type
    names = ("google.protobuf.Value", "google.protobuf.NullValue")
    return named_type is not None and named_type.full_name in names and not _is_repeated(field)


def _is_repeated(field: Any) -> bool:
    """Old releases of the library have only `label`, and new ones only `is_repeated`."""
    return bool(field.is_repeated if hasattr(field, "is_repeated") else field.label == field.LABEL_REPEATED)


def _set(message: Any, field: Any, value: Any) -> None:
    if field.message_type is not None or _is_repeated(field):
        _fill_container(
            message.Extensions[field] if field.is_extension else getattr(message, field.name), field, value
        )
    elif field.is_extension:
        message.Extensions[field] = _scalar(field, value)
    else:
        setattr(message, field.name, _scalar(field, value))


def _fill_container(container: Any, field: Any, value: Any) -> None:
    if not _is_repeated(field):
        _fill(container, value, field)
    elif field.message_type is None:
        container.extend([inside(at, _scalar, field, one) for at, one in enumerate(values.as_array(value))])
    elif field.message_type.GetOptions().map_entry:
        for key, item in values.as_object(value).items():
            inside(key, _put, container, field.message_type.fields_by_name, key, item)
    else:
        for index, item in enumerate(values.as_array(value)):
            inside(index, _fill, container.add(), item, field)


def _put(container: Any, entry: Any, text: str, value: Any) -> None:
    is_boolean = entry["key"].cpp_type == Field.CPPTYPE_BOOL
    key = _scalar(entry["key"], {"true": True, "false": False}.get(text, text) if is_boolean else text)
    if key in container:
        raise Misfit("is in its map twice")
    if entry["value"].message_type is None:
        container[key] = _scalar(entry["value"], value)
    else:
        _fill(container[key], value)


def _scalar(field: Any, value: Any) -> Any:
    kind = field.cpp_type
    if kind in _RANGES:
        return values.as_integer(_unquoted(value), _RANGES[kind])
    if kind in _LAYOUTS:
        return values.as_float(_unquoted(value), _LAYOUTS[kind])
    if kind == Field.CPPTYPE_BOOL:
        return values.as_boolean(value)
    if kind == Field.CPPTYPE_ENUM:
        return _enum(field.enum_type, value)
    return values.as_bytes(value) if field.type == Field.TYPE_BYTES else values.as_utf8(value).decode()


def _unquoted(value: Any) -> Any:
    """Protobuf's JSON may have any number in quotes."""
    return values.parsed(value) if type(value) is str and _NUMBER.fullmatch(value) else value


def _enum(enum: Any, value: Any) -> int:
    if value is None and enum.full_name == "google.protobuf.NullValue":
        return 0
    numbers = _numbers_of(enum)
    if type(value) is str and value in numbers:
        return numbers[value]
    is_number = type(value) is int and value in _RANGES[Field.CPPTYPE_INT32]
    if is_number and (not enum.is_closed or value in enum.values_by_number):
        return int(value)
    raise wrong(listed(numbers), value)


@lru_cache(_CACHED_TYPES)
def _numbers_of(enum: Any) -> dict[str, int]:
    return {as_written(one.name): one.number for one in enum.values}
