"""Decides whether a record matches a filter, and whether encoded records may hold one that does. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.runtime.regex import compile_pattern
from odradek.proto.kafka.schema import Buffer

STEP_BYTES: Final = 256 * 1024
FIRST_STEP_BYTES: Final = 4096
"""A search begins with a short step, so that a near hit costs no large copy."""
_NEEDLE_BYTES_MAX: Final = 256
TEXT_LENGTH_MAX: Final = 256
"""RE2's automaton for a text such as "aaa...b" grows with the square of its length. If that does not fit into
`_PATTERN_BYTES_MAX`, RE2 uses another method, and one step takes seconds."""
_PATTERN_BYTES_MAX: Final = 12 << 20
_SPELLING_BYTES_MAX: Final = len(r"\\ud83d\\ude00")
_SHORT_ESCAPES: Final = dict(zip('"\\/\b\f\n\r\t', '"\\/bfnrt', strict=True))
_THIRD_CASES: Final = (
    "\xb5\u017f\u03c2\u03d0\u03d1\u03d5\u03d6\u03f0\u03f1\u03f4\u03f5\u1e9e\u2126\u212a\u212b"
)
"""Forms of letters that neither `upper` nor `lower` of the usual form gives, such as the final sigma."""

_JSON_KEY_LENGTH_MAX: Final = 16 * 1024

RawHeader = tuple[Buffer, Buffer | None]


class Shown(NamedTuple):
    """The JSON of a record's key and value, each empty unless it has a schema."""

    key: str
    value: str


class Matcher:
    """A filter for records, with at least one condition. All that is given must hold.

    Whatever a condition asks for is also in the bytes of the record, a text perhaps with JSON's escapes. So one quick
    search for that *needle* rules out whole batches, and only the records around a hit are decoded.

    That does not hold for what is `Shown` of a record with a schema, which `BatchScan` therefore treats apart."""

    def __init__(
        self,
        key: bytes | None,
        text: str,
        header_key: bytes,
        header_value: bytes | None,
        *,
        key_may_be_json: bool = False,
    ) -> None:
        self._key = key
        self._json_keys = _json_spellings(key) if key_may_be_json else set()
        self._header_key = header_key
        self._header_value = header_value
        self._text_length = len(text)
        self._text: re.Pattern[Any] | None = None
        if text:
            self._text = compile_pattern("".join(map(_spellings, text)), _PATTERN_BYTES_MAX)
        longest = max(key or b"", header_key, header_value or b"", key=len)[:_NEEDLE_BYTES_MAX]
        self._needle = longest if len(longest) >= len(text) else None  # None: the text

    @property
    def reads_json_keys(self) -> bool:
        return bool(self._json_keys) or self.reads_json_values

    @property
    def reads_json_values(self) -> bool:
        return self._text is not None

    def find(self, data: Buffer, start: int, end: int) -> Steps[int]:
        """Return the first position from `start` on at which the needle begins, or `end` if it is not there."""
        return self._find(self._needle, data, start, end)

    def _find(self, needle: bytes | None, data: Buffer, start: int, end: int) -> Steps[int]:
        view, overlap = (
            memoryview(data),
            _SPELLING_BYTES_MAX * self._text_length if needle is None else len(needle),
        )
        step = FIRST_STEP_BYTES
        while start < end:
            piece = view[start : min(start + step + overlap, end)]
            if needle is not None:
                at = piece.tobytes().find(needle)
            else:
                assert self._text is not None
                at = found.start() if (found := self._text.search(piece)) else -1
            if at >= 0:
                return start + at
            start, step = start + step, STEP_BYTES
            yield
        return end

    def matches(
        self,
        key: Buffer | None,
        value: Buffer | None,
        headers: Iterable[RawHeader],
        shown: Shown | None = None,
    ) -> Steps[bool]:
        if self._key is not None and key != self._key and not self._has_json_key(shown):
            return False
        has_text = (
            self._text is None or (yield from self._has_text(key)) or (yield from self._has_text(value))
        )
        for text in shown or ():
            has_text = has_text or (yield from self._has_text(text.encode(errors="replace")))
        has_header = not self._header_key and self._header_value is None
        for name, content in headers:
            if has_text and has_header:
                break
            has_header = has_header or (
                (not self._header_key or name == self._header_key)
                and (self._header_value is None or content == self._header_value)
            )
            has_text = has_text or (yield from self._has_text(name)) or (yield from self._has_text(content))
            yield
        return has_text and has_header

    def _has_json_key(self, shown: Shown | None) -> bool:
        if shown is None or not 0 < len(shown.key) <= _JSON_KEY_LENGTH_MAX:
            return False
        return _compact(shown.key) in self._json_keys

    def _has_text(self, field: Buffer | None) -> Steps[bool]:
        if field is None or len(field) < self._text_length:
            return False
        return (yield from self._find(None, field, 0, len(field))) < len(field)


def _json_spellings(key: bytes | None) -> set[str]:
    """Return the JSON that a user may mean by a key: that with any spacing, or a string without its quotes."""
    if key is None or len(key) > _JSON_KEY_LENGTH_MAX:
        return set()
    text = key.decode(errors="surrogateescape")
    return {_compact(text), json.dumps(text), json.dumps(text, ensure_ascii=False)}


def _compact(text: str) -> str:
    return re.sub(r"""("(?>\\.|[^"\\])*+"?)|\s*([][{}:,])\s*|(\s+)""", r"\1\2\3", text.strip())


def _spellings(character: str) -> str:
    """Return a pattern for a character in upper or lower case, as itself or as an escape of JSON (RFC 8259, 7).

    An escape has more backslashes if its JSON is a string in other JSON, such as an envelope or a log line."""
    ways = [rf"(?i:\x{ord(character):02x})" if character.isascii() else f"(?i:{character})"]
    if short := _SHORT_ESCAPES.get(character):
        ways.append(rf"\\+\x{ord(short):02x}")
    upper, lower, folded = character.upper(), character.lower(), character.casefold()
    codes = (
        one.encode("utf-16-be").hex(" ", 2).replace(" ", r"\\+u")
        for one in sorted({character, upper, lower, folded, lower.title(), *_THIRD_CASES})
        if len(one) == 1 and one.casefold() == folded
    )
    ways.append(rf"\\+u(?i:{'|'.join(codes)})")
    return f"(?:{'|'.join(ways)})"
