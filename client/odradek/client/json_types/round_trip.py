"""Reads an object back before it is sent, and compares the two. So no list of lossy features is needed.

An error names the class and the field, and never a value, which may be a secret."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping
from contextlib import suppress
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from functools import lru_cache, partial
from types import NoneType
from typing import Any, Final, ForwardRef, get_args
from uuid import UUID

from pydantic import BaseModel, ValidationError
from pydantic_core import to_json

from odradek.client.json_types.hints import field_hints, is_model, parts_of
from odradek.client.json_types.reading import quick_reader_of
from odradek.client.json_types.unions import shape_of
from odradek.client.json_types.writing import CACHED_CLASSES, field_names, plain, plain_key

_SINGLE: Final = frozenset((str, int, float, bool, NoneType))
_COMPARABLE: Final = _SINGLE | {Decimal, UUID, date, datetime}
"""The common types whose `==` passes over nothing."""
_SETS: Final = (set, frozenset)
_COLLECTIONS: Final = (list, tuple, deque, *_SETS)
_CHANGED: Final = "would be read back with another value"

_reader_of: Final = lru_cache(CACHED_CLASSES)(quick_reader_of)
_is_model: Final = lru_cache(CACHED_CLASSES)(is_model)


def check(sent: Any, data: bytes) -> None:
    """Raise TypeError unless the class of a dataclass or a model reads `data` as the object `sent`."""
    kind: Any = type(sent)
    try:
        read = _reader_of(kind)
    except TypeError as error:
        raise _refusal(f"{error}. {kind.__name__} cannot be read back") from None
    try:
        back = read(data)
    except Exception as error:  # also of the program's validators and constructors
        raise _refusal(_failure(kind, error)) from None
    _Comparison().compare(sent, back, kind.__name__, is_untyped=False)


def _refusal(cause: str) -> TypeError:
    return TypeError(
        f"{cause}, so the message would not arrive as it was sent: correct that, or serialize with "
        "functools.partial(json_serializer, check=False) if the reader expects this JSON"
    )


def _failure(kind: type, error: Exception) -> str:
    if not isinstance(error, ValidationError):
        return f"{kind.__name__} raises {type(error).__name__} when it is read back"
    first = error.errors()[0]
    if first["type"] == "json_invalid":  # the only fault that pydantic's parser finds in its writer's output
        return f"{kind.__name__} is nested too deeply"
    # The other steps of the path are tags, or the keys of a dict, which are data.
    names = {name for part, _ in parts_of(kind, "") for name in _names_in_json(part)}
    steps = (
        f"[{step}]" if isinstance(step, int) else f".{step}"
        for step in first["loc"]
        if isinstance(step, int) or step in names
    )
    return f"{kind.__name__}{''.join(steps)} cannot be read back (pydantic's error is {first['type']})"


def _names_in_json(kind: Any) -> list[str]:
    aliases = [field.serialization_alias for field in getattr(kind, "model_fields", {}).values()]
    return [*field_hints(kind), *filter(None, aliases)]


@lru_cache(CACHED_CLASSES)
def _fields_of(kind: type) -> dict[str, bool]:
    """Return for each field whether its type has a part such as `Any` or a bare `dict`, which is read as plain JSON."""
    return {
        name: any(_is_untyped(part) for part, _ in parts_of(hint, name))
        for name, hint in field_hints(kind).items()
    }


def _is_untyped(hint: Any) -> bool:
    is_bare = shape_of(hint) in ("object", "array") and not get_args(hint) and not field_hints(hint)
    return is_bare or shape_of(hint) == "any" or isinstance(hint, ForwardRef)


class _Comparison:
    """Compares an object with what was read back, part by part.

    It does not ask the classes, whose `==` may pass over fields. Where `is_untyped`, plain JSON is as good as the value
    that it was written for."""

    def __init__(self) -> None:
        self._seen: set[tuple[int, int]] = set()
        """The ids of the pairs of objects met so far. An excluded field may lead back to one of them."""

    def compare(self, sent: Any, back: Any, at: str, is_untyped: bool) -> None:
        """Raise TypeError at the first difference."""
        kind: Any = type(sent)
        if sent is back and isinstance(sent, Enum):
            return
        if field_names(kind) is not None:
            self._compare_objects(sent, back, at, is_untyped)
        elif isinstance(sent, _COLLECTIONS) and isinstance(back, _COLLECTIONS) and len(sent) == len(back):
            for index, (one, other) in enumerate(_pairs(sent, back)):
                if type(one) not in _COMPARABLE or one != other:
                    self.compare(one, other, f"{at}[{index}]", is_untyped)
        elif isinstance(sent, Mapping) and isinstance(back, Mapping) and len(sent) == len(back):
            self._compare_dicts(sent, back, at, is_untyped)
        elif not _are_alike(sent, back, is_untyped):
            is_secret = hasattr(sent, "get_secret_value")
            raise _refusal(f"{at} {'is a secret, which is written as asterisks' if is_secret else _CHANGED}")

    def _compare_objects(self, sent: Any, back: Any, at: str, is_untyped: bool) -> None:
        kind: Any = type(sent)
        if kind is not type(back):
            if is_untyped and type(back) is dict:  # a reader may name its class, as in `Envelope[Paid]`
                return check(sent, to_json(back))
            if _generic_of(kind) is not _generic_of(type(back)):
                raise _refusal(f"{at} is a {kind.__name__}, and would be read as a {type(back).__name__}")
        if (pair := (id(sent), id(back))) in self._seen:
            return None
        self._seen.add(pair)
        for name, has_untyped_part in _fields_of(back.__class__).items():
            one, other = getattr(sent, name, None), getattr(back, name, None)
            if (type(one) not in _COMPARABLE or one != other) and not _is_raw_default(sent, name, other):
                self.compare(one, other, f"{at}.{name}", has_untyped_part)
        if _is_model(kind):
            if sent.model_extra or back.model_extra:
                self.compare(sent.model_extra, back.model_extra, f"{at}.model_extra", is_untyped=True)
            if sent.__private_attributes__:
                _compare_private(sent, back, at)
        return None

    def _compare_dicts(
        self, sent: Mapping[Any, Any], back: Mapping[Any, Any], at: str, is_untyped: bool
    ) -> None:
        for (key, one), key_back in zip(sent.items(), back, strict=True):
            if key in back:  # a typed dict has its own order
                key_back = key
            elif not is_untyped or plain_key(key, at) != key_back:
                self.compare(key, key_back, f"a key of {at}", is_untyped)
            if type(one) not in _COMPARABLE or one != back[key_back]:
                self.compare(one, back[key_back], f"{at}[...]", is_untyped)


def _pairs(sent: Any, back: Any) -> Iterable[tuple[Any, Any]]:
    """Pair the items of two collections of the same length."""
    if isinstance(sent, _SETS) and sent == back:
        equal = {one: one for one in back}
        return ((one, equal[one]) for one in sent)
    if isinstance(sent, _SETS) or isinstance(back, _SETS):
        order = partial(to_json, serialize_unknown=True)
        return zip(sorted(sent, key=order), sorted(back, key=order), strict=True)
    return zip(sent, back, strict=True)


def _generic_of(kind: type) -> type:
    """Return `Page` for the model `Page[Order]`, which pydantic makes a subclass. Other classes stay as they are."""
    return getattr(kind, "__pydantic_generic_metadata__", {}).get("origin") or kind


def _is_raw_default(sent: Any, name: str, back: Any) -> bool:
    """Return whether a model's default that was never validated, as in `timeout: timedelta = 30`, has got its type."""
    value = getattr(sent, name, None)
    is_converted = type(value) in _SINGLE and type(back) not in _SINGLE
    return is_converted and isinstance(sent, BaseModel) and name not in sent.model_fields_set


