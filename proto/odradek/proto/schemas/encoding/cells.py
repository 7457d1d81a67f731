"""Turns the cells of a table, which are all text, into the JSON that a schema wants.

A cell has several readings, and the first that fits is taken. A text is a string, or else the JSON that it spells. An
empty cell is a missing field, or else null, or else an empty string. Each refusal costs another attempt at the whole
row, so the schema is asked beforehand which readings cannot fit a column."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final, NamedTuple

from odradek.proto.schemas import exact_json
from odradek.proto.schemas.encoding.values import Misfit

#: Spreadsheets and data frames save booleans with capitals.
_WORDS: Final = {"null": None} | {
    word: value for value in (True, False) for word in (str(value), str(value).lower(), str(value).upper())
}
_SHORT_NUMBER: Final = re.compile(r"-?(?:0|[1-9][0-9]{0,99})(\.[0-9]{1,99})?")
_JSON_START: Final = re.compile(r'\s*(?:[\["{]|(?:true|false|null|-?[0-9][0-9.]*(?:[eE][+-]?[0-9]+)?)\s*\Z)')
_OMITTED: Final = object()
_CACHED_HEADERS: Final = 16

WriteRow = Callable[[dict[str, Any], dict[str, str]], bytes]


class ColumnKind(NamedTuple):
    """Which readings may fit a field. True is always safe, and only costs an attempt."""

    may_be_string: bool = True
    """Whether a cell that spells JSON, such as 42, may fit as a string. Any other cell has no choice."""
    may_be_missing: bool = True
    may_be_null: bool = True


def has_json_word(symbols: Iterable[str]) -> bool:
    """Return whether an enum has a symbol that a cell could also mean as JSON."""
    return not _WORDS.keys().isdisjoint(symbols)


def readings(cell: str) -> list[str]:
    """Return the JSON of a cell as a string, and then the cell itself if it is JSON."""
    as_string = exact_json.quoted(cell)
    if _spelled(cell) is cell:
        return [as_string]
    return [as_string, _spelling(cell)]


def json_of_row(row: dict[str, Any], cells: dict[str, str]) -> str:
    """Return the JSON of the readings in `row`. A number keeps the spelling of its cell, such as 1e3 or -0."""
    quoted = exact_json.quoted
    members = [
        f"{quoted(name)}:{quoted(value) if value == cells[name] else _spelling(cells[name])}"
        for name, value in row.items()
    ]
    return "{" + ",".join(members) + "}"


def _spelling(cell: str) -> str:
    """Return the JSON of a cell that is not read as a string."""
    return cell.lower() if cell in _WORDS else cell.strip() or "null"


def _spelled(cell: str) -> Any:
    """Return the value that a cell spells in JSON, or else the cell itself."""
    # The patterns spare most cells the cost of the parser.
    if found := _SHORT_NUMBER.fullmatch(cell):
        return Decimal(cell) if found.lastindex else int(cell)
    if cell in _WORDS:
        return _WORDS[cell]
    try:
        return exact_json.loads(cell) if _JSON_START.match(cell) else cell
    except ValueError:
        return cell


class _Column:
    """The readings that may fit the cells of one column."""

    def __init__(self, kind: ColumnKind) -> None:
        self.first: Callable[[str], Any] = str if kind.may_be_string else _spelled
        """Returns the first reading of a cell that is not empty."""
        self.of_empty = [_OMITTED] * kind.may_be_missing + [None] * kind.may_be_null + [""]

    def readings(self, cell: str) -> list[Any]:
        if not cell:
            return self.of_empty
        first, last = self.first(cell), _spelled(cell)
        return [first, last] if first is cell and last is not cell else [last]


class RowWriter:
    """Writes rows of cells. `write` gets the readings and the cells, and `kind_of` asks the schema about a field."""

    def __init__(self, write: WriteRow, kind_of: Callable[[str], ColumnKind]) -> None:
        self._write = write
        self._columns_of = lru_cache(_CACHED_HEADERS)(
            lambda names: {name: _Column(kind_of(name)) for name in names}
        )

    def write(self, cells: dict[str, str]) -> bytes:
        """Return the payload of a row. Raises Misfit for the last reading of a cell of which none fits."""
        columns = self._columns_of(tuple(cells))
        row = {
            name: columns[name].first(cell) if cell else columns[name].of_empty[0]
            for name, cell in cells.items()
        }
        refusals: dict[str, int] = {}
        while True:
            try:
                return self._write(
                    {name: value for name, value in row.items() if value is not _OMITTED}, cells
                )
            except Misfit as misfit:
                name = str(misfit.path[0]) if misfit.path else None
                if name is None or name not in cells:
                    raise
                refusals[name] = refusals.get(name, 0) + 1
                left = columns[name].readings(cells[name])[refusals[name] :]
                if not left:
                    raise
                row[name] = left[0]
