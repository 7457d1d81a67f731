"""Converts keys and values between the objects of a program and the bytes of a record.

None never reaches a serializer or a deserializer, so that a tombstone stays a tombstone.
"""

from __future__ import annotations

import inspect
import json
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import cache, partial
from typing import Any, Final, TypeAlias, TypeVar, overload

from odradek.client.errors import DeserializationError
from odradek.client.json_types.framing import without_schema_id
from odradek.client.records import ConsumerRecord
from odradek.common import text_files

Convert: TypeAlias = Callable[[Any], Any]
Decode: TypeAlias = Callable[[ConsumerRecord], ConsumerRecord[Any, Any]]
T = TypeVar("T")

_MARK: Final = text_files.MARK.encode()
"""The byte order mark, which .NET writes before JSON and pydantic refuses."""
_PLAIN_DATA: Final = (dict, list, tuple, str, int, float)
_PLAIN_ENCODER: Final = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def json_serializer(value: Any, *, check: bool = True) -> bytes:
    """Encode a value as compact JSON in UTF-8, which `json_as` reads back.

    The value may contain dataclasses, pydantic models, enums, sets and Django's lazy strings. A datetime, date, time,
    timedelta, UUID, Decimal or path becomes the string that pydantic writes, also as the key of a dict.

    Raises TypeError or ValueError for a value that JSON cannot represent, such as NaN, or bytes outside a model. Each
    dataclass or model is read back and compared. Raises TypeError, with the class and the field, if `json_as` refuses
    the class, if a value has the wrong type, or if the object would arrive changed, such as a model with a `SecretStr`.
    With `check=False`, such an object is written too."""
    if isinstance(value, _PLAIN_DATA):
        with suppress(TypeError):  # a part of it needs pydantic
            return _PLAIN_ENCODER.encode(value).encode()
    return _typed_writer(check)(value)


@cache
def _typed_writer(is_checked: bool) -> Callable[[Any], bytes]:
    from odradek.client.json_types import round_trip, writing

    return partial(writing.write, check=round_trip.check if is_checked else None)


@overload
def json_as(kind: type[T]) -> Callable[[bytes], T]: ...
@overload
def json_as(kind: Any) -> Callable[[bytes], Any]: ...
def json_as(kind: Any) -> Callable[[bytes], Any]:
    """Return a deserializer that reads JSON as `kind`, such as a dataclass, a pydantic model or a union of them.

    `kind` and its fields may be str, int, float, bool, None, Any, datetime, date, time, timedelta, UUID, Decimal,
    paths, enums, literals, lists, sets, tuples, dicts, unions, dataclasses, typed dicts, named tuples and models. The
    classes of a union need a `Literal` field with the same name, whose value says which class a message has. `json_as`
    raises TypeError for a type that pydantic cannot read, and for a union whose members JSON cannot tell apart, such as
    `UUID | str`.

    The deserializer ignores unknown fields. It raises pydantic's `ValidationError`, which is a ValueError, with the
    path of the field, for a missing field or a value of the wrong type. It is strict: neither `"5"` nor `true` is an
    int, and a number is no time, because it has no unit. Inside a model, the model's own rules apply.

    The id of a JSON Schema before the JSON, as in Confluent's wire format, is skipped.
    """
    from odradek.client.json_types.reading import reader_of

    return partial(_read_unframed, reader_of(kind))


def _read_unframed(read: Callable[[bytes], Any], data: bytes) -> Any:
    text = without_schema_id(data)
    return read(text[3:] if text[:3] == _MARK else text)


def json_deserializer(data: bytes) -> Any:
    """Decode JSON into dicts, lists and other plain values. The id of a JSON Schema before it, as in Confluent's wire
    format, is skipped. Raises ValueError for invalid JSON, and for Avro or Protobuf."""
    return json.loads(without_schema_id(data))


def converter_of(settings: Mapping[str, Any], name: str) -> Convert | None:
    """Return the serializer or deserializer in the setting `name`. Raises TypeError unless it is a plain function."""
    function: Convert | None = settings.get(name)
    if function is not None and (not callable(function) or inspect.iscoroutinefunction(function)):
        example = f"odradek.client.json_{name.partition('_')[2]}"
        raise TypeError(f"{name} must be a plain function, such as {example}, not {function!r}")
    return function


def deserializer_of(settings: Mapping[str, Any]) -> Decode | None:
    """Return a function that applies the deserializers in `settings` to a record; None if there are none. The function
    raises DeserializationError."""
    of_key, of_value = (converter_of(settings, f"{part}_deserializer") for part in ("key", "value"))
    return partial(_deserialized, of_key, of_value) if of_key or of_value else None


def decoder_of(settings: Mapping[str, Any]) -> Decode:
    """Return the function of `deserializer_of`, or one that leaves a record as it is."""
    return deserializer_of(settings) or (lambda record: record)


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


def _deserialized(
    of_key: Convert | None, of_value: Convert | None, record: ConsumerRecord
) -> ConsumerRecord[Any, Any]:
    """Return a copy of the record with its key and value deserialized. Raises DeserializationError."""
    topic, partition, offset, timestamp_ms, key, value, headers = record
    name = "key"
    try:
        if of_key is not None and key is not None:
            key = of_key(key)
        name = "value"
        if of_value is not None and value is not None:
            value = of_value(value)
    except Exception as error:
        problem = f"{name}_deserializer raised {type(error).__name__}: {error}"
        raise DeserializationError(record, problem) from error
    # Half the cost of the constructor, which is paid for every record.
    return tuple.__new__(ConsumerRecord, (topic, partition, offset, timestamp_ms, key, value, headers))
