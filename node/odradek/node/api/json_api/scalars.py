"""Converts the JSON of one string, number, bool, enum or base64 to the value of a protobuf field. Pure.

Source: protobuf.dev/programming-guides/json. A conversion raises FieldError.
"""

from __future__ import annotations

import math
import re
from binascii import b2a_base64
from collections.abc import Callable
from decimal import Decimal
from functools import partial
from typing import Any, Final

import msgspec
from msgspec import Raw

from odradek.node.api.json_api.fields import JsonField

_WORD_BYTES_MAX: Final = 1024
_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]{1,3})?")
_UUID: Final = re.compile(r"(?i)[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
"""A common key, and always valid URL-safe base64. An encoder writes one for less than 1 in 10**22 random inputs."""
_ASCII_TEXT: Final = re.compile(rb"[\t\n\r -~]{6,}")
_STRING: Final = msgspec.json.Decoder(str)


class FieldError(Exception):
    """A fault in a request. The innermost list or object around it sets `path`."""

    path = ""


def unexpected(expected: str, text: Raw, advice: str = "") -> FieldError:
    found = str(memoryview(text)[:24], errors="replace")
    return FieldError(f"expected {expected}, found {found!r}{advice}")


def conversion_of(field: JsonField, *, means_base64: bool) -> Callable[[Raw], Any]:
    """Return the function that converts a value of `field`, which is neither a message nor in the format "json"."""
    if field.kind == "bytes":
        return _utf8 if field.format == "text" else partial(_base64, field, means_base64)
    if field.kind == "enum":
        return partial(_enum, field.type)
    plain: dict[str, Callable[[Raw], Any]] = {
        "bool": _bool,
        "double": _double,
        "int32": partial(_whole_number, 32),
        "int64": partial(_whole_number, 64),
        "string": _string,
    }
    return plain[field.kind]


def _string(text: Raw) -> str:
    try:
        return _STRING.decode(text)
    except msgspec.ValidationError:
        raise unexpected("a string", text) from None
    except (msgspec.DecodeError, UnicodeDecodeError):  # the syntax is checked already
        raise FieldError("the string is not in UTF-8") from None


def _utf8(text: Raw) -> bytes:
    return _string(text).encode()


def _word(text: Raw) -> str:
    """Return a number or a name, without its quotes if it has any. What is too long for either gives ""."""
    if len(text) > _WORD_BYTES_MAX:
        return ""
    word = str(text, errors="replace")
    return _string(text) if word.startswith('"') else word


def _bool(text: Raw) -> bool:
    if text not in (Raw(b"true"), Raw(b"false")):
        raise unexpected("true or false", text)
    return text == Raw(b"true")


def _double(text: Raw) -> float:
    word = _word(text)
    if word in ("NaN", "Infinity", "-Infinity") or (_NUMBER.fullmatch(word) and math.isfinite(float(word))):
        return float(word)
    raise unexpected("a number", text)


def _whole_number(bits: int, text: Raw) -> int:
    if _NUMBER.fullmatch(word := _word(text)):
        exact, end = Decimal(word), 1 << bits - 1
        if -end <= exact < end and exact == (number := int(exact)):
            return number
    raise unexpected(f"a whole number of {bits} bits", text)


def _enum(descriptor: Any, text: Raw) -> int:
    if (word := _word(text)).isidentifier() and word in descriptor.values_by_name:
        return int(descriptor.values_by_name[word].number)
    try:
        return _whole_number(32, text)
    except FieldError:
        raise unexpected(f"one of {', '.join(one.name for one in descriptor.values)}", text) from None


def _base64(field: JsonField, means_base64: bool, text: Raw) -> bytes:
    """Decode either alphabet, with or without padding, and with the line breaks that `base64` writes.

    What no encoder writes is refused, because it is probably plain text."""
    try:
        letters = _string(text)
    except FieldError:
        raise unexpected("a string in base64", text, _advice(field)) from None
    if (data := _from_base64(letters)) is None:
        raise FieldError(f"this is not base64, in which hello is aGVsbG8={_advice(field)}")
    # No word has padding, and hardly any decodes to text.
    may_be_word = field.alternatives and not means_base64 and data and "=" not in letters
    if may_be_word and not _ASCII_TEXT.fullmatch(data[:12]):
        raise FieldError(
            f"this may be base64 or plain text{_advice(field)}. For base64, add ?format=base64 to the URL"
        )
    return data


def _from_base64(letters: str) -> bytes | None:
    if not letters.isascii():
        return None
    if "\n" in letters or "\r" in letters:
        letters = letters.replace("\n", "").replace("\r", "")
    if "-" in letters or "_" in letters:
        if "+" in letters or "/" in letters or _UUID.fullmatch(letters):
            return None
        letters = letters.replace("-", "+").replace("_", "/")
    try:
        data = msgspec.convert(letters + "=" * (-len(letters) % 4), bytes)
    except msgspec.ValidationError:
        return None
    # An encoder leaves the spare bits of the last four letters zero.
    last = b2a_base64(data[(len(data) - 1) // 3 * 3 :], newline=False).decode()
    return data if letters[(len(letters) - 1) // 4 * 4 :] in (last, last.rstrip("=")) else None


def _advice(field: JsonField) -> str:
    if not field.alternatives:
        return ""
    as_text, as_json = field.alternatives
    return f"; send plain text as {as_text.json_name}, or JSON as {as_json.json_name}"
