"""Reads definitions in JSON. The standard decoder gets one entry at a time. Pure.

Comments and a comma before a closing bracket are allowed, because RabbitMQ 3 has loaded such files.
"""

from __future__ import annotations

import json
import re
from typing import Any, Final

from odradek.common.slices import Steps
from odradek.node.definitions.reading.document import Document, Located, UnreadableError

_USUAL_ENTRY_LENGTH: Final = 2048
_ENTRY_LENGTH_MAX: Final = 256 * 1024
_TOKEN_LENGTH_MAX: Final = 16
"""A value that is cut short makes the decoder fail at most so far before the cut, unless it is a text."""
_COMMENT: Final = r"//[^\n]*|/\*.*?(?:\*/|\Z)"
_TEXT: Final = r'"(?>[^"\\]|\\.)*+"?'
_SPACE: Final = re.compile(rf"(?>[ \t\r\n]+|{_COMMENT})*+", re.DOTALL)
_TEXT_OR_EXTRA: Final = re.compile(rf"({_TEXT})|{_COMMENT}|,(?=(?>\s+|{_COMMENT})*+[\]}}])", re.DOTALL)


def read_json(text: str) -> Steps[Document]:
    """Parse a definitions file in JSON. Raises UnreadableError."""
    return _JsonWalker(text).read()


class _JsonWalker:
    """Walks through the outermost object and the lists in it."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._at = 0
        self._line = 1
        self._decoder = json.JSONDecoder(object_pairs_hook=_object_of)
        self._document = Document()

    def read(self) -> Steps[Document]:
        self._expect("{")
        has_more = not self._take("}")
        while has_more:
            yield from self._read_section()
            has_more = self._take_comma_or("}")
        if self._peek():
            raise self._error("expected the end of the file", self._at)
        return self._document

    def _read_section(self) -> Steps[None]:
        if self._peek() != '"':
            raise self._error("expected a name in double quotes", self._at)
        name = self._read_value()
        self._expect(":")
        yield
        if not self._take("["):
            self._document.add_section(name.value, Located(self._read_value().value, name.line))
            return
        self._document.add_section(name.value, Located([], name.line))
        has_more = not self._take("]")
        while has_more:
            self._document.add_entry(name.value, self._read_value())
            has_more = self._take_comma_or("]")
            yield

    def _read_value(self) -> Located:
        self._peek()
        line = self._line
        for length in (_USUAL_ENTRY_LENGTH, _ENTRY_LENGTH_MAX):
            window = self._text[self._at : self._at + length]
            try:
                value, end = self._decode(window)
            except json.JSONDecodeError as error:
                is_at_cut = error.pos >= length - _TOKEN_LENGTH_MAX or error.msg.startswith("Unterminated")
                if len(window) < length or not is_at_cut:
                    raise self._error(_reason_of(error), self._at + error.pos) from None
            except RecursionError:
                raise self._error("this value is nested too deeply", self._at) from None
            except ValueError as error:
                raise self._error(str(error).partition(";")[0], self._at) from None
            else:
                self._advance(self._at + end)
                return Located(value, line)
        raise self._error(f"this value has more than {_ENTRY_LENGTH_MAX} characters", self._at)

    def _decode(self, window: str) -> tuple[Any, int]:
        try:
            return self._decoder.raw_decode(window)
        except json.JSONDecodeError:
            return self._decoder.raw_decode(_TEXT_OR_EXTRA.sub(_blanked, window))

    def _peek(self) -> str:
        """Skip spaces, and return the next character."""
        spaces = _SPACE.match(self._text, self._at)
        assert spaces is not None
        self._advance(spaces.end())
        return self._text[self._at : self._at + 1]

    def _advance(self, to: int) -> None:
        self._line += self._text.count("\n", self._at, to)
        self._at = to

    def _take(self, character: str) -> bool:
        is_next = self._peek() == character
        if is_next:
            self._at += 1
        return is_next

    def _expect(self, character: str) -> None:
        if not self._take(character):
            raise self._error(f"expected '{character}'", self._at)

    def _take_comma_or(self, closing: str) -> bool:
        """Return whether a further value follows."""
        if self._take(closing):
            return False
        if not self._take(","):
            raise self._error(f"expected ',' or '{closing}'", self._at)
        return not self._take(closing)

    def _error(self, reason: str, at: int) -> UnreadableError:
        line = self._text.count("\n", 0, at) + 1
        column = at - self._text.rfind("\n", 0, at)
        if at >= len(self._text):
            reason += ", but the file ends"
        return UnreadableError(f"line {line}, column {column}: {reason}")


def _blanked(found: re.Match[str]) -> str:
    """Keep a text, and replace anything else by as many spaces, so that positions stay."""
    return found[1] or " " * len(found[0])


def _reason_of(error: json.JSONDecodeError) -> str:
    reason = error.msg.removesuffix(" at").removesuffix(" starting").replace("Expecting", "expected")
    return reason[0].lower() + reason[1:]


def _object_of(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    for name, value in pairs:
        if name in fields and fields[name] != value:
            raise ValueError(f"this entry has two different values for '{name:.80}'")
        fields[name] = value
    return fields
