"""Decides which unions can be read without a guess, and finds the tag that tells classes apart.

The types that these functions take are members of unions, as `hints.members_of` returns them."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from enum import Enum, Flag
from itertools import combinations, product
from types import NoneType
from typing import Any, Literal, TypeAlias, TypeVar, get_args, get_origin

from odradek.client.json_types.hints import (
    field_hints,
    is_model,
    is_typed_dict,
    members_of,
    name_of,
    origin_of,
    unwrapped,
)
from odradek.client.json_types.writing import plain, write

Shape: TypeAlias = Literal["any", "object", "array", "choice", "single"]
"""What JSON has for a type. A choice is an enum or a `Literal`, and "single" is any other single value."""


def shape_of(hint: Any) -> Shape:
    kind = origin_of(hint)
    if kind in (Any, object) or isinstance(kind, TypeVar):
        return "any"
    if kind is Literal or _is_subclass(kind, Enum):
        return "choice"
    if _is_subclass(kind, Mapping) or is_model(kind) or dataclasses.is_dataclass(kind):
        return "object"
    return "array" if hasattr(kind, "__iter__") and not _is_subclass(kind, (str, bytes)) else "single"


def choices_of(hint: Any) -> list[Any]:
    """Return the values of a `Literal`, or the members of an enum."""
    return list(get_args(hint) or hint)


def is_quoted(hint: Any) -> bool:
    """Return whether JSON has a string for the values of a single type or a choice, or for some of them."""
    if shape_of(hint) == "choice":
        return any(isinstance(plain(one), str) for one in choices_of(hint))
    return not _is_subclass(hint, (int, float, NoneType))


def tag_of(classes: Sequence[Any], at: str) -> str:
    """Return the `Literal` field whose value says which of the classes an object has. Raises TypeError."""
    fields = [field_hints(one) for one in classes]
    for name in fields[0]:
        tags = [unwrapped(its.get(name)) for its in fields]
        if all(get_origin(tag) is Literal for tag in tags):
            values = [write(value) for tag in tags for value in get_args(tag)]
            if len(set(values)) == len(values):
                return name
    raise TypeError(
        f"{at} cannot tell {_names(classes)} apart: "
        "declare classes, and give each a Literal field with the same name and another value"
    )


def objects_among(members: Sequence[Any]) -> list[Any]:
    return [one for one in members if shape_of(one) == "object"]


def refuse_confusable(members: Sequence[Any], at: str) -> None:
    """Raise TypeError if two of the members that are not told apart by a tag may have the same JSON."""
    for pair in combinations(members, 2):
        if _are_confusable(*pair) and not all(map(_is_class, pair)):
            raise TypeError(
                f"{at} cannot tell {_names(pair)} apart, because they may have the same JSON: "
                "declare one of them, or a field for each"
            )


def _are_confusable(one: Any, other: Any) -> bool:
    shapes = {shape_of(one), shape_of(other)}
    if NoneType in (one, other):
        return False
    if "any" in shapes:
        return True
    if len(shapes) > 1:
        return False
    if shapes == {"single"}:
        return str in (one, other) and is_quoted(one) and is_quoted(other)
    if shapes == {"choice"}:
        if _is_subclass(one, Flag) or _is_subclass(other, Flag):  # its members can be combined
            return not is_quoted(one) and not is_quoted(other)
        pairs = product(choices_of(one), choices_of(other))
        return any(write(a) == write(b) and type(a) is not type(b) for a, b in pairs)
    if get_origin(one) is get_origin(other) is list:
        items = [members_of((get_args(hint) or [Any])[0]) for hint in (one, other)]
        return any(a != b and _are_confusable(a, b) for a, b in product(*items))
    return True


def _is_class(hint: Any) -> bool:
    kind = origin_of(hint)
    return is_model(kind) or is_typed_dict(kind) or dataclasses.is_dataclass(kind)


def _is_subclass(kind: Any, of: Any) -> bool:
    return isinstance(kind, type) and issubclass(kind, of)


def _names(hints: Sequence[Any]) -> str:
    return " and ".join(map(name_of, hints))
