"""Writes the run's own events to the history: its phases, and the starts and stops of faults."""

from __future__ import annotations

import itertools
import threading
from collections.abc import Callable, Mapping
from pathlib import Path

from odradek.jepsen.history import IN_SYNC, NEMESIS, RECOVERY, Event, Writer


class Journal:
    """Writes the events of process "nemesis". May be used from several threads."""

    def __init__(self, path: Path, now_ns: Callable[[], int]) -> None:
        self._writer = Writer(path)
        self._now_ns = now_ns
        self._numbers = itertools.count()
        self._lock = threading.Lock()
        self.healed_ns: int | None = None  #: when the last fault ended

    def fault(self, number: int, name: str, phase: str, told: Mapping[str, object]) -> None:
        """Record a fault's `phase`: start, stop or failed."""
        if phase == "stop":
            self.healed_ns = self._now_ns()
        self._write("fault", {"fault": number, "name": name, "phase": phase, **told})

    def nodes_listen(self) -> None:
        """Record that the nodes which the last faults restarted listen again. Only that ends those faults."""
        self.healed_ns = self._now_ns()
        self.phase(RECOVERY)

    def in_sync(self) -> None:
        """Record that the cluster is whole: every node serves, and every replica is in sync."""
        self._write(IN_SYNC, None)

    def phase(self, name: str) -> None:
        """Record the start of a phase: load, faults, healing, stopping (the load ends), final-reads or replicas."""
        self._write("phase", name)

    def _write(self, f: str, value: object) -> None:
        with self._lock:
            self._writer.write(Event(self._now_ns(), NEMESIS, next(self._numbers), "info", f, value))

    def close(self) -> None:
        self._writer.close()
