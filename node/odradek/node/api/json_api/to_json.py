"""Writes a protobuf message as JSON in short fragments, so that its size decides neither pauses nor memory. Pure.

The result is that of protobuf's `json_format` with all fields that have no presence, which works only in one go.
On request, keys and values are text or JSON instead of base64, where that loses nothing.

A list is written in batches, and a batch field by field, so that a field's kind is looked at once for many messages.
A long value or list leaves a gap in the text of its batch, which is filled when the text before it has been yielded.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from itertools import chain, compress, groupby, islice
from operator import attrgetter, methodcaller
from typing import Any, Final

from msgspec import DecodeError, Raw
from msgspec.json import Decoder, encode

from odradek.node.api.json_api import outline
from odradek.node.api.json_api.fields import JsonField, fields_of

_BATCH_LENGTH: Final = 64
_NESTED_MAX: Final = 400
"""The lists in one field of a batch leave gaps if they have more elements together."""
_SHORT_BYTES: Final = 1024
"""A longer value leaves a gap."""
_GAP: Final = "\0"
"""Stands on both sides of a gap's number. JSON has this character only as an escape."""
_ANY: Final = Decoder(Raw)

_Fragments = Iterable[str | None]


def fragments(message: Any, wanted: str = "base64") -> Iterator[str | None]:
    """Yield the JSON text of `message`, and None for a mere pause.

    `wanted` is the format of keys and values, one of `fields.FORMATS`."""
    batch = _JsonBatch()
    yield from batch.filled(batch.messages(message.DESCRIPTOR, [message], wanted)[0])


class _JsonBatch:
    """Writes the values of one batch. Its methods take a list of values, and return a text for each."""

    def __init__(self) -> None:
        self._gaps: list[_Fragments] = []

    def filled(self, text: str) -> _Fragments:
        for index, part in enumerate(text.split(_GAP)):
            yield from self._gaps[int(part)] if index % 2 else (part,)

    def messages(self, descriptor: Any, messages: list[Any], wanted: str) -> list[str]:
        if wanted != "json" or "is_cut" not in descriptor.fields_by_name:
            return self._objects(descriptor, messages, wanted)
        texts = []
        for is_cut, alike in groupby(messages, attrgetter("is_cut")):
            # The beginning of a number would pass for the number.
            texts += self._objects(descriptor, list(alike), "text" if is_cut else wanted)
        return texts

    def elements(self, field: JsonField, values: list[Any], wanted: str) -> list[str]:
        """Write elements of a list, or the pairs of key and value of a map."""
        if not field.is_map:
            return self._values(field, values, wanted)
        texts = self._values(fields_of(field.type)[1], [value for _, value in values], wanted)
        return [f"{encode(str(key)).decode()}:{text}" for (key, _), text in zip(values, texts, strict=True)]

    def _objects(self, descriptor: Any, messages: list[Any], wanted: str) -> list[str]:
        columns = []
        for field in fields_of(descriptor):
            if not field.has_presence:
                columns.append(self._members(field, messages, wanted))
            elif any(is_set := list(map(methodcaller("HasField", field.name), messages))):
                texts = iter(self._members(field, compress(messages, is_set), wanted))
                columns.append([next(texts) if one else "" for one in is_set])
        rows = map("".join, zip(*columns, strict=True)) if columns else [""] * len(messages)
        return [f"{{{row[1:]}}}" for row in rows]

    def _members(self, field: JsonField, messages: Iterable[Any], wanted: str) -> list[str]:
        """Write one field of each message, with a comma and its name."""
        values = list(map(attrgetter(field.name), messages))
        if field.alternatives and wanted != "base64":
            parts = [_record_data(field, one, wanted) for one in values]
            return [
                "," + ("".join(filter(None, member)) if len(one) <= _SHORT_BYTES else self._gap(member))
                for one, member in zip(values, parts, strict=True)
            ]
        name = f',"{field.json_name}":'
        if not field.is_repeated:
            return [name + text for text in self._values(field, values, wanted)]
        opening, closing = "{}" if field.is_map else "[]"
        return [f"{name}{opening}{text}{closing}" for text in self._lists(field, values, wanted)]

    def _lists(self, field: JsonField, lists: list[Any], wanted: str) -> list[str]:
        lengths = list(map(len, lists))
        if not any(lengths):
            return [""] * len(lists)
        rests = [iter(one.items() if field.is_map else one) for one in lists]
        if sum(lengths) > _NESTED_MAX:
            return [self._gap(_long_list(field, rest, wanted)) for rest in rests]
        texts = iter(self.elements(field, list(chain.from_iterable(rests)), wanted))
        return [",".join(islice(texts, length)) for length in lengths]

    def _values(self, field: JsonField, values: list[Any], wanted: str) -> list[str]:
        match field.kind:
            case "message":
                return self.messages(field.type, values, wanted)
            case "string" | "bytes":
                return [
                    encode(one).decode()
                    if len(one) <= _SHORT_BYTES
                    else self._gap(_quoted(outline.pieces(one)))
                    for one in values
                ]
            case "int64":
                return [f'"{one}"' for one in values]
            case "bool":
                return ["true" if one else "false" for one in values]
            case "enum":
                known = field.type.values_by_number
                names = {one: f'"{known[one].name}"' if one in known else str(one) for one in set(values)}
                return [names[one] for one in values]
            case "double":
                return list(map(_double, values))
        assert field.kind == "int32", field
        return [f"{one}" for one in values]

    def _gap(self, parts: _Fragments) -> str:
        self._gaps.append(parts)
        return f"{_GAP}{len(self._gaps) - 1}{_GAP}"


def _long_list(field: JsonField, rest: Iterator[Any], wanted: str) -> _Fragments:
    comma = ""
    while values := list(islice(rest, _BATCH_LENGTH)):
        batch = _JsonBatch()
        yield from batch.filled(comma + ",".join(batch.elements(field, values, wanted)))
        comma = ","


def _record_data(field: JsonField, data: bytes, wanted: str) -> _Fragments:
    """Write a key or value as a member: in the wanted format if `data` has it, else as text, else in base64."""
    as_text, as_json = field.alternatives
    if not data.isascii() and not (yield from outline.is_utf8(data)):
        yield f'"{field.json_name}":'
        yield from _quoted(outline.pieces(data))
    elif (
        wanted == "json"
        and _is_json(data)
        and not (outline.may_exceed(data) and (yield from outline.excess_of(data)))
    ):
        yield f'"{as_json.json_name}":'
        yield from outline.decoded(data)
    else:
        yield f'"{as_text.json_name}":'
        yield from _quoted(outline.decoded(data))


def _is_json(data: bytes) -> bool:
    """Return whether UTF-8 is one JSON value with nothing around it, so that a request with it stores these bytes."""
    try:
        return len(_ANY.decode(data)) == len(data)
    except (DecodeError, RecursionError):
        return False


def _quoted(pieces: Iterable[str | bytes]) -> _Fragments:
    """Write the pieces of a text, or those of bytes in base64, as one string."""
    yield '"'
    for piece in pieces:
        yield encode(piece).decode()[1:-1]
    yield '"'


def _double(value: float) -> str:
    if math.isfinite(value):
        return repr(value)
    return '"NaN"' if math.isnan(value) else '"Infinity"' if value > 0 else '"-Infinity"'
