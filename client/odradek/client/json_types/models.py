"""Reads a pydantic model that is part of another type, and notes how well it fits."""

from __future__ import annotations

import json
from typing import Any, Literal, get_origin

from odradek.client.json_types.fit import Fit, with_floats
from odradek.client.json_types.model_schemas import model_reader
from odradek.client.json_types.objects import note_fields


def is_model(kind: Any) -> bool:
    return hasattr(kind, "model_validate_json")


def read_model(kind: Any, value: Any, at: str, fit: Fit) -> Any:
    given = with_floats(value)
    try:
        model = model_reader(kind)(json.dumps(given))
    except ValueError as error:
        if not fit.is_compared:
            error.add_note(f"while reading {at}")
            raise  # the program may catch pydantic's ValidationError
        _note_failure(kind, given, error, at, fit)
        return None
    if fit.is_compared:
        _note_differences(_as_written(model, given, at, fit), given, at, fit)
    return model


def _as_written(model: Any, given: Any, at: str, fit: Fit) -> Any:
    """Return what the model's declared fields write, under the names that the JSON has. Note its tags."""
    kind = type(model)
    try:
        written = model.model_dump(mode="json", by_alias=True, exclude=set(model.model_extra or ()) or None)
    except ValueError:  # a validator has made an object that has no serializer
        written = {}
    if type(given) is not dict or type(written) is not dict:
        return written
    fit.named.update(f"{at}.{name}" for name in _tags(kind) & given.keys())
    # A field with `exclude=True` is read, but not written.
    read = {name: given[name] for name in _declared(kind) & given.keys()}
    return read | _under_given_names(kind, written, given)


def _note_differences(written: Any, given: Any, at: str, fit: Fit) -> None:
    """Compare the JSON with what the model that was read from it would write."""
    if type(written) is not type(given):
        fit.converted.add(at)
    elif type(given) is dict:
        note_fields(set(written), set(given), at, fit)
        for name in written.keys() & given.keys():
            _note_differences(written[name], given[name], f"{at}.{name}", fit)
    elif type(given) is list:
        for index, (one, other) in enumerate(zip(written, given, strict=False)):
            _note_differences(one, other, f"{at}[{index}]", fit)


def _note_failure(kind: Any, given: Any, error: ValueError, at: str, fit: Fit) -> None:
    if type(given) is dict:
        note_fields(_declared(kind), set(given), at, fit)
    if not hasattr(error, "errors"):
        fit.fail(at, error)
        return
    for one in error.errors():
        path = "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in one["loc"])
        if one["type"] == "missing" or one["input"] is None:
            fit.missing.add(at + path)
        fit.fail(at + path, one["msg"])


def _declared(kind: Any) -> set[str]:
    return {spelling for name in kind.model_fields for spelling in _spellings(kind, name)}


def _spellings(kind: Any, name: str) -> list[str]:
    """Return the names that a field may have in JSON, beginning with the one that the model writes."""
    field = kind.model_fields[name]
    aliases = getattr(field.validation_alias, "choices", [field.validation_alias])
    return [one for one in (field.serialization_alias or name, name, *aliases) if isinstance(one, str)]


def _under_given_names(kind: Any, written: dict[str, Any], given: dict[str, Any]) -> dict[str, Any]:
    """Rename the fields that the model has read under one name and writes under another."""
    renamed = {}
    for name in kind.model_fields:
        spellings = _spellings(kind, name)
        renamed[spellings[0]] = next((one for one in spellings if one in given), spellings[0])
    return {renamed.get(name, name): value for name, value in written.items()}


def _tags(kind: Any) -> set[str]:
    names = [name for name, field in kind.model_fields.items() if get_origin(field.annotation) is Literal]
    return {spelling for name in names for spelling in _spellings(kind, name)}
