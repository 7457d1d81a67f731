"""Describes the fields of a protobuf message in the terms of its JSON form. Pure.

Source: protobuf.dev/programming-guides/json. Only the types that `odradek.v1` uses are known.
"""

from __future__ import annotations

from functools import cache
from typing import Any, Final, NamedTuple

from google.protobuf.descriptor import FieldDescriptor

_KINDS: Final = {
    getattr(FieldDescriptor, f"TYPE_{kind.upper()}"): kind
    for kind in ("bool", "bytes", "double", "enum", "int32", "int64", "message", "string")
}
_RECORD_DATA: Final = ("Header", "Record", "ConsumedRecord", "RecordFilter")
"""The messages whose bytes are users' keys and values. Other bytes, such as ids, are only in base64."""
FORMATS: Final = ("base64", "text", "json")


class JsonField(NamedTuple):
    """One field of a message. `kind` is its type as in a .proto file, or "enum" or "message".

    A map is a repeated message with the fields `key` and `value`. `type` is the descriptor of an enum or a message.
    `format` is how its bytes are written, and `alternatives` is the same field as text and as JSON, if it has those.
    An alternative has a `name` of its own, and the field's name as its `attribute`."""

    name: str
    attribute: str
    json_name: str
    number: int
    kind: str
    type: Any
    is_repeated: bool
    is_map: bool
    has_presence: bool
    oneof: str | None
    format: str = "base64"
    alternatives: tuple[JsonField, ...] = ()


@cache
def fields_of(message: Any) -> tuple[JsonField, ...]:
    """Return the fields of the message with this descriptor."""
    fields = tuple(
        JsonField(
            field.name,
            field.name,
            field.json_name,
            field.number,
            _KINDS[field.type],
            field.message_type or field.enum_type,
            # protobuf 4 has only `label`, and protobuf 7 only `is_repeated`.
            field.is_repeated if hasattr(field, "is_repeated") else field.label == field.LABEL_REPEATED,
            bool(field.message_type and field.message_type.GetOptions().map_entry),
            field.has_presence,
            field.containing_oneof and field.containing_oneof.name,
        )
        for field in message.fields
    )
    return tuple(map(_with_alternatives, fields)) if message.name in _RECORD_DATA else fields


@cache
def members_of(message: Any) -> tuple[JsonField, ...]:
    """Return all that the message's JSON object may have: its fields and their alternatives."""
    return tuple(one for field in fields_of(message) for one in (field, *field.alternatives))


def _with_alternatives(field: JsonField) -> JsonField:
    if field.kind != "bytes":
        return field
    assert field.oneof, f"{field.name} must be optional: its oneof lets a request have only one format"
    others = (
        field._replace(name=f"{field.name}_{one}", json_name=field.json_name + one.title(), format=one)
        for one in FORMATS[1:]
    )
    return field._replace(alternatives=tuple(others))
