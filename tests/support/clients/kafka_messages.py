"""Random messages of any version, made from its schema. They are the same in every run.

Hypothesis takes much longer to draw a message than the codec takes to encode it, so a seeded `Random` draws them.

`Values` says which values fields get: `ANY` covers the whole range of each type; a library that we compare
with refuses some of it. `EXAMPLES` is how many messages each version is tried with (`ODRADEK_CODEC_EXAMPLES`
in the environment).
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from random import Random
from typing import Any

from odradek.proto.kafka.api import APIS, request_class, response_class
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.headers import RequestHeader, decode_response_header, encode_request_frame
from odradek.proto.kafka.layout import Item, layout_of
from odradek.proto.kafka.schema import Message, Struct, resolve

EXAMPLES = int(os.environ.get("ODRADEK_CODEC_EXAMPLES", "6"))
FIRST_OWN_TAG = 10_000


@dataclass(frozen=True)
class Values:
    largest_int64: int = 2**63 - 1
    smallest_int64: int = -(2**63)
    smallest_int32: int = -(2**31)
    known_error_codes: bool = False
    own_fields: bool = True
    """Those that only our nodes know: see `OWN_FIELDS` in `derive_messages`."""


ANY = Values()


def every_message() -> list[type[Message]]:
    return [cls for key in APIS for cls in (request_class(key), response_class(key))]


def all_versions(cls: type[Message]) -> range:
    return range(cls.INFO.versions.first, cls.INFO.versions.last + 1)


def messages(cls: type[Message], version: int, values: Values = ANY) -> Iterator[Any]:
    """Messages whose fields outside of `version` have their defaults, so that they survive a round trip.

    The first leaves out all that it may, and the second has every field and no empty array.
    """
    dice = Random(f"{cls.__name__}/{version}")
    for fullness in (0.0, 1.0, *[0.6] * (EXAMPLES - 2)):
        yield _Draw(dice, version, version >= cls.INFO.flexible_from, values, fullness).structure(cls)


@dataclass
class _Draw:
    dice: Random
    version: int
    flexible: bool
    values: Values
    fullness: float
    """The chance that a tagged field, a nullable value or an element of an array is there."""

    def structure(self, cls: type[Struct]) -> Struct:
        layout = layout_of(cls, self.version, self.flexible)
        tagged = [item for tag, item in layout.tagged if tag < FIRST_OWN_TAG or self.values.own_fields]
        items = [*layout.items, *(item for item in tagged if self._is_there())]
        return cls(**{item.name: self._field(item) for item in items})

    def _is_there(self) -> bool:
        return self.dice.random() < self.fullness

    def _field(self, item: Item) -> Any:
        if item.nullable and not self._is_there():
            return None
        if item.kind == "array":
            size = self.dice.choice([1, 2])
            return [self._element(item.element, item.name) for _ in range(size) if self._is_there()]
        return self._element(item.element if item.kind == "struct" else item.kind, item.name)

    def _element(self, element: str | type[Struct], name: str) -> Any:
        if isinstance(element, type):
            return self.structure(element)
        if element == "int16" and name.endswith("error_code") and self.values.known_error_codes:
            return self.dice.choice(_KNOWN_ERROR_CODES)
        if element == "int32":
            return _integer(self.dice, self.values.smallest_int32, 2**31 - 1)
        if element == "int64":
            return _integer(self.dice, self.values.smallest_int64, self.values.largest_int64)
        return _SCALARS[element](self.dice)


def _integer(dice: Random, least: int, most: int) -> int:
    return dice.choice([least, most, 0, max(least, -1), dice.randrange(128), dice.randint(least, most)])


def _string(dice: Random) -> str:
    """Characters take one to four bytes. The length of the long string takes two bytes as a varint."""
    return "long" * 40 if dice.random() < 0.1 else "".join(dice.choices("aZ \0é€🦉", k=dice.randrange(7)))


def _octets(dice: Random) -> bytes:
    return dice.randbytes(dice.choice([0, 1, 6, 200]))


_KNOWN_ERROR_CODES = [int(code) for code in ErrorCode if code < ErrorCode.STREAMS_INVALID_TOPOLOGY]
_SCALARS: dict[str, Callable[[Random], Any]] = {
    "int8": lambda dice: _integer(dice, -128, 127),
    "int16": lambda dice: _integer(dice, -(2**15), 2**15 - 1),
    "uint16": lambda dice: _integer(dice, 0, 2**16 - 1),
    "boolean": lambda dice: dice.random() < 0.5,
    "float64": lambda dice: dice.choice([0.0, float("inf"), dice.uniform(-1e9, 1e9)]),
    "uuid": lambda dice: dice.choice([bytes(16), dice.randbytes(16), dice.randbytes(16)]),
    "string": _string,
    "octets": _octets,
    "records": _octets,
}


def build(cls, value):
    """Dictionaries become the structures that the message declares."""
    if isinstance(value, list):
        return [build(cls, element) for element in value]
    if not isinstance(value, dict):
        return value
    nested = {field.name: resolve(cls, field) for field in cls.FIELDS if field.kind in ("array", "struct")}
    return cls(**{name: build(nested.get(name), inner) for name, inner in value.items()})


def ask(server, key, version, **fields):
    """The response of a running server to one request."""
    request = build(request_class(key), fields)
    with server.connect() as connection:
        connection.send(b"".join(encode_request_frame(RequestHeader(key, version, 0, "test"), request)))
        frame = connection.receive()
    return decode(response_class(key), version, frame, decode_response_header(frame, key, version)[1])
