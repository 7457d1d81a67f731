"""Measures valid JSON without building its values: the length of a list, and whether clients can parse it. Pure.

A parser's limits apply only after it has built everything, and three bytes of JSON can take a hundred of memory.
"""

from __future__ import annotations

from array import array
from codecs import iterdecode
from collections.abc import Iterable, Iterator
from itertools import accumulate, compress
from operator import countOf
from typing import AnyStr, Final

from odradek.common.slices import Steps

DEPTH_MAX: Final = 100
DIGITS_MAX: Final = 4000
"""The limits for the JSON of a key or value. Clients' parsers have limits for both, and one record beyond them would
make a whole response unreadable."""
PIECE_BYTES: Final = 48 * 1024
"""A multiple of 3, so that a piece needs no padding in base64."""

_LEVEL_CHANGES: Final = bytes.maketrans(b"[{]},", b"\x01\x01\xff\xff\x00")
_NO_SIGNS: Final = bytes(set(range(256)) - set(b"[{]},"))
_DIGITS_AS_ZEROS: Final = bytes.maketrans(b"123456789", b"0" * 9)


def has_more_than(count: int, text: bytes) -> Steps[bool]:
    """Return whether a list or an object has more than `count` elements. `count` is at least 1."""
    level = 0
    for piece in _outside_strings(text):
        changes = piece.translate(_LEVEL_CHANGES, _NO_SIGNS)
        levels = list(accumulate(array("b", changes), initial=level))
        is_comma = changes.translate(b"\x01" + bytes(255))
        count, level = count - countOf(compress(levels, is_comma), 1), levels[-1]
        if count <= 0:
            return True
        yield
    return False


def may_exceed(text: bytes) -> bool:
    """Return whether JSON has enough bytes or brackets to need `excess_of`. Most keys and values do not."""
    if len(text) <= 2 * DEPTH_MAX:
        return False
    return len(text) > DIGITS_MAX or text.count(b"[") + text.count(b"{") > DEPTH_MAX


def excess_of(text: bytes) -> Steps[str]:
    """Return the limit that the JSON of a key or value exceeds, as words for its sender, or ""."""
    level, digits = 0, b""
    for piece in _outside_strings(text):
        levels = list(
            accumulate(array("b", piece.translate(_LEVEL_CHANGES, _NO_SIGNS + b",")), initial=level)
        )
        if max(levels) > DEPTH_MAX:
            return f"more than {DEPTH_MAX} levels"
        level, digits = levels[-1], digits[-DIGITS_MAX:] + piece.translate(_DIGITS_AS_ZEROS)
        if b"0" * (DIGITS_MAX + 1) in digits:
            return f"a number of more than {DIGITS_MAX} digits"
        yield
    return ""


def is_utf8(data: bytes) -> Steps[bool]:
    try:
        for _ in decoded(data):
            if len(data) > PIECE_BYTES:
                yield
    except UnicodeDecodeError:
        return False
    return True


def pieces(data: AnyStr) -> Iterable[AnyStr]:
    if len(data) <= PIECE_BYTES:
        return (data,)
    return (data[start : start + PIECE_BYTES] for start in range(0, len(data), PIECE_BYTES))


def decoded(data: bytes) -> Iterable[str]:
    """Decode UTF-8 in pieces, since a whole text may take four times its bytes. Raises UnicodeDecodeError."""
    return (data.decode(),) if len(data) <= PIECE_BYTES else iterdecode(pieces(data), "utf-8")


def _outside_strings(text: bytes) -> Iterator[bytes]:
    """Yield the text piece by piece, without its strings."""
    is_inside, escape = 0, b""
    for piece in pieces(text):
        rest = escape + piece
        if b"\\" in rest:
            rest = rest.replace(b"\\\\", b"").replace(b'\\"', b"")
        escape = b"\\" * rest.endswith(b"\\")
        parts = rest.split(b'"')
        yield b"".join(parts[is_inside::2])
        is_inside = (is_inside + len(parts) - 1) % 2
