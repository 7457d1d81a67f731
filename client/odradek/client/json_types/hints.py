"""Takes type hints apart: removes their wrappers, fills in their type variables, and finds the types in them."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from inspect import get_annotations
from types import UnionType
from typing import (
    Annotated,
    Any,
    Final,
    Generic,
    Literal,
    NotRequired,
    Required,
    TypeVar,
    Union,
    get_args,
    get_origin,
    get_type_hints,
)

from pydantic import BaseModel


def is_model(kind: Any) -> bool:
    return get_origin(kind) is None and isinstance(kind, type) and issubclass(kind, BaseModel)


def is_typed_dict(kind: Any) -> bool:
    return hasattr(kind, "__required_keys__")


def is_named_tuple(kind: Any) -> bool:
    return hasattr(kind, "_field_defaults")


def origin_of(hint: Any) -> Any:
    """Return `list` for `list[int]`. A type without arguments stays as it is."""
    return get_origin(hint) or hint


def name_of(hint: Any) -> str:
    return getattr(hint, "__name__", "the union")


def unwrapped(hint: Any) -> Any:
    """Return the type behind `Annotated`, `NewType`, `Final`, a `type` statement and the like."""
    origin = origin_of(hint)
    if origin in (Annotated, Required, NotRequired, Final) and get_args(hint):
        return unwrapped(get_args(hint)[0])
    if hasattr(hint, "__supertype__"):
        return unwrapped(hint.__supertype__)
    if type(origin).__name__ == "TypeAliasType":  # of Python 3.12, or of typing_extensions
        variables = dict(zip(origin.__type_params__, get_args(hint), strict=False))
        return unwrapped(_filled(origin.__value__, variables))
    return type(None) if hint is None else hint


def members_of(hint: Any) -> list[Any]:
    """Return the types of a union, including those of unions in it. Any other type is its own only member."""
    hint = unwrapped(hint)
    if get_origin(hint) not in (Union, UnionType):
        return [hint]
    members = []
    for argument in get_args(hint):
        members += [one for one in members_of(argument) if one not in members]
    return members


def field_hints(hint: Any) -> dict[str, Any]:
    """Return the types of the fields of a class, or of a generic one such as `Envelope[Order]`.

    A type without fields has none. Raises NameError if an annotation names something that is not defined."""
    kind = origin_of(hint)
    if is_model(kind):
        kind.model_rebuild()
        return {name: field.annotation for name, field in kind.model_fields.items()}
    if dataclasses.is_dataclass(kind):
        names = [field.name for field in dataclasses.fields(kind)]
    elif is_typed_dict(kind):
        names = list(kind.__annotations__)
    elif is_named_tuple(kind):
        names = kind._fields
    else:
        return {}
    hints = get_type_hints(kind, include_extras=True)
    return {name: _filled(hints.get(name, Any), _variables_for(name, hint)) for name in names}


def parts_of(hint: Any, at: str, seen: list[Any] | None = None) -> Iterator[tuple[Any, str]]:
    """Yield a type and each type in it, once and without wrappers, with the name of the field that has it."""
    seen = [] if seen is None else seen  # a list, because a hint need not be hashable
    hint = unwrapped(hint)
    if hint in seen:
        return
    seen.append(hint)
    yield hint, at
    for name, field in field_hints(hint).items():
        yield from parts_of(field, f"{name_of(hint)}.{name}", seen)
    if get_origin(hint) is not Literal:
        for argument in get_args(hint):
            yield from parts_of(argument, at, seen)


def _variables_for(name: str, hint: Any) -> dict[Any, Any]:
    """Return the type variables of the class that declares a field. A subclass may give them other types."""
    kind = origin_of(hint)
    variables = dict(zip(getattr(kind, "__parameters__", ()), get_args(hint), strict=False))
    if name in get_annotations(kind) and not issubclass(kind, dict):  # a typed dict copies its bases' fields
        return variables
    for base in vars(kind).get("__orig_bases__", kind.__bases__):
        if _has_field(origin_of(base), name):
            return _variables_for(name, _filled(base, variables))
    return variables


def _has_field(kind: Any, name: str) -> bool:
    return any(name in get_annotations(one) for one in getattr(kind, "__mro__", ()))


def _filled(hint: Any, variables: dict[Any, Any]) -> Any:
    if isinstance(hint, TypeVar):
        return variables.get(hint, hint)
    if get_origin(hint) in (None, Generic) or not getattr(hint, "__parameters__", ()):
        return hint
    return hint[tuple(variables.get(one, one) for one in hint.__parameters__)]
