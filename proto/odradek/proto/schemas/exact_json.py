"""Reads and prints JSON without rounding: a number with a fraction or an exponent is a `Decimal`."""

import json
from collections import Counter
from decimal import Decimal, InvalidOperation
from json.encoder import encode_basestring
from typing import Any, Final, NoReturn

EXPONENT_MAX: Final = 1000
"""A short number with a huge exponent would take gigabytes once its digits are spelled out."""

quoted: Final = encode_basestring
"""Print a string, and escape only what JSON demands."""
_plain: Final = json.JSONEncoder(ensure_ascii=False).encode


class Scientific(Decimal):
    """A number that was written with an exponent, as floats are printed and decimals are not."""


def dumps(value: Any) -> str:
    """Print a value on one line, without spaces."""
    if type(value) is str:
        return quoted(value)
    if isinstance(value, dict):
        return "{" + ",".join([f"{quoted(name)}:{dumps(one)}" for name, one in value.items()]) + "}"
    if isinstance(value, list):
        return "[" + ",".join([dumps(one) for one in value]) + "]"
    if isinstance(value, Decimal):
        return format(value, "f")
    return str(value) if type(value) is int else _plain(value)


def loads(text: str) -> Any:
    """Parse a text. Raises ValueError, also for a name that an object has twice."""
    return _decoder.decode(text)


def _number(text: str) -> Decimal:
    has_exponent = "e" in text or "E" in text
    if not has_exponent and len(text) <= EXPONENT_MAX:
        return Decimal(text)
    try:
        number = Scientific(text) if has_exponent else Decimal(text)
        if -EXPONENT_MAX <= int(number.as_tuple().exponent) <= EXPONENT_MAX:
            return number
    except InvalidOperation:
        pass
    raise ValueError(f"the number {text:.40} has too many digits")


def _constant(name: str) -> NoReturn:
    raise ValueError(f"{name} needs quotes")


def _object(members: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(members)
    if len(found) < len(members):
        [(repeated, _)] = Counter(name for name, _ in members).most_common(1)
        raise ValueError(f"an object has the name {_plain(repeated):.80} twice")
    return found


_decoder: Final = json.JSONDecoder(parse_float=_number, parse_constant=_constant, object_pairs_hook=_object)
