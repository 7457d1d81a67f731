"""Writes the objects of a program as JSON.

pydantic's writer is given plain data. By itself it would write NaN, bytes and secrets in a form that loses them, use up
an iterator, and write a set in an order that differs between processes."""

from __future__ import annotations

import dataclasses
import json
import math
import sys
from collections.abc import Callable, Iterator
from datetime import datetime, timedelta
from decimal import Decimal
from enum import Enum
from functools import lru_cache
from types import NoneType
from typing import Any, Final, TypeAlias
from uuid import UUID

from pydantic import BaseModel
from pydantic_core import to_json, to_jsonable_python

CACHED_CLASSES: Final = 1_024
_MINUTE: Final = timedelta(minutes=1)
_PLAIN: Final = frozenset((str, int, bool, NoneType))

Check: TypeAlias = Callable[[Any, bytes], None]
"""Takes a dataclass or a model, and its JSON. Raises TypeError if it must not be sent."""


def write(value: Any, check: Check | None = None) -> bytes:
    """Return compact JSON in UTF-8. `check` gets each outermost object. Raises TypeError or ValueError."""
    try:
        return to_json(plain(value, "value", check))
    except RecursionError:
        raise ValueError("the value contains itself, or is nested too deeply") from None


def plain(value: Any, at: str = "value", check: Check | None = None) -> Any:
    """Return a value as dicts, lists and JSON's single values. An error names the path `at` of the part."""
    kind: Any = type(value)
    if kind in _PLAIN:
        return value
    if kind is UUID or (kind is Decimal and value.is_finite()):
        return str(value)
    if kind is float and math.isfinite(value):
        return value
    if (names := field_names(kind)) is not None:
        fields = _plain_object(value, names)
        if check:
            check(value, to_json(fields))
        return fields
    if isinstance(value, list | tuple):
        return [plain(one, f"{at}[{index}]", check) for index, one in enumerate(value)]
    if isinstance(value, dict):
        return _plain_dict(value, at, check)
    if isinstance(value, set | frozenset):  # equal keys must be equal bytes in every process
        return sorted((plain(one, f"{at}[...]", check) for one in value), key=to_json)
    if isinstance(value, Enum):
        return plain(value.value, at, check)
    return _plain_single(value, at)


@lru_cache(CACHED_CLASSES)
def field_names(kind: type) -> tuple[str, ...] | None:
    """Return the fields of a dataclass or a model, or None for another class."""
    if issubclass(kind, BaseModel):
        return tuple(kind.model_fields)
    if dataclasses.is_dataclass(kind) and not issubclass(kind, Enum):
        return tuple(field.name for field in dataclasses.fields(kind))
    return None


def _plain_object(value: Any, names: tuple[str, ...]) -> Any:
    owner = type(value).__name__
    if not dataclasses.is_dataclass(value):
        return plain(value.model_dump(mode="json", by_alias=True), owner)
    fields = {}
    for name in names:
        one = getattr(value, name)
        fields[name] = one if type(one) in _PLAIN else plain(one, f"{owner}.{name}")
    return fields


def _plain_dict(value: dict[Any, Any], at: str, check: Check | None) -> dict[str, Any]:
    items = {}
    for key, one in value.items():
        text = key if type(key) is str else plain_key(key, at)
        items[text] = one if type(one) in _PLAIN else plain(one, f"{at}.{text}", check)
    if len(items) < len(value):
        raise ValueError(f"{at} has two keys that are the same in JSON")
    return items


def plain_key(key: Any, at: str = "value") -> str:
    """Return the text of a key of the dict at the path `at`."""
    written = plain(key, f"a key of {at}")
    if isinstance(written, list | dict):
        raise TypeError(f"a key of {at}: JSON cannot have a {type(key).__name__} as a key")
    return written if isinstance(written, str) else json.dumps(written)


def _plain_single(value: Any, at: str) -> Any:
    if isinstance(value, datetime) and (value.utcoffset() or timedelta()) % _MINUTE:
        return datetime.isoformat(value)  # pydantic would cut the seconds of an old offset, such as +00:53:28
    if isinstance(value, float | Decimal):
        if not (value.is_finite() if isinstance(value, Decimal) else math.isfinite(value)):
            raise ValueError(f"{at} cannot be written as JSON: it is not a finite number")
    elif isinstance(value, bytes | bytearray | Iterator) or hasattr(value, "get_secret_value"):
        raise _not_serializable(value, at)
    try:
        return to_jsonable_python(value, fallback=_text_of_lazy_string)
    except (TypeError, ValueError):
        raise _not_serializable(value, at) from None


def _text_of_lazy_string(value: Any) -> str:
    django = sys.modules.get("django.utils.functional")
    if django is None or not isinstance(value, django.Promise):
        raise TypeError
    return str(value)


def _not_serializable(value: Any, at: str) -> TypeError:
    return TypeError(f"{at}: Object of type {type(value).__name__} is not JSON serializable")
