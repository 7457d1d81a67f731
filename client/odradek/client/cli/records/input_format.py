r"""Parses the input of `odradek produce` into records, by lines or by the template of -f.

    %t topic   %p partition   %k key   %s value   %T timestamp (`times`)   %h headers as name=value,name=value
    %K %S the length in bytes of the %k or %s that follows, in digits (-1: none)   %R that of %s as 4 bytes, big-endian

A field without a length extends to the literal text that follows it in the template, so such text is required. The last
record of the input may lack its final literal. The default template is one value per line: `%s\n`.

A template that ends in \n and has neither lengths nor \r reads the input as text. Lines may then end in \r\n, a
byte-order mark is skipped before any line (concatenated files have several), and input that starts with a UTF-16 mark
is converted to UTF-8. Any other template keeps every byte."""

from __future__ import annotations

import re
import struct
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache, partial
from itertools import compress, repeat
from typing import Any, Final

from odradek.client.cli.arguments.times import parse_timestamp_ms
from odradek.client.cli.output.printing import complain
from odradek.client.cli.records.columns import InputColumns, InputRecord
from odradek.client.cli.records.header_text import parse_headers
from odradek.client.cli.records.record_format import split_template
from odradek.common import text_files

LETTERS: Final = "tpksThKSR"
_SIZED_BY: Final = {"K": "k", "S": "s", "R": "s"}
_CHUNK_BYTES: Final = 256 * 1024
_CSV_DELIMITERS: Final = (b",", b";")
#: `in` finds a number several times faster than bytes.
_CARRIAGE_RETURN: Final = ord("\r")
_DIGITS: Final = re.compile(rb"\s*[+-]?[0-9]{1,20}\s*")
_MARK: Final = text_files.MARK.encode()
#: UTF-32, or UTF-16 without a mark. Lines may be binary, but these would be cut inside their characters.
_WIDE_TEXT: Final = re.compile(rb"(?:[\t\n\r -~]\0){2}|(?:\0[\t\n\r -~]){2}|\xff\xfe\0\0|\0\0\xfe\xff")

RECORD_BYTES_MAX: Final = 32 * 1024 * 1024
"""The largest record that the command sends, before compression. The topic's limit applies after it."""
INPUT_BYTES_MAX: Final = 2 * RECORD_BYTES_MAX
"""The most input that is read for one line, field, row or whole file. Quotes and base64 make it exceed its record."""
_ESCAPE_EXCESS: Final = 4
"""JSON may write a byte as six, such as \\u0000. Only two of them count towards `INPUT_BYTES_MAX`."""

Read = Callable[[int], bytes]
OnBad = Callable[[ValueError], None]
ParseLines = Callable[[list[bytes], Sequence[int]], InputColumns]
"""Makes records of lines and their numbers. It raises ValueError if any of the lines is malformed."""


class InputTooLongError(ValueError):
    """The input for one record exceeds `INPUT_BYTES_MAX`. The rest is not read, even with --skip-bad."""


def too_long(what: str) -> InputTooLongError:
    return InputTooLongError(f"{what}, and a record can have at most {RECORD_BYTES_MAX >> 20} MiB")


def _without(delimiter: bytes) -> InputTooLongError:
    return too_long(f"there is no {shown(delimiter)} in {INPUT_BYTES_MAX >> 20} MiB")


