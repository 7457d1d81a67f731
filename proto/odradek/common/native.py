"""Loads the compiled core, and chooses between a function in C and its twin in Python.

The loops that run for each record or each small request have a C file beside their module. `scripts/build_native.py`
compiles all of them into `_native` when the package is installed. The Python twin defines what a function does, and
runs where there is no compiler. C holds no policy: it gets every limit as an argument. `tests/fuzz` compares the two.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from importlib import import_module
from types import ModuleType
from typing import Any, Final, TypeVar

_Twin = TypeVar("_Twin", bound=Callable[..., Any])


def _load() -> tuple[ModuleType | None, str]:
    """Return the library, or the reason why it is not used and what to do."""
    if os.environ.get("ODRADEK_PURE_PYTHON", "") not in ("", "0"):
        return None, "ODRADEK_PURE_PYTHON is set; remove it from the environment"
    # A free-threaded Python would crash in a library that another Python has left in the checkout.
    if sys.implementation.name != "cpython" or "t" in getattr(sys, "abiflags", ""):
        return None, "this Python cannot load the compiled core; use CPython with the GIL"
    try:
        module = import_module("odradek.common._native")
    except ModuleNotFoundError:
        return (
            None,
            "the core was not compiled; install a C compiler and Python's headers, then Odradek again",
        )
    except ImportError as error:
        return None, f"the compiled core does not load ({error}); install Odradek again"
    # Only a checkout has the sources. After a pull, its C may no longer do what its Python expects.
    built = os.path.getmtime(module.__file__ or "")
    for source in module.SOURCES.split():
        path = os.path.join(os.path.dirname(__file__), source)
        if os.path.exists(path) and os.path.getmtime(path) > built:
            return None, f"{os.path.basename(path)} is newer than the compiled core; install Odradek again"
    return module, ""


_CORE, WHY_NOT_COMPILED = _load()
COMPILED: Final = _CORE is not None

TWINS: Final[dict[str, Callable[..., Any]]] = {}
"""The Python twins of the imported modules, by name."""


def twin(function: _Twin) -> _Twin:
    """Replace a function or class by the one of its name in C, if that is loaded. C takes no keyword arguments."""
    TWINS[function.__name__] = function
    return function if _CORE is None else getattr(_CORE, function.__name__)
