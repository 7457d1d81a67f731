"""Writes JSON as a Protobuf message, after the indexes of its type in the schema's file.

The library's parser is not used: it drops what is not base64, cuts 1.5 to the enum value 1, and rounds long numbers."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import lru_cache, partial
from typing import Any, Final, NamedTuple

from google.protobuf.descriptor import FieldDescriptor as Field
from google.protobuf.message import DecodeError, EncodeError
from google.protobuf.message_factory import GetMessageClass

from odradek.proto.schemas.decoding.protobuf import file_of_records, has_own_form, is_decimal, is_wrapper
from odradek.proto.schemas.encoding import values
from odradek.proto.schemas.encoding.cells import ColumnKind, has_json_word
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
_CACHED_FIELDS: Final = 16_384


class _Slot(NamedTuple):
    """What is needed to fill a field. Asking its descriptor for each value would cost more than the filling."""

    field: Any
    fill: Callable[[Any, Any], None]
    """Takes the message and the value."""
    holds_null: bool
    place: Any
    """The field's oneof, or else the field itself. An object can give only one value for it."""


class ProtobufWriter:
    """Writes JSON as the message that `chosen` or the JSON's `@type` names, or else as the only one that it fits.

    The constructor raises SchemaError."""

    def __init__(self, schema: Schema, chosen: str) -> None:
        pool = pool_for_records(schema)
        self._places = {as_written(place.name): place for place in places(file_of_records(schema))}
        if not self._places:
            raise SchemaError("the schema has no message")
        self._types = {name: pool.FindMessageTypeByName(place.name) for name, place in self._places.items()}
        self._chosen = values.type_named(chosen, self._places) if chosen else None
        if chosen and not self._chosen:
            raise SchemaError(f"the message must be {listed(self._places)}, not {shown(chosen)}")
        outermost = [name for name, place in self._places.items() if len(place.indexes) == 1]
        #: The messages that JSON without `@type` may be.
        self._unnamed = [self._chosen] if self._chosen else outermost

    def column_kind(self, name: str) -> ColumnKind:
        """Return which readings of a cell may fit the field `name`, in any message that a row may be."""
        types = [self._types[one] for one in self._unnamed]
        fields = [slots[name].field for slots in map(_slots_of, types) if name in slots]
        if not fields or any(map(has_own_form, types)):
            return ColumnKind()
        may_be_missing = len(fields) < len(types) or not all(map(_is_required, fields))
        return ColumnKind(
            may_be_string=any(map(_may_take_json_as_string, fields)),
            may_be_missing=may_be_missing,
            may_be_null=may_be_missing or any(map(_holds_null, fields)),  # elsewhere null means missing
        )

    def write(self, value: Any) -> bytes:
        """Return the payload. Raises Misfit."""
        names = self._unnamed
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
            raise misfits[values.closest(value, {name: _slots_of(self._types[name]) for name in names})]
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


def _may_take_json_as_string(field: Any) -> bool:
    """A number may be in quotes too, but then means the same as without them."""
    if _is_repeated(field):
        return False
    if field.enum_type:
        return has_json_word(_numbers_of(field.enum_type))
    if field.message_type and is_wrapper(field.message_type):
        return _may_take_json_as_string(field.message_type.fields_by_name["value"])
    return has_own_form(field.message_type) if field.message_type else field.cpp_type == Field.CPPTYPE_STRING


def _path(indexes: tuple[int, ...]) -> bytes:
    return b"\0" if indexes == (0,) else b"".join(map(zigzag, (len(indexes), *indexes)))


def _without_type(value: dict[str, Any]) -> dict[str, Any]:
    return {name: one for name, one in value.items() if name != "@type"}


_class_of: Final = lru_cache(_CACHED_TYPES)(GetMessageClass)


def _serialized(descriptor: Any, value: Any) -> bytes:
    message: Any = _class_of(descriptor)()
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
def _slots_of(descriptor: Any) -> dict[str, _Slot]:
    """Return a message's fields by each name that JSON may have for them."""
    extensions = descriptor.file.pool.FindAllExtensions(descriptor)
    fields = (
        {field.json_name: field for field in descriptor.fields}
        | {as_written(field.name): field for field in descriptor.fields}
        | {f"[{as_written(field.full_name)}]": field for field in extensions}
    )
    return {
        name: _Slot(field, _filler(field), _holds_null(field), field.containing_oneof or field)
        for name, field in fields.items()
    }


