"""Removes aliases and other wrappers from type hints, and fills in their type variables."""

from __future__ import annotations

from inspect import get_annotations
from types import UnionType
from typing import (
    Annotated,
    Any,
    Final,
    Generic,
    NotRequired,
    Required,
    TypeVar,
    Union,
    get_args,
    get_origin,
    get_type_hints,
)


def unwrapped(hint: Any) -> Any:
    """Return the type behind `Annotated`, `NewType`, `Final`, a `type` statement and the like."""
    origin = get_origin(hint) or hint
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
    """Return the types of the fields of a class, or of a generic one such as `Envelope[Order]`."""
    kind = get_origin(hint) or hint
    hints = get_type_hints(kind, include_extras=True)
    return {name: _filled(one, _variables_for(name, hint)) for name, one in hints.items()}


def unparametrized(kind: type) -> type:
    """Return `Page` for the model `Page[Order]`, which pydantic makes a subclass. Other classes stay as they are."""
    return getattr(kind, "__pydantic_generic_metadata__", {}).get("origin") or kind


def name_of(hint: Any) -> str:
    return getattr(hint, "__name__", "value")


def _variables_for(name: str, hint: Any) -> dict[Any, Any]:
    """Return the type variables of the class that declares a field. A subclass may give them other types."""
    kind = get_origin(hint) or hint
    variables = dict(zip(getattr(kind, "__parameters__", ()), get_args(hint), strict=False))
    if name in get_annotations(kind) and not issubclass(kind, dict):  # a typed dict copies its bases' fields
        return variables
    for base in vars(kind).get("__orig_bases__", kind.__bases__):
        if _has_field(get_origin(base) or base, name):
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
