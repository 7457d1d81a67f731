"""Formats records as the lines of `consume -f json`, whose fields `json_lines` describes."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import accumulate, pairwise
from typing import TYPE_CHECKING, Final

from msgspec import UNSET, Raw, Struct, UnsetType, json

if TYPE_CHECKING:
    from odradek.client.records import ConsumerRecord, Headers

_encode: Final = json.Encoder().encode


class _JsonHeader(Struct, gc=False):
    """A header as it is printed."""

    name: str
    value: str | UnsetType | None
    value_base64: bytes | UnsetType = UNSET


class JsonLine(Struct, gc=False):
    """A record as it is printed, without the fields that are UNSET. Bytes become base64, and `Raw` stays as it is."""

    topic: str
    partition: int
    offset: int
    timestamp_ms: int
    key: str | Raw | UnsetType | None
    key_base64: bytes | UnsetType
    value: str | Raw | UnsetType | None
    value_base64: bytes | UnsetType
    headers: Sequence[_JsonHeader]
    key_schema_id: int | UnsetType = UNSET
    key_schema_guid: str | UnsetType = UNSET
    key_error: str | UnsetType = UNSET
    value_schema_id: int | UnsetType = UNSET
    value_schema_guid: str | UnsetType = UNSET
    value_error: str | UnsetType = UNSET


def as_json_lines(records: Sequence[ConsumerRecord]) -> list[bytes]:
    return printed(lines_of(records))


def printed(lines: list[JsonLine]) -> list[bytes]:
    return [_encode(line) + b"\n" for line in lines]


def lines_of(records: Sequence[ConsumerRecord]) -> list[JsonLine]:
    if not records:
        return []
    topics, partitions, offsets, timestamps_ms, keys, values, headers = zip(*records, strict=True)
    data = (*_texts_and_binaries(keys), *_texts_and_binaries(values))
    return list(map(JsonLine, topics, partitions, offsets, timestamps_ms, *data, _json_headers(headers)))


def _texts_and_binaries(
    column: Sequence[bytes | None],
) -> tuple[list[str | UnsetType | None], list[bytes | UnsetType]]:
    """Return each item in the first list if it is UTF-8 or null, and else in the second."""
    texts: list[str | UnsetType | None] = []
    binaries: list[bytes | UnsetType] = [UNSET] * len(column)
    for data in column:
        try:
            texts.append(None if data is None else data.decode())
        except UnicodeDecodeError as error:
            binaries[len(texts)] = error.object
            texts.append(UNSET)
    return texts, binaries


def _json_headers(column: Sequence[Headers]) -> list[Sequence[_JsonHeader]]:
    """Convert the headers of all records as one list, and give each record its share."""
    names = [name for own in column for name, _ in own]
    values = [value for own in column for _, value in own]
    every = list(map(_JsonHeader, names, *_texts_and_binaries(values)))
    return [every[start:end] for start, end in pairwise(accumulate(map(len, column), initial=0))]
