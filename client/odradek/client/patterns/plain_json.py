"""Writes the data of events and sagas as JSON, and warns of values that readers will get as another type."""

from __future__ import annotations

import json
import logging
from functools import lru_cache
from types import NoneType
from typing import Any, Final, NamedTuple

_UNCHANGED: Final = (str, int, float, bool, NoneType)
_WARNINGS_REMEMBERED: Final = 256

log = logging.getLogger(__name__)


class TypeChange(NamedTuple):
    """The type of a key or value before it is written as JSON, and after it is read."""

    written: type
    read: type
    is_key: bool = False

    def __str__(self) -> str:
        return (
            f"a {'key' if self.is_key else 'value'} of type {self.written.__name__} as {self.read.__name__}"
        )


def plain_json(value: Any, what: str) -> bytes:
    """Encode data that is read without a type. Raises TypeError for a value such as a datetime, which `json_serializer`
    would turn into a string for good."""
    text = json.dumps(value)
    for change in changes_in_json(value):
        warn_once(what, change)
    return text.encode()


def changes_in_json(value: Any) -> set[TypeChange]:
    """Describe the parts of a JSON-serializable value that are read back as another type."""
    if type(value) in _UNCHANGED:
        return set()
    if isinstance(value, list | tuple):
        read: type = list
        changes = set().union(*map(changes_in_json, value))
    elif isinstance(value, dict):
        read = dict
        of_keys = {TypeChange(type(key), str, is_key=True) for key in value if type(key) is not str}
        changes = of_keys.union(*map(changes_in_json, value.values()))
    else:
        read = type(json.loads(json.dumps(value)))
        changes = set()
    if type(value) is not read:
        changes.add(TypeChange(type(value), read))
    return changes


@lru_cache(maxsize=_WARNINGS_REMEMBERED)
def warn_once(what: str, change: TypeChange) -> None:
    log.warning("%s is stored as JSON, which returns %s: convert it yourself", what, change)
