"""Modules that are imported at their first use, so that a program loads only the services of the API that it calls."""

from __future__ import annotations

from importlib import import_module
from typing import Any


class LazyModule:
    """Stands for the module of this name. Import the module itself under `TYPE_CHECKING`, so that its uses are checked.

    Unlike `importlib.util.LazyLoader` of Python 3.11, it is safe for threads."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, attribute: str) -> Any:
        return getattr(import_module(self._name), attribute)
