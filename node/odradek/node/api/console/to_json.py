"""Writes a protobuf message as JSON in short fragments, so that its size decides neither pauses nor memory. Pure.

The result is that of protobuf's `json_format` with all fields that have no presence, which works only in one go.
"""

from __future__ import annotations

import math
from binascii import b2a_base64
from collections.abc import Iterator
from json.encoder import encode_basestring
from typing import Any, Final

from odradek.node.api.console.fields import JsonField, fields_of

FRAGMENT_LENGTH: Final = 48 * 1024
"""Longer values are cut into parts of this length. It is a multiple of 3, so that the parts need no base64 padding."""


def fragments(message: Any) -> Iterator[str]:
    """Yield the JSON text of `message`. Each fragment takes well under a millisecond."""
    text, comma = "{", ""
    for field in fields_of(message.DESCRIPTOR):
        if field.has_presence and not message.HasField(field.name):
            continue
        value = getattr(message, field.name)
        text, comma = f'{text}{comma}"{field.json_name}":', ","
        if field.is_repeated and not value:
            text += "{}" if field.is_map else "[]"
        elif not field.is_repeated and (short := _short(field, value)):
            text += short
        else:
            yield text
            text = ""
            yield from (_map if field.is_map else _list if field.is_repeated else _value)(field, value)
    yield text + "}"


def _list(field: JsonField, values: Any) -> Iterator[str]:
    for index, value in enumerate(values):
        yield "," if index else "["
        yield from _value(field, value)
    yield "]"


def _map(field: JsonField, values: Any) -> Iterator[str]:
    _, value_field = fields_of(field.type)
    for index, key in enumerate(values):
        name = key if isinstance(key, str) else str(key).lower()
        yield f"{',' if index else '{'}{encode_basestring(name)}:"
        yield from _value(value_field, values[key])
    yield "}"


def _value(field: JsonField, value: Any) -> Iterator[str]:
    if field.kind == "message":
        yield from fragments(value)
    elif short := _short(field, value):
        yield short
    else:
        yield '"'
        for start in range(0, len(value), FRAGMENT_LENGTH):
            yield _short(field, value[start : start + FRAGMENT_LENGTH])[1:-1]
        yield '"'


def _short(field: JsonField, value: Any) -> str:
    """Return the JSON of a value, or "" if it is a message or is too long for one fragment."""
    match field.kind:
        case "int32":
            return str(value)
        case "int64":
            return f'"{value}"'
        case "string" if len(value) <= FRAGMENT_LENGTH:
            return encode_basestring(value)
        case "bytes" if len(value) <= FRAGMENT_LENGTH:
            return f'"{b2a_base64(value, newline=False).decode()}"'
        case "bool":
            return "true" if value else "false"
        case "enum":
            known = field.type.values_by_number.get(value)
            return f'"{known.name}"' if known else str(value)
        case "double" if math.isfinite(value):
            return repr(value)
        case "double":
            return '"NaN"' if math.isnan(value) else '"Infinity"' if value > 0 else '"-Infinity"'
    return ""
