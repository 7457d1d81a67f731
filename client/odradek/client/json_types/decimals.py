"""Reads a decimal with all its digits, also from a JSON number such as Java's programs write.

pydantic parses a number with a fraction as a float. So the digits are looked up in the message that is being read."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from contextvars import ContextVar
from decimal import Decimal
from functools import partial
from typing import Annotated, Any, Final

from pydantic import AfterValidator, Field, Tag

_PATTERN: Final = r"^[+-]?([0-9]+(\.[0-9]*)?|\.[0-9]+)([eE][+-]?[0-9]{1,8})?$"

_Digits = dict[float, set[Decimal | None]]
"""The numbers of a message, by the float that they are parsed as. None stands for one that is out of range."""
_message: Final[ContextVar[tuple[bytes, _Digits]]] = ContextVar("message")
"""The JSON, and its digits once a decimal has needed them. pydantic's own context would reach a program's models."""


def read_with_digits(read: Callable[[bytes], Any], data: bytes) -> Any:
    """Call a validator whose type has `EXACT_DECIMAL` in it."""
    token = _message.set((data, {}))
    try:
        return read(data)
    finally:
        _message.reset(token)


def _of_number(value: float) -> Decimal:
    if type(value) is int:
        return Decimal(value)
    data, digits = _message.get()
    if not digits:
        json.loads(data, parse_float=partial(_note, digits))
    match list(digits.get(value, ())):
        case [Decimal() as number]:
            return number
    raise ValueError("this number cannot be read exactly: write the decimal as a string")


def _note(digits: _Digits, text: str) -> None:
    digits.setdefault(float(text), set()).add(Decimal(text) if re.match(_PATTERN, text) else None)


EXACT_DECIMAL: Final[Any] = Annotated[
    Annotated[str, Field(pattern=_PATTERN), AfterValidator(Decimal), Tag("string")]
    | Annotated[int | float, AfterValidator(_of_number), Tag("number")],
    Field(union_mode="left_to_right"),
]
