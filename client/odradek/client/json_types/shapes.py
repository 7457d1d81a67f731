"""Describes which kinds of values a pydantic model holds, so that only a model with a new kind must be read back."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from numbers import Number
from typing import Any, Final, NamedTuple

from odradek.client.json_types.differences import SEQUENCES, are_equal, has_fields, state_of

_MAY_BE_EMPTY: Final = (str, bytes, Number, Mapping, *SEQUENCES)


class ValueShape(NamedTuple):
    """A kind of value in a field, or in a collection in that field. A zero or a default may well survive what changes
    other values."""

    owner: type
    field: str
    kind: type
    is_empty: bool
    is_default: bool


def shapes_of(model: Any) -> set[ValueShape]:
    """Return the shapes of all values in a model. Their number is bounded by the program's classes."""
    shapes = set()
    waiting = [model]
    seen = {id(model)}  # an excluded field may point to the parent
    while waiting:
        holder = waiting.pop()
        for name, value, default in _attributes_of(holder):
            is_default = are_equal(value, default)
            is_private = name.startswith("_")  # it may be a large cache
            for part in [value] if is_private else _with_items(value):
                shapes.add(ValueShape(type(holder), name, type(part), _is_empty(part), is_default))
                if has_fields(part) and id(part) not in seen:
                    seen.add(id(part))
                    waiting.append(part)
    return shapes


def _is_empty(value: Any) -> bool:
    if hasattr(value, "get_secret_value"):  # an empty secret is written as it is
        value = value.get_secret_value()
    return isinstance(value, _MAY_BE_EMPTY) and not value


def _attributes_of(holder: Any) -> Iterator[tuple[str, Any, Any]]:
    """Yield the name, the value and the default of each attribute. The names of extra fields are data, and left out."""
    kind = type(holder)
    declared = getattr(kind, "model_fields", None) or getattr(kind, "__dataclass_fields__", {})
    declared = declared | getattr(kind, "__private_attributes__", {})
    private = getattr(holder, "__pydantic_private__", None) or {}
    for name, value in (state_of(holder) | private).items():
        yield (name, value, declared[name].default) if name in declared else ("", value, None)


def _with_items(value: Any) -> Iterator[Any]:
    yield value
    if isinstance(value, (Mapping, *SEQUENCES)):
        for one in value.values() if isinstance(value, Mapping) else value:
            yield from _with_items(one)
