"""Refuses to send an object that its own class would read back changed.

There is no list of features that do not work: the object is read back and compared. An error names the class and the
field, and never a value, which may be a secret.
"""

from __future__ import annotations

import copy
import dataclasses
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property
from typing import Any, Final

from odradek.client.json_types.constructors import DataclassConstructor
from odradek.client.json_types.differences import Difference, are_equal, differences
from odradek.client.json_types.hints import field_hints
from odradek.client.json_types.model_schemas import field_names, has_core_schema, model_reader
from odradek.client.json_types.reading import json_as
from odradek.client.json_writing import Check, are_written_alike, unchecked_json

_ADVICE_FOR_MODELS: Final = 'send model_dump(mode="json", by_alias=True)'
_ADVICE_FOR_DATACLASSES: Final = "send dataclasses.asdict() of it"


def check_of(kind: type) -> Check | None:
    """Return the check for the objects of a model or a dataclass, or None if they need none."""
    if hasattr(kind, "model_dump"):
        return _check_model if has_core_schema(kind) else None
    if not _sets_own_values(kind):
        return None
    try:
        return _DataclassCheck(kind)
    except NameError:  # its types are only for type checkers, so `json_as` does not accept the class
        return None


def _refusal(difference: Difference, advice: str) -> TypeError:
    return TypeError(
        f"{difference.at} {difference.cause}, so the message would not arrive as it was sent: "
        f"change the class, or {advice} if the reader expects that"
    )


# -- models


def _check_model(model: Any, written: Any) -> None:
    """Check each model, because any of its values may be the first with a secret, or of a subclass."""
    if difference := _difference_of_model(model, written):
        raise _refusal(difference, _ADVICE_FOR_MODELS)


def _check_untyped_model(model: Any) -> None:
    _check_model(model, model.model_dump(mode="json", by_alias=True))


def _difference_of_model(model: Any, written: Any) -> Difference | None:
    from pydantic_core import ValidationError, to_json

    kind: Any = type(model)
    try:
        back = model_reader(kind)(to_json(written))
    except ValidationError as error:
        return _difference_of_errors(kind, error.errors())
    except Exception as error:  # of a validator
        return Difference(kind.__name__, f"cannot be read back: a validator raises {type(error).__name__}")
    if type(back) is kind and are_equal(_attributes(back), _attributes(model)):
        return None
    return next(differences(model, back, kind.__name__, _check_untyped_model), None)


def _attributes(model: Any) -> Any:
    return vars(model), model.__pydantic_extra__, model.__pydantic_private__


def _difference_of_errors(kind: Any, errors: list[Any]) -> Difference | None:
    names = field_names(kind)
    for error in errors:
        # As in `note: str = None`: the JSON is true to the object, and a reader of this class says what is wrong.
        if error["input"] is None and error["type"].endswith("_type"):
            continue
        if error["type"] == "extra_forbidden":
            names[error["loc"][-1]] = error["loc"][-1]
        path = "".join(f".{names[step]}" for step in error["loc"] if step in names)
        return Difference(kind.__name__ + path, f"cannot be read back (pydantic's error is {error['type']})")
    return None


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
            raise _refusal(difference, _ADVICE_FOR_DATACLASSES)
        self._unproven = left

    def _difference(self, sent: Any, values: dict[str, Any]) -> Difference | None:
        name = self._kind.__name__
        try:
            back = self._constructor.make(**self._as_read(values))
        except Exception as error:  # of the program's constructor
            fields = ", ".join(values)
            return Difference(name, f"raises {type(error).__name__} when it is made of its fields ({fields})")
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
