"""Finds a subclass in a dataclass's field that the reader would get as another class.

Each message is checked anew, because the verdict depends on its values and on the classes that are defined by then.
"""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Iterator
from functools import partial
from types import NoneType
from typing import Any, TypeAlias, get_args, get_origin

from odradek.client.json_types.hints import field_hints, members_of, unparametrized
from odradek.client.json_types.models import is_model
from odradek.client.json_types.reading import deserializer_of, json_as
from odradek.client.json_types.refusals import Difference, report
from odradek.client.json_types.subclasses import read_as_each, subclasses_that_write
from odradek.client.json_writing import Check, unchecked_json

DeclaredClasses: TypeAlias = dict[type, bool]
"""The dataclasses and models in the type of a field, each with whether the reader looks for its subclasses there."""


def subclass_check_of(kind: type) -> Check | None:
    """Return the check for the objects of a dataclass, or None if no field is declared to hold a class."""
    try:
        json_as(kind)
    except Exception:  # also of evaluating an annotation; the program reads such a class in its own way
        return None
    hints = field_hints(kind)
    declared = {field.name: dict(_classes_in(hints[field.name], [])) for field in dataclasses.fields(kind)}
    holders = {name: classes for name, classes in declared.items() if classes}
    return partial(_check, holders) if holders else None


def _classes_in(hint: Any, seen: list[Any]) -> Iterator[tuple[type, bool]]:
    """Yield the items of `DeclaredClasses`. The fields of these classes have their own check."""
    if hint in seen:
        return
    seen.append(hint)
    members = [one for one in members_of(hint) if one is not NoneType]
    for member in members:
        origin = get_origin(member) or member
        if is_model(origin) or dataclasses.is_dataclass(origin):
            yield origin, len(members) == 1 and member is origin
        elif hasattr(origin, "__required_keys__") or hasattr(origin, "_field_defaults"):
            for part in field_hints(member).values():
                yield from _classes_in(part, seen)
        else:
            for part in get_args(member):
                yield from _classes_in(part, seen)


def _check(holders: dict[str, DeclaredClasses], sent: Any, fields: dict[str, Any]) -> None:
    for name, declared in holders.items():
        for value in _undeclared_in(fields[name], declared):
            kind = unparametrized(type(value))
            base = next((one for one in type(value).__mro__ if one in declared), None)
            if base is None or kind is unparametrized(base):
                continue
            if not (declared[base] and _is_recognised(value, base)):
                cause = f"holds a {kind.__name__}, which would be read as a {base.__name__}"
                report(Difference(f"{type(sent).__name__}.{name}", cause))


def _undeclared_in(value: Any, declared: DeclaredClasses) -> Iterator[Any]:
    """Yield a value, or the items of a collection at any depth, unless they have one of the declared classes."""
    if type(value) in declared:
        return
    if isinstance(value, dict | list | tuple | set | frozenset):
        for item in value.values() if isinstance(value, dict) else value:
            if type(item) not in declared:
                yield from _undeclared_in(item, declared)
    else:
        yield value


def _is_recognised(value: Any, base: type) -> bool:
    """Return whether the reader of `base` takes a value for its own class, without running that class's code."""
    kind = unparametrized(type(value))
    try:
        written = json.loads(unchecked_json(value))
    except (TypeError, ValueError):  # the writer raises this next, with the path
        return True
    try:
        deserializer_of(kind)
    except (TypeError, NameError):
        return False
    candidates = subclasses_that_write(base, written)
    rivals = [one for one in candidates if one is not kind]
    return kind in candidates and not read_as_each(rivals, written, deserializer_of)
