"""Reads a part of a message as the subclass that has written it, such as a `Dog` in a field of type `Animal`.

The JSON has all fields of the subclass, but not its name. So a subclass is known only by the fields that it adds.
"""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from odradek.client.json_types.fit import Fit, Reader, with_floats


class SubclassReader:
    """Reads a dataclass or a model with `as_declared`, unless the JSON has exactly the fields of one subclass."""

    def __init__(
        self, kind: type, as_declared: Reader, deserializer_of: Callable[[type], Callable[[bytes], Any]]
    ) -> None:
        self.as_declared = as_declared
        self._kind = kind
        self._names = _written_names(kind)
        self._deserializer_of = deserializer_of

    def __call__(self, value: Any, at: str, fit: Fit) -> Any:
        # A union names all its classes, and a subclass must not compete with them.
        if not fit.is_compared and type(value) is dict and value.keys() > self._names:
            fitting = list(self._as_subclasses(value))
            if len(fitting) == 1:
                return fitting[0]
            if fitting:
                names = " or ".join(type(one).__name__ for one in fitting)
                fit.guess = (
                    f"a value is read as {self._kind.__name__}, but may be {names}: give each a Literal field"
                )
        return self.as_declared(value, at, fit)

    def _as_subclasses(self, value: dict[str, Any]) -> Iterator[Any]:
        # By name, because `slots=True` leaves the class that it has replaced among the subclasses.
        subclasses = {(one.__module__, one.__qualname__): one for one in _descendants(self._kind)}
        for one in subclasses.values():
            if _written_names(one) == value.keys():
                with suppress(Exception):  # of the program's class: the declared one may still fit
                    yield self._deserializer_of(one)(json.dumps(with_floats(value)).encode())


def _descendants(kind: Any) -> Iterator[type]:
    for child in kind.__subclasses__():
        yield child
        yield from _descendants(child)


def _written_names(kind: Any) -> set[str]:
    if dataclasses.is_dataclass(kind):
        return {field.name for field in dataclasses.fields(kind)}
    fields = getattr(kind, "model_fields", {})
    computed = getattr(kind, "model_computed_fields", {})
    names = {field.serialization_alias or name for name, field in fields.items() if not field.exclude}
    return names | {field.alias or name for name, field in computed.items()}
