"""Reads a Protobuf message as JSON. Before it stands the path to its type in the schema's file: the message indexes."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable
from contextlib import suppress
from decimal import Decimal
from functools import cache
from typing import Any, Final

from google.protobuf import __version__, json_format, message_factory
from google.protobuf.message import DecodeError
from google.protobuf.unknown_fields import UnknownFieldSet

from odradek.proto.schemas import exact_json
from odradek.proto.schemas.decoding.avro import SCALE_MAX, AvroData
from odradek.proto.schemas.protobuf.late_zeros import late_zero, pool_for_records
from odradek.proto.schemas.protobuf.numbering import places
from odradek.proto.schemas.protobuf.parsing import MAX_BRACES, has_entries, parse
from odradek.proto.schemas.protobuf.stand_ins import ZERO, as_written
from odradek.proto.schemas.schema import Schema

_WITH_DEFAULTS: Final = (
    "including_default_value_fields"
    if __version__.startswith("4.")
    else "always_print_fields_with_no_presence"
)
_OPTIONS: Final[dict[str, Any]] = {_WITH_DEFAULTS: True, "preserving_proto_field_name": True}
_OWN_FORMS: Final = frozenset(
    f"google.protobuf.{name}"
    for name in ("Any", "Duration", "FieldMask", "ListValue", "Struct", "Timestamp", "Value")
)
_DECIMAL_FIELDS: Final = ["value", "precision", "scale"]


def file_of_records(schema: Schema) -> Any:
    """Return the file whose messages the indexes count. A schema without messages stands for its public import."""
    file = parse(schema)[-1]
    if not file.message_type and file.public_dependency:
        return {each.name: each for each in parse(schema)}[file.dependency[file.public_dependency[0]]]
    return file


def is_wrapper(descriptor: Any) -> bool:
    return bool(descriptor.file.name == "google/protobuf/wrappers.proto")


def has_own_form(descriptor: Any) -> bool:
    """Return whether Protobuf's JSON has something else for a message than an object of its fields."""
    return descriptor.full_name in _OWN_FORMS or is_wrapper(descriptor)


def is_decimal(descriptor: Any) -> bool:
    return (
        descriptor.full_name == "confluent.type.Decimal"
        and [one.name for one in descriptor.fields] == _DECIMAL_FIELDS
    )


def reader(schema: Schema) -> Callable[[bytes], str]:
    """Return a function from a payload to its JSON, which raises ValueError. Raises SchemaError."""
    pool = pool_for_records(schema)
    file = file_of_records(schema)
    counts_entries = has_entries(schema) and file is parse(schema)[-1]
    # A reader expects the only outermost message of a file, and must be told of any other.
    expected = next(places(file)).name if len(file.message_type) == 1 else None
    own_indexes = {place.name: list(place.indexes) for place in places(file)}

    @cache
    def types_at(*indexes: int) -> list[str]:
        """The messages that a writer may mean. The schema's identity fixes the indexes only of some."""
        return [
            place.name
            for place in places(file)
            if place.may_have(indexes)
            and (indexes == place.indexes or place.is_field or (place.is_disputed and not counts_entries))
        ]

    def read(payload: bytes) -> str:
        data = AvroData(payload)
        indexes = [0]
        names = []
        with suppress(ValueError):  # Indexes are encoded as Avro's numbers.
            if 0 <= (count := data.long()) <= MAX_BRACES:
                indexes = [data.long() for _ in range(count)] or [0]
                names = types_at(*indexes)
        fits, why = {}, "the schema has no message"
        for name in names or types_at(0):  # kafkajs's client writes no indexes.
            try:
                fits[name] = _fields(pool, name, payload[data.at if names else 0 :], len(names) == 1)
            except (ValueError, DecodeError, json_format.Error) as error:
                why = str(error)
        if len(fits) > 1:
            why = f"it may be {' or '.join(fits)}, as clients number the messages beside a map differently"
        if len(fits) != 1:
            raise ValueError(as_written(why))
        name, fields = fits.popitem()
        has_fields = isinstance(fields, dict) and not has_own_form(pool.FindMessageTypeByName(name))
        if has_fields and names and indexes != own_indexes[name]:
            fields = {"@indexes": indexes} | fields
        if has_fields and name != expected:
            fields = {"@type": as_written(name)} | fields
        return exact_json.dumps(fields)

    return read


def _fields(pool: Any, name: str, data: bytes, is_certain: bool) -> Any:
    message = message_factory.GetMessageClass(pool.FindMessageTypeByName(name)).FromString(data)
    fields = _JsonPrinter(descriptor_pool=pool, **_OPTIONS)._MessageToJsonObject(message)
    size = len(message.SerializePartialToString())
    message.DiscardUnknownFields()
    if unknown := size - len(message.SerializePartialToString()):
        if not is_certain or not isinstance(fields, dict):
            raise ValueError(f"it has fields that {name} lacks")
        fields["@unknown_bytes"] = unknown
    return fields


class _JsonPrinter(json_format._Printer):  # type: ignore[name-defined,misc]
    """The library's printer, which knows no decimals or stand-ins, and stops at an Any of an unknown type."""

    def _MessageToJsonObject(self, message: Any) -> Any:
        if (
            is_decimal(message.DESCRIPTOR)
            and abs(message.scale) <= SCALE_MAX
            and not len(UnknownFieldSet(message))
        ):
            with suppress(ValueError):  # It has more digits than Python prints.
                return Decimal(f"{int.from_bytes(message.value, signed=True)}e{-message.scale}")
        return super()._MessageToJsonObject(message)

    def _RegularMessageToJsonObject(self, message: Any, js: Any) -> Any:
        fields = super()._RegularMessageToJsonObject(message, js)
        return {as_written(name): value for name, value in fields.items()}

    def _FieldToJsonObject(self, field: Any, value: Any) -> Any:
        printed = super()._FieldToJsonObject(field, value)
        if not field.enum_type or not isinstance(printed, str):
            return printed
        if as_written(printed) == ZERO:  # Java omits the first value of an enum without 0.
            return as_written((late_zero(field.enum_type) or field.enum_type.values[1]).name)
        return as_written(printed)

    def _AnyMessageToJsonObject(self, message: Any) -> Any:
        try:
            return super()._AnyMessageToJsonObject(message)
        except TypeError:
            return {"@type": message.type_url, "@bytes": b64encode(message.value).decode()}
