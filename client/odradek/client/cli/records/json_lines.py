"""Formats and parses records as lines of JSON, for `consume -f json` and `produce -f json`.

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
from base64 import b64decode, b64encode
from collections.abc import Collection, Iterator
from decimal import Decimal
from functools import cache
from typing import Any, Final
from uuid import UUID

from odradek.client.cli.arguments.times import LIKE_SECONDS
from odradek.client.cli.output.printing import complain
from odradek.client.cli.records.input_format import (
    InputRecord,
    LineField,
    Read,
    lines_with_keys,
    parse_timestamp,
    reason,
)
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


def as_json_line(record: ConsumerRecord) -> bytes:
    return json.dumps(as_json(record), ensure_ascii=False, separators=(",", ":")).encode() + b"\n"


def as_json(record: ConsumerRecord) -> dict[str, Any]:
    return {
        "topic": record.topic,
        "partition": record.partition,
        "offset": record.offset,
        "timestamp_ms": record.timestamp_ms,
        **_json_bytes("key", record.key),
        **_json_bytes("value", record.value),
        "headers": [{"name": name, **_json_bytes("value", value)} for name, value in record.headers],
    }


def _json_bytes(name: str, data: bytes | None) -> dict[str, str | None]:
    if data is None:
        return {name: None}
    try:
        return {name: data.decode()}
    except UnicodeDecodeError:
        return {f"{name}_base64": b64encode(data).decode()}


def read_json_lines(
    read: Read, encoded: Collection[str] = (), *, allows_keys: bool = True
) -> Iterator[InputRecord]:
    """Yield a record for each JSON line that is not blank. Raises ValueError with the number of a malformed line.

    `encoded` has "key" and "value" if they are to be encoded with a schema."""
    for line in lines_with_keys(read, None, is_json=True):
        text = line.value or b""
        if not text.strip():
            continue
        try:
            found, as_text = _parsed(text)
            json_fields = _take_json_fields(found, as_text, encoded) if encoded else None
            record = _record(found, line.number, json_fields)
            if record.key is not None and not allows_keys:
                raise ValueError("it has a key, but -k is the key of every record")
        except ValueError as error:
            raise ValueError(f"line {line.number} of the input: {reason(error)}") from None
        yield record


def _parsed(text: bytes) -> tuple[Any, list[str]]:
    """Return a line's JSON, and the names of the key and value if they are no strings and so are kept as text."""
    try:
        line = text.decode()
        found = json.loads(line)
        if not isinstance(found, dict):
            return found, []
        nested = [name for name in _DATA_NAMES if not isinstance(found.get(name), str | None)]
        return found | {name: _members(line)[name] for name in nested}, nested
    except json.JSONDecodeError as error:
        raise ValueError(
            f"not a JSON object on one line: {error.msg} at column {error.colno} (`jq -c .` puts each on a line)"
        ) from None
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None


def _take_json_fields(line: Any, as_text: list[str], encoded: Collection[str]) -> dict[str, LineField]:
    """Describe the key and the value that are to be encoded, and remove what --decode has added for them."""
    fields: dict[str, LineField] = {}
    for name in encoded if isinstance(line, dict) else ():
        given = "payload" if name == "value" and "value" not in line else name
        schema_id = _number(line, f"{name}_schema_id", 1, 2**31)
        line.pop(f"{name}_schema_id", None)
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
        return None if given is None else UUID(str(given))
    except ValueError:
        raise ValueError(f"{name} must be a UUID") from None


def _members(line: str) -> dict[str, str]:
    """Return the text of each member of a valid JSON object. Formatting it again would round numbers such as prices."""
    members, at = {}, line.index("{")
    while found := _NAME.match(line, at):
        at = _DECODER.raw_decode(line, found.end())[1]
        members[json.loads(found[1])] = line[found.end() : at]
    return members


def _of_kcat(line: dict[str, Any]) -> dict[str, Any]:
    """Convert a line of `kcat -J` to the fields that `as_json_line` writes."""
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


