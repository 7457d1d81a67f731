"""Parses the lines of `produce -f json`, which `json_output` writes for `consume -f json`.

    {"topic":"orders","partition":0,"offset":7,"timestamp_ms":1700000000123,"key":"a","value":null,
     "headers":[{"name":"source","value":"import"}]}

Bytes that are no UTF-8 are in `key_base64` and `value_base64` instead of `key` and `value`. `produce` also reads what
`kcat -J` writes, which has `payload` and `ts` instead of `value` and `timestamp_ms`. A key or value that is
no string, such as an object, is written as its JSON text. `consume --decode` adds `value_schema_id` and
`value_schema_guid`, or `value_error`, and the same for the key, which only `produce --encode` accepts.

A line with an `offset` is a copied record, whose timestamp is kept exactly. Others go through `arguments/times`."""

from __future__ import annotations

import json
import re
from base64 import b64decode
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from functools import cache, lru_cache, partial
from itertools import chain, compress, islice
from typing import TYPE_CHECKING, Any, Final

from odradek.client.cli.arguments.times import LIKE_SECONDS
from odradek.client.cli.output.printing import complain
from odradek.client.cli.records.columns import InputColumns, InputHeaders, LineField
from odradek.client.cli.records.input_format import Read, parse_timestamp, read_lines

if TYPE_CHECKING:
    from uuid import UUID

    from odradek.client.records import ConsumerRecord

_NAMES: Final = frozenset(
    {"topic", "partition", "offset", "timestamp_ms", "key", "key_base64", "value", "value_base64", "headers"}
)
_OF_DECODING: Final = frozenset(
    f"{part}_{name}" for part in ("key", "value") for name in ("schema_id", "schema_guid", "error")
)
_HEADER_NAMES: Final = frozenset({"name", "value", "value_base64"})
_DATA_NAMES: Final = ("key", "value", "payload")
_NAME: Final = re.compile(r'\s*[{,]\s*("(?:[^"\\]|\\.)*")\s*:\s*')
_DECODER: Final = json.JSONDecoder()
_TEXTS: Final = frozenset({str, type(None)})

_JsonObject = dict[str, Any]


def as_json(record: ConsumerRecord) -> _JsonObject:
    from odradek.client.cli.records.json_output import as_json_lines

    found: _JsonObject = json.loads(as_json_lines([record])[0])
    return found


def read_json_lines(
    read: Read, encoded: Collection[str] = (), *, allows_keys: bool = True
) -> Iterator[InputColumns]:
    """Yield a record for each JSON line that is not blank. Raises ValueError with the number of a malformed line.

    `encoded` has "key" and "value" if they are to be encoded with a schema."""
    return read_lines(read, partial(_records, encoded, allows_keys), is_json=True)


def _records(
    encoded: Collection[str], allows_keys: bool, given: list[bytes], numbers: Sequence[int]
) -> InputColumns:
    """Parse lines field by field, so that a field which no line has costs nothing."""
    filled = list(map(bytes.strip, given))
    texts = list(compress(given, filled))
    lines = _parsed(texts)
    names = _names_of(lines, "a record")
    as_text = _keep_texts(lines, texts, names)
    json_fields: Sequence[dict[str, LineField] | None] = [None] * len(lines)
    if encoded:
        json_fields = [_take_json_fields(line, as_text.get(at, ()), encoded) for at, line in enumerate(lines)]
    if "payload" in names:
        lines = [_of_kcat(line) if "payload" in line and "value" not in line else line for line in lines]
    if encoded or "payload" in names:
        names = _names_of(lines, "a record")
    _check_names(names, _NAMES, "a record")
    # A misspelled value must not become a tombstone.
    if [line for line in lines if "value" not in line and "value_base64" not in line]:
        raise ValueError('the value is missing: write "value":null for a tombstone')
    records = InputColumns(
        topics=_topics(_column(lines, names, "topic")),
        values=_bytes_of(lines, names, "value"),
        keys=_bytes_of(lines, names, "key"),
        partitions=_numbers(_column(lines, names, "partition"), "partition", 0, 2**31),
        timestamps_ms=list(map(_timestamp_ms, lines)) if "timestamp_ms" in names else [None] * len(lines),
        headers=_headers(_column(lines, names, "headers")),
        numbers=list(compress(numbers, filled)),
        json_fields=json_fields,
    )
    if not allows_keys and records.keys.count(None) < len(lines):
        raise ValueError("it has a key, but -k is the key of every record")
    return records