class InputFormat:
    """Splits an input into records by a -f template. Raises ValueError for an invalid template."""

    def __init__(self, template: str) -> None:
        self._parts = split_template(template, LETTERS)
        letters = [letter for letter, _ in self._parts]
        #: The placeholders that the template has.
        self.letters = frozenset(filter(None, letters))
        sized: set[str] = set()
        if not any(letters):
            raise ValueError("a format for records needs at least one letter, such as %s")
        for index, letter in enumerate(letters):
            if letter in _SIZED_BY:
                sized.add(_SIZED_BY[letter])
            if letter in ("", "R") or letter in sized:
                continue
            if index + 1 == len(letters) or letters[index + 1]:
                raise ValueError(
                    f"%{letter} ends where the text after it begins, so it needs one: for example %{letter}\\n"
                )
        literals = [literal for _, literal in self._parts if literal]
        # The record terminator, which only the last field may run into. Empty if a field has a length (any bytes).
        self._end = b"" if sized else literals[-1]
        if self._end.endswith(b"\n") and self._end.count(b"\n") == 1:
            self._end = b"\n"
        self._lines = self._end.endswith(b"\n") and not any(b"\r" in literal for literal in literals)
        #: The word by which error messages number the input.
        self.unit = "line" if self._lines and b"".join(literals).count(b"\n") == 1 else "record"
        # Blank lines are skipped if each line has several fields.
        self._skips_blank = self._lines and self._end == b"\n" and b"\n" not in literals[0]

    def _is_plain_line(self) -> bool:
        """Return whether the template is one line that begins and ends with a field, so that no field spans lines."""
        return self.unit == "line" and bool(self._parts[0][0]) and self._parts[-1] == ("", b"\n")

    def records(
        self, read: Read, on_bad: OnBad | None = None
    ) -> Iterator[InputRecord] | Iterator[InputColumns]:
        """Yield the records of an input, from which `read(n)` returns up to n bytes. A record that does not match the
        template raises ValueError. If `on_bad` is given, it is called with the error instead and parsing continues,
        unless the template has lengths: the start of the next record is unknown then."""
        if self._is_plain_line():
            return read_lines(read, self._of_lines, on_bad=on_bad)
        return self._one_by_one(read, on_bad)

    def _of_lines(self, lines: list[bytes], numbers: Sequence[int]) -> InputColumns:
        """Cut lines at the delimiters, one field at a time."""
        if self._skips_blank and not all(lines):
            lines, numbers = list(filter(None, lines)), list(compress(numbers, lines))
        if not lines:
            return InputColumns.of_records([])
        delimiters = [literal for _, literal in self._parts[1::2]]
        columns: list[Sequence[bytes]] = [lines]
        for delimiter in delimiters[:-1]:
            texts, found, rests = zip(*map(bytes.partition, columns.pop(), repeat(delimiter)), strict=True)
            if not all(found):
                raise ValueError(f"there is no {shown(delimiter)} in {shown(texts[found.index(b'')])}")
            columns += texts, rests
        if self._skips_blank and _may_have_odd_columns(lines, delimiters):
            for column, before, after in zip(columns, [b"", *delimiters], delimiters, strict=False):
                for text in filter(_is_odd, column):
                    _check_column(text, before, after)
        letters = [letter for letter, _ in self._parts[::2]]
        converted: dict[str, Any] = {}
        for letter, column in zip(letters, columns, strict=True):
            _, name, convert = _FIELDS[letter]
            converted[name] = list(map(convert, column)) if convert else column
        return InputColumns.of_values([b""] * len(lines), numbers)._replace(**converted)

    def _one_by_one(self, read: Read, on_bad: OnBad | None) -> Iterator[InputRecord]:
        source = _Buffered(read, self._lines)
        number = 0
        while not source.at_end():
            number += 1
            if self._skips_blank and source.skip_blank_line():
                continue
            try:
                yield _record(self._fields(source), number)
            except ValueError as error:
                named = ValueError(f"{self.unit} {number} of the input: {reason(error)}")
                if (
                    on_bad is None
                    or not self._end
                    or isinstance(error, InputTooLongError | text_files.EncodingError)
                ):
                    raise named from None
                on_bad(named)

    def _fields(self, source: _Buffered) -> Mapping[str, bytes | None]:
        fields: dict[str, bytes | None] = {}
        lengths: dict[str, int] = {}
        odd: list[tuple[bytes, bytes, bytes]] = []
        separator = b""
        parts = self._parts
        for index, (letter, literal) in enumerate(parts):
            if not letter:
                # A field without a length has already consumed the literal after it.
                before = parts[index - 1][0] if index else ""
                if not before or before in lengths or before == "R":
                    source.expect(literal, self._end)
            elif letter == "R":
                lengths["s"] = struct.unpack(">i", source.exactly(4))[0]
            elif letter in lengths:
                fields[letter] = None if lengths[letter] == -1 else source.exactly(lengths[letter])
            elif letter in _SIZED_BY:
                lengths[_SIZED_BY[letter]] = _number(
                    source.until(parts[index + 1][1]), f"%{letter}", -1, 2**31
                )
            else:
                delimiter = parts[index + 1][1]
                # If the delimiter contains the record terminator, as in %k\n%s\n, search only for the delimiter.
                text = source.until(delimiter, b"" if self._end in delimiter else self._end)
                if self._skips_blank and _is_odd(text):
                    odd.append((text, separator, delimiter))
                fields[letter], separator = text, delimiter
        # Check only now that the record is consumed, so that --skip-bad continues with the next one.
        for column in odd:
            _check_column(*column)
        return fields


