"""Checks a pydantic model, which is read by its own rules, for the places at which these rules would guess."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping
from dataclasses import MISSING
from functools import partial
from itertools import combinations
from types import UnionType
from typing import Annotated, Any, Union, get_args, get_origin

from pydantic import AfterValidator, BaseModel, Discriminator
from pydantic.fields import FieldInfo

from odradek.client.json_types.hints import (
    field_hints,
    is_model,
    is_typed_dict,
    members_of,
    name_of,
    origin_of,
    parts_of,
)
from odradek.client.json_types.unions import objects_among, tag_of
from odradek.client.json_types.writing import field_names


def checked_model(model: type[BaseModel]) -> Any:
    """Return the type to read a model as. Raises TypeError for a union that is guessed, and for a one-way alias."""
    optional_tags: dict[type, set[str]] = {}
    for owner, _ in parts_of(model, model.__name__):
        if is_model(owner):
            _refuse_one_way_aliases(owner)
        for pair, at in _tried_pairs(owner):
            tag = tag_of(pair, at)
            # pydantic reads all fields of each member, so the time would double with each level of a message.
            if all(any(part == owner for part, _ in parts_of(one, at)) for one in pair):
                raise _needs_discriminator(at, "that contains itself", tag)
            for member in pair:
                if not _has_default(origin_of(member), tag):
                    continue
                if not is_model(member):  # only a model remembers which fields it was given
                    raise _needs_discriminator(
                        at, f"in which the tag of {name_of(member)} may be missing", tag
                    )
                optional_tags.setdefault(member, set()).add(tag)
    if not optional_tags:
        return model
    return Annotated[model, AfterValidator(partial(_require_tags, optional_tags))]


def _needs_discriminator(at: str, fault: str, tag: str) -> TypeError:
    return TypeError(
        f"{at} has a union {fault}: inside a model, declare it as Annotated[..., Field(discriminator={tag!r})]"
    )


def _tried_pairs(owner: Any) -> Iterator[tuple[tuple[Any, Any], str]]:
    """Yield each two classes that share a union in a field without a discriminator, with the field's name."""
    kind = origin_of(owner)
    declared = getattr(kind, "model_fields", None) or getattr(kind, "__pydantic_fields__", {})
    for name, hint in field_hints(owner).items():
        parts = list(_declaration_of([hint, declared.get(name) or getattr(kind, name, None)], []))
        if not any(isinstance(one, FieldInfo | Discriminator) and one.discriminator for one in parts):
            for union in (one for one in parts if get_origin(one) in (Union, UnionType)):
                for pair in combinations(objects_among(members_of(union)), 2):
                    yield pair, f"{name_of(owner)}.{name}"


def _declaration_of(parts: Any, seen: list[Any]) -> Iterator[Any]:
    """Yield the types and the annotations that a field is declared with, but not the fields of its classes."""
    for part in parts:
        if not any(part is one for one in seen):
            seen.append(part)
            yield part
            inner = part.metadata if isinstance(part, FieldInfo) else get_args(part)
            behind = [getattr(origin_of(part), name, None) for name in ("__value__", "__supertype__")]
            yield from _declaration_of([*inner, *behind], seen)


def _has_default(kind: Any, name: str) -> bool:
    if is_model(kind):
        return not kind.model_fields[name].is_required()
    if is_typed_dict(kind):
        return name not in kind.__required_keys__
    field = kind.__dataclass_fields__[name]
    return field.default is not MISSING or field.default_factory is not MISSING


def _refuse_one_way_aliases(model: type[BaseModel]) -> None:
    """A field that is written under a name that is not read would come back as its default."""
    is_read_by_name = model.model_config.get("populate_by_name") or model.model_config.get("validate_by_name")
    for name, field in model.model_fields.items():
        written = field.serialization_alias or name
        alias = field.validation_alias or name
        is_read = written in getattr(alias, "choices", [alias]) or (is_read_by_name and written == name)
        if not is_read and not field.exclude:
            raise TypeError(
                f"{model.__name__}.{name} is written as {written!r}, and is not read under that name: "
                "add the name to its validation_alias, with AliasChoices"
            )


def _require_tags(tags: Mapping[type, set[str]], value: Any) -> Any:
    """Raise ValueError if a tag has its value from its default, for pydantic has then guessed the class."""
    parts: Any = ()
    if isinstance(value, BaseModel):
        if missing := tags.get(type(value), set()) - value.model_fields_set:
            raise ValueError(f"the tag {min(missing)!r} of a union is missing")
        parts = [getattr(value, name) for name in value.model_fields_set]
    elif names := field_names(value.__class__):
        parts = [getattr(value, name, None) for name in names]
    elif isinstance(value, dict):
        parts = value.values()
    elif isinstance(value, list | tuple | set | frozenset | deque):
        parts = value
    for part in parts:
        _require_tags(tags, part)
    return value
