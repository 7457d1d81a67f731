"""Converts keys and values between the objects of a program and the bytes of a record.

None never reaches a serializer or a deserializer, so that a tombstone stays a tombstone.
"""

from __future__ import annotations

import dataclasses
import inspect
import json
import sys
from collections.abc import Callable, Mapping
from enum import Enum
from typing import Any, Final, TypeAlias

from odradek.client.errors import DeserializationError
from odradek.client.records import ConsumerRecord

Convert: TypeAlias = Callable[[Any], Any]


def json_serializer(value: Any) -> bytes:
    """Encode a value as compact JSON in UTF-8, which `json_as` reads back.

    The value may contain dataclasses, pydantic models, enums, sets and Django's lazy strings. A datetime, date, time,
    timedelta, UUID or Decimal becomes the string that pydantic writes, also as the key of a dict.

    Raises TypeError or ValueError for a value that JSON cannot represent, such as bytes or NaN."""
    try:
        return _JSON.encode(value).encode()
    except TypeError:  # the encoder does not ask `_plain` about keys
        return _JSON.encode(_with_plain_keys(value, "value")).encode()


def _plain(value: Any) -> Any:
    """Convert a value that the module `json` does not know. The result may contain more of them."""
    if not isinstance(value, type):
        if hasattr(value, "model_dump"):
            return value.model_dump(mode="json", by_alias=True)
        if dataclasses.is_dataclass(value):
            return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
        if isinstance(value, Enum):
            return value.value
    if isinstance(value, set | frozenset):
        return sorted(value, key=json_serializer)  # equal keys must be equal bytes in every process
    if (django := sys.modules.get("django.utils.functional")) and isinstance(value, django.Promise):
        return str(value)
    from odradek.client.json_text import string_form_of  # its imports would slow the start of every program

    if form := string_form_of(type(value)):
        return form.write(value)
    raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")


_JSON: Final = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_plain)


def _with_plain_keys(value: Any, at: str) -> Any:
    """Convert a value and all its parts, including keys. A TypeError names the path `at` of the part."""
    if isinstance(value, str | int | float | None):
        return value
    if isinstance(value, list | tuple):
        return [_with_plain_keys(one, f"{at}[{index}]") for index, one in enumerate(value)]
    if isinstance(value, dict):
        plain = {_plain_key(key, at): _with_plain_keys(one, f"{at}.{key}") for key, one in value.items()}
        if len(plain) < len(value):
            raise ValueError(f"{at} has two keys that are the same in JSON")
        return plain
    try:
        converted = _plain(value)
    except TypeError as error:
        raise TypeError(f"{at}: {error}") from None
    return _with_plain_keys(converted, at)


def _plain_key(key: Any, at: str) -> Any:
    plain = _with_plain_keys(key, f"a key of {at}")
    if isinstance(plain, list | dict):
        raise TypeError(f"a key of {at}: JSON cannot have a {type(key).__name__} as a key")
    return plain


def json_deserializer(data: bytes) -> Any:
    """Decode JSON into dicts, lists and other plain values. Raises ValueError for invalid JSON."""
    return json.loads(data)


def converter_of(settings: Mapping[str, Any], name: str) -> Convert | None:
    """Return the serializer or deserializer in the setting `name`. Raises TypeError unless it is a plain function."""
    function: Convert | None = settings.get(name)
    if function is not None and (not callable(function) or inspect.iscoroutinefunction(function)):
        example = f"odradek.client.json_{name.partition('_')[2]}"
        raise TypeError(f"{name} must be a plain function, such as {example}, not {function!r}")
    return function


def decoder_of(settings: Mapping[str, Any]) -> Callable[[ConsumerRecord], ConsumerRecord[Any, Any]]:
    """Return a function that applies the deserializers in `settings` to a record. It raises DeserializationError."""
    of_key, of_value = (
        converter_of(settings, "key_deserializer"),
        converter_of(settings, "value_deserializer"),
    )
    return lambda record: deserialized(record, of_key, of_value) if of_key or of_value else record


def serialized(name: str, data: object, serializer: Convert | None) -> bytes | None:
    """Serialize a key or value to bytes. A serializer may also return a str, as `json.dumps` does."""
    if data is not None and serializer is not None:
        try:
            data = serializer(data)
        except Exception as error:
            error.add_note(f"{name}_serializer raised this, and the record was not sent")
            raise
        if isinstance(data, str):
            return data.encode()
        name = f"the result of {name}_serializer"
    if data is None or isinstance(data, bytes):
        return data
    if isinstance(data, bytearray | memoryview):
        return bytes(data)
    hint = f": encode it, or give the producer a {name}_serializer" if name in ("key", "value") else ""
    raise TypeError(f"{name} must be bytes, not {type(data).__name__}{hint}")


def deserialized(
    record: ConsumerRecord, of_key: Convert | None, of_value: Convert | None
) -> ConsumerRecord[Any, Any]:
    """Return a copy of the record with its key and value deserialized. Raises DeserializationError."""
    parts = []
    for name, data, deserializer in (("key", record.key, of_key), ("value", record.value, of_value)):
        try:
            parts.append(data if data is None or deserializer is None else deserializer(data))
        except Exception as error:
            raise DeserializationError(
                record, f"{name}_deserializer raised {type(error).__name__}: {error}"
            ) from error
    return ConsumerRecord(*record[:4], parts[0], parts[1], record.headers)