def _parsed(texts: list[bytes]) -> list[Any]:
    import msgspec  # The commands of queues import this module too.

    with suppress(ValueError, RecursionError, msgspec.DecodeError):
        return list(map(msgspec.json.decode, texts))
    # Python's slower parser names the column of an error. It also takes NaN, which Python's programs write.
    try:
        return [json.loads(text.decode()) for text in texts]
    except json.JSONDecodeError as error:
        raise ValueError(
            f"not a JSON object on one line: {error.msg} at column {error.colno} (`jq -c .` puts each on a line)"
        ) from None
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None


def _column(objects: list[_JsonObject], names: set[str], name: str) -> list[Any]:
    """Return one field of each object. `names` has all that occur in any of them."""
    return [one.get(name) for one in objects] if name in names else [None] * len(objects)


def _keep_texts(lines: list[_JsonObject], texts: list[bytes], names: set[str]) -> dict[int, list[str]]:
    """Replace each key and value that is no string by its text. Return their names, by the indexes of their lines."""
    replaced: dict[int, list[str]] = {}
    for name in _DATA_NAMES:
        column = _column(lines, names, name)
        if set(map(type, column)) <= _TEXTS:
            continue
        for index, found in enumerate(column):
            if type(found) not in _TEXTS:
                replaced.setdefault(index, []).append(name)
    for (index, nested), members in zip(
        replaced.items(), _members([texts[at] for at in replaced]), strict=True
    ):
        for name in nested:
            lines[index][name] = str(members[name], "utf-8")
    return replaced


def _take_json_fields(
    line: _JsonObject, as_text: Collection[str], encoded: Collection[str]
) -> dict[str, LineField]:
    """Describe the key and the value that are to be encoded, and remove what --decode has added for them."""
    fields: dict[str, LineField] = {}
    for name in encoded:
        given = "payload" if name == "value" and "value" not in line else name
        schema_id = _number(line.pop(f"{name}_schema_id", None), f"{name}_schema_id", 1, 2**31)
        guid = _guid(line.pop(f"{name}_schema_guid", None), f"{name}_schema_guid")
        is_undecoded = line.pop(f"{name}_error", None) is not None
        is_string = line.get(given) is not None and given not in as_text
        if schema_id and given in line and line[given] is None:
            line[given] = "null"  # It was decoded from bytes, so it is no tombstone.
        if line.get(given) is not None and not is_undecoded:
            fields[name] = LineField(is_string, line.get("offset") is not None, schema_id, guid)
    return fields


def _guid(given: Any, name: str) -> UUID | None:
    try:
        return None if given is None else _uuid(str(given))
    except ValueError:
        raise ValueError(f"{name} must be a UUID") from None


@lru_cache
def _uuid(text: str) -> UUID:
    from uuid import UUID

    return UUID(text)


def _members(texts: list[bytes]) -> list[dict[str, Any]]:
    """Return the bytes of each member of valid JSON objects. Formatting it again would round numbers such as prices."""
    import msgspec

    try:
        return list(map(msgspec.json.Decoder(dict[str, msgspec.Raw]).decode, texts))
    except (ValueError, RecursionError, msgspec.DecodeError):
        return [_members_beside_nan(text.decode()) for text in texts]


def _members_beside_nan(line: str) -> dict[str, bytes]:
    """Return the members of an object that only Python's parser takes."""
    members, at = {}, line.index("{")
    while found := _NAME.match(line, at):
        at = _DECODER.raw_decode(line, found.end())[1]
        members[json.loads(found[1])] = line[found.end() : at].encode()
    return members


def _of_kcat(line: dict[str, Any]) -> dict[str, Any]:
    """Convert a line of `kcat -J` to the fields that `json_output` writes."""
    names = {"payload": "value", "ts": "timestamp_ms"}
    renamed = {
        names.get(name, name): found for name, found in line.items() if name not in ("tstype", "broker")
    }
    headers = line.get("headers")
    if isinstance(headers, list):  # kcat alternates names and values
        renamed["headers"] = [
            {"name": name, "value": value} for name, value in zip(headers[::2], headers[1::2], strict=True)
        ]
    return renamed


def _topics(column: list[Any]) -> list[str | None]:
    if not set(map(type, column)) <= _TEXTS:
        raise ValueError("topic must be a string")
    return column


