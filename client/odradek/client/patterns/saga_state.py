"""The state machine of one saga, which replays the entries of the saga's log and says what to do next.

Entries are numbered 0, 1, 2, ... within their saga. The first entry with each number wins, and any that is out of
sequence is skipped: it was written twice, or by a runner that had not noticed that it was replaced.

    started(data) -> done(step, result)* -> completed
                                         -> failed(step, error) -> undone(step)* in reverse -> compensated
                                                                -> stuck(step, error) -> retried -> ...
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, NamedTuple, TypeAlias

from odradek.client.patterns.plain_json import plain_json


class Kind(Enum):
    """An enum of the things that can happen in a saga. `Outcome.kind` is `COMPLETED` (all steps succeeded),
    `COMPENSATED` (a step failed, and the earlier steps were undone) or `STUCK` (undoing a step failed too)."""

    STARTED = "started"
    DONE = "done"
    FAILED = "failed"
    UNDONE = "undone"
    STUCK = "stuck"
    RETRIED = "retried"
    COMPLETED = "completed"
    COMPENSATED = "compensated"


class SagaEntry(NamedTuple):
    """One entry in a saga's log. `data` is the input of the saga, the result of the step, or the text of the error.

    `took_effect`: the step failed after its action had returned, so it is compensated too.
    """

    number: int
    kind: Kind
    step: str = ""
    data: Any = None
    took_effect: bool = False

    def to_json(self) -> bytes:
        fields = {"number": self.number, "kind": self.kind.value, "step": self.step, "data": self.data}
        if self.took_effect:
            fields["took_effect"] = True
        return plain_json(fields, "the data or a result of a saga")

    @classmethod
    def from_json(cls, text: bytes) -> SagaEntry | None:
        """Parse an entry; None if the text is not one."""
        try:
            found = json.loads(text)
            return cls(
                int(found["number"]),
                Kind(found["kind"]),
                found["step"],
                found["data"],
                "took_effect" in found,
            )
        except (ValueError, KeyError, TypeError):
            return None


class RunStep(NamedTuple):
    """Tells the runner to run the action of a step."""

    step: str


class CompensateStep(NamedTuple):
    """Tells the runner to run the compensation of a step that took effect."""

    step: str


class EndSaga(NamedTuple):
    """Tells the runner to write the saga's final entry, COMPLETED or COMPENSATED."""

    kind: Kind


Next: TypeAlias = RunStep | CompensateStep | EndSaga | None


@dataclass(slots=True)
class SagaState:
    """Tracks the progress of one saga. `outcome` is COMPLETED, COMPENSATED, STUCK, or None while the saga runs."""

    steps: Sequence[str]
    data: Any = None
    results: dict[str, Any] = field(default_factory=dict)
    next_number: int = 0
    outcome: Kind | None = None
    error: str = ""
    _to_undo: list[str] = field(default_factory=list)
    _is_going_back: bool = False

    def apply(self, entry: SagaEntry) -> bool:
        """Apply an entry of the log. Returns False if it is skipped as a duplicate or out of order."""
        if entry.number != self.next_number or (entry.number == 0) != (entry.kind is Kind.STARTED):
            return False
        self.next_number += 1
        match entry.kind:
            case Kind.STARTED:
                self.data = entry.data
            case Kind.DONE:
                self.results[entry.step] = entry.data
                self._to_undo.append(entry.step)
            case Kind.FAILED:
                self._is_going_back = True
                if entry.took_effect:
                    self._to_undo.append(entry.step)
                self.error = f"{entry.step}: {entry.data}"
            case Kind.UNDONE if entry.step in self._to_undo:
                self._to_undo.remove(entry.step)
            case Kind.STUCK:
                self.outcome = Kind.STUCK
                self.error = f"{entry.step}: {entry.data}"
            case Kind.RETRIED:
                self.outcome = None
            case Kind.COMPLETED | Kind.COMPENSATED:
                self.outcome = entry.kind
        return True

    @property
    def missing_step(self) -> str | None:
        """A step that has taken effect and is not among `steps`. Under a new name, it would run a second time."""
        return next((step for step in self._to_undo if step not in self.steps), None)

    def result(self) -> Outcome | None:
        """Return the outcome with the steps' results; None while the saga is in progress."""
        return None if self.outcome is None else Outcome(self.outcome, self.results, self.error)

    def next(self) -> Next:
        """Return the runner's next action; None if the saga has not begun, has ended, or is stuck."""
        if self.next_number == 0 or self.outcome is not None:
            return None
        if self._is_going_back:
            return CompensateStep(self._to_undo[-1]) if self._to_undo else EndSaga(Kind.COMPENSATED)
        left = [step for step in self.steps if step not in self.results]
        return RunStep(left[0]) if left else EndSaga(Kind.COMPLETED)


class Outcome(NamedTuple):
    """The result of a saga: how it ended, the results of its steps, and its error."""

    #: `kind.value` is "completed", "compensated" (undone after a failure) or "stuck" (undoing a step failed too).
    kind: Kind
    #: The return value of each completed step, by step name.
    results: Mapping[str, Any]
    #: The failed step's name and error, or "" if no step failed.
    error: str

    @property
    def is_completed(self) -> bool:
        """Whether every step succeeded."""
        return self.kind is Kind.COMPLETED
