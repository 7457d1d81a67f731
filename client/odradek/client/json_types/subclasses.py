"""Refuses a part of a message that a subclass has written, such as a `Dog` in a field of type `Animal`.

The JSON has the fields of the subclass, but not its name. They would be ignored as unknown fields, and so be lost."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from functools import lru_cache
from typing import Annotated, Any

from pydantic import GetCoreSchemaHandler, GetPydanticSchema
from pydantic_core.core_schema import CoreSchema, tagged_union_schema

from odradek.client.json_types.writing import CACHED_CLASSES


def refusing_subclasses(kind: type, stand_in: Any, at: str) -> Any:
    """Return a type that is read like `stand_in`, and raises ValueError for the fields of a subclass of `kind`."""

    def schema(_: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        # A discriminator sees the data first. Unlike a validator, it lets pydantic go on by its rules for JSON.
        only_member = {kind.__name__: handler.generate_schema(stand_in)}
        return tagged_union_schema(only_member, lambda value: _name_unless_subclass(kind, at, value))

    return Annotated[Any, GetPydanticSchema(schema)]


def _name_unless_subclass(kind: type, at: str, value: Any) -> str:
    if isinstance(value, dict) and value.keys() > _written_names(kind):
        for subclass in _descendants(kind):
            if value.keys() == _written_names(subclass):
                raise ValueError(
                    f"{at} has the fields of a {subclass.__name__}, which its type {kind.__name__} would lose: "
                    f"declare {subclass.__name__} there, or a union of classes with Literal tags"
                )
    return kind.__name__


def _descendants(kind: Any) -> Iterator[type]:
    for child in kind.__subclasses__():
        yield child
        yield from _descendants(child)


@lru_cache(CACHED_CLASSES)
def _written_names(kind: Any) -> set[str]:
    if dataclasses.is_dataclass(kind):
        return {field.name for field in dataclasses.fields(kind)}
    names = {one.serialization_alias or name for name, one in kind.model_fields.items() if not one.exclude}
    return names | {one.alias or name for name, one in kind.model_computed_fields.items()}
