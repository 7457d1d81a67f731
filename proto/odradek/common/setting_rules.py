"""The rules for settings that people type or write in a file: units, as in `retention.ms=7d`, and warnings.

The APIs take only plain numbers, as Kafka does, and the name of a setting tells their unit. A value that could mean
two things is refused, because a retention that is shorter than intended deletes records."""

from __future__ import annotations

import re
from math import inf
from typing import Final

from odradek.common.units import DURATION_UNITS_MS, exact_duration_ms, parse_size_bytes

_TIME_NAME: Final = re.compile(r"\.(ms|millis|secs|seconds|minutes|hours)$")
_SIZE_NAME: Final = re.compile(r"\bbytes\b|\.buffer\.size$|\.throttled\.rate$|_byte_rate$")
_RATE_NAME: Final = re.compile(r"(rate|per\.second)$")
_GROUPED_DIGITS: Final = re.compile(r"[1-9][0-9]{0,2}\.[0-9]{3} *[A-Za-z]")
_LENGTH_MAX: Final = 100
"""Of a time or a size. A longer one would be slow to match, and overflow a float."""
_KEEPS_RECORDS: Final = re.compile(
    r"^(log\.)?retention\.(ms|minutes|hours|bytes)$|(delete\.retention|compaction\.lag)\.ms$"
)


def without_unit(name: str, value: str) -> str:
    """Convert a time or a size to the plain number that the setting `name` takes, and return any other value as it is.

    Raises ValueError for a unit that is unknown, ambiguous or of the wrong kind."""
    text = value.strip()
    unit_ms = DURATION_UNITS_MS[found[1]] if (found := _TIME_NAME.search(name)) else None
    if not text or not (unit_ms or _SIZE_NAME.search(name)):
        return value
    if len(text) > _LENGTH_MAX:
        raise ValueError(f"{name}: a time or a size has at most {_LENGTH_MAX} characters")
    if re.fullmatch(r"[+-]?[0-9.]+([eE][+-]?[0-9]+)?", text):
        return value
    try:
        if "=" in text:
            raise ValueError("give each setting as a line or an argument of its own")
        if _GROUPED_DIGITS.match(text):
            raise ValueError("the dot is ambiguous: it may separate thousands. Write a whole number")
        return str(_time(name, text, unit_ms) if unit_ms else _size(name, text))
    except ValueError as error:
        unlimited = ". -1 means no limit" if re.fullmatch(r"(log\.)?retention\.\w+", name) else ""
        raise ValueError(f"{name}={value}: {error}{unlimited}") from None


def warning_of_unit(name: str, value: str) -> str:
    """Return a warning if a retention is so small that its unit was probably forgotten, else ""."""
    text, is_ms = value.strip(), name.endswith((".ms", ".millis"))
    is_small = text.isdecimal() and len(text) <= 3 and int(text) > 1
    if not (is_small and "retention" in name and (is_ms or _SIZE_NAME.search(name))):
        return ""
    unit, other = ("ms", "d") if is_ms else (" bytes", "GiB")
    return f"{name}={text} is {text}{unit}: a value can have a unit, as in {text}{other}"


def warning_of_no_effect(name: str, value: str, documentation: str) -> str:
    """Return a warning if the cluster accepts a setting and ignores it, as its documentation says, else ""."""
    is_ignored = "no effect" in documentation and (name, value) != ("cordoned.log.dirs", "*")
    return f"{name}: {documentation}" if is_ignored else ""


def may_delete(name: str, old: str | None, new: str | None) -> bool:
    """Return whether a change may make the nodes delete records. None is a value that is not known, as a default."""
    if new is not None and new == old:
        return False
    if name == "unclean.leader.election.enable":
        return (new or "").strip().lower() != "false"
    if name == "remote.storage.enable":  # switching it off deletes the records that are only in the store
        was_off = (old or "").strip().lower() == "false"
        return not was_off and (new or "").strip().lower() != "true"
    if _KEEPS_RECORDS.search(name):
        return _limit(new, unknown=0) < _limit(old, unknown=inf)
    return name in ("cleanup.policy", "log.cleanup.policy")


def _limit(value: str | None, unknown: float) -> float:
    try:
        number = int(value or "")
    except ValueError:
        return unknown
    return inf if number < 0 else number


def _time(name: str, text: str, unit_ms: int) -> int:
    total = exact_duration_ms(text, may_be_months="retention" in name)
    if total % unit_ms:
        raise ValueError(f"this setting takes only whole {name.rpartition('.')[2]}")
    return int(total // unit_ms)


def _size(name: str, text: str) -> int:
    if _RATE_NAME.search(name) and text.endswith("/s"):
        if text.endswith("b/s") and not text.islower():
            raise ValueError("a small b may mean bits: write the bytes per second, such as 10MB")
        text = text.removesuffix("/s")
    size = parse_size_bytes(text)
    if not size and text.strip("0.")[:1].isdecimal():
        raise ValueError("this is less than a byte")
    return size
