"""Checks and serializes the arguments of `send` and `send_many`, before a record joins a batch.

Invariant: a record that passes can be encoded. A wrong argument would otherwise fail the other records of its batch.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from itertools import repeat
from operator import is_
from typing import Any, Final, TypeAlias, TypeVar

from odradek.client.errors import RecordTooLargeError
from odradek.client.outgoing.encoding import Entry, EntryList, size_of
from odradek.client.queue_options import CheckedOptions
from odradek.client.records import Headers, HeadersLike, check_int
from odradek.client.serializers import converter_of, serialized
from odradek.common.clock import wall_ms

Checked: TypeAlias = tuple[str, int | None, Entry, int]
"""A validated record: its topic, partition, content, and size in bytes."""
CheckedList: TypeAlias = tuple[str, int | None, EntryList, int]
"""A validated list of records: their topic, partition, content, and size in bytes."""
HeadersOfList: TypeAlias = Iterable[HeadersLike] | Mapping[str, str | bytes | None]
"""The headers of a list of records: an item for each record, or one mapping for all."""

T = TypeVar("T")

_TIMESTAMP_MAX: Final = (1 << 62) - 1
"""The largest timestamp, chosen so that the delta between any two fits the 64 bits of the batch format."""
_FORMS_OF_HEADERS: Final = 'headers must be a mapping, such as {"currency": "EUR"}, or a list of pairs'


class RecordChecker:
    """Validates and serializes records for the producer. It is immutable, so any thread can use it."""

    def __init__(self, settings: Mapping[str, Any], max_bytes: int) -> None:
        self._of_key = converter_of(settings, "key_serializer")
        self._of_value = converter_of(settings, "value_serializer")
        self._max_bytes = max_bytes

    def check(
        self,
        topic: str,
        value: Any,
        key: Any,
        headers: HeadersLike,
        partition: int | None,
        timestamp_ms: int | None,
        *,
        options: CheckedOptions | None = None,
    ) -> Checked:
        """Return the record ready for a batch. Raises TypeError, ValueError or RecordTooLargeError."""
        # The inline conditions spare an ordinary record the cost of function calls.
        if topic.__class__ is not str or not topic.isascii():
            _check_text("topic", topic)
        if value.__class__ is not bytes or self._of_value is not None:
            value = serialized("value", value, self._of_value)
        if key is not None and (key.__class__ is not bytes or self._of_key is not None):
            key = serialized("key", key, self._of_key)
        pairs = checked_headers(headers) if headers else ()
        if options is not None:
            pairs = options.added_to(pairs)
        if partition is not None:
            partition = check_int("partition", partition, 0)
        if timestamp_ms is None:
            timestamp_ms = wall_ms()
        else:
            timestamp_ms = _checked_timestamp(timestamp_ms)
        size = size_of(key, value, pairs)
        if size > self._max_bytes:
            raise self._too_large(size)
        return topic, partition, (timestamp_ms, key, value, pairs), size

    def check_many(
        self,
        topic: str,
        values: Iterable[Any],
        keys: Iterable[Any] | None,
        headers: HeadersOfList | None,
        partition: int | None,
        timestamps_ms: Iterable[int | None] | None,
        *,
        options: CheckedOptions | None = None,
    ) -> CheckedList:
        """Return a list of records ready for batches. Raises the errors of `check`, with a note of the index."""
        _check_text("topic", topic)
        if partition is not None:
            partition = check_int("partition", partition, 0)
        values = _listed("values", values)
        keys = _beside(values, "keys", keys)
        if isinstance(headers, Mapping):
            headers = [headers] * len(values)
        headers = _beside(values, "headers", headers)
        timestamps_ms = _beside(values, "timestamps_ms", timestamps_ms)
        # Field by field, because a call for each record would cost more than the rest of sending it.
        values = _all_serialized("value", values, self._of_value)
        keys = _all_serialized("key", keys, self._of_key)
        pairs, sizes = _all_headers(headers, options)
        sizes = [
            size + len(key or b"") + len(value or b"")
            for size, key, value in zip(sizes, keys, values, strict=True)
        ]
        entries: list[Entry] = list(zip(_all_timestamps(timestamps_ms), keys, values, pairs, strict=True))
        total = sum(sizes)
        for index, size in enumerate(sizes if total > self._max_bytes else ()):
            if size > self._max_bytes:
                raise _of_record(index, self._too_large(size))
        return topic, partition, EntryList(entries, sizes), total

    def _too_large(self, size: int) -> RecordTooLargeError:
        text = f"the record has {size} bytes, and max_buffered_bytes is {self._max_bytes}"
        return RecordTooLargeError("MESSAGE_TOO_LARGE", text, 10)


def _of_record(index: int, error: Exception) -> Exception:
    error.add_note(f"this is record {index} of the list, and none of them was sent")
    return error


def _each(convert: Callable[[Any], T], items: list[Any]) -> list[T]:
    """Convert one field of each record. An error gets a note of the record's index."""
    converted: list[T] = []
    for index, item in enumerate(items):
        try:
            converted.append(convert(item))
        except Exception as error:
            _of_record(index, error)
            raise
    return converted


