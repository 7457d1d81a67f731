"""Compares a pydantic model with what was read back from its JSON, and finds the field that has changed.

A value in a field without a type, such as a date in `dict[str, Any]`, comes back as plain JSON. That is no change. Nor
is it one if plain data that was never validated, such as the default in `timeout: timedelta = 30`, gets its type.
"""

from __future__ import annotations

import dataclasses
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import datetime
from types import NoneType
from typing import Any, Final, TypeVar, get_args

from odradek.client.json_types.hints import members_of, unparametrized
from odradek.client.json_types.refusals import Difference

_SEQUENCES: Final = (list, tuple, deque, set, frozenset)
_ABSENT: Final = object()


def differences(sent: Any, back: Any, at: str, on_untyped: Callable[[Any], None]) -> Iterator[Difference]:
    """Yield the changed parts of `sent`. `on_untyped` gets each model that has come back as plain JSON."""
    if hasattr(sent, "get_secret_value"):
        if not are_equal(sent, back):
            yield Difference(at, "is a secret, which is written as asterisks")
    elif back is _ABSENT:
        yield Difference(at, "is not written")
    elif _is_model(sent) and not _is_model(back) and back is not None:
        on_untyped(sent)
    elif (parts := _parts(sent, back)) is not None:
        for step, one, other in parts:
            if not are_equal(one, other):
                yield from differences(one, other, at + step, on_untyped)
        if _is_model(sent):
            yield from _other_members(sent, back, at)
            yield from _private_differences(sent, back, at)
    elif _has_fields(sent) and _has_fields(back):
        yield _other_class(sent, back, at)
    elif not _are_alike(sent, back):
        yield Difference(at, "would be read back with another value")


def _other_class(sent: Any, back: Any, at: str) -> Difference:
    return Difference(at, f"is a {type(sent).__name__}, and would be read as a {type(back).__name__}")


def _other_members(sent: Any, back: Any, at: str) -> Iterator[Difference]:
    """Yield the fields that would be read as another member of their union, as a date is in `str | date`."""
    for name, field in type(sent).model_fields.items():
        one = vars(sent).get(name)
        other = vars(back).get(name)
        if type(one) is not type(other) and not _has_fields(one) and not are_equal(one, other):
            members = members_of(field.annotation)
            if type(one) in members and type(other) in members:
                yield _other_class(one, other, f"{at}.{name}")


def _private_differences(sent: Any, back: Any, at: str) -> Iterator[Difference]:
    """Yield the private attributes whose data is lost. One that starts as None or empty is taken for a cache."""
    read = back.__pydantic_private__ or {}
    for name, one in (sent.__pydantic_private__ or {}).items():
        other = read.get(name, _ABSENT)
        if not are_equal(one, other) and _is_data(one):
            is_cache = other is None or (isinstance(other, (Mapping, *_SEQUENCES)) and not other)
            yield Difference(f"{at}.{name}", "is private, and is not written", is_refused=not is_cache)


def _is_data(value: Any) -> bool:
    """Tell data from such things as a lock or a client."""
    from pydantic_core import to_json

    try:
        return not isinstance(value, Iterator) and bool(to_json(value))
    except ValueError:
        return False


def _parts(sent: Any, back: Any) -> Iterable[tuple[str, Any, Any]] | None:
    """Pair the parts of two values, each with the step that leads to it. Returns None if their shapes differ."""
    if _has_fields(sent) and (unparametrized(type(sent)) is unparametrized(type(back)) or type(back) is dict):
        read = back if type(back) is dict else _state_of(back) | _open_fields(sent)
        return ((f".{name}", one, read.get(name, _ABSENT)) for name, one in _state_of(sent).items())
    if isinstance(sent, Mapping) and isinstance(back, Mapping) and len(sent) == len(back):
        if sent.keys() == back.keys():
            return (("[...]", one, back[key]) for key, one in sent.items())
        if _are_alike(dict.fromkeys(sent), dict.fromkeys(back)):
            return (("[...]", *pair) for pair in zip(sent.values(), back.values(), strict=True))
    if isinstance(sent, _SEQUENCES) and isinstance(back, list | tuple | deque) and len(sent) == len(back):
        return ((f"[{index}]", *pair) for index, pair in enumerate(zip(sent, back, strict=True)))
    return None


def _open_fields(sent: Any) -> dict[str, Any]:
    """Return the JSON of the fields whose type only the reader names, as in `json_as(Envelope[Paid])`."""
    fields = getattr(type(sent), "model_fields", {})
    names = {name for name, field in fields.items() if _has_bound_variable(field.annotation)}
    return sent.model_dump(mode="json", by_alias=False, include=names) if names else {}


def _has_bound_variable(hint: Any) -> bool:
    if isinstance(hint, TypeVar):
        return hint.__bound__ is not None
    return any(map(_has_bound_variable, get_args(hint)))


def _is_model(value: Any) -> bool:
    return hasattr(type(value), "model_fields")


def _has_fields(value: Any) -> bool:
    return _is_model(value) or dataclasses.is_dataclass(type(value))


def _state_of(value: Any) -> dict[str, Any]:
    if not _is_model(value):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    declared = type(value).model_fields
    fields = {name: one for name, one in vars(value).items() if name in declared}
    return fields | (value.__pydantic_extra__ or {})


def are_equal(one: Any, other: Any) -> bool:
    try:
        return bool(one == other)
    except (TypeError, ValueError):  # such as arrays, which compare item by item
        return False
    except RecursionError:  # both have a child that points to its parent
        return True


def _are_alike(sent: Any, back: Any) -> bool:
    """Compare single values that may be unequal only because JSON has fewer types."""
    from pydantic_core import to_json

    if isinstance(sent, set | frozenset) and isinstance(back, set | frozenset):
        # In the hour in which clocks change, a time equals no time of another zone.
        return {_instant_of(one) for one in sent} == {_instant_of(one) for one in back}
    if type(sent) in (str, int, float) and type(back) not in (type(sent), NoneType):
        return True
    try:
        return to_json(sent) == to_json(back)
    except ValueError:
        # Only the program's own serializer knows this class, or it is no data, such as a lock in an excluded field.
        return not isinstance(sent, bytes) and type(sent) is type(back) and not _has_equality(sent)


def _instant_of(value: Any) -> Any:
    return value.isoformat() if isinstance(value, datetime) else value


def _has_equality(value: Any) -> bool:
    """Return whether `==` tells if two objects of a value's class have the same content."""
    kind: Any = type(value)
    return kind.__eq__ is not object.__eq__ and not hasattr(value, "__array__")
