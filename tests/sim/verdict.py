"""Collects the invariants that a run broke, and counts its events to show that it tested something."""

from __future__ import annotations

from collections import Counter


class InvariantError(AssertionError):
    """A named invariant does not hold."""


class Verdict:
    """Collects violations. `check` also raises, so that whoever noticed it goes no further."""

    def __init__(self) -> None:
        self.violations: list[str] = []
        self.counts: Counter[str] = Counter()

    @property
    def is_clean(self) -> bool:
        return not self.violations

    def check(self, holds: bool, name: str, *facts: object) -> None:
        """Report a violation unless `holds`. `name` begins with the invariant's number in tests/sim/README.md."""
        if not holds:
            self.violate(name, *facts)

    def violate(self, name: str, *facts: object) -> None:
        text = f"{name}: {', '.join(map(str, facts))}"
        self.violations.append(text)
        raise InvariantError(text)

    def count(self, what: str, times: int = 1) -> None:
        self.counts[what] += times
