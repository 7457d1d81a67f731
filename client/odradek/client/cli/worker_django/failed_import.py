"""Forgets the modules that depend on a failed import, so that the next import makes them anew.

Python forgets only the modules that were running at the error. Those that had finished stay, even if they are inside a
failed package or in a cycle with a failed module. They would keep using its dead copy, such as its dict of handlers.
All other modules stay, because many cannot run twice.
"""

from __future__ import annotations

import sys
import traceback
from collections.abc import Set
from types import FunctionType, ModuleType


def forget_dependents(error: Exception, earlier: Set[str]) -> None:
    """Forget what depends on the modules in which `error` was raised. `earlier` names the modules before the import."""
    running = {frame.f_globals.get("__name__") for frame, _ in traceback.walk_tb(error.__traceback__)}
    dead = {name for name in running if isinstance(name, str) and name not in sys.modules}
    while dependents := [name for name in sys.modules.keys() - earlier if _depends_on(dead, name)]:
        dead.update(dependents)
        for name in dependents:
            _forget(name)


def _depends_on(dead: Set[str], name: str) -> bool:
    if name.rpartition(".")[0] in dead:
        return True
    values = getattr(sys.modules[name], "__dict__", {}).values()
    return any(_origin(value) in dead for value in values)


def _origin(value: object) -> str | None:
    # Not isinstance, which would evaluate Django's lazy objects.
    if type(value) is ModuleType:
        return value.__name__
    return value.__module__ if issubclass(type(value), FunctionType | type) else None


def _forget(name: str) -> None:
    module = sys.modules.pop(name)
    package, _, attribute = name.rpartition(".")
    attributes = getattr(sys.modules.get(package), "__dict__", {})
    if attributes.get(attribute) is module:  # `from package import module` would find it
        del attributes[attribute]
