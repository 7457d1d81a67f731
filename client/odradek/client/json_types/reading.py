"""Builds pydantic's validator for the type of a message."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, cast

from pydantic import BaseModel, ConfigDict, PydanticUserError, TypeAdapter
from pydantic_core import SchemaError

from odradek.client.json_types.hints import is_model, name_of, unwrapped
from odradek.client.json_types.stand_ins import StandIns, deferred


def reader_of(kind: Any) -> Callable[[bytes], Any]:
    """Return the function that reads JSON as `kind`. Raises TypeError if the type cannot be read without loss."""
    name = name_of(unwrapped(kind))
    # Strict, so that neither "5" nor true is an int. That does not reach into a model, which has its own setting.
    config = ConfigDict(strict=True, title=name)
    try:
        stand_in = StandIns().of(kind, name)
        if is_model(stand_in):
            return cast("type[BaseModel]", stand_in).model_validate_json
        # Deferred, because an adapter takes no configuration if its type is itself a class with fields.
        return TypeAdapter(deferred(lambda: stand_in), config=config).validator.validate_json
    except (PydanticUserError, SchemaError, NameError) as error:
        # pydantic's further sentences advise settings that a program cannot make here.
        cause = str(error).partition(". ")[0].partition("\n\n")[0]
        raise TypeError(f"pydantic cannot read {name}: {cause}") from error
