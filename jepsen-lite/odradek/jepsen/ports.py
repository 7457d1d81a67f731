"""The interface that every fault implements, and that the run calls."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol


class Nemesis(Protocol):
    """A fault. `start` injects it and `stop` heals it; both return details for the history.

    An instance is started once and stopped once, and keeps in between what healing needs.
    """

    @property
    def name(self) -> str: ...

    def start(self) -> Mapping[str, object]: ...

    def stop(self) -> Mapping[str, object]: ...