def _are_alike(sent: Any, back: Any, is_untyped: bool) -> bool:
    """Compare two single values."""
    with suppress(TypeError, ValueError):  # arrays compare item by item, and a secret has no JSON
        if sent == back:
            return True
        if isinstance(sent, datetime) and isinstance(back, datetime):
            # In the hour in which clocks change, a time equals no time of another zone.
            return sent.isoformat() == back.isoformat()
        if is_untyped and type(back) in _SINGLE:
            return bool(plain(sent) == back)
    # Such as a lock in an excluded field, or an array that the model's own serializer writes.
    kind: Any = type(sent)
    has_no_equality = kind.__eq__ is object.__eq__ or hasattr(sent, "__array__")
    return kind is type(back) and has_no_equality and not isinstance(sent, Enum)


def _compare_private(sent: BaseModel, back: BaseModel, at: str) -> None:
    """Refuse a private attribute whose data is lost. One that starts as None or empty is taken for a cache."""
    for name in sent.__private_attributes__:
        one, start = getattr(sent, name, None), getattr(back, name, None)
        is_cache = start is None or (isinstance(start, (Mapping, *_COLLECTIONS)) and not start)
        with suppress(ValueError):  # a lock or a client is no data
            if not is_cache and not hasattr(one, "__next__") and to_json(one) and one != start:
                raise _refusal(f"{at}.{name} is private, and is not written")
