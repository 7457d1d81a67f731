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


class JsonField(NamedTuple):
    """One field of a message. `kind` is its type as in a .proto file, or "enum" or "message".

    A map is a repeated message with the fields `key` and `value`. `type` is the descriptor of an enum or a message."""

    name: str
    json_name: str
    number: int
    kind: str
    type: Any
    is_repeated: bool
    is_map: bool
    has_presence: bool
    oneof: str | None


@cache
def fields_of(message: Any) -> tuple[JsonField, ...]:
    """Return the fields of the message with this descriptor."""
    return tuple(
        JsonField(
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
