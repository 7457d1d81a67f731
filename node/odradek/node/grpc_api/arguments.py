"""Fields of requests that several services check in the same way. Pure; raises RefusalError (INVALID_ARGUMENT)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sized
from re import Pattern
from typing import Any, Final

from odradek.node.grpc_api.refusal import invalid
from odradek.proto.slices import Steps

PATTERN_LENGTH_MAX: Final = 1000
PATTERN_BYTES_MAX: Final = 1 << 20
"""Of memory for a compiled pattern."""


def required(value: str, field: str) -> str:
    if not value:
        raise invalid(f"{field} is empty: give a name", field=field)
    return value


def some(values: Sized, field: str) -> None:
    if not values:
        raise invalid(f"{field} is empty: give at least one", field=field)


def chosen(value: int, names: Mapping[str, int], field: str) -> None:
    """`value` is one of those that `names`, the items of an enum, allow."""
    if value not in names.values():
        raise invalid(f"{field} {value}: allowed are {', '.join(names)}", field=field)


def pattern_of(text: str, field: str) -> Pattern[str] | None:
    """The regular expression, None for no text. RE2's, whose time is linear: no pattern holds up the event loop."""
    if not text:
        return None
    if len(text) > PATTERN_LENGTH_MAX:
        raise invalid(
            f"{field} has {len(text)} characters; at most {PATTERN_LENGTH_MAX} are allowed", field=field
        )
    import re2  # here, because few requests have a pattern

    options = re2.Options()
    options.log_errors = False
    options.max_mem = PATTERN_BYTES_MAX
    try:
        pattern: Pattern[str] = re2.compile(text, options)
    except re2.error as error:
        raise invalid(
            f"{field} is not a regular expression in RE2's syntax: {_reason(error)}", field=field
        ) from None
    return pattern


def _reason(error: Exception) -> str:
    reason = error.args[0] if error.args else error
    return reason.decode("utf-8", "replace") if isinstance(reason, bytes) else str(reason)


def distinct_partitions(entries: Iterable[Any], field: str) -> Steps[list[tuple[str, int]]]:
    """The (topic, partition) of each entry, none of which may be there twice."""
    seen: dict[tuple[str, int], None] = {}
    for one in entries:
        topic, partition = required(one.topic, f"topic of {field}"), one.partition
        if (topic, partition) in seen:
            raise invalid(f"{field} has partition {partition} of topic '{topic}' more than once", field=field)
        seen[topic, partition] = None
        yield
    return list(seen)
