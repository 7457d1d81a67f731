"""Reads and decodes the text files that people give to a node or a client, such as settings and passwords.

A file is UTF-8, or UTF-16 with a byte-order mark. Other bytes, such as Latin-1, become lone surrogates, as in
`os.environ`. They do no harm in a comment, and the function `checked` rejects them elsewhere. Their encoding is not
guessed, because a wrong guess would change a password.
"""

from __future__ import annotations

import codecs
import errno
import os
import re
from typing import BinaryIO, Final

MARK: Final = "\ufeff"
FILE_BYTES_MAX: Final = 16 * 1024 * 1024
_ESCAPE: Final = "odradek.escape"


class EncodingError(ValueError):
    """A part of a text could not be decoded. The message never quotes it."""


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
    import webencodings  # most commands read no file

    text: str = webencodings.decode(data, "utf-8", _ESCAPE)[0]
    return text


def checked(text: str) -> str:
    """Return the text unchanged, or raise EncodingError if a part of it could not be decoded."""
    if found := re.search("^\ufeff|[\0\ud800-\udfff]", text):
        line = text.count("\n", 0, found.start()) + 1
        raise EncodingError(f"line {line} is not UTF-8: save the file as UTF-8")
    return text


def secret(text: str) -> str:
    """Return a secret without the line end and the blank lines that editors add. Raises EncodingError.

    Spaces before that line end stay, because a password may have them.
    """
    end = len(checked(text).rstrip(" \t\r\n"))
    return text[:end] + re.split("[\r\n]", text[end:], maxsplit=1)[0]


def _escape(error: UnicodeError) -> tuple[str, int]:
    """Handle an error like `surrogateescape`, which itself fails on the bytes below 128 of damaged UTF-16."""
    assert isinstance(error, UnicodeDecodeError), error
    return "".join(chr(0xDC80 | byte) for byte in error.object[error.start : error.end]), error.end


codecs.register_error(_ESCAPE, _escape)
