"""Builds pydantic's validator for the type of a message."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, partial
from typing import Any, cast

from pydantic import BaseModel, ConfigDict, PydanticUserError, TypeAdapter
from pydantic_core import SchemaError

from odradek.client.json_types.decimals import read_with_digits
from odradek.client.json_types.hints import is_model, name_of, unwrapped
from odradek.client.json_types.stand_ins import StandIns, deferred


def reader_of(kind: Any) -> Callable[[bytes], Any]:
    """Return the function that reads JSON as `kind`. Raises TypeError if the type cannot be read without loss."""
    stand_ins = StandIns(refuses_subclasses=False)
    quick = _validator_of(kind, stand_ins)
    if not (classes := stand_ins.inner_classes):
        return quick
    # Looking for the fields of subclasses is slow, and a program may import its first subclass at any time.
    careful = cache(lambda: _validator_of(kind, StandIns(refuses_subclasses=True)))
    return lambda data: (careful() if any(map(type.__subclasses__, classes)) else quick)(data)


def quick_reader_of(kind: Any) -> Callable[[bytes], Any]:
    """Return a reader that takes a subclass for its base class, for a caller that compares the result itself."""
    return _validator_of(kind, StandIns(refuses_subclasses=False))


def _validator_of(kind: Any, stand_ins: StandIns) -> Callable[[bytes], Any]:
    name = name_of(unwrapped(kind))
    # Strict, so that neither "5" nor true is an int. That does not reach into a model, which has its own setting.
    config = ConfigDict(strict=True, title=name)
    try:
        stand_in = stand_ins.of_message(kind, name)
        if is_model(stand_in):
            return cast("type[BaseModel]", stand_in).model_validate_json
        # Deferred, because an adapter takes no configuration if its type is itself a class with fields.
        read = TypeAdapter(deferred(lambda: stand_in), config=config).validator.validate_json
        return partial(read_with_digits, read) if stand_ins.has_decimals else read
    except (PydanticUserError, SchemaError, NameError) as error:
        # pydantic's further sentences advise settings that a program cannot make here.
        cause = str(error).partition(". ")[0].partition("\n\n")[0]
        raise TypeError(f"pydantic cannot read {name}: {cause}") from error
