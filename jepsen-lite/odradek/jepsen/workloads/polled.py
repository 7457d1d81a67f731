"""The result of a poll, in the format of the history.

A corrupt record is left out of the value, and listed in `more` as "corrupt": [{"key", "offset", "reason"}, ...].
"""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any


@dataclass(slots=True)
class Polled:
    """The records, errors and partition ends that one poll returned."""

    records: dict[str, list[list[int]]] = field(default_factory=dict)
    corrupt: list[dict[str, Any]] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)
    reached: dict[str, int] = field(default_factory=dict)
    count: int = 0

    def add(self, key: str, offset: int, value: int) -> None:
        self.count += 1
        found = self.records.get(key)
        if found is None:
            self.records[key] = [[offset, value]]
        else:
            found.append([offset, value])

    def value(self) -> list[Any]:
        """Return the value of the poll's completion."""
        return [["poll", self.records]]

    def last_offsets(self) -> dict[str, int]:
        return {key: records[-1][0] for key, records in self.records.items()}

    def more(self, moved: Sequence[str] = (), final: bool = False) -> dict[str, Any] | None:
        """Return the completion's `more`. `moved` has the keys that were assigned or revoked during the poll."""
        told: dict[str, Any] = {}
        if moved:
            told["rebalanced"] = list(moved)
        if final:
            told["final"] = True
        if self.reached:
            told["reached"] = self.reached
        if self.corrupt:
            told["corrupt"] = self.corrupt
        if self.errors:
            told["errors"] = self.errors
        return told or None


def end_status(name: str, left: Mapping[str, int]) -> int:
    """Return a final reader's exit status: 1 if keys are left unread, which it then logs."""
    if left:
        sys.stderr.write(f"{name} did not read to their ends: {dict(sorted(left.items()))}\n")
    return 1 if left else 0
