"""Converts the JSON of Avro's logical types to the number or the bytes that are stored."""

from __future__ import annotations

import re
import struct
from contextlib import suppress
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Any, Final
from uuid import UUID

from odradek.proto.schemas.decoding.avro import DIGITS, EPOCH, SCALE_MAX
from odradek.proto.schemas.encoding import values
from odradek.proto.schemas.encoding.values import Misfit, inside, shown, wrong, zigzag

_TIME: Final = re.compile(
    r"(?P<clock>\d{4}-\d\d-\d\d[Tt ]\d\d:\d\d(?P<seconds>:\d\d)?)(?(seconds)(?:\.(?P<fraction>\d+))?)"
    r"(?P<zone>[Zz]|[+-]\d\d(?::?\d\d)?)?"
)
_A_DATE: Final = "a date such as 2026-01-31"
_EXAMPLES: Final = {
    "timestamp": "a time with its zone, such as 2026-01-31T08:00:00Z",
    "local-timestamp": "a time without a zone, such as 2026-01-31T08:00:00",
    "time": "a time of day, such as 08:00:00",
}
_CONNECT_DATES: Final = ("io.debezium.time.Date", "org.apache.kafka.connect.data.Date")
_CONNECT_DATE: Final = "connect-date"
"""A date that decoding prints as its count of days, so that a cell may hold that count too."""
_DURATION: Final = ("months", "days", "milliseconds")
_BARE_DATE: Final = re.compile(
    r"(19|20|21)\d\d(0[1-9]|1[0-2])(0[1-9]|[12]\d|3[01])(([01]\d|2[0-3])[0-5]\d([0-5]\d(\d{3})?)?)?"
)
_LAST_BARE_TIME: Final = 23_59_59
_FOURTEEN_DIGITS: Final = range(10**13, 10**14)
"""As milliseconds, these are the years 2286 to 5138. So they are a date and a time, in whatever order."""
_DAY_S: Final = 86_400
_YEAR_S: Final = 365 * _DAY_S
_YEAR_10000_S: Final = 253_402_300_800


def logical_type_of(schema: Any) -> str:
    """Return the logical type, or "". Debezium marks its dates only with a name of Kafka Connect."""
    if schema.get_prop("logicalType") is None and schema.get_prop("connect.name") in _CONNECT_DATES:
        return _CONNECT_DATE
    return str(schema.get_prop("logicalType") or "")


def is_decimal(schema: Any) -> bool:
    """Return whether a type `bytes` or `fixed` is written as a number."""
    logical, scale = schema.get_prop("logicalType"), schema.get_prop("scale") or 0
    return logical == "big-decimal" or (
        logical == "decimal" and isinstance(scale, int) and abs(scale) <= SCALE_MAX
    )


def number_of(value: Any, logical: str) -> Any:
    """Convert a date or a time in ISO 8601. Any other value is returned as it is."""
    if logical in ("date", _CONNECT_DATE) and values.is_number(value) and _spells_a_date(value):
        raise wrong(_A_DATE, value)  # as a count of days, it is 50,000 years away
    if type(value) is not str:
        return value
    if logical in ("date", _CONNECT_DATE):
        return _days(value)
    kind, _, unit = logical.rpartition("-")
    return _ticks(value, kind, DIGITS[unit]) if kind in _EXAMPLES and unit in DIGITS else value


def check_count_in_cell(number: int | Decimal, logical: str) -> None:
    """Raise Misfit if a number in a cell may mean something else than the count that its logical type stores."""
    if logical == "date":  # each spreadsheet counts days from another day
        raise wrong(_A_DATE, number)
    kind, _, unit = logical.rpartition("-")
    if kind not in _EXAMPLES or unit not in DIGITS or number == 0:
        return
    per_second = 10 ** DIGITS[unit]
    if kind == "time":
        is_count = _LAST_BARE_TIME < number < _DAY_S * per_second
    else:
        # A count in a larger unit is a time near 1970, and one in a smaller unit is after the year 9999.
        is_plausible = _YEAR_S * per_second < abs(number) < _YEAR_10000_S * per_second
        has_digits_of_a_date = int(number) in _FOURTEEN_DIGITS and unit == "millis"
        is_count = is_plausible and not has_digits_of_a_date and not _spells_a_date(number)
    is_rounded = "E+" in str(number)  # a spreadsheet saves 1.76985E+12
    if is_rounded or not is_count:
        raise wrong(_EXAMPLES[kind], number)


def _spells_a_date(number: int | Decimal) -> bool:
    """Return whether a number reads as 20260131, with or without a time such as 0800, 080000 or 080000123."""
    return _BARE_DATE.fullmatch(str(number).removesuffix(".0")) is not None


def _days(text: str) -> int:
    if re.fullmatch(r"\d{4}-\d\d-\d\d", text):
        with suppress(ValueError):
            return (date.fromisoformat(text) - EPOCH.date()).days
    raise wrong(_A_DATE, text)


def _ticks(text: str, kind: str, digits: int) -> int:
    found = _TIME.fullmatch(f"1970-01-01T{text}" if kind == "time" else text)
    if not found or bool(found["zone"]) != (kind == "timestamp"):
        raise wrong(_EXAMPLES[kind], text)
    try:
        moment = datetime.fromisoformat((found["clock"] + (found["zone"] or "")).upper())
    except ValueError:
        raise wrong(_EXAMPLES[kind], text) from None
    fraction = (found["fraction"] or "").rstrip("0")
    if len(fraction) > digits:
        raise Misfit(f"has too many digits: {shown(text)} has more than {digits} after the point")
    elapsed = moment.replace(tzinfo=None) - EPOCH - (moment.utcoffset() or timedelta())
    return int(elapsed // timedelta(seconds=1) * 10**digits + int(fraction.ljust(digits, "0")))


def bytes_of(value: Any, schema: Any) -> bytes:
    """Convert a value of the type `bytes` or `fixed`."""
    logical = schema.get_prop("logicalType")
    size = schema.size if schema.type == "fixed" else None
    if logical == "big-decimal":
        return _big_decimal(value)
    if is_decimal(schema):
        return _decimal(value, schema.get_prop("scale") or 0, schema.get_prop("precision"), size)
    if logical == "uuid" and size == 16:
        return uuid_of(value).bytes
    if logical == "duration" and size == 12:
        return _duration(value)
    return values.as_bytes(value)


def uuid_of(value: Any) -> UUID:
    if type(value) is str:
        with suppress(ValueError):
            return UUID(value)
    raise wrong("a UUID", value)


def _decimal(value: Any, scale: int, precision: Any, size: int | None) -> bytes:
    digits = values.unscaled(
        values.as_decimal(value), scale, precision if isinstance(precision, int) else None
    )
    return values.twos_complement(digits).rjust(size or 0, b"\xff" if digits < 0 else b"\0")


def _big_decimal(value: Any) -> bytes:
    number = values.as_decimal(value)
    scale = values.scale_of(number)
    digits = values.twos_complement(values.unscaled(number, scale))
    return zigzag(len(digits)) + digits + zigzag(scale)


def _duration(value: Any) -> bytes:
    if type(value) is not dict or value.keys() != set(_DURATION):
        raise wrong("an object with just months, days and milliseconds", value)
    return struct.pack(
        "<3I", *[inside(name, values.as_integer, value[name], range(2**32)) for name in _DURATION]
    )
