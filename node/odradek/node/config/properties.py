r"""Reads and writes Java's properties format, as in `server.properties` and `meta.properties`.

Blank lines and lines that begin with # or ! are comments. A line that ends in an odd number of backslashes goes on in
the next one, whose leading blanks are dropped. A name ends at the first =, : or blank that is not escaped; one = or :
with blanks around it is the separator. Escapes: \t \n \r \f \uXXXX; a backslash before anything else stands for that
character. A name given twice has its last value. Invisible spaces around a name are dropped. Source: the documented
format of java.util.Properties."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from odradek.proto.kafka.config_types import ConfigError

_BLANKS: Final = " \t\f"
#: No-break and zero-width spaces, and byte-order marks between files that were joined.
_UNSEEN: Final = "\xa0\u2007\u202f\u3000\u200b\ufeff"
_ESCAPES: Final = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}
_WRITTEN: Final = {"\t": "\\t", "\n": "\\n", "\r": "\\r", "\f": "\\f", "\\": "\\\\"}
_ESCAPE: Final = r"(?s)\\(u[0-9a-fA-F]{4}|.)"
_LINE_END: Final = r"\r\n|\n|\r"
#: A name: anything but an unescaped separator; then the separator.
_NAME: Final = r"(?s)((?:[^\\=: \t\f]|\\.)*)[ \t\f]*[=:]?[ \t\f]*"


class Property(NamedTuple):
    """One entry of a properties file: its name, its value, and the line where it begins, counted from 1."""

    name: str
    value: str
    line: int


def is_damaged(text: str) -> bool:
    """Whether text has control characters, or bytes that could not be decoded from a file or variable (PEP 383)."""
    return re.search("[\0-\x08\x0e-\x1f\ud800-\udfff\ufffd]", text) is not None


def read_properties(text: str) -> Iterator[Property]:
    """Yields the entries in order, repeated names too. Raises `ConfigError` for a malformed Unicode escape."""
    for number, line in _logical_lines(text):
        match = re.match(_NAME, line)
        assert match is not None, line
        try:
            yield Property(unescape(match[1].strip(_UNSEEN)), unescape(line[match.end() :]), number)
        except ConfigError as error:
            raise ConfigError(f"line {number}: {error}") from None


def parse_properties(text: str) -> dict[str, str]:
    """Parses a properties file's text into a dict. Raises `ConfigError` for a malformed \\u escape."""
    return {name: value for name, value, _ in read_properties(text)}


def format_properties(properties: Mapping[str, str]) -> str:
    """Formats a mapping as a properties file in pure ASCII, one line for each entry."""
    return "".join(
        f"{_escape(name, separators=True)}={_escape(value, separators=False)}\n"
        for name, value in properties.items()
    )


def _logical_lines(text: str) -> Iterator[tuple[int, str]]:
    """Lines with their continuations joined and comments left out, each with the number of its first line."""
    pending = ""
    first = 0
    for number, line in enumerate(re.split(_LINE_END, text), 1):
        line = line.lstrip(_BLANKS if pending else _BLANKS + _UNSEEN)
        if not pending:
            if not line or line[0] in "#!":
                continue
            first = number
        backslashes = len(line) - len(line.rstrip("\\"))
        pending += line
        if backslashes % 2:
            pending = pending[:-1]
            continue
        yield first, pending
        pending = ""
    if pending:
        yield first, pending


def unescape(text: str) -> str:
    """Resolves the backslash escapes of a name or a value. Raises `ConfigError` for a malformed \\u escape."""
    if "\\" not in text:
        return text
    text = re.sub(_ESCAPE, _replacement, text)
    # Join surrogate pairs, which are written as two \\u escapes.
    return text.encode("utf-16-be", "surrogatepass").decode("utf-16-be", "surrogatepass")


def _replacement(match: re.Match[str]) -> str:
    escape = match[1]
    if escape == "u":
        raise ConfigError("\\u is not followed by four hexadecimal digits; write \\\\ for a backslash")
    if len(escape) == 5:
        return chr(int(escape[1:], 16))
    return _ESCAPES.get(escape, escape)


def _escape(text: str, *, separators: bool) -> str:
    written = []
    for position, character in enumerate(text):
        if character in _WRITTEN:
            written.append(_WRITTEN[character])
        elif character == " " and (separators or position == 0):
            written.append("\\ ")
        elif separators and character in "=:#!":
            written.append("\\" + character)
        elif " " <= character <= "~":
            written.append(character)
        else:
            written.extend(f"\\u{unit:04x}" for unit in _utf16_units(character))
    return "".join(written)


def _utf16_units(character: str) -> list[int]:
    """Returns the UTF-16 code units of a character, as Java writes it: two for a surrogate pair."""
    data = character.encode("utf-16-be", "surrogatepass")
    return [int.from_bytes(data[at : at + 2], "big") for at in range(0, len(data), 2)]