def lines_with_keys(
    read: Read, delimiter: bytes | None, *, needs_keys: bool = False
) -> Iterator[InputColumns]:
    """Parse each line as a record, whose key is the text before the first delimiter, if there is one (as in kcat). With
    a delimiter, blank lines are skipped. Raises ValueError for a line without a key if `needs_keys`."""
    if delimiter is None:
        return read_lines(read, InputColumns.of_values)
    return read_lines(read, partial(_with_keys, delimiter, needs_keys), is_text=b"\r" not in delimiter)


def read_lines(
    read: Read, parse: ParseLines, *, is_text: bool = True, is_json: bool = False, on_bad: OnBad | None = None
) -> Iterator[InputColumns]:
    """Yield the records of all lines that have arrived, before each further read. After the records before a malformed
    line, raise ValueError with its number. If `on_bad` is given, it gets that error instead."""
    source = _Buffered(read, is_text, is_json=is_json)
    number = 1
    while not source.at_end():
        try:
            lines = source.whole_lines()
        except (InputTooLongError, text_files.EncodingError) as error:
            raise ValueError(f"line {number} of the input: {error}") from None
        parts = []
        for found in _records_and_errors(parse, lines, range(number, number + len(lines))):
            if isinstance(found, InputColumns):
                parts.append(found)
            elif on_bad:
                on_bad(found)
            else:
                yield from parts
                raise found
        if parts:
            yield InputColumns.joined(parts)
        number += len(lines)


class _NoKeyError(ValueError):
    """A line lacks the key that its topic needs. The text continues a sentence about the line."""


def _records_and_errors(
    parse: ParseLines, lines: list[bytes], numbers: range
) -> Iterator[InputColumns | ValueError]:
    """Yield the records of the lines, and an error in the place of each malformed one. Halving the list finds them."""
    try:
        records = parse(lines, numbers)
    except ValueError as error:
        if len(lines) == 1:
            joint = " " if isinstance(error, _NoKeyError) else ": "
            yield ValueError(f"line {numbers[0]} of the input{joint}{reason(error)}")
            return
    else:
        yield records
        return
    middle = len(lines) // 2
    yield from _records_and_errors(parse, lines[:middle], numbers[:middle])
    yield from _records_and_errors(parse, lines[middle:], numbers[middle:])


def _with_keys(
    delimiter: bytes, needs_keys: bool, lines: list[bytes], numbers: Sequence[int]
) -> InputColumns:
    keys, found, values = zip(*map(bytes.partition, lines, repeat(delimiter)), strict=True)
    if _may_have_odd_columns(lines, [delimiter]):
        _check_columns(delimiter, keys, found, values)
    records = InputColumns.of_values(values, numbers)._replace(keys=keys)
    if all(found):
        return records
    filled = [index for index, line in enumerate(lines) if found[index] or line.strip()]
    if needs_keys and (keyless := [lines[index] for index in filled if not found[index]]):
        raise _NoKeyError(
            f"has no key, which a compacted topic needs: there is no {shown(delimiter)} in {shown(keyless[0])}"
        )
    return records._replace(
        keys=[key if has_key else None for key, has_key in zip(keys, found, strict=True)],
        values=[
            value if has_key else line for value, line, has_key in zip(values, lines, found, strict=True)
        ],
    ).taken(filled)


def _may_have_odd_columns(lines: list[bytes], delimiters: list[bytes]) -> bool:
    """Return False if `_check_column` can find no fault in these lines."""
    text = b"".join(lines)
    return b"\r" in text or (b'"' in text and any(one in _CSV_DELIMITERS for one in delimiters))


def _is_odd(text: bytes) -> bool:
    """Return whether a column needs `_check_column`."""
    return text[:1] == b'"' or _CARRIAGE_RETURN in text


def _check_columns(
    delimiter: bytes, keys: Sequence[bytes], found: Sequence[bytes], values: Sequence[bytes]
) -> None:
    for key, has_key, value in zip(keys, found, values, strict=True):
        if has_key and (key[:1] == b'"' or value[:1] == b'"' or _CARRIAGE_RETURN in value):
            _check_column(key, b"", delimiter)
            _check_column(value, delimiter, b"\n")


def _check_column(text: bytes, before: bytes, after: bytes) -> None:
    """Raise ValueError if a column was cut inside CSV quotes, or holds several rows that end in a bare CR."""
    if (before or after) in _CSV_DELIMITERS and text.startswith(b'"') and text.count(b'"') % 2:
        if after != b"\n":
            raise ValueError(
                f"the quoted column {shown(text)} continues after {shown(after)}, and only -f csv reads"
                " quotes"
            )
        _warn_of_open_quote()
    if b"\r" in text and before:
        rows = [row for row in text.split(b"\r")[1:] if row]
        if rows and all(before in row for row in rows):
            raise ValueError(
                f"there are several rows in {shown(text)}, because a carriage return alone does not end a line:"
                " convert the input with tr '\\r' '\\n'"
            )


