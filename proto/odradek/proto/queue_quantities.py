"""Parses the values of queue options that people type, in the command and in a definitions file. Raises ValueError."""

from __future__ import annotations

from typing import Final

from odradek.common.setting_rules import without_unit
from odradek.common.units import parse_duration_with_unit_ms
from odradek.proto.kafka.config_types import INT64_MAX
from odradek.proto.queue_configs import MAX_BYTES

_INT32_MAX: Final = 2**31 - 1
_NO_LIMIT: Final = "none"


def count_up_to(most: int, text: str) -> int:
    if not (text.isdecimal() and 1 <= int(text) <= most):
        raise ValueError(f"{text!r} is not a number from 1 to {most}")
    return int(text)


def duration_ms(text: str) -> int:
    if (parsed_ms := parse_duration_with_unit_ms(text)) > _INT32_MAX:
        raise ValueError(f"{text!r} is too long: the limit is 24d")
    return parsed_ms


def length_limit(text: str) -> int:
    """Parse a number of messages. Returns 0 for no limit."""
    if text.lower() == _NO_LIMIT:
        return 0
    if not text.isdecimal():
        raise ValueError(f"{text!r} is not a number of messages, nor {_NO_LIMIT}")
    return _checked_limit(text, int(text))


def size_limit(text: str) -> int:
    """Parse a size into bytes. Returns 0 for no limit."""
    if text.lower() == _NO_LIMIT:
        return 0
    plain = without_unit(MAX_BYTES, text).strip()
    if not plain.isdecimal():
        raise ValueError(f"{text!r} is not a size: write a whole number of bytes, or a unit as in 500MB")
    return _checked_limit(text, int(plain))


def _checked_limit(text: str, limit: int) -> int:
    if limit == 0:  # RabbitMQ's 0 lets no message wait, and the API's 0 lets all
        raise ValueError(f"{text!r} is ambiguous: write at least 1, or {_NO_LIMIT} for no limit")
    if limit > INT64_MAX:
        raise ValueError(f"{text!r} is too large: write {_NO_LIMIT} for no limit")
    return limit
