"""Checks of the arguments of patterns, which raise a TypeError or ValueError that names the argument.

A pattern checks them when it is constructed. Much of what it is given is first used when a handler fails, and a wrong
handler would make a dead letter of every record."""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable
from numbers import Real
from typing import Any, Final, TypeVar

from odradek.client.patterns.worker.handlers import is_async

T = TypeVar("T")

_TOPIC: Final = re.compile(r"(?!\.\.?$)[A-Za-z0-9._-]{1,249}")


def check_name(name: str, value: Any) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{name} must be a str, not {value!r:.80}")
    if not value:
        raise ValueError(f"{name} is empty")
    return value


def check_topic(name: str, value: Any) -> str:
    if not _TOPIC.fullmatch(check_name(name, value)):
        raise ValueError(
            f"{name} {value!r:.300} is not the name of a topic, which has up to 249 ASCII letters, digits, dots,"
            " underscores and hyphens"
        )
    return str(value)


def check_number(name: str, value: T, least: float) -> T:
    if not isinstance(value, Real):
        unit = " of milliseconds" if name.endswith("_ms") else ""
        raise TypeError(f"{name} must be a number{unit}, not {value!r:.80}")
    if not float(value) >= least:  # also NaN
        raise ValueError(f"{name} must be at least {least}, not {value}")
    return value


def check_function(name: str, function: Any, *takes: str) -> None:
    """Check that a function can be called with as many arguments as `takes` describes."""
    if not callable(function):
        hint = ": give the function, without calling it" if inspect.isawaitable(function) else ""
        raise TypeError(f"{name} must be a function, not {function!r:.80}{hint}")
    try:
        signature = inspect.signature(function, follow_wrapped=False)
    except (ValueError, TypeError):  # some built-in functions have none
        return
    try:
        signature.bind(*takes)
    except TypeError as error:
        count = "one argument" if len(takes) == 1 else f"{len(takes)} arguments"
        raise TypeError(f"{name} must take {count}, {' and '.join(takes)}: {error}") from None


def check_plain_function(name: str, function: Callable[..., Any], *takes: str) -> None:
    """Check a function whose result is used without an await."""
    check_function(name, function, *takes)
    if is_async(function):
        raise TypeError(f"{name} must be a plain function: an `async def` would never be awaited")


def check_like(name: str, value: T, example: str, *attributes: str) -> T:
    """Check that a value has these attributes, as `example` does. A program may give an object of its own class."""
    is_class = isinstance(value, type) and any(
        inspect.isfunction(inspect.getattr_static(value, one, None)) for one in attributes
    )
    if is_class or not all(hasattr(value, one) for one in attributes):
        raise TypeError(f"{name} must be an object such as {example}, not {value!r:.80}")
    return value