def _timestamp_ms(line: dict[str, Any]) -> int | None:
    found = line.get("timestamp_ms")
    if found is None:
        return None
    if type(found) is int and line.get("offset") is not None:
        if found in LIKE_SECONDS:
            _warn_of_seconds()
        return _number(found, "timestamp_ms", -1, 2**63)
    if type(found) not in (int, float, str):
        raise ValueError("timestamp_ms must be a number or a string")
    try:
        return parse_timestamp(_without_exponent(found) if type(found) is float else str(found))
    except ValueError as error:
        raise ValueError(f"timestamp_ms: {error}") from None


def _without_exponent(number: float) -> str:
    from decimal import Decimal

    return f"{Decimal(repr(number)):f}"


@cache
def _warn_of_seconds() -> None:
    """Warn, once in a process, of a copied timestamp that looks like seconds."""
    complain(
        "a timestamp_ms looks like seconds, but a line with an offset is copied as it is: the record is from 1970 or"
        " 1971; remove the offset to have the time read as seconds"
    )


def _headers(column: list[Any]) -> list[InputHeaders]:
    """Parse the headers of all lines as one list, and give each line its share."""
    if not set(map(type, filter(None, column))) <= {list}:
        raise ValueError('headers must be a list of {"name":...,"value":...}')
    every = list(chain.from_iterable(filter(None, column)))
    fields = _names_of(every, "a header")
    _check_names(fields, _HEADER_NAMES, "a header")
    names = _column(every, fields, "name")
    if not set(map(type, names)) <= {str}:
        raise ValueError("the name of a header must be a string")
    _encoded(names, "the name of a header")
    pairs = zip(names, _bytes_of(every, fields, "value"), strict=True)
    return [tuple(islice(pairs, len(own))) if own else () for own in column]


def _names_of(objects: list[Any], what: str) -> set[str]:
    """Return the names of the fields that any of the objects has. Raises ValueError if one is no object."""
    if not set(map(type, objects)) <= {dict}:
        hint = " (`jq -c '.[]'` puts each of a list on a line)" if what == "a record" else ""
        raise ValueError(f"{what} must be a JSON object{hint}")
    return set().union(*objects)


def _check_names(found: set[str], names: frozenset[str], what: str) -> None:
    if unknown := sorted(found - names):
        if unknown[0] in _OF_DECODING:
            raise ValueError(
                f"the field {unknown[0]!r} is from `consume --decode`: give --encode to write it again"
            )
        raise ValueError(
            f"{what} cannot have the field {unknown[0]!r}: allowed are {', '.join(sorted(names))}"
            " (without -f, each line is written as a value)"
        )


def _bytes_of(objects: list[_JsonObject], names: set[str], name: str) -> list[bytes | None]:
    """Return the bytes of each object's field `name` or `name`_base64; None where it is null or missing."""
    in_base64 = f"{name}_base64"
    if in_base64 in names and any(name in one and in_base64 in one for one in objects):
        raise ValueError(f"{name} and {in_base64} cannot be used together")
    texts = [
        one if type(one) in _TEXTS else json.dumps(one, ensure_ascii=False)
        for one in _column(objects, names, name)
    ]
    data = _encoded(texts, name)
    for index, text in enumerate(_column(objects, names, in_base64) if in_base64 in names else ()):
        if text is not None:
            data[index] = _from_base64(text, in_base64)
    return data


def _from_base64(text: Any, name: str) -> bytes:
    if not isinstance(text, str):
        raise ValueError(f"{name} must be a string or null")
    try:
        return b64decode(text, validate=True)
    except ValueError as error:
        raise ValueError(f"{name} is not Base64: {error}") from None


def _encoded(texts: list[str | None], what: str) -> list[bytes | None]:
    try:
        return [None if text is None else text.encode() for text in texts]
    except UnicodeEncodeError:
        raise ValueError(f"{what} holds half of a surrogate pair, which is not a character") from None


def _numbers(column: list[Any], name: str, least: int, end: int) -> list[int | None]:
    return [None if one is None else _number(one, name, least, end) for one in column]


def _number(number: Any, name: str, least: int, end: int) -> int | None:
    if number is None:
        return None
    if type(number) is not int or not least <= number < end:
        raise ValueError(f"{name} must be a whole number from {least} to {end - 1}")
    return number
