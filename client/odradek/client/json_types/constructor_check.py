"""Finds a dataclass whose constructor changes the fields again when a reader calls it, as `cents *= 100` does."""

from __future__ import annotations

import copy
import dataclasses
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property
from typing import Any

from odradek.client.json_types.constructors import DataclassConstructor
from odradek.client.json_types.hints import field_hints
from odradek.client.json_types.reading import json_as
from odradek.client.json_types.refusals import Difference, report
from odradek.client.json_writing import are_written_alike, unchecked_json


def sets_own_values(kind: Any) -> bool:
    """Return whether a dataclass may do more than store its arguments."""
    code = getattr(kind.__init__, "__code__", None)
    is_generated = code is not None and code.co_filename == "<string>"
    has_hooks = hasattr(kind, "__post_init__") or _has_setter(kind)
    return has_hooks or not is_generated or not all(field.init for field in dataclasses.fields(kind))


def _has_setter(kind: Any) -> bool:
    if kind.__setattr__ is not object.__setattr__ and not kind.__dataclass_params__.frozen:
        return True
    return any(isinstance(getattr(kind, one.name, None), property) for one in dataclasses.fields(kind))


class ConstructorCheck:
    """Makes an object again of the fields of one that is sent, and compares the two.

    A constructor may have side effects, so that happens only for the first object of the class, and for the first one
    in which a field has a telling value. A zero or a default may well survive what changes other values."""

    def __init__(self, kind: Any) -> None:
        self._kind = kind
        self._constructor = DataclassConstructor(kind)
        self._fields = dataclasses.fields(kind)
        self._readers = {name: _reader_of(hint) for name, hint in field_hints(kind).items()}
        self._unproven: list[dataclasses.Field[Any]] | None = None
        """The fields that have not come back with a telling value yet. None before the first object."""

    def __call__(self, sent: Any, values: dict[str, Any]) -> None:
        unproven = self._fields if self._unproven is None else self._unproven
        left = [field for field in unproven if not _is_telling(field, values[field.name])]
        if left == self._unproven:
            return
        try:
            unchecked_json(values)
        except (TypeError, ValueError):  # the writer raises this next, with the path
            return
        if difference := self._difference(sent, values):
            report(difference)
        self._unproven = left

    def _difference(self, sent: Any, values: dict[str, Any]) -> Difference | None:
        name = self._kind.__name__
        arguments = self._as_read(values)
        has_same_types = all(type(one) is type(values[field]) for field, one in arguments.items())
        try:
            back = self._constructor.make(**arguments)
        except Exception as error:  # of the program's constructor
            cause = f"raises {type(error).__name__} when it is made of its fields ({', '.join(values)})"
            # A verdict on the very values of the object may rest on a clock or a database.
            is_verdict = has_same_types and not isinstance(error, TypeError | AttributeError | LookupError)
            return Difference(name, cause, is_refused=not is_verdict)
        for field, value in values.items():
            if not hasattr(back, field) or not are_written_alike(getattr(back, field), value):
                return Difference(f"{name}.{field}", "is set to another value when the class is made again")
        if self._constructor.is_bypassed:
            for attribute in getattr(sent, "__dict__", {}).keys() - values.keys():
                if not isinstance(getattr(self._kind, attribute, None), cached_property):
                    return Difference(f"{name}.{attribute}", "is not a field, and is not written")
        return None

    def _as_read(self, values: dict[str, Any]) -> dict[str, Any]:
        """Return copies of the fields as a reader would pass them. An argument of another type than the declared one
        is copied as it is, because the check is about what the class does to it."""
        arguments = {field.name: values[field.name] for field in self._fields if field.init}
        copies = copy.deepcopy(arguments)
        for name, value in values.items():
            if (read := self._readers[name]) is not None:
                with suppress(Exception):
                    made = read(unchecked_json(value))
                    if are_written_alike(made, value):
                        copies[name] = made
        return copies


def _reader_of(hint: Any) -> Callable[[bytes], Any] | None:
    try:
        return json_as(hint)
    except (TypeError, NameError):
        return None


def _is_telling(field: dataclasses.Field[Any], value: Any) -> bool:
    default = getattr(field.default, "default", field.default)  # of pydantic's Field()
    return value is not default if isinstance(default, bool) else bool(value) and value != default