def _record(line: Any, number: int, json_fields: dict[str, LineField] | None) -> InputRecord:
    if isinstance(line, dict) and "payload" in line and "value" not in line:
        line = _of_kcat(line)
    _check_names(line, _NAMES, "a record")
    # A misspelled value must not become a tombstone.
    if "value" not in line and "value_base64" not in line:
        raise ValueError('the value is missing: write "value":null for a tombstone')
    headers = line.get("headers") or []
    if not isinstance(headers, list):
        raise ValueError('headers must be a list of {"name":...,"value":...}')
    topic = line.get("topic")
    if topic is not None and not isinstance(topic, str):
        raise ValueError("topic must be a string")
    return InputRecord(
        value=_bytes_of(line, "value"),
        key=_bytes_of(line, "key"),
        topic=topic,
        partition=_number(line, "partition", 0, 2**31),
        timestamp_ms=_timestamp_ms(line),
        headers=tuple(map(_header, headers)),
        number=number,
        json_fields=json_fields,
    )


def _timestamp_ms(line: dict[str, Any]) -> int | None:
    found = line.get("timestamp_ms")
    if found is None:
        return None
    if type(found) is int and line.get("offset") is not None:
        if found in LIKE_SECONDS:
            _warn_of_seconds()
        return _number(line, "timestamp_ms", -1, 2**63)
    if type(found) not in (int, float, str):
        raise ValueError("timestamp_ms must be a number or a string")
    try:
        return parse_timestamp(f"{Decimal(repr(found)):f}" if type(found) is float else str(found))
    except ValueError as error:
        raise ValueError(f"timestamp_ms: {error}") from None


@cache
def _warn_of_seconds() -> None:
    """Warn, once in a process, of a copied timestamp that looks like seconds."""
    complain(
        "a timestamp_ms looks like seconds, but a line with an offset is copied as it is: the record is from 1970 or"
        " 1971; remove the offset to have the time read as seconds"
    )


def _header(header: Any) -> tuple[str, bytes | None]:
    _check_names(header, _HEADER_NAMES, "a header")
    name = header.get("name")
    if not isinstance(name, str):
        raise ValueError("the name of a header must be a string")
    _encoded(name, "the name of a header")
    return name, _bytes_of(header, "value")


def _check_names(found: Any, names: frozenset[str], what: str) -> None:
    if not isinstance(found, dict):
        hint = " (`jq -c '.[]'` puts each of a list on a line)" if what == "a record" else ""
        raise ValueError(f"{what} must be a JSON object{hint}")
    if unknown := sorted(found.keys() - names):
        if unknown[0] in _OF_DECODING:
            raise ValueError(
                f"the field {unknown[0]!r} is from `consume --decode`: give --encode to write it again"
            )
        raise ValueError(
            f"{what} cannot have the field {unknown[0]!r}: allowed are {', '.join(sorted(names))}"
            " (without -f, each line is written as a value)"
        )


def _bytes_of(found: dict[str, Any], name: str) -> bytes | None:
    """Return the bytes of the field `name` or `name`_base64; None if it is null or missing."""
    in_base64 = f"{name}_base64"
    if name in found and in_base64 in found:
        raise ValueError(f"{name} and {in_base64} cannot be used together")
    used = in_base64 if in_base64 in found else name
    text = found.get(used)
    if text is None:
        return None
    if used == name:
        return _encoded(text if isinstance(text, str) else json.dumps(text, ensure_ascii=False), name)
    if not isinstance(text, str):
        raise ValueError(f"{used} must be a string or null")
    try:
        return b64decode(text, validate=True)
    except ValueError as error:
        raise ValueError(f"{used} is not Base64: {error}") from None


def _encoded(text: str, what: str) -> bytes:
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise ValueError(f"{what} holds half of a surrogate pair, which is not a character") from None


def _number(line: dict[str, Any], name: str, least: int, end: int) -> int | None:
    number = line.get(name)
    if number is None:
        return None
    if type(number) is not int or not least <= number < end:
        raise ValueError(f"{name} must be a whole number from {least} to {end - 1}")
    return number
