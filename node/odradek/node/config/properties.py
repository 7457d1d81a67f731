"""Reads and writes Java's properties format, as in `server.properties` and `meta.properties`, with `javaproperties`.

This module adds line numbers, and errors that quote no value, which may be a password."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

import javaproperties

from odradek.proto.kafka.config_types import ConfigError

#: No-break and zero-width spaces, and byte-order marks between files that were joined.
_UNSEEN: Final = "[\xa0\u2007\u202f\u3000\u200b\ufeff]"
_BAD_ESCAPE: Final = "\\u is not followed by four hexadecimal digits; write \\\\ for a backslash"


class Property(NamedTuple):
    """One entry of a properties file: its name, its value, and the line where it begins, counted from 1."""

    name: str
    value: str
    line: int


def is_damaged(text: str) -> bool:
    """Whether text has control characters, or bytes that could not be decoded from a file or variable (PEP 383)."""
    return re.search("[\0-\x08\x0e-\x1f\ud800-\udfff\ufffd]", text) is not None


def read_properties(text: str) -> Iterator[Property]:
    """Yields the entries in order, repeated names too.

    Raises `ConfigError` for a malformed Unicode escape, and for a name that only looks like that of a setting."""
    line = 1
    try:
        for element in javaproperties.parse(text):
            if isinstance(element, javaproperties.KeyValue):
                if unseen := re.search(_UNSEEN, element.key):
                    raise ConfigError(
                        f"line {line}: the name has an invisible character (U+{ord(unseen[0]):04X}): type it again"
                    )
                yield Property(element.key, element.value, line)
            line += len(re.findall(r"\r\n?|\n", element.source))
    except javaproperties.InvalidUEscapeError:
        raise ConfigError(f"line {line}: {_BAD_ESCAPE}") from None


def parse_properties(text: str) -> dict[str, str]:
    """Parses a properties file's text into a dict. Raises `ConfigError`."""
    return {name: value for name, value, _ in read_properties(text)}


def format_properties(properties: Mapping[str, str]) -> str:
    """Formats a mapping as a properties file in pure ASCII, one line for each entry."""
    return javaproperties.dumps(properties, timestamp=False)


def unescape(text: str) -> str:
    """Resolves the backslash escapes of a name or a value. Raises `ConfigError` for a malformed \\u escape."""
    try:
        return javaproperties.unescape(text)
    except javaproperties.InvalidUEscapeError:
        raise ConfigError(_BAD_ESCAPE) from None
