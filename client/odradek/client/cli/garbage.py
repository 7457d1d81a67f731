"""Keeps Python's cyclic garbage collector out of a command's start and exit.

Nearly all objects of a short command are its modules, classes and functions, which live until the process ends. The
collector would search them many times during the imports, and take them apart one by one at the exit. These functions
affect the whole process."""

from __future__ import annotations

import atexit
import gc
from typing import Final

START_OBJECTS: Final = 60_000
"""A little more than the start of a command creates. So a long command gathers little garbage before the first pass."""


def postpone_first_pass() -> None:
    """Let the collector wait for `START_OBJECTS` new objects once. After that it runs as usual."""
    usual = gc.get_threshold()[0]

    def on_pass(*_: object) -> None:
        gc.callbacks.remove(on_pass)
        if gc.get_threshold()[0] == START_OBJECTS:  # a worker's module may have chosen its own
            gc.set_threshold(usual)

    gc.callbacks.append(on_pass)
    gc.set_threshold(START_OBJECTS)


def skip_last_pass() -> None:
    """Leave the objects that exist at the exit to the operating system. Their finalizers may then not run."""
    atexit.register(gc.freeze)


def keep_last_pass() -> None:
    """Undo `skip_last_pass`, for code that may leave it to a finalizer to flush a file."""
    atexit.unregister(gc.freeze)
