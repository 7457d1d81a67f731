"""Converts the input of `odradek produce` to UTF-8 while it arrives."""

from __future__ import annotations

import codecs
import io
from collections.abc import Callable
from typing import Final

import webencodings

from odradek.common.text_files import EncodingError

_READ_BYTES: Final = 256 * 1024
"""The least that a read asks for, because the records of each read are sent as one list."""


class Utf8Input:
    """Reads an input whose encoding is that of its byte-order mark, or else `encoding`.

    Input in UTF-8 keeps all bytes after the mark, also invalid ones, because a record need not be text."""

    def __init__(self, read: Callable[[int], bytes], encoding: str = "utf-8", start: bytes = b"") -> None:
        """`start` is what has been read of the input already."""
        codec = codecs.lookup(encoding)
        self._decoder = webencodings.IncrementalDecoder(
            webencodings.Encoding(codec.name, codec), "surrogateescape"
        )
        self._read = read
        self._has_ended = False
        self._converted = io.BytesIO(self._convert(start))

    def read(self, count: int) -> bytes:
        """Return up to `count` bytes, and none only at the end. Raises EncodingError."""
        while not (data := self._converted.read(count)) and not self._has_ended:
            chunk = self._read(max(count, _READ_BYTES))
            self._has_ended = not chunk
            self._converted = io.BytesIO(self._convert(chunk))
        return data

    def _convert(self, chunk: bytes) -> bytes:
        decoder = self._decoder
        try:
            text: str = decoder.decode(chunk, final=self._has_ended)
            keeps_bytes = not text or decoder.encoding.name == "utf-8"
            return text.encode(errors="surrogateescape" if keeps_bytes else "strict")
        except UnicodeError:
            name = decoder.encoding.name.upper()
            raise EncodingError(
                f"the input is read as {name}, but a part of it is not: save it as UTF-8"
            ) from None
