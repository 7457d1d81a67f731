"""Compares a pydantic model with what was read back from its JSON, and finds the field that has changed.

A value in a field without a type, such as a date in `dict[str, Any]`, comes back as plain JSON. That is no change.
"""

from __future__ import annotations

import dataclasses
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

_ABSENT: Final = object()
_SEQUENCES: Final = (list, tuple, deque, set, frozenset)


class Difference(NamedTuple):
    """A field that does not come back as it was sent. Neither text has any of the program's data."""

    at: str
    cause: str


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
    elif _has_fields(sent) and _has_fields(back):
        yield Difference(at, f"is a {type(sent).__name__}, and would be read as a {type(back).__name__}")
    elif not _are_alike(sent, back):
        yield Difference(at, "would be read back with another value")


def _parts(sent: Any, back: Any) -> Iterable[tuple[str, Any, Any]] | None:
    """Pair the parts of two values, each with the step that leads to it. Returns None if their shapes differ."""
    if _has_fields(sent) and (_class_of(sent) is _class_of(back) or type(back) is dict):
        read = back if type(back) is dict else _state_of(back)
        return ((f".{name}", one, read.get(name, _ABSENT)) for name, one in _state_of(sent).items())
    if isinstance(sent, Mapping) and isinstance(back, Mapping) and len(sent) == len(back):
        if sent.keys() == back.keys():
            return (("[...]", one, back[key]) for key, one in sent.items())
        if _are_alike(dict.fromkeys(sent), dict.fromkeys(back)):
            return (("[...]", *pair) for pair in zip(sent.values(), back.values(), strict=True))
    if isinstance(sent, _SEQUENCES) and isinstance(back, list | tuple | deque) and len(sent) == len(back):
        return ((f"[{index}]", *pair) for index, pair in enumerate(zip(sent, back, strict=True)))
    return None


def _is_model(value: Any) -> bool:
    return hasattr(type(value), "model_fields")


def _has_fields(value: Any) -> bool:
    return _is_model(value) or dataclasses.is_dataclass(type(value))


def _class_of(value: Any) -> Any:
    """Return the class of a value, and `Page` for a `Page[Order]`."""
    generic = getattr(type(value), "__pydantic_generic_metadata__", {})
    return generic.get("origin") or type(value)


def _state_of(value: Any) -> dict[str, Any]:
    if not _is_model(value):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    declared = type(value).model_fields
    fields = {name: one for name, one in vars(value).items() if name in declared}
    return fields | (value.__pydantic_extra__ or {}) | (value.__pydantic_private__ or {})


def are_equal(one: Any, other: Any) -> bool:
    try:
        return bool(one == other)
    except (TypeError, ValueError):  # such as arrays, which compare item by item
        return False


def _are_alike(sent: Any, back: Any) -> bool:
    """Compare single values that may be unequal only because JSON has fewer types."""
    from pydantic_core import to_json

    if isinstance(sent, set | frozenset):
        return are_equal(sent, back)
    try:
        return to_json(sent) == to_json(back)
    except ValueError:
        # Only the program's own serializer knows this class, or it is no data, such as a lock in a private attribute.
        return not isinstance(sent, bytes) and type(sent) is type(back) and not _has_equality(sent)


def _has_equality(value: Any) -> bool:
    """Return whether `==` tells if two objects of a value's class have the same content."""
    kind: Any = type(value)
    return kind.__eq__ is not object.__eq__ and not hasattr(value, "__array__")
