"""The type of a checker's findings. `verdict` decides which of them make a run invalid."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from odradek.jepsen.history import Event


class Anomaly(NamedTuple):
    """One finding of a checker: Jepsen's name for it, a sentence on what is wrong, and the events that prove it.

    `data` has the same facts as JSON values (key, offset, values, ...).
    """

    kind: str
    detail: str
    evidence: Sequence[Event] = ()
    data: Any = None