def _fill_fields(message: Any, value: dict[str, Any]) -> None:
    descriptor = message.DESCRIPTOR
    slots = _slots_of(descriptor)
    taken: dict[Any, str] = {}
    for name, given in value.items():
        if name not in slots:
            known = [as_written(one.name) for one in descriptor.fields]
            raise values.unknown_field(name, as_written(descriptor.full_name), known)
        field, fill, holds_null, place = slots[name]
        if given is None and not holds_null:
            continue
        if place in taken:
            why = "the same field" if slots[taken[place]].field is field else "in the same oneof"
            raise Misfit(f"cannot be given with {taken[place]}, which is {why}", name)
        taken[place] = name
        try:
            fill(message, given)
        except Misfit as misfit:
            raise misfit.within(name) from None


def _holds_null(field: Any) -> bool:
    named_type = field.message_type or field.enum_type
    names = ("google.protobuf.Value", "google.protobuf.NullValue")
    return named_type is not None and named_type.full_name in names and not _is_repeated(field)


def _is_repeated(field: Any) -> bool:
    """Old releases of the library have only `label`, and new ones only `is_repeated`."""
    return bool(field.is_repeated if hasattr(field, "is_repeated") else field.label == field.LABEL_REPEATED)


def _is_required(field: Any) -> bool:
    return bool(field.is_required if hasattr(field, "is_required") else field.label == field.LABEL_REQUIRED)


def _set(message: Any, field: Any, value: Any) -> None:
    _filler(field)(message, value)


@lru_cache(_CACHED_FIELDS)
def _filler(field: Any) -> Callable[[Any, Any], None]:
    """Return the function that puts a value into this field of a message."""
    name = field.name
    if field.message_type is not None or _is_repeated(field):
        if field.is_extension:
            return lambda message, value: _fill_container(message.Extensions[field], field, value)
        return lambda message, value: _fill_container(getattr(message, name), field, value)
    convert = _converter(field)
    if field.is_extension:
        return lambda message, value: message.Extensions.__setitem__(field, convert(value))
    return lambda message, value: setattr(message, name, convert(value))


def _fill_container(container: Any, field: Any, value: Any) -> None:
    if not _is_repeated(field):
        _fill(container, value, field)
    elif field.message_type is None:
        convert = _converter(field)
        container.extend([inside(at, convert, one) for at, one in enumerate(values.as_array(value))])
    elif field.message_type.GetOptions().map_entry:
        for key, item in values.as_object(value).items():
            inside(key, _put, container, field.message_type.fields_by_name, key, item)
    else:
        for index, item in enumerate(values.as_array(value)):
            inside(index, _fill, container.add(), item, field)


def _put(container: Any, entry: Any, text: str, value: Any) -> None:
    is_boolean = entry["key"].cpp_type == Field.CPPTYPE_BOOL
    key = _converter(entry["key"])({"true": True, "false": False}.get(text, text) if is_boolean else text)
    if key in container:
        raise Misfit("is in its map twice")
    if entry["value"].message_type is None:
        container[key] = _converter(entry["value"])(value)
    else:
        _fill(container[key], value)


@lru_cache(_CACHED_FIELDS)
def _converter(field: Any) -> Callable[[Any], Any]:
    """Return the function that converts JSON for a field that is no message."""
    kind = field.cpp_type
    if kind in _RANGES:
        return partial(_integer, _RANGES[kind])
    if kind in _LAYOUTS:
        return partial(_float, _LAYOUTS[kind])
    if kind == Field.CPPTYPE_BOOL:
        return values.as_boolean
    if kind == Field.CPPTYPE_ENUM:
        return partial(_enum, field.enum_type)
    return values.as_bytes if field.type == Field.TYPE_BYTES else _string


def _integer(allowed: range, value: Any) -> int:
    return values.as_integer(_unquoted(value), allowed)


def _float(layout: str, value: Any) -> float:
    return values.as_float(_unquoted(value), layout)


def _string(value: Any) -> str:
    return values.as_utf8(value).decode()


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
