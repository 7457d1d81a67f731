"""The readers of classes with fields: dataclasses, typed dicts and named tuples."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

from odradek.client.json_types.fit import Fit, Reader

_LEFT_OUT: Final = object()


class ObjectField(NamedTuple):
    """A field of a class, and how to read it."""

    name: str
    read: Reader
    is_required: bool
    is_tag: bool = False
    """Whether its type is a `Literal`."""


class ObjectReader:
    """Reads a JSON object as a class."""

    def __init__(self, make: Callable[..., Any], fields: Sequence[ObjectField]) -> None:
        self._make = make
        self._fields = sorted(fields, key=lambda field: not field.is_tag)
        self._names = {field.name for field in fields}

    def __call__(self, value: Any, at: str, fit: Fit) -> Any:
        if type(value) is not dict:
            return fit.refuse(at, "dict", value)
        if fit.is_compared:
            note_fields(self._names, set(value), at, fit)
        earlier_problems = len(fit.problems)
        arguments = {}
        for field in self._fields:
            path = f"{at}.{field.name}"
            if field.name in value:
                made = field.read(value[field.name], path, fit)
                if made is not _LEFT_OUT:
                    arguments[field.name] = made
            elif field.is_required:
                fit.missing.add(path)
                fit.problems.append((path, f"{path} is missing"))
            if field.is_tag and len(fit.problems) > earlier_problems:
                break  # the other fields of another type need not be read
        if len(fit.problems) > earlier_problems:
            return None
        try:
            return self._make(**arguments)
        except Exception as error:  # the class checks its arguments
            if fit.is_compared or isinstance(error, TypeError):
                return fit.fail(at, error)
            error.add_note(f"while reading {at}")
            raise  # the program may catch its own class of error


def note_fields(declared: set[str], given: set[str], at: str, fit: Fit) -> None:
    """Note which fields the type and the JSON object at a path share."""
    fit.used.update(f"{at}.{name}" for name in declared & given)
    fit.ignored.update(f"{at}.{name}" for name in given - declared)
    fit.defaulted.update(f"{at}.{name}" for name in declared - given)


def read_or_leave_out(read: Reader | None, value: Any, at: str, fit: Fit) -> Any:
    """Read a field that its class can also set by itself. The class does so if the value does not fit."""
    if read is None:
        return _LEFT_OUT
    own = Fit(is_compared=True, choices=fit.choices)
    made = read(value, at, own)
    return _LEFT_OUT if own.problems or own.doubt else made


def read_named_tuple(names: Sequence[str], read: ObjectReader, value: Any, at: str, fit: Fit) -> Any:
    if type(value) is not list or len(value) > len(names):
        return fit.refuse(at, f"a list of {len(names)}", value)
    made = read(dict(zip(names, value, strict=False)), at, fit)
    # The JSON does not have the names, so they must not speak for this class.
    fit.used.difference_update(f"{at}.{name}" for name in names)
    return made
