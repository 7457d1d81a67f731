r"""Formats and parses record headers as `name=value,name=value`, the %h of `odradek consume` and `produce`.

A null value is printed as NULL, as in kcat. Only ambiguous bytes are escaped, as \xHH: commas, control characters, an
equals sign in a name, the N of a value that is literally "NULL", and a backslash that would be read as the start of
such an escape."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import lru_cache
from typing import Final

_IN_NAME: Final = re.compile(rb"[\x00-\x1f,=]|\\(?=x[0-9A-Fa-f]{2})")
_IN_VALUE: Final = re.compile(rb"[\x00-\x1f,]|\\(?=x[0-9A-Fa-f]{2})|^N(?=ULL\Z)")
_ESCAPED: Final = re.compile(rb"\\x([0-9A-Fa-f]{2})")


def headers_text(headers: Sequence[tuple[str, bytes | None]]) -> bytes:
    """Format headers as `name=value,name=value`, with escapes."""
    return b",".join(
        [
            _name_text(name) + (b"NULL" if value is None else _IN_VALUE.sub(_escape, value))
            for name, value in headers
        ]
    )


@lru_cache
def _name_text(name: str) -> bytes:
    return _IN_NAME.sub(_escape, name.encode()) + b"="


def parse_headers(text: bytes) -> tuple[tuple[str, bytes | None], ...]:
    """Parse `name=value,name=value`. A header without an equals sign has no value."""
    return tuple(map(_parsed, filter(None, text.split(b","))))


def _parsed(text: bytes) -> tuple[str, bytes | None]:
    name, found, value = text.partition(b"=")
    is_absent = not found or value == b"NULL"
    return _unescaped(name).decode(), None if is_absent else _unescaped(value)


def _escape(found: re.Match[bytes]) -> bytes:
    return b"\\x%02x" % found[0][0]


def _unescaped(text: bytes) -> bytes:
    return _ESCAPED.sub(lambda found: bytes([int(found[1], 16)]), text)
