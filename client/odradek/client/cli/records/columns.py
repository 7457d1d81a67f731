"""The records that `odradek produce` has read: one by one, or many as a list for each field.

A step that is the same for all records, such as adding the key of -k, then costs one operation on a list."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Mapping, Sequence
from itertools import chain
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from uuid import UUID

InputHeaders = tuple[tuple[str, bytes | None], ...]


class LineField(NamedTuple):
    """How a line of `-f json` has its key or its value, which --encode must know."""

    is_string: bool
    """It is a string, and the record has its content. Otherwise the record has its JSON."""
    is_copy: bool
    """The line has an offset, so `consume` has printed it."""
    schema_id: int | None
    """The schema with which `consume --decode` has decoded it."""
    schema_guid: UUID | None
    """The GUID of that schema. Unlike its id, it means no other schema in another registry."""


class InputRecord(NamedTuple):
    """One record as parsed from the input. A field that the input does not give is None."""

    value: bytes | None
    key: bytes | None = None
    topic: str | None = None
    partition: int | None = None
    timestamp_ms: int | None = None
    headers: InputHeaders = ()
    number: int = 0
    """Its line in the input, or its position where a template's record is not one line. 0 for a whole file."""
    json_fields: Mapping[str, LineField] | None = None
    """With `-f json --encode`, the entries "key" and "value", unless they are null or bytes to be copied."""


class InputColumns(NamedTuple):
    """Records that follow each other. The columns are equally long, and are in the order of `InputRecord`'s fields."""

    values: Sequence[bytes | None]
    keys: Sequence[bytes | None]
    topics: Sequence[str | None]
    partitions: Sequence[int | None]
    timestamps_ms: Sequence[int | None]
    headers: Sequence[InputHeaders]
    numbers: Sequence[int]
    json_fields: Sequence[Mapping[str, LineField] | None]

    @classmethod
    def of_values(cls, values: Sequence[bytes | None], numbers: Sequence[int]) -> InputColumns:
        absent = [None] * len(values)
        return cls(values, absent, absent, absent, absent, [()] * len(values), numbers, absent)

    @classmethod
    def of_records(cls, records: Sequence[InputRecord]) -> InputColumns:
        return cls(*zip(*records, strict=True)) if records else cls.of_values((), ())

    @classmethod
    def joined(cls, parts: Sequence[InputColumns]) -> InputColumns:
        """Return the records of one or more parts as one list."""
        if len(parts) == 1:
            return parts[0]
        return cls(*(list(chain.from_iterable(column)) for column in zip(*parts, strict=True)))

    def taken(self, indexes: Sequence[int]) -> InputColumns:
        """Return the records at these indexes, which must ascend."""
        return InputColumns(*(picked(column, indexes) for column in self))


def picked(column: Sequence[Any], indexes: Sequence[int]) -> Sequence[Any]:
    """Return the items at these indexes, which must ascend."""
    return column if len(indexes) == len(column) else [column[index] for index in indexes]


def indexes_by(*columns: Sequence[Hashable]) -> Mapping[tuple[Any, ...], Sequence[int]]:
    """Return the indexes of the rows that are equal in these columns, in the order in which they first occur."""
    count = len(columns[0])
    if count and all(column.count(column[0]) == count for column in columns):
        return {tuple(column[0] for column in columns): range(count)}
    indexes: dict[tuple[Any, ...], list[int]] = defaultdict(list)
    for index, row in enumerate(zip(*columns, strict=True)):
        indexes[row].append(index)
    return indexes
