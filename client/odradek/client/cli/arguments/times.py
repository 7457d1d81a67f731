"""Parses and formats times for all commands. An invalid or ambiguous time raises a ValueError. The forms are:

1790000000                 since 1970 in s, ms, us or ns: the magnitude tells which; 1790000000.25 has a fraction
2026-01-31, 20260131       the start of this day
2026-01-31T08:00:00+01:00  ISO 8601
-1h30m                     this long ago; the unit is required

A date or time without a zone is ambiguous, unless the machine's own time is UTC.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from odradek.client.text.quantities import parse_duration_ms

if TYPE_CHECKING:
    from datetime import datetime

ALLOWED: Final = "2026-01-31T08:00:00Z, -1h (an hour ago), or a Unix timestamp in s, ms, us or ns"

#: Smaller numbers are read as seconds since 1970: as milliseconds they would be before April 1971.
#: A thousand times this separates milliseconds from microseconds, and so on.
_FIRST_MILLISECONDS: Final = 40_000_000_000
#: As seconds, smaller numbers are before September 2001.
_SMALL: Final = 1_000_000_000
#: The numbers that are read as seconds even with `small_is_ms`.
LIKE_SECONDS: Final = range(_SMALL, _FIRST_MILLISECONDS)
#: November 2286. A later time is taken for a typo with one digit too many, because trimming a topic up to that
#: time would delete every record.
_DIGIT_TOO_MANY_MS: Final = 10**13
_FRACTION: Final = re.compile(r"([0-9]+)\.([0-9]+)")
_DATE_AND_SIGN: Final = re.compile(r"(\d{4}-\d\d-\d\d|\d{8})[+-]")


def parse_time_ms(text: str, now_ms: int, *, small_is_ms: bool = False) -> int:
    """Parse a time into ms since 1970-01-01 UTC. With `small_is_ms`, numbers of up to nine digits that are no date are
    ms, for an argument that is documented in ms."""
    text = text.strip()
    if text.isdecimal():
        time_ms = _number_ms(text, now_ms, small_is_ms)
    elif fraction := _FRACTION.fullmatch(text):
        time_ms = _fraction_ms(fraction[1], fraction[2], now_ms)
    elif text.startswith("-"):
        time_ms = now_ms - parse_duration_ms(text[1:])
        if text[1:].isdecimal() and time_ms != now_ms:
            raise ValueError(
                f"{text!r} is ambiguous: write {text}s for seconds, or {text}ms for milliseconds"
            )
    else:
        moment = _moment(text)
        if moment is None:
            raise ValueError(f"{text!r} is not a time: write {ALLOWED}")
        if _DATE_AND_SIGN.match(text):
            # Python reads the +05:00 of 2026-01-31+05:00 as the time of day, XML as the zone.
            raise _ambiguous(text, f"{moment.isoformat()}Z", f"{moment.date()}T00:00:00 in another zone")
        time_ms = _since_1970_ms(text, moment)
    if time_ms < 0:
        raise ValueError(f"{text!r} is before 1970, and no record is that old")
    return time_ms


def parse_timestamp_ms(text: str, now_ms: int) -> int:
    """Parse the timestamp of a record to produce into ms. `-1` is Kafka's value for no timestamp."""
    text = text.strip()
    if text[1:].isdecimal():
        text = text.removeprefix("+")
    return -1 if text == "-1" else parse_time_ms(text, now_ms, small_is_ms=True)


def format_time_ms(time_ms: int) -> str:
    """Format a time as `2026-01-31T08:00:00.000Z`, or as a number if it is beyond the year 9999."""
    from datetime import UTC, datetime, timedelta

    try:
        moment = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=time_ms)
    except OverflowError:
        return f"{time_ms} ms since 1970"
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _number_ms(text: str, now_ms: int, small_is_ms: bool) -> int:
    digits = len(text)
    if digits > 20 or int(text) >= _FIRST_MILLISECONDS * 10**9:
        raise ValueError(f"{text!r} is not a time: it is too large even for ns since 1970")
    number = int(text)
    # 20260131, 2026013108, 202601310800 and 20260131080000 may be meant as a date.
    date = _moment(f"{text[:8]}T{text[8:]:0<2}") if digits in (8, 10, 12, 14) else None
    if date is not None and not 1970 <= date.year < 2100:
        date = None
    if date is not None and digits == 8:
        return _since_1970_ms(text, date)
    if small_is_ms and number < _SMALL:
        return number
    # 2026, 202612, 2026353, 261219 and 19122026 are rather a year, a month or a day than seconds in 1970.
    if digits in (6, 8) or (4 <= digits < 8 and 1970 <= int(text[:4]) < 2100):
        raise _ambiguous(text, f"{format_time_ms(number * 1000)} in s", f"{format_time_ms(number)} in ms")
    time_ms = number if number >= _FIRST_MILLISECONDS else number * 1000
    while time_ms >= _FIRST_MILLISECONDS * 1000:
        time_ms //= 1000
    # Seconds up to today are never refused, although some of them can be read as a date.
    if date is not None and (digits == 12 or time_ms > now_ms):
        raise _ambiguous(text, f"{format_time_ms(time_ms)} as a number", f"{date.isoformat()}Z as a date")
    if time_ms >= _DIGIT_TOO_MANY_MS:
        raise ValueError(f"{text!r} has a digit too many: it would be {format_time_ms(time_ms)}")
    return time_ms


def _fraction_ms(whole: str, fraction: str, now_ms: int) -> int:
    """Parse an epoch time with a decimal fraction into ms. The fraction is ignored unless the unit is seconds."""
    if len(whole.lstrip("0")) < len(str(_SMALL)):
        raise ValueError(f"'{whole}.{fraction}' is not a time: write {ALLOWED}")
    time_ms = _number_ms(whole, now_ms, small_is_ms=False)
    return time_ms + (int(f"{fraction:0<3.3}") if int(whole) < _FIRST_MILLISECONDS else 0)


def _ambiguous(text: str, one: str, other: str) -> ValueError:
    return ValueError(f"{text!r} is ambiguous: {one}, or {other}; write a time such as 2026-01-31T08:00:00Z")


def _moment(text: str) -> datetime | None:
    from datetime import datetime

    try:
        return datetime.fromisoformat(text.upper())
    except ValueError:
        return None


def _since_1970_ms(text: str, moment: datetime) -> int:
    from datetime import UTC

    if moment.tzinfo is None:
        try:
            local = moment.astimezone()
        except (OSError, OverflowError, ValueError):  # the system has no zone for such a year
            local = moment
        if local.utcoffset():
            raise ValueError(
                f"{text!r} has no time zone: write {local.isoformat()} for this machine's,"
                f" or {moment.isoformat()}Z for UTC"
            )
        moment = moment.replace(tzinfo=UTC)
    return round(moment.timestamp() * 1000)
