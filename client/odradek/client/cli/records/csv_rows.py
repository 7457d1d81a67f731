"""Reads CSV (RFC 4180) as spreadsheets and other programs save it, for `produce -f csv`.

The first row names the columns. A row becomes a JSON object of strings, because only the reader knows whether 01067 or
1.500 is a number. Nothing is guessed where a wrong guess would change records: the error names the option to give."""

from __future__ import annotations

import csv
import io
import re
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import cache
from itertools import chain, compress, islice
from json.encoder import encode_basestring
from typing import Any, Final, NamedTuple

from odradek.client.cli.output.printing import complain
from odradek.client.cli.records.columns import InputRecord
from odradek.client.cli.records.input_format import (
    INPUT_BYTES_MAX,
    RECORD_BYTES_MAX,
    InputTooLongError,
    Read,
    parse_timestamp,
    too_long,
)
from odradek.client.cli.records.utf8_input import Utf8Input
from odradek.common import text_files

_DELIMITERS: Final = ",;\t|"
_HEAD_LINES_MAX: Final = 100
_HEAD_CHARACTERS_MAX: Final = 1024 * 1024
_DECLARED_DELIMITER: Final = re.compile(r'"?sep=(.)"?[\r\n]*')
_QUOTED: Final = re.compile(r'"[^"]*"')
_NUMBER: Final = re.compile(r"-?[0-9][0-9.,:/ TZ+-]*")
_WORKBOOKS: Final = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0")
_FIRST_PLAUSIBLE_MS: Final = 1_000_000_000


class CsvOptions(NamedTuple):
    """How to read CSV, and which columns fill a record. A column is given by its name, or by its number from 1."""

    delimiter: str | None = None
    encoding: str | None = None
    has_header: bool = True
    key: str | None = None
    value: str | None = None
    timestamp: str | None = None
    headers: Sequence[str] = ()


def read_csv(
    options: CsvOptions, on_bad: Callable[[ValueError], None] | None, read: Read
) -> Iterator[InputRecord]:
    """Yield a record for each row that is not empty. Raises ValueError with the number of the line. A row that does not
    fit the columns goes to `on_bad` instead, if that is given."""
    source = _CsvInput(Utf8Input(read, options.encoding or "utf-8").read)
    columns: _Columns | None = None
    for number, cells in _rows(source, options):
        try:
            if columns is None:
                columns = _Columns(options, cells)
                if options.has_header:
                    continue
            if cells != columns.repeated_header:
                yield columns.record(cells, number)
        except ValueError as error:
            named = ValueError(f"line {number} of the input: {error}")
            if on_bad is None or columns is None:
                raise named from None
            on_bad(named)


class _Columns:
    """The columns of one input, as its first row gives them."""

    def __init__(self, options: CsvOptions, first: list[str]) -> None:
        self._has_header = options.has_header
        #: The row that begins each of several files that were concatenated.
        self.repeated_header = first if options.has_header and len(first) > 1 else None
        self._names = [cell.strip() for cell in first]
        if not options.has_header:
            self._names = [str(number) for number in range(1, len(first) + 1)]
        while not self._names[-1]:  # a spreadsheet saves every column that was ever used
            self._names.pop()
        for name, count in Counter(self._names).items():
            if name and count > 1:
                raise ValueError(
                    f"two columns have the name {name!r}. Without a header row, give --no-header"
                )
        # Data frames are saved with an unnamed first column.
        self._is_named = [bool(name or not index) for index, name in enumerate(self._names)]
        self._unnamed = [index for index, is_named in enumerate(self._is_named) if not is_named]
        self._template = _json_template(
            list(compress(self._names, self._is_named)), has_names=options.has_header
        )
        self._key, self._value, self._timestamp = (
            None if name is None else self._index(name)
            for name in (options.key, options.value, options.timestamp)
        )
        self._headers = list(map(self._index, options.headers))
        if options.has_header and any(map(_NUMBER.fullmatch, self._names)):
            _warn_of_header()

    def _index(self, wanted: str) -> int:
        alike = [index for index, name in enumerate(self._names) if name.casefold() == wanted.casefold()]
        if wanted in self._names or len(alike) == 1:
            return self._names.index(wanted) if wanted in self._names else alike[0]
        if wanted.isdecimal() and 1 <= int(wanted) <= len(self._names):
            return int(wanted) - 1
        names = ", ".join(map(repr, self._names))
        hint = ": the first row must name the columns" if self._has_header else ""
        raise ValueError(f"there is no column {wanted!r}, only {names:.500}{hint}")

    def record(self, cells: list[str], number: int) -> InputRecord:
        if len(cells) != len(self._names) or self._unnamed:
            self._check_cells(cells)
        if self._value is None:
            value = self._template % tuple(map(encode_basestring, compress(cells, self._is_named)))
        else:
            value = cells[self._value]
        key = None if self._key is None else cells[self._key].encode() or None
        timestamp_ms = None if self._timestamp is None else _time_ms(cells[self._timestamp].strip())
        headers = (
            tuple([(self._names[at], cells[at].encode()) for at in self._headers]) if self._headers else ()
        )
        return InputRecord(value.encode(), key, None, None, timestamp_ms, headers, number)

    def _check_cells(self, cells: list[str]) -> None:
        """Raise ValueError if a row lacks a column, or has a value outside of the named ones."""
        count = len(self._names)
        if len(cells) < count or any(map(str.strip, cells[count:])):
            cause = (
                "a column is missing"
                if len(cells) < count
                else "quote a value that has the delimiter in it, remove a title above the header, or give --delimiter"
            )
            raise ValueError(f"this row has {len(cells)} columns, and the first has {count}: {cause}")
        for index in self._unnamed:
            if cells[index].strip():
                raise ValueError(f"column {index + 1} has a value, but no name in the header row")


