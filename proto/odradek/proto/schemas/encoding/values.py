"""Checks of JSON values that all formats share, and the error for a value that does not fit its schema."""

from __future__ import annotations

import json
import math
import struct
from base64 import b64decode
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from decimal import Decimal
from difflib import get_close_matches
from typing import Any, Final, TypeVar

from odradek.proto.schemas import exact_json

T = TypeVar("T")

NOT_FINITE: Final = {"NaN": math.nan, "Infinity": math.inf, "-Infinity": -math.inf}
_SHOWN_LENGTH: Final = 60
_NAMES_SHOWN: Final = 10
_ONE_BYTE: Final = [bytes([number]) for number in range(0x80)]


class Misfit(ValueError):
    """A value does not fit its schema. `reason` continues a sentence that begins with the value's path."""

    def __init__(self, reason: str, *path: str | int) -> None:
        super().__init__(reason)
        self.reason = reason
        self.path = list(path)

    def within(self, step: str | int) -> Misfit:
        """Put the name of a field or the index of an item before the path."""
        self.path.insert(0, step)
        return self

    def __str__(self) -> str:
        steps = "".join(map(_step, self.path)).removeprefix(".")
        return f"the field {steps} {self.reason}" if steps else f"it {self.reason}"


def _step(step: str | int) -> str:
    is_plain = isinstance(step, str) and step.removeprefix("@").isidentifier()
    return f".{step}" if is_plain else f"[{shown(step)}]"


def inside(step: str | int, function: Callable[..., T], *arguments: Any) -> T:
    """Call a function for a field or an item, whose name or index is then part of the path of a `Misfit`."""
    try:
        return function(*arguments)
    except Misfit as misfit:
        raise misfit.within(step) from None


def parsed(text: str) -> Any:
    try:
        return exact_json.loads(text)
    except json.JSONDecodeError as error:
        line = f"line {error.lineno}, " if error.lineno > 1 else ""
        raise Misfit(f"is not JSON: {error.msg.removesuffix(' at')} at {line}column {error.colno}") from None
    except ValueError as error:
        raise Misfit(f"is not usable JSON: {str(error).partition(';')[0]}") from None


def shown(value: Any) -> str:
    """Return a few words for a value in a message."""
    if isinstance(value, dict | list):
        return "an object" if isinstance(value, dict) else "an array"
    text = exact_json.dumps(value).encode(errors="backslashreplace").decode()
    return text if len(text) <= _SHOWN_LENGTH else f"{text[:_SHOWN_LENGTH]}..."


def listed(names: Collection[str]) -> str:
    more = " or ..." if len(names) > _NAMES_SHOWN else ""
    return " or ".join(list(names)[:_NAMES_SHOWN]) + more


def wrong(wanted: str, value: Any) -> Misfit:
    return Misfit(f"must be {wanted}, not {shown(value)}")


def unknown_field(name: str, owner: str, known: Collection[str]) -> Misfit:
    if name == "@unknown_bytes":
        return Misfit(
            "stands for data that was not decoded: remove it to write the record without them", name
        )
    hint = "".join(f" (did you mean {one}?)" for one in get_close_matches(name, known, 1))
    return Misfit(f"is not in {owner}{hint}", name)


def is_named(full_name: str, given: Any) -> bool:
    """Return whether `given` is a type's name, with or without its namespace."""
    return isinstance(given, str) and f".{full_name}".endswith(f".{given.removeprefix('.')}")


def type_named(given: Any, full_names: Collection[str]) -> str | None:
    """Return the only type that `given` names."""
    if isinstance(given, str) and given in full_names:
        return given
    found = [name for name in full_names if is_named(name, given)]
    return found[0] if len(found) == 1 else None


def closest(value: Any, fields_of: Mapping[str, Collection[str]]) -> str:
    """Return the type that an object which fits none was probably meant for: the one with most of its fields."""
    names = set(value) if isinstance(value, dict) else set()
    return max(fields_of, key=lambda name: len(names.intersection(fields_of[name])))


def ambiguous(names: Collection[str]) -> Misfit:
    return Misfit(f'may be {listed(names)}: say which with a field such as "@type":"{next(iter(names))}"')


def is_number(value: Any) -> bool:
    return type(value) is int or isinstance(value, Decimal)


def as_object(value: Any) -> dict[str, Any]:
    if type(value) is not dict:
        raise wrong("an object", value)
    return value


def as_array(value: Any) -> list[Any]:
    if type(value) is not list:
        raise wrong("an array", value)
    return value


def as_boolean(value: Any) -> bool:
    if type(value) is not bool:
        raise wrong("true or false", value)
    return value


def as_utf8(value: Any) -> bytes:
    if type(value) is not str:
        raise wrong("a string", value)
    try:
        return value.encode()
    except UnicodeEncodeError:
        raise Misfit("has half of a surrogate pair, which is not a character") from None


def as_bytes(value: Any) -> bytes:
    """Decode base64 in either alphabet, with or without its padding."""
    if type(value) is str:
        with suppress(ValueError):
            return b64decode(value + "=" * (-len(value) % 4), b"-_", validate=True)
    raise wrong("a string in base64", value)


def as_decimal(value: Any) -> Decimal:
    if not is_number(value):
        raise wrong("a number", value)
    return Decimal(value)


def as_integer(value: Any, allowed: range) -> int:
    if type(value) is not int:
        if not isinstance(value, Decimal) or value != int(value):
            raise wrong("a whole number", value)
        return as_integer(int(value), allowed)
    if not allowed.start <= value < allowed.stop:
        raise wrong(f"from {allowed[0]} to {allowed[-1]}", value)
    return value


def as_float(value: Any, layout: str) -> float:
    """Round a number to the `struct` layout "<f" or "<d"."""
    if type(value) is str and value in NOT_FINITE:
        return NOT_FINITE[value]
    try:
        number: float = struct.unpack(layout, struct.pack(layout, float(as_decimal(value))))[0]
    except OverflowError:
        number = math.inf
    if math.isfinite(number):
        return number
    raise Misfit(f"is too large for a {'float' if layout == '<f' else 'double'}: {shown(value)}")


def scale_of(number: Decimal) -> int:
    """Return the number of digits that are written after the point."""
    return max(0, -int(number.as_tuple().exponent))


def unscaled(number: Decimal, scale: int, precision: int | None = None) -> int:
    """Return a decimal's digits as a whole number, of which the last `scale` stand after the point."""
    numerator, denominator = number.as_integer_ratio()
    digits, rest = divmod(numerator * 10 ** max(scale, 0), denominator * 10 ** max(-scale, 0))
    if rest:
        raise Misfit(f"has too many digits: {shown(number)} has more than {scale} after the point")
    if precision and len(str(abs(digits))) > precision:
        raise Misfit(
            f"has too many digits: {shown(number)} has more than {precision - scale} before the point"
        )
    return int(digits)


def twos_complement(number: int) -> bytes:
    return number.to_bytes(max(number, ~number).bit_length() // 8 + 1, signed=True)


def zigzag(number: int) -> bytes:
    """Encode a number as Avro does, and as the indexes of a Protobuf message are."""
    rest = (number << 1) ^ (number >> 63)
    if rest <= 0x7F:
        return _ONE_BYTE[rest]
    data = bytearray()
    while rest > 0x7F:
        data.append(rest & 0x7F | 0x80)
        rest >>= 7
    data.append(rest)
    return bytes(data)
