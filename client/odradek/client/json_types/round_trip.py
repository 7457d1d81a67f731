"""Refuses to send an object that its own class would read back changed.

There is no list of features that do not work: the object is read back and compared. An error names the class and the
field, and never a value, which may be a secret.
"""

from __future__ import annotations

import copy
import dataclasses
import logging
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cached_property, lru_cache
from typing import Any, Final

from odradek.client.json_types.constructors import DataclassConstructor
from odradek.client.json_types.differences import Difference, are_equal, differences
from odradek.client.json_types.hints import field_hints
from odradek.client.json_types.model_schemas import (
    field_names,
    has_core_schema,
    has_own_logic,
    lenient_model_reader,
    model_reader,
)
from odradek.client.json_types.reading import json_as
from odradek.client.json_types.shapes import ValueShape, shapes_of
from odradek.client.json_writing import CACHED_CLASSES, Check, are_written_alike, unchecked_json

_UNCHECKED: Final = "functools.partial(json_serializer, check=False)"

log = logging.getLogger(__name__)


@lru_cache(CACHED_CLASSES)
def check_of(kind: type) -> Check | None:
    """Return the check for the objects of a model or a dataclass, or None if they need none."""
    if hasattr(kind, "model_dump"):
        if not has_core_schema(kind):
            return None
        return _SparingModelCheck() if has_own_logic(kind) else _check_model
    if not _sets_own_values(kind):
        return None
    try:
        return _DataclassCheck(kind)
    except NameError:  # its types are only for type checkers, so `json_as` does not accept the class
        return None


def _report(difference: Difference) -> None:
    if difference.is_refused:
        raise TypeError(
            f"{difference.at} {difference.cause}, so the message would not arrive as it was sent: "
            f"change the class, or serialize with {_UNCHECKED} if the reader expects this JSON"
        ) from None
    # Without the indexes, or each item of a list would have its own warning.
    _warn_once(re.sub(r"\[\d+\]", "[...]", difference.at), difference.cause)


@lru_cache(CACHED_CLASSES)
def _warn_once(at: str, cause: str) -> None:
    log.warning("%s %s. The message is sent, and %s sends it without this check", at, cause, _UNCHECKED)


# -- models


class _SparingModelCheck:
    """Checks a model only if it has a new kind of value, because its validators may be slow or have side effects."""

    def __init__(self) -> None:
        self._proven: set[ValueShape] = set()

    def __call__(self, model: Any, written: Any) -> None:
        shapes = shapes_of(model)
        if not shapes <= self._proven:
            _check_model(model, written)
            self._proven |= shapes


def _check_model(model: Any, written: Any) -> None:
    for difference in _differences_of_model(model, written):
        _report(difference)


def _check_untyped_model(model: Any) -> None:
    kind: Any = type(model)
    if check := check_of(kind):
        check(model, model.model_dump(mode="json", by_alias=True))


def _differences_of_model(model: Any, written: Any) -> Iterator[Difference]:
    from pydantic_core import to_json

    kind: Any = type(model)
    data = to_json(written)
    try:
        back = model_reader(kind)(data)
    except Exception as error:  # also of a validator
        failure = _difference_of_error(kind, error)
        try:
            back = lenient_model_reader(kind)(data)
        except Exception:
            yield failure
            return
        # The validator may need a context, or ask a clock or a database, and so decide otherwise at the reader.
        yield failure._replace(is_refused=False)
    if type(back) is not kind or not are_equal(_attributes(back), _attributes(model)):
        yield from differences(model, back, kind.__name__, _check_untyped_model)


def _attributes(model: Any) -> Any:
    return vars(model), model.__pydantic_extra__, model.__pydantic_private__


def _difference_of_error(kind: Any, error: Exception) -> Difference:
    from pydantic_core import ValidationError

    if not isinstance(error, ValidationError):
        return Difference(kind.__name__, f"cannot be read back: a validator raises {type(error).__name__}")
    first = error.errors()[0]
    names: dict[Any, Any] = field_names(kind)
    if first["type"] == "extra_forbidden":
        names[first["loc"][-1]] = first["loc"][-1]
    path = "".join(f".{names[step]}" for step in first["loc"] if step in names)
    return Difference(kind.__name__ + path, f"cannot be read back (pydantic's error is {first['type']})")


# -- dataclasses


def _sets_own_values(kind: Any) -> bool:
    """Return whether a dataclass may do more than store its arguments."""
    code = getattr(kind.__init__, "__code__", None)
    is_generated = code is not None and code.co_filename == "<string>"
    has_hooks = hasattr(kind, "__post_init__") or _has_setter(kind)
    return has_hooks or not is_generated or not all(field.init for field in dataclasses.fields(kind))


def _has_setter(kind: Any) -> bool:
    if kind.__setattr__ is not object.__setattr__ and not kind.__dataclass_params__.frozen:
        return True
    return any(isinstance(getattr(kind, one.name, None), property) for one in dataclasses.fields(kind))


class _DataclassCheck:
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
            _report(difference)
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
