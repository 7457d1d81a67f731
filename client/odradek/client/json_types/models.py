"""Checks a pydantic model, which is read by its own rules, for the places at which these rules would guess."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from functools import partial
from itertools import combinations
from typing import Annotated, Any

from pydantic import AfterValidator, BaseModel

from odradek.client.json_types.hints import is_model, members_of, parts_of
from odradek.client.json_types.unions import objects_among, tag_of


def checked_model(model: type[BaseModel]) -> Any:
    """Return the type to read a model as. Raises TypeError for a union without a tag, and for a one-way alias."""
    optional_tags: dict[type, set[str]] = {}
    for part, at in parts_of(model, model.__name__):
        if is_model(part):
            _refuse_one_way_aliases(part)
        for pair in combinations(objects_among(members_of(part)), 2):
            tag = tag_of(pair, at)
            for member in filter(is_model, pair):
                if not member.model_fields[tag].is_required():
                    optional_tags.setdefault(member, set()).add(tag)
    if not optional_tags:
        return model
    return Annotated[model, AfterValidator(partial(_require_tags, optional_tags))]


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
    elif isinstance(value, dict):
        parts = value.values()
    elif isinstance(value, list | tuple | set | frozenset | deque):
        parts = value
    for part in parts:
        _require_tags(tags, part)
    return value
