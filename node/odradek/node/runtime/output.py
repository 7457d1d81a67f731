"""Writes a node's standard output and error without ever blocking or failing.

A pipe whose reader stopped would block the event loop, and a full disk or a closed terminal would raise. Such text is
dropped, and the number of lost lines is written when there is room again.
"""

from __future__ import annotations

import os
import select
import sys
from collections.abc import Callable
from typing import Final

STDOUT: Final = 1
STDERR: Final = 2
_ATOMIC_BYTES: Final = 4096
"""The bytes that a writable pipe accepts without blocking: PIPE_BUF of Linux."""


class NonBlockingOutput:
    """A text stream to a descriptor that neither blocks nor raises."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._ready = select.poll()
        self._ready.register(descriptor, select.POLLOUT)
        self._lost = 0
        self._is_in_line = False
        self.format_note: Callable[[str], str] = str
        """Formats the line that says how many lines were lost."""

    def write(self, text: str) -> None:
        """Write as much of the text as is possible without blocking, and drop the rest."""
        note = ""
        if self._lost:
            note = self.format_note(f"({self._lost} lines are missing here: they could not be written)\n")
            note = f"\n{note}" if self._is_in_line else note
        data = (note + text).encode(errors="backslashreplace")
        try:
            for at in range(0, len(data), _ATOMIC_BYTES):
                if not self._ready.poll(0):
                    raise BlockingIOError
                end = at + os.write(self._descriptor, data[at : at + _ATOMIC_BYTES])
                self._is_in_line = data[end - 1 : end] != b"\n"
            self._lost = 0
        except OSError:
            self._lost += text.count("\n")

    def flush(self) -> None:
        """Do nothing, because `write` does not buffer."""


def open_missing_streams() -> None:
    """Open /dev/null on each closed descriptor from 0 to 2. Otherwise output would go into the node's first files."""
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        try:
            os.fstat(number)
        except OSError:
            os.open(os.devnull, os.O_RDWR)  # gets the lowest number that is free, which is this one
        if getattr(sys, name) is None:
            setattr(sys, name, os.fdopen(number, "w" if number else "r", closefd=False))