@cache
def _warn_of_open_quote() -> None:
    """Warn once of an unclosed quote. It is no error: in text that is not CSV, such a line is a whole record."""
    complain(
        "a quoted column does not end in its line, and each line is a record: if a column has several lines, use -f csv"
    )


def parse_header(text: str) -> tuple[str, bytes | None]:
    """Parse the argument of -H: `name=value`, or `name` for a header without a value."""
    name, found, value = text.partition("=")
    if not name:
        raise ValueError(f"{text!r} is not a header: write name=value")
    if not name.isascii() and name != name.encode(errors="replace").decode():
        raise ValueError(f"{text!r} is not a header: its name must be UTF-8")
    return name, value.encode(errors="surrogateescape") if found else None


def parse_timestamp(text: str) -> int:
    """Parse a record timestamp from -T, %T or a JSON line into ms since 1970. Raises ValueError."""
    return parse_timestamp_ms(text, round(time.time() * 1000))


def _time_ms(text: bytes) -> int:
    try:
        return parse_timestamp(text.decode())
    except ValueError as error:
        raise ValueError(f"%T: {reason(error)}") from None


#: For each placeholder, its field of `InputRecord` and of `InputColumns`, and what converts it unless it is bytes.
_FIELDS: Final[dict[str, tuple[str, str, Callable[[Any], Any] | None]]] = {
    "t": ("topic", "topics", bytes.decode),
    "p": ("partition", "partitions", lambda text: _number(text, "%p", 0, 2**31)),
    "k": ("key", "keys", None),
    "s": ("value", "values", None),
    "T": ("timestamp_ms", "timestamps_ms", _time_ms),
    "h": ("headers", "headers", parse_headers),
}


def _record(fields: Mapping[str, bytes | None], number: int) -> InputRecord:
    converted: dict[str, Any] = {"value": b"", "number": number}
    for letter, text in fields.items():
        name, _, convert = _FIELDS[letter]
        converted[name] = convert(text) if convert else text
    return InputRecord(**converted)


def _number(text: bytes | None, letter: str, least: int, end: int) -> int:
    if text is None or _DIGITS.fullmatch(text) is None or not least <= int(text) < end:
        raise ValueError(
            f"{letter} must be a whole number from {least} to {end - 1}, not {shown(text or b'')}"
        )
    return int(text)


def reason(error: ValueError) -> str:
    """Return the message of an error, with a plainer text for a UnicodeDecodeError."""
    if isinstance(error, UnicodeDecodeError):
        return f"byte 0x{error.object[error.start]:02x} at position {error.start} is not {error.encoding.upper()}"
    return str(error)


def shown(data: bytes) -> str:
    """Quote the first 80 bytes of some input for an error message."""
    text = data[:80].decode(errors="replace")
    return repr(text) + ("..." if len(data) > 80 else "")


@cache
def _search(delimiter: bytes, end: bytes, lines: bool) -> tuple[re.Pattern[bytes], int]:
    """Compile a regex that matches the field delimiter or the record terminator `end`, and return it with the length of
    its longest match. Only a match of the delimiter sets a regex group."""

    def forms(text: bytes) -> set[bytes]:
        return {text, text.replace(b"\n", b"\r\n")} if lines else {text}

    found = [re.escape(form) + b"()" for form in forms(delimiter)]
    found += [re.escape(form) for form in forms(end) if form]
    return re.compile(b"|".join(found)), max(map(len, forms(delimiter) | forms(end)))


