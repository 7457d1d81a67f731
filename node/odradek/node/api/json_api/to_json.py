"""Writes a protobuf message as JSON in short fragments, so that its size decides neither pauses nor memory. Pure.

The result is that of protobuf's `json_format` with all fields that have no presence, which works only in one go.
On request, keys and values are text or JSON instead of base64, where that loses nothing.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Generator, Iterable, Iterator
from functools import cache, partial
from json.encoder import encode_basestring
from typing import Any, Final

from msgspec import DecodeError, Raw
from msgspec.json import Decoder, encode

from odradek.common.slices import Steps
from odradek.node.api.json_api import outline
from odradek.node.api.json_api.fields import JsonField, fields_of
from odradek.node.api.json_api.outline import PIECE_BYTES

_FRAGMENT_LENGTH: Final = 2048
"""Text is collected up to this length before it is yielded."""
_NUMBERS_AT_ONCE: Final = 500
_ANY: Final = Decoder(Raw)

_Writing = Generator[str | None, None, str]
"""A function that is given the text not yet yielded, adds to it, and returns what it has not yielded in turn."""


def fragments(message: Any, wanted: str = "base64") -> Iterator[str | None]:
    """Yield the JSON text of `message`, and None for a mere pause.

    `wanted` is the format of keys and values, one of `fields.FORMATS`."""
    yield (yield from _message("", message, message.DESCRIPTOR, wanted))


def is_json(data: bytes) -> Steps[bool]:
    """Return whether UTF-8 is one JSON value with nothing around it, so that a request with it stores these bytes."""
    try:
        is_whole = len(_ANY.decode(data)) == len(data)
    except (DecodeError, RecursionError):
        return False
    return is_whole and not (yield from outline.excess_of(data))


def _message(text: str, message: Any, descriptor: Any, wanted: str) -> _Writing:
    if wanted == "json" and descriptor.name == "FoundRecord" and message.is_cut:
        wanted = "text"  # the beginning of a number would pass for the number
    sign = "{"
    for name, json_name, has_presence, write, field in _layout_of(descriptor):
        if has_presence and not message.HasField(name):
            continue
        value = getattr(message, name)
        if field.is_repeated:
            opening, closing = "{}" if field.is_map else "[]"
            text += f'{sign}"{json_name}":{opening}'
            if value:
                text = yield from _elements(text, field, write, value, wanted)
            text += closing
        elif write:
            text += f'{sign}"{json_name}":{write(value)}'
        elif field.alternatives and wanted != "base64":
            text = yield from _record_data(text + sign, field, value, wanted)
        else:
            text = yield from _value(f'{text}{sign}"{json_name}":', field, value, wanted)
        sign = ","
    return text + ("{}" if sign == "{" else "}")


@cache
def _layout_of(descriptor: Any) -> list[tuple[str, str, bool, Callable[[Any], str] | None, JsonField]]:
    return [
        (one.name, one.json_name, one.has_presence, _writer_of(one), one) for one in fields_of(descriptor)
    ]


def _writer_of(field: JsonField) -> Callable[[Any], str] | None:
    """Return the function that writes a value of `field`, or None if the value may be long."""
    if field.kind == "enum":
        return partial(_enum, {one.number: f'"{one.name}"' for one in field.type.values})
    writers: dict[str, Callable[[Any], str]] = {
        "bool": ("false", "true").__getitem__,
        "double": _double,
        "int32": str,
        "int64": '"%d"'.__mod__,
    }
    return writers.get(field.kind)


def _enum(names: dict[int, str], number: int) -> str:
    return names.get(number) or str(number)


def _double(value: float) -> str:
    if math.isfinite(value):
        return repr(value)
    return '"NaN"' if math.isnan(value) else '"Infinity"' if value > 0 else '"-Infinity"'


def _elements(text: str, field: JsonField, write: Any, values: Any, wanted: str) -> _Writing:
    comma = ""
    if write:
        for start in range(0, len(values), _NUMBERS_AT_ONCE):
            yield text
            text, comma = comma + ",".join(map(write, values[start : start + _NUMBERS_AT_ONCE])), ","
        return text
    for one in values:
        if field.is_map:
            text += f"{comma}{encode_basestring(str(one))}:"
            text = yield from _value(text, fields_of(field.type)[1], values[one], wanted)
        else:
            text = yield from _value(text + comma, field, one, wanted)
        if len(text) > _FRAGMENT_LENGTH:
            yield text
            text = ""
        comma = ","
    return text


def _value(text: str, field: JsonField, value: Any, wanted: str) -> _Writing:
    if field.kind == "message":
        return _message(text, value, field.type, wanted)
    if field.kind not in ("bytes", "string") and (write := _writer_of(field)):
        return _joined(text, [write(value)], "")
    # The length of a piece is a multiple of 3, so it needs no padding in base64.
    return _joined(text + '"', map(_escaped, outline.pieces(value)), '"')


def _record_data(text: str, field: JsonField, data: bytes, wanted: str) -> _Writing:
    """Write a key or value with its name: in the wanted format if `data` has it, else as text, else in base64."""
    if not data.isascii() and not (yield from outline.is_utf8(data)):
        return (yield from _value(f'{text}"{field.json_name}":', field, data, wanted))
    as_text, as_json = field.alternatives
    if wanted == "json" and (yield from is_json(data)):
        return (yield from _joined(f'{text}"{as_json.json_name}":', outline.decoded(data), ""))
    return (yield from _joined(f'{text}"{as_text.json_name}":"', map(_escaped, outline.decoded(data)), '"'))


def _escaped(piece: str | bytes) -> str:
    """Return what stands between the quotes for a text, or for bytes in base64."""
    return encode(piece)[1:-1].decode()


def _joined(text: str, parts: Iterable[str], end: str) -> _Writing:
    for part in parts:
        if len(text) > PIECE_BYTES // 2:
            yield text
            text = ""
        text += part
    return text + end
