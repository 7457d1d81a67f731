"""Turns the JSON of a request into protobuf's encoding, a value at a time. Pure.

`json` and protobuf's `json_format` work only in one go, and build a tree before they look at a name. Here the
descriptor leads, so the first thing that does not belong ends the work, however deep or long the rest is.
Source: RFC 8259, and protobuf.dev/programming-guides/json and /encoding.
"""

from __future__ import annotations

import binascii
import json
import math
import re
import struct
from decimal import Decimal
from functools import cache
from typing import Any, Final

from odradek.common.slices import Steps
from odradek.common.text_files import MARK
from odradek.node.api.grpc.refusal import StatusError, invalid
from odradek.node.api.json_api import lists
from odradek.node.api.json_api.fields import JsonField, fields_of, members_of
from odradek.proto.kafka.primitives import uvarint
from odradek.proto.transcoding import varint

PIECE_BYTES: Final = 64 * 1024
_NAME_BYTES_MAX: Final = 1024
_COUNTED_FROM: Final = 8
"""A list that has this many elements is counted before the others are converted. Most lists are shorter."""
_BLANKS: Final = re.compile(rb"[ \t\r\n]{1,%d}" % PIECE_BYTES)
_PLAIN: Final = re.compile(rb'[^"\\\x00-\x1f]{1,%d}' % PIECE_BYTES)
_ESCAPES: Final = re.compile(
    rb'(?:\\["\\/bfnrt]|\\u(?![dD][89a-fA-F])[0-9a-fA-F]{4}'
    rb"|\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}){1,1000}"
)
_WORD: Final = re.compile(rb"[-+.\w]{1,400}")
_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]{1,3})?")
_LITERAL: Final = re.compile(
    rb"true|false|null|-?(?:0|[1-9][0-9]{0,3999})(?:\.[0-9]{1,4000})?(?:[eE][-+]?[0-9]{1,4000})?"
)
DEPTH_MAX: Final = 100
"""How deep the JSON of a key or value may be. Clients' parsers have limits for this and for digits, and one record
beyond them would make a whole response unreadable."""
_UUID: Final = re.compile(rb"(?i)[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
"""A common key, and always valid URL-safe base64. An encoder writes one for less than 1 in 10**22 random inputs."""
_FROM_URL_SAFE: Final = bytes.maketrans(b"-_", b"+/")
_VARINT, _FIXED_64, _WITH_LENGTH = 0, 1, 2
_LENGTH: Final = bytes(4)
"""Room for a length that is not known yet. That of 2 to 256 MiB fits exactly, so a large value is never moved."""
_EXPECTED: Final = {
    "bool": "true or false",
    "double": "a number",
    "int32": "a whole number of 32 bits",
    "int64": "a whole number of 64 bits",
}

_RUN_BYTES: Final = 16 * 1024
_RUN_LEVELS: Final = 3


@cache
def _run_of_members(closing: str) -> re.Pattern[bytes]:
    """Return a pattern for valid members of a list or an object, each with its comma and of at most `_RUN_LEVELS`."""
    blanks = rb"[ \t\r\n]*+"
    string = b'%b"(?>%b|%b)*+"%b' % (blanks, _PLAIN.pattern, _ESCAPES.pattern, blanks)
    value = scalar = b"(?>%b|%b(?:%b)%b)" % (string, blanks, _LITERAL.pattern, blanks)
    for _ in range(_RUN_LEVELS):
        # A member has either a comma and a successor, or the closing sign after it.
        as_list = rb"\[%b(?>%b(?:,(?!%b\])|(?=\])))*+\]" % (blanks, value, blanks)
        as_object = rb"\{%b(?>%b:%b(?:,(?!%b\})|(?=\})))*+\}" % (blanks, string, value, blanks)
        value = b"(?>%b|%b(?:%b|%b)%b)" % (scalar, blanks, as_list, as_object, blanks)
    return re.compile(b"(?>%b,)++" % (value if closing == "]" else string + b":" + value))


def to_protobuf(
    descriptor: Any,
    text: bytes | bytearray,
    elements_max: int = lists.ELEMENTS_MAX,
    *,
    means_base64: bool = True,
) -> Steps[bytes]:
    """Encode the message that `text` has as JSON. No text is the empty message. Raises StatusError.

    `elements_max` limits each list and map that has no limit of its own. Unless the client `means_base64`, a key or
    value in base64 must look like no word."""
    if text.startswith((b"\xff\xfe", b"\xfe\xff")):
        raise invalid("the request is in UTF-16: send it in UTF-8")
    reader = _JsonReader(text, elements_max, means_base64)
    if (yield from reader.peek()):
        yield from reader.message(descriptor)
    if (yield from reader.peek()):
        raise reader.unexpected("the end of the request")
    yield
    return bytes(reader.encoded)


def is_json(data: bytes) -> Steps[bool]:
    """Return whether `data` is one JSON value with nothing around it, so that a request with it stores these bytes."""
    try:
        return len((yield from _JsonReader(data).any_value())) == len(data)
    except StatusError:
        return False


@cache
def _by_name(descriptor: Any) -> dict[str, JsonField]:
    return {name: field for field in members_of(descriptor) for name in (field.name, field.json_name)}


def _may_be_word(end: bytearray, decoded_start: bytearray) -> bool:
    """Whether base64 could be plain text by chance. No word has padding, and hardly any decodes to text."""
    return bool(end) and not end.endswith(b"=") and not re.fullmatch(rb"[\t\n\r -~]{6,}", decoded_start)


class _JsonReader:
    """Reads JSON from the front of a text, and appends its protobuf encoding to `encoded`."""

    def __init__(
        self, text: bytes | bytearray, elements_max: int = lists.ELEMENTS_MAX, means_base64: bool = True
    ) -> None:
        self._text = text
        self._means_base64 = means_base64
        self._elements_max = elements_max
        self._at = len(MARK.encode()) if text.startswith(MARK.encode()) else 0
        self._path: list[str] = []
        self.encoded = bytearray()

    def message(self, descriptor: Any) -> Steps[None]:
        fields, given = _by_name(descriptor), dict[str, str]()
        has_more = yield from self._open("{", "}", "an object")
        while has_more:
            name = yield from self._word_in_quotes("the name of a field, in double quotes")
            if (field := fields.get(name)) is None:
                known = ", ".join(one.json_name for one in members_of(descriptor)) or "no fields"
                raise self._fault(f"unknown field {name[:100]!r}: {descriptor.name} has {known}")
            yield from self._take(":")
            self._path.append(f".{name}")
            is_null = (yield from self.peek()) == "n" and self._text.startswith(b"null", self._at)
            if is_null and field.format != "json":
                self._at += 4
            elif earlier := given.get(field.oneof or field.name):
                raise self._fault(f"{earlier} is given already")
            else:
                given[field.oneof or field.name] = name
                if field.is_repeated:
                    limit = lists.OWN_LIMITS.get(f"{descriptor.full_name}.{field.name}", self._elements_max)
                    yield from (self._map if field.is_map else self._list)(field, limit)
                else:
                    yield from self._value(field)
            self._path.pop()
            has_more = yield from self._next("}")

    def _list(self, field: JsonField, limit: int) -> Steps[None]:
        has_more, index = (yield from self._open("[", "]", "a list")), 0
        while has_more:
            if index in (_COUNTED_FROM, limit):
                yield from self._check_length(index, limit)
            self._path.append(f"[{index}]")
            yield from self._value(field)
            self._path.pop()
            has_more, index = (yield from self._next("]")), index + 1

    def _map(self, field: JsonField, limit: int) -> Steps[None]:
        key, value = fields_of(field.type)
        has_more, index = (yield from self._open("{", "}", "an object")), 0
        while has_more:
            if index in (_COUNTED_FROM, limit):
                yield from self._check_length(index, limit)
            start = self._begin(field)
            if (yield from self.peek()) != '"':
                raise self.unexpected("a key in double quotes")
            began = self._at
            yield from self._value(key)
            name = self._text[began : min(self._at, began + 100)].decode(errors="replace")
            self._path.append(f"[{name}]")
            yield from self._take(":")
            yield from self._value(value)
            self._path.pop()
            self._end(start)
            has_more, index = (yield from self._next("}")), index + 1

    def _check_length(self, index: int, limit: int) -> Steps[None]:
        """Raise StatusError if the list or map whose element `index` comes next has more than `limit` elements."""
        if (yield from lists.has_more_than(limit - index, self._text, self._at)):
            raise self._fault(f"the list has more than {limit} elements: divide it among several calls")

    def _value(self, field: JsonField) -> Steps[None]:
        is_quoted = (yield from self.peek()) == '"'
        if field.kind == "message":
            start = self._begin(field)
            yield from self.message(field.type)
            self._end(start)
        elif field.kind in ("string", "bytes"):
            start = self._begin(field)
            if field.format == "json":
                self.encoded += yield from self.any_value()
            elif field.kind == "bytes" and field.format == "base64":
                yield from self._add_base64(field)
            else:
                data = yield from self._string("a string")
                self._decoded(data)
                self.encoded += data
            self._end(start)
        else:
            began = self._at
            word = (yield from self._word_in_quotes("")) if is_quoted else self._word()
            if (encoded := _scalar(field, word, is_quoted)) is None:
                self._at = began
                names = field.type and f"one of {', '.join(one.name for one in field.type.values)}"
                raise self.unexpected(names or _EXPECTED[field.kind])
            self.encoded += encoded

    def _add_base64(self, field: JsonField) -> Steps[None]:
        """Decode either alphabet, with or without padding, and with the line breaks that `base64` writes.

        What no encoder writes is refused, because it is probably plain text."""
        if (yield from self.peek()) != '"':
            raise self.unexpected("a string in base64", _advice(field))
        data, rest = (yield from self._string("")), bytearray()
        begin = len(self.encoded)
        try:
            if _UUID.fullmatch(data) or ((b"-" in data or b"_" in data) and (b"+" in data or b"/" in data)):
                raise binascii.Error
            for start in range(0, len(data), PIECE_BYTES):
                rest += data[start : start + PIECE_BYTES].translate(_FROM_URL_SAFE, b"\r\n")
                if whole := max(0, len(rest) - 1) // 4 * 4:  # only the last four may have padding
                    if rest.find(b"=", 0, whole) >= 0:
                        raise binascii.Error
                    self.encoded += binascii.a2b_base64(rest[:whole], strict_mode=True)
                    del rest[:whole]
                    yield
            last = binascii.a2b_base64(rest + b"=" * (-len(rest) % 4), strict_mode=True)
            canonical = binascii.b2a_base64(last, newline=False)
            if rest not in (canonical, canonical.rstrip(b"=")):
                raise binascii.Error
            self.encoded += last
        except binascii.Error:
            raise self._fault(f"this is not base64, in which hello is aGVsbG8={_advice(field)}") from None
        if (
            field.alternatives
            and not self._means_base64
            and _may_be_word(rest, self.encoded[begin : begin + 12])
        ):
            raise self._fault(
                f"this may be base64 or plain text{_advice(field)}. For base64, add ?format=base64 to the URL"
            )

    def _begin(self, field: JsonField) -> int:
        self.encoded += uvarint(field.number << 3 | _WITH_LENGTH) + _LENGTH
        return len(self.encoded)

    def _end(self, start: int) -> None:
        self.encoded[start - len(_LENGTH) : start] = uvarint(len(self.encoded) - start)

    # -- the syntax of JSON

    def any_value(self) -> Steps[memoryview]:
        """Check a value of any type, and return its text. It is not parsed, so its numbers stay exact."""
        yield from self.peek()
        began, closings = self._at, list[str]()
        while True:
            if closings:
                yield from self._skip_members(closings)
            if closings and closings[-1] == "}":
                self._decoded((yield from self._string("a name in double quotes")))
                yield from self._take(":")
            sign = yield from self.peek()
            if sign in ("{", "["):
                if len(closings) == DEPTH_MAX:
                    raise self._fault(f"the JSON has more than {DEPTH_MAX} levels: send it as text")
                closing = "}" if sign == "{" else "]"
                if (yield from self._open(sign, closing, "")):
                    closings.append(closing)
                    yield
                    continue
            elif literal := _LITERAL.match(self._text, self._at):
                self._at = literal.end()
            else:
                self._decoded((yield from self._string("a JSON value")))
            while closings and not (yield from self._next(closings[-1])):
                closings.pop()
            if not closings:
                return memoryview(self._text)[began : self._at]

    def _skip_members(self, closings: list[str]) -> Steps[None]:
        """Check the plain members that come next in bulk, so that a value which proves too large has cost little."""
        if len(self._text) > _RUN_BYTES and len(closings) + _RUN_LEVELS <= DEPTH_MAX:
            while run := _run_of_members(closings[-1]).match(self._text, self._at, self._at + _RUN_BYTES):
                self._decoded(run[0])
                self._at = run.end()
                yield

    def peek(self) -> Steps[str]:
        """Skip blanks, and return the next byte as a character; "" at the end."""
        while blanks := _BLANKS.match(self._text, self._at):
            self._at = blanks.end()
            yield
        return chr(self._text[self._at]) if self._at < len(self._text) else ""

    def _take(self, signs: str, expected: str = "") -> Steps[str]:
        sign = yield from self.peek()
        if not sign or sign not in signs:
            raise self.unexpected(expected or " or ".join(map(repr, signs)))
        self._at += 1
        return sign

    def _open(self, opening: str, closing: str, expected: str) -> Steps[bool]:
        """Enter an object or a list, and return whether it has an element."""
        yield from self._take(opening, expected)
        is_empty = (yield from self.peek()) == closing
        self._at += is_empty
        return not is_empty

    def _next(self, closing: str) -> Steps[bool]:
        yield
        return (yield from self._take("," + closing)) == ","

    def _word(self) -> str:
        word = _WORD.match(self._text, self._at)
        self._at = word.end() if word else self._at
        return word[0].decode() if word else ""

    def _word_in_quotes(self, expected: str) -> Steps[str]:
        data = yield from self._string(expected)
        if len(data) > _NAME_BYTES_MAX:
            raise self._fault(f"a string of {len(data)} bytes is neither a name nor a number")
        return self._decoded(data)

    def _string(self, expected: str) -> Steps[bytearray]:
        yield from self._take('"', expected)
        text, data = self._text, bytearray()
        while True:
            if part := _PLAIN.match(text, self._at):
                data += part[0]
            elif part := _ESCAPES.match(text, self._at):
                data += json.loads(b'"%b"' % part[0]).encode()
            self._at = part.end() if part else self._at
            if text.startswith(b'"', self._at):
                self._at += 1
                return data
            if not part:
                if text.startswith(b"\\", self._at):
                    raise self.unexpected("an escape of JSON that stands for a whole character")
                raise self.unexpected(r"the end of the string (a line break in it is written \n)")
            yield

    def _decoded(self, data: bytes | bytearray) -> str:
        try:
            return data.decode()
        except UnicodeDecodeError:
            raise self._fault("the string is not in UTF-8") from None

    def unexpected(self, expected: str, advice: str = "") -> StatusError:
        found = self._text[self._at : self._at + 24].decode(errors="replace")
        return self._fault(
            f"expected {expected} at byte {self._at}, found {repr(found) if found else 'the end'}{advice}"
        )

    def _fault(self, text: str) -> StatusError:
        path = "".join(self._path).removeprefix(".")
        return invalid(f"{path}: {text}", field=path) if path else invalid(text)


def _advice(field: JsonField) -> str:
    if not field.alternatives:
        return ""
    as_text, as_json = field.alternatives
    return f"; send plain text as {as_text.json_name}, or JSON as {as_json.json_name}"


def _scalar(field: JsonField, word: str, is_quoted: bool) -> bytes | None:
    """Encode a field that is a number, a bool or an enum. None if `word` is no value of it."""
    if field.kind == "double":
        is_named = is_quoted and word in ("NaN", "Infinity", "-Infinity")
        if is_named or (_NUMBER.fullmatch(word) and math.isfinite(float(word))):
            return uvarint(field.number << 3 | _FIXED_64) + struct.pack("<d", float(word))
        return None
    if field.kind == "bool":
        number = None if is_quoted else {"false": 0, "true": 1}.get(word)
    elif field.kind == "enum" and is_quoted and word.isidentifier() and word in field.type.values_by_name:
        number = field.type.values_by_name[word].number
    else:
        number = _whole_number(word, 64 if field.kind == "int64" else 32)
    return None if number is None else uvarint(field.number << 3 | _VARINT) + varint(number)


def _whole_number(word: str, bits: int) -> int | None:
    if not _NUMBER.fullmatch(word):
        return None
    exact = Decimal(word)
    return int(exact) if -(2 ** (bits - 1)) <= exact < 2 ** (bits - 1) and exact == int(exact) else None
