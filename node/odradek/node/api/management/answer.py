"""Defines what a handler of the management API returns."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from http import HTTPStatus
from typing import Final, NamedTuple

encode: Final = json.JSONEncoder(separators=(",", ":")).encode


class ShortAnswer(NamedTuple):
    """A small response. Without a `value` it has no body."""

    value: object = None
    status: HTTPStatus = HTTPStatus.OK
    location: str = ""


class LongAnswer(NamedTuple):
    """A response with the status 200 whose JSON is made part by part, as fast as the client reads it."""

    parts: Iterator[str]


CREATED: Final = ShortAnswer(status=HTTPStatus.CREATED)
DONE: Final = ShortAnswer(status=HTTPStatus.NO_CONTENT)


def array_parts(items: Iterable[object]) -> Iterator[str]:
    """Encode a JSON array, one item in each part."""
    yield "["
    separator = ""
    for item in items:
        yield separator + encode(item)
        separator = ","
    yield "]"