class _Buffered:
    """Buffers an input for the parser, which reads up to delimiters or by length. With `lines`, a \\n in a delimiter
    also matches \\r\\n, and byte-order marks before records are skipped."""

    def __init__(self, read: Read, lines: bool = True, *, is_json: bool = False) -> None:
        self._read = read
        self._is_json = is_json
        self._lines = lines
        self._buffer = bytearray()
        self._position = 0
        self._ended = False
        if not lines or not self._more():
            return
        if _WIDE_TEXT.match(self._buffer):
            raise ValueError(
                "the input looks like UTF-32, or like UTF-16 without a byte-order mark: convert it to UTF-8, for"
                " example with `iconv -f UTF-16LE -t UTF-8`"
            )
        # A line end has a zero byte in UTF-16. Lines without one keep their bytes, even if these begin like its mark.
        if b"\0" in self._buffer or b"\n" not in self._buffer:
            from odradek.client.cli.records.utf8_input import Utf8Input

            self._read = Utf8Input(read, start=bytes(self._buffer)).read
            self._buffer.clear()

    def at_end(self) -> bool:
        if self._lines and self._starts_with(_MARK):
            self._position += len(_MARK)
        return self._position == len(self._buffer) and not self._more()

    def skip_blank_line(self) -> bool:
        for line in (b"\n", b"\r\n") if self._lines else (b"\n",):
            if self._starts_with(line):
                self._position += len(line)
                return True
        return False

    def until(self, delimiter: bytes, end: bytes = b"") -> bytes:
        """Consume the input through the next delimiter, and return the bytes before it; at EOF, return the rest. If the
        record terminator `end` is given and comes first, consume it and raise ValueError. Raises InputTooLongError."""
        pattern, longest = _search(delimiter, end, self._lines)
        start = self._position
        while (found := pattern.search(self._buffer, start)) is None:
            # The delimiter may start in the bytes that are already buffered.
            behind = max(0, len(self._buffer) - self._position - longest + 1)
            if behind > INPUT_BYTES_MAX:
                raise _without(delimiter)
            if not self._more():
                break
            start = self._position + behind
        taken = self._take((found.start() if found else len(self._buffer)) - self._position)
        if found:
            self._position = found.end()
        if end and (found is None or found.lastindex is None):
            raise ValueError(f"there is no {shown(delimiter)} in {shown(taken)}")
        # At EOF the delimiter may lack its line end.
        return taken if found else taken.removesuffix(delimiter.rstrip(b"\r\n"))

    def whole_lines(self) -> list[bytes]:
        """Consume all lines that have arrived, and wait for one if there is none. Raises InputTooLongError."""
        searched, bytes_max = 0, INPUT_BYTES_MAX
        while (end := self._buffer.rfind(b"\n", self._position + searched)) < 0:
            searched = len(self._buffer) - self._position
            if searched > bytes_max and self._is_json:
                bytes_max = self._json_bytes_max()
            if searched > bytes_max:
                raise _without(b"\n")
            if not self._more():
                return [self._take(searched)]
        text = self._take(end + 1 - self._position)
        # A search for one byte is much faster than that for several.
        if self._lines and b"\r" in text:
            text = text.replace(b"\r\n", b"\n")
        if self._lines and _MARK[:1] in text:
            text = text.replace(b"\n" + _MARK, b"\n")
        return text.split(b"\n")[:-1]

    def _json_bytes_max(self) -> int:
        """Return how long the JSON line in the buffer may be, given its escapes so far."""
        escapes = min(self._buffer.count(b"\\u", self._position), RECORD_BYTES_MAX)
        return INPUT_BYTES_MAX + _ESCAPE_EXCESS * escapes

    def exactly(self, count: int) -> bytes:
        if count < 0:
            raise ValueError(f"{count} is not a length")
        if count > INPUT_BYTES_MAX:
            raise too_long(f"a field has the length {count}")
        while len(self._buffer) - self._position < count:
            if not self._more():
                raise ValueError(f"the input ends where {count} bytes should be")
        return self._take(count)

    def expect(self, literal: bytes, end: bytes = b"") -> None:
        """Consume `literal`. If other bytes are there, skip past the terminator `end`, if any, and raise ValueError."""
        while len(self._buffer) - self._position < len(literal) and self._more():
            pass
        found = bytes(self._buffer[self._position : self._position + len(literal)])
        # At the end of the input the last literal may be missing.
        if found and found != literal:
            if end:
                self.until(end)
            raise ValueError(f"expected {shown(literal)} and found {shown(found)}")
        self._position += len(found)

    def _starts_with(self, text: bytes) -> bool:
        """Return whether the unread input starts with `text`, reading no more input than is needed to decide."""
        while (here := self._buffer[self._position : self._position + len(text)]) != text:
            if not text.startswith(here) or not self._more():
                return False
        return True

    def _take(self, count: int) -> bytes:
        taken = bytes(memoryview(self._buffer)[self._position : self._position + count])
        self._position += count
        return taken

    def _more(self) -> bool:
        if self._ended:
            return False
        del self._buffer[: self._position]
        self._position = 0
        chunk = self._read(_CHUNK_BYTES)
        self._ended = not chunk
        self._buffer += chunk
        return bool(chunk)