def _all_serialized(name: str, items: list[Any], converter: Any) -> list[bytes | None]:
    if converter is None and set(map(type, items)) <= {bytes, type(None)}:
        return items
    return _each(lambda item: serialized(name, item, converter), items)


def _all_headers(items: list[Any], options: CheckedOptions | None) -> tuple[list[Headers], list[int]]:
    """Return each record's headers, and its size without key and value. Headers that all share are checked once."""
    is_shared = all(map(is_, items, repeat(items[0]))) if items else False
    pairs = _each(partial(_with_options, options), items[:1] if is_shared else items)
    sizes = [size_of(None, None, one) for one in pairs]
    return (pairs * len(items), sizes * len(items)) if is_shared else (pairs, sizes)


def _with_options(options: CheckedOptions | None, headers: object) -> Headers:
    pairs = checked_headers(headers) if headers else ()
    return pairs if options is None else options.added_to(pairs)


def _all_timestamps(items: list[Any]) -> list[int]:
    now_ms = wall_ms()
    if items.count(None) == len(items):
        return [now_ms] * len(items)
    return _each(lambda item: now_ms if item is None else _checked_timestamp(item), items)


def _checked_timestamp(timestamp_ms: Any) -> int:
    return check_int("timestamp_ms", timestamp_ms, -_TIMESTAMP_MAX, _TIMESTAMP_MAX)


def _listed(name: str, items: object) -> list[Any]:
    if isinstance(items, Mapping | str | bytes | bytearray | memoryview) or not isinstance(items, Iterable):
        raise TypeError(f"{name} must be a list with an item for each record, not {type(items).__name__}")
    return list(items)


def _beside(values: list[Any], name: str, items: object) -> list[Any]:
    """Return `items` as a list that is as long as `values`. None stands for a list of None."""
    listed = [None] * len(values) if items is None else _listed(name, items)
    if len(listed) != len(values):
        raise ValueError(f"{name} has {len(listed)} items, and values has {len(values)}")
    return listed


def _check_text(name: str, text: object) -> None:
    if not isinstance(text, str):
        raise TypeError(f"{name} must be str, not {type(text).__name__}")
    try:
        text.encode()
    except UnicodeEncodeError:
        raise ValueError(f"{name} cannot be encoded as UTF-8: {text!r}") from None


def checked_headers(headers: object) -> Headers:
    """Return a mapping or pairs as pairs with values in bytes. Raises TypeError or ValueError."""
    if isinstance(headers, (tuple, list)):
        pass  # the abstract classes below take long to ask
    elif isinstance(headers, Mapping):
        headers = headers.items()
    elif isinstance(headers, str | bytes) or not isinstance(headers, Iterable):
        raise TypeError(f"{_FORMS_OF_HEADERS}, not a {type(headers).__name__}")
    checked = []
    for header in headers:
        # A text of two characters would unpack as a name and a value.
        pair: Any = None if isinstance(header, str) else header
        try:
            name, content = pair
        except (TypeError, ValueError):
            raise TypeError(f"{_FORMS_OF_HEADERS}, but it holds {header!r:.80}") from None
        if name.__class__ is not str or not name.isascii():
            _check_text("headers: the name of a header", name)
        if content.__class__ is not bytes:
            content = _header_value(name, content)
        checked.append((name, content))
    return tuple(checked)


def _header_value(name: str, content: object) -> bytes | None:
    if content is None:
        return None
    if isinstance(content, bytes | bytearray | memoryview):
        return bytes(content)
    if not isinstance(content, str):
        raise TypeError(f"headers: header {name!r} must be str or bytes, not {type(content).__name__}")
    try:
        return content.encode()
    except UnicodeEncodeError:
        raise ValueError(f"headers: header {name!r} cannot be encoded as UTF-8") from None
