r"""Formats records for `odradek consume`: by a -f template like kcat's, or for --pretty.

    %t topic   %p partition   %o offset   %T timestamp in ms   %h headers as name=value,name=value
    %k key     %s value       %K %S their lengths in bytes, -1 for none    %R the value's length as 4 bytes, big-endian
    %% a percent sign; \n \r \t \\ \0 and \xHH are what they are in C

Keys and values are printed as raw bytes, and a null one as nothing. Headers are escaped by `header_text`."""

from __future__ import annotations

import re
import struct
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from odradek.client.cli.arguments.times import format_time_ms
from odradek.client.cli.records.header_text import headers_text

if TYPE_CHECKING:
    from odradek.client.records import ConsumerRecord

_ESCAPES: Final = {"n": "\n", "r": "\r", "t": "\t", "\\": "\\", "0": "\0", "a": "\a", "e": "\x1b"}
_ESCAPE: Final = re.compile(r"\\(x[0-9A-Fa-f]{2}|.)|\\$", re.DOTALL)
_TOKEN: Final = re.compile(r"%(.)|%$", re.DOTALL)
#: Control characters that would affect a terminal, except line ends and tabs.
_CONTROL: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]")
#: A JSON number that `readable` has wrapped in NULs, so that indenting keeps all its digits.
_NUMBER: Final = re.compile(r'"\\u0000([-+.\w]+)\\u0000"')


RecordPrinter = Callable[[Sequence["ConsumerRecord"]], list[bytes]]
"""Returns the output for each record of a list."""


def unescape(text: str) -> bytes:
    r"""Convert a text with C-style backslash escapes to bytes. Raises ValueError for an unknown escape."""

    def replaced(found: re.Match[str]) -> str:
        code = found[1]
        if code is not None and code in _ESCAPES:
            return _ESCAPES[code]
        if code is not None and len(code) == 3:
            return chr(int(code[1:], 16))
        raise ValueError(f"{found[0]!r} is not an escape: allowed are \\n \\r \\t \\\\ \\0 \\a \\e and \\xHH")

    def encoded(literal: str) -> bytes:
        # An argument that is not UTF-8, such as a separator in Latin-1, arrives with surrogates.
        return literal.encode(errors="surrogateescape")

    pieces: list[bytes] = []
    end = 0
    # Piece by piece, because \xHH is one byte and any other letter may be several.
    for found in _ESCAPE.finditer(text):
        pieces += [encoded(text[end : found.start()]), replaced(found).encode("latin-1")]
        end = found.end()
    return b"".join([*pieces, encoded(text[end:])])


def split_template(template: str, letters: str) -> list[tuple[str, bytes]]:
    """Split a -f template into literals, as ("", bytes), and % placeholders, as (letter, b""). Raises ValueError for a
    placeholder that is not among `letters`."""
    parts: list[tuple[str, bytes]] = []
    literal = ""
    end = 0
    for found in _TOKEN.finditer(template):
        literal += template[end : found.start()]
        end = found.end()
        if found[1] == "%":
            literal += "%"
            continue
        if found[1] is None or found[1] not in letters:
            allowed = " ".join(f"%{letter}" for letter in letters)
            raise ValueError(f"{found[0]!r} is not known in a format: allowed are {allowed} %%")
        if literal:
            parts.append(("", unescape(literal)))
            literal = ""
        parts.append((found[1], b""))
    literal += template[end:]
    if literal:
        parts.append(("", unescape(literal)))
    return parts


def compile_format(template: str) -> RecordPrinter:
    """Compile a -f template to a function that formats records. Raises ValueError for an invalid template."""
    parts = split_template(template, "".join(_PRINTERS))
    if not any(letter for letter, _ in parts):
        raise ValueError(
            f"{template!r} is not a format: give json, or a pattern with placeholders, such as '%k,%s\\n'"
        )
    pattern = b"".join(
        _PRINTERS[letter][0] if letter else literal.replace(b"%", b"%%") for letter, literal in parts
    )
    columns = [_PRINTERS[letter][1] for letter, _ in parts if letter]
    return lambda records: [
        pattern % row for row in zip(*[column(records) for column in columns], strict=True)
    ]


def _length(data: bytes | None) -> int:
    return -1 if data is None else len(data)


#: For each placeholder, its form for the operator % and the function that takes its field from each record.
_PRINTERS: Final[dict[str, tuple[bytes, Callable[[Sequence[ConsumerRecord]], Iterable[bytes | int]]]]] = {
    "t": (b"%b", lambda records: [one.topic.encode() for one in records]),
    "p": (b"%d", lambda records: [one.partition for one in records]),
    "o": (b"%d", lambda records: [one.offset for one in records]),
    "T": (b"%d", lambda records: [one.timestamp_ms for one in records]),
    "h": (b"%b", lambda records: [headers_text(one.headers) for one in records]),
    "k": (b"%b", lambda records: [one.key or b"" for one in records]),
    "s": (b"%b", lambda records: [one.value or b"" for one in records]),
    "K": (b"%d", lambda records: [_length(one.key) for one in records]),
    "S": (b"%d", lambda records: [_length(one.value) for one in records]),
    "R": (b"%b", lambda records: [struct.pack(">i", _length(one.value)) for one in records]),
}


def pretty_all(records: Sequence[ConsumerRecord]) -> list[bytes]:
    return [pretty(record).encode() for record in records]


def pretty(record: ConsumerRecord, position: str = "") -> str:
    """Format a record for --pretty: a line with its position and time, then key, headers and value."""
    when = format_time_ms(record.timestamp_ms) if record.timestamp_ms >= 0 else "no time"
    position = position or f"{record.topic}/{record.partition} @{record.offset}"
    lines = [f"{position}  {when}"]
    if record.key is not None:
        lines.append(f"  key:   {readable(record.key)}")
    lines += [
        f"  {readable(name.encode())}: {'NULL' if value is None else readable(value)}"
        for name, value in record.headers
    ]
    value = "(tombstone)" if record.value is None else readable(record.value, set_out=True)
    return "\n".join([*lines, *(f"  {line}" for line in value.splitlines())]) + "\n"


def readable(data: bytes, set_out: bool = False) -> str:
    """Show bytes as text if they are UTF-8, else in hexadecimal. `set_out` indents JSON and keeps line ends."""
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return f"0x{data.hex()}"
    if set_out and text[:1] in ("{", "["):
        import json

        def as_written(number: str) -> str:
            return f"\0{number}\0"

        with suppress(ValueError, RecursionError):
            parsed = json.loads(text, parse_float=as_written, parse_constant=as_written)
            indented = _NUMBER.sub(r"\1", json.dumps(parsed, indent=2, ensure_ascii=False))
            indented.encode()  # fails for half of a surrogate pair
            text = indented
    if set_out:
        return _CONTROL.sub(lambda found: f"\\x{ord(found[0]):02x}", text)
    return text if text.isprintable() else repr(text)[1:-1]
