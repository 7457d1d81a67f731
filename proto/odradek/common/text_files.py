"""Reads and decodes the text files that people give to a node or a client, such as settings and passwords.

A file may be UTF-8, UTF-16 or UTF-32, with or without a byte-order mark. Other bytes, such as Latin-1, become lone
surrogates, as in `os.environ`. They do no harm in a comment, and the function `checked` rejects them elsewhere. Their
encoding is not guessed, because a wrong guess would change a password.
"""

from __future__ import annotations

import errno
import os
import re
from typing import BinaryIO, Final

MARK: Final = "\ufeff"
FILE_BYTES_MAX: Final = 16 * 1024 * 1024
_WIDE: Final = ("utf-32-le", "utf-32-be", "utf-16-le", "utf-16-be")
"""The encodings besides UTF-8. UTF-32 is first, because its byte-order marks begin like those of UTF-16."""


class EncodingError(ValueError):
    """A line of a text file could not be decoded. The message gives its number, and never its text."""


def read(path: str | os.PathLike[str]) -> str:
    """The text of a file. Raises OSError."""
    with open(path, "rb") as file:
        return read_stream(file, os.fspath(path))


def read_stream(file: BinaryIO, name: str) -> str:
    """The text of an open file, such as stdin. Raises OSError, which has the `name`."""
    data = file.read(FILE_BYTES_MAX + 1)
    if len(data) > FILE_BYTES_MAX:
        raise OSError(errno.EFBIG, f"the file has more than {FILE_BYTES_MAX} bytes", name)
    return decode(data)


def decode(data: bytes) -> str:
    """The text of a file's content, without its byte-order mark."""
    encoding = marked_encoding(data) or _unmarked_encoding(data)
    if encoding is None:
        return data.decode("utf-8", "surrogateescape").lstrip(MARK)
    return data.decode(encoding, "replace").replace("\ufffd", "\udcff").lstrip(MARK)


def encoding_of(data: bytes) -> str:
    """The encoding in which `decode` reads a file's content."""
    return marked_encoding(data) or _unmarked_encoding(data) or "utf-8"


def marked_encoding(start: bytes | bytearray) -> str | None:
    """The form of UTF-16 or UTF-32 whose byte-order mark the bytes begin with."""
    return next((encoding for encoding in _WIDE if start.startswith(MARK.encode(encoding))), None)


def checked(text: str) -> str:
    """Return the text unchanged, or raise EncodingError if a part of it could not be decoded."""
    if found := re.search("[\0\ud800-\udfff]", text):
        line = text.count("\n", 0, found.start()) + 1
        raise EncodingError(f"line {line} is not UTF-8: save the file as UTF-8")
    return text


def secret(text: str) -> str:
    """Return a secret without the line end and the blank lines that editors add. Raises EncodingError.

    Spaces before that line end stay, because a password may have them.
    """
    end = len(checked(text).rstrip(" \t\r\n"))
    return text[:end] + re.split("[\r\n]", text[end:], maxsplit=1)[0]


def _unmarked_encoding(data: bytes) -> str | None:
    """Detect UTF-16 or UTF-32 without a byte-order mark, from the zero bytes of a first character below U+0100."""
    for encoding in _WIDE:
        width = len("a".encode(encoding))
        if len(data) >= width and "\0" < data[:width].decode(encoding, "replace") <= "\xff":
            return encoding
    return None