def _json_template(names: list[str], *, has_names: bool) -> str:
    """Return a row's JSON with %s for each cell: an object, or without names an array."""
    if not has_names:
        return "[" + ",".join(["%s"] * len(names)) + "]"
    return "{" + ",".join(encode_basestring(name).replace("%", "%%") + ":%s" for name in names) + "}"


@cache
def _warn_of_header() -> None:
    complain(
        "the first row has a number, but is read as the names of the columns: if it is a record, give --no-header"
    )


def _time_ms(text: str) -> int:
    time_ms = parse_timestamp(text)
    if 0 <= time_ms < _FIRST_PLAUSIBLE_MS:  # such as a spreadsheet's count of days
        raise ValueError(f"{text!r} would be a time in January 1970: save the column as 2026-01-31T08:00:00Z")
    return time_ms


def _rows(source: _CsvInput, options: CsvOptions) -> Iterator[tuple[int, list[str]]]:
    """Yield the cells of each row that is not empty, with the number of its first line."""
    number = 1
    try:
        reader = _reader(_lines(source), options.delimiter)
        for cells in reader:
            source.row_bytes = 0
            if any(map(str.strip, cells)):
                yield number, cells
            number = reader.line_num + 1
    except InputTooLongError as error:
        raise ValueError(f"line {number} of the input: {error}") from None
    except csv.Error as error:
        if "field limit" in str(error):
            fault = str(too_long("a value is too long, or its quote is not closed"))
        else:
            fault = f'a quoted value is not closed properly ({error}): write a quote in it as ""'
        raise ValueError(f"line {number} of the input: {fault}") from None


def _reader(lines: Iterator[str], delimiter: str | None) -> Any:
    """Return a `csv.reader` for the dialect that the first lines have."""
    head = _head(lines)
    if head and (declared := _DECLARED_DELIMITER.fullmatch(head[0])):  # Excel's first line, such as sep=;
        head[0], delimiter = "\n", delimiter or declared[1]
    rows = [row for row in re.split("[\r\n]+", _QUOTED.sub("x", "".join(head))) if row.strip()]
    delimiter = delimiter or _delimiter(rows)
    # People type "id, name". Otherwise spaces belong to the value.
    is_spaced = bool(rows) and 0 < rows[0].count(delimiter) == rows[0].count(f"{delimiter} ")
    csv.field_size_limit(RECORD_BYTES_MAX)
    return csv.reader(chain(head, lines), delimiter=delimiter, skipinitialspace=is_spaced, strict=True)


def _head(lines: Iterator[str]) -> list[str]:
    """Read the lines of the first two rows, which tell the delimiter."""
    head, quotes, rows = [], 0, 0
    for line in islice(lines, _HEAD_LINES_MAX):
        head.append(line)
        quotes += line.count('"')
        rows += quotes % 2 == 0 and bool(line.strip())
        if rows == 2 or sum(map(len, head)) > _HEAD_CHARACTERS_MAX:
            break
    return head


def _delimiter(rows: list[str]) -> str:
    """Find the delimiter in the first rows, from which the quoted text has been removed."""
    found = next((one for row in rows if (one := [each for each in _DELIMITERS if each in row])), [","])
    if len(found) > 1:
        found = [one for one in found if len({row.count(one) for row in rows}) == 1] or found
    if len(found) > 1:
        raise ValueError(
            f"the columns may be separated by {' or by '.join(map(repr, found))}: say which with --delimiter"
        )
    return found[0]


def _lines(source: _CsvInput) -> Iterator[str]:
    """Yield the lines of the input with their ends, and without the byte-order marks of concatenated files."""
    data = io.BufferedReader(source)
    if data.peek(4).startswith(_WORKBOOKS):
        raise ValueError('the input is a workbook or an archive: save the sheet as "CSV UTF-8"')
    for number, line in enumerate(io.TextIOWrapper(data, "utf-8", "surrogateescape", newline=""), 1):
        if "\0" in line or not (line.isascii() or _is_decoded(line)):
            fault, likely = ("has a zero byte", "utf-16-le") if "\0" in line else ("is not UTF-8", "cp1252")
            raise ValueError(
                f'line {number} of the input {fault}: save the file as "CSV UTF-8", or name its'
                f" encoding, such as --encoding {likely}"
            )
        yield line.lstrip(text_files.MARK)


def _is_decoded(line: str) -> bool:
    """Return whether all bytes of a line were UTF-8. The others have become surrogates."""
    try:
        line.encode()
    except UnicodeEncodeError:
        return False
    return True


class _CsvInput(io.RawIOBase):
    """Makes a file object of a `Read` function. It raises InputTooLongError if a row does not end."""

    def __init__(self, read: Read) -> None:
        self._read = read
        self.row_bytes = 0
        """The bytes that were read since the last row has ended."""

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if self.row_bytes > INPUT_BYTES_MAX:
            raise too_long(f"the row does not end in {INPUT_BYTES_MAX >> 20} MiB")
        chunk = self._read(len(buffer))
        self.row_bytes += len(chunk)
        buffer[: len(chunk)] = chunk
        return len(chunk)
