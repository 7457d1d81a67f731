"""Carries out the plan of faults in real time.

Every started fault is stopped, even if another raises. A failed healing is retried up to twice at the end, and then
listed in `unhealed`. A fault that could not be injected is recorded as "failed" and does not count.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence

from odradek.jepsen.nemesis.kinds import GROUPS, SICK
from odradek.jepsen.nemesis.schedule import Action, Step, timeline
from odradek.jepsen.ports import Nemesis
from odradek.jepsen.run.journal import Journal

_HEALED_AGAIN = 2
_SHOWN = ("processes", "worker", "share", "burners")
_DAMAGING = frozenset({*GROUPS["disk"], *GROUPS["corruption"]})


class RunClock:
    """A monotonic clock that counts the seconds since its creation."""

    def __init__(self) -> None:
        self._began = time.monotonic()

    def now(self) -> float:
        return time.monotonic() - self._began

    def sleep_until(self, at: float) -> None:
        time.sleep(max(0.0, at - self.now()))


class Faults:
    """Starts and stops the faults of a plan, and records them. `build` makes the fault of a step."""

    def __init__(
        self,
        build: Callable[[Step], Nemesis],
        await_in_sync: Callable[[], None],
        journal: Journal,
        clock: RunClock,
        say: Callable[[str], None],
    ) -> None:
        self._build = build
        self._await_in_sync = await_in_sync
        self._journal = journal
        self._clock = clock
        self._say = say
        self._active: dict[int, tuple[Step, Nemesis]] = {}
        self._unhealed: dict[int, tuple[Step, Nemesis]] = {}
        self.failed: list[str] = []
        #: The nodes that a disk fault hit, which may therefore exit by themselves.
        self.damaged: set[int] = set()

    @property
    def unhealed(self) -> list[str]:
        """The names and numbers of the faults that could not be healed so far."""
        return [f"{step.name} (fault {number})" for number, (step, _) in sorted(self._unhealed.items())]

    def carry_out(self, steps: Sequence[Step]) -> None:
        """Run the steps in order, and heal all active faults at the end, even after an exception.

        A late step delays all later ones, so that the quiet time between faults is kept.
        """
        late = 0.0
        try:
            for action in timeline(steps):
                self._clock.sleep_until(action.at + late)
                late = max(late, self._clock.now() - action.at - 0.5)
                self._do(action)
                if action.does == "start" and action.step.name in GROUPS[SICK]:
                    # A slow start must not leave the fault too short to be judged.
                    late = max(late, self._clock.now() - action.at)
        finally:
            self.heal()

    def _do(self, action: Action) -> None:
        if action.does == "await":
            self._say(f"{self._clock.now():6.1f} s  waiting for all replicas to be in sync")
            self._await_in_sync()
        elif action.does == "start":
            self._start(action.step)
        else:
            self._stop(action.step.number)

    def _start(self, step: Step) -> None:
        began = self._clock.now()
        try:
            fault = self._build(step)
        except Exception as error:
            self._fail(step, "start", error)
            return
        # Registered before it starts, so that an interrupted start is healed too.
        self._active[step.number] = (step, fault)
        try:
            told: Mapping[str, object] = fault.start()
        except Exception as error:
            self._fail(step, "start", error)
            self._damage(step, {"nodes": step.targets})
            del self._active[step.number]
            self._heal(step, fault)
            return
        self._damage(step, told)
        self._journal.fault(step.number, step.name, "start", told)
        self._say(f"{began:6.1f} s  {step.name}{_short(told)} for {step.hold:.1f} s")

    def _damage(self, step: Step, told: Mapping[str, object]) -> None:
        nodes = told.get("nodes")
        if step.name in _DAMAGING and isinstance(nodes, Sequence):
            self.damaged.update(node for node in nodes if isinstance(node, int))

    def _stop(self, number: int) -> None:
        if number not in self._active:
            return
        step, fault = self._active.pop(number)
        told = self._heal(step, fault)
        if told is not None:
            self._journal.fault(number, step.name, "stop", told)

    def _heal(self, step: Step, fault: Nemesis) -> Mapping[str, object] | None:
        """Stop a fault and return its result. If that fails, keep it for a retry and return None."""
        try:
            told = fault.stop()
        except Exception as error:
            self._unhealed[step.number] = (step, fault)
            self._fail(step, "stop", error)
            return None
        self._unhealed.pop(step.number, None)
        return told

    def heal(self) -> None:
        """Stop the active faults, latest first, and retry those whose healing failed."""
        for number in sorted(self._active, reverse=True):
            self._stop(number)
        for _ in range(_HEALED_AGAIN):
            for number in sorted(self._unhealed, reverse=True):
                step, fault = self._unhealed[number]
                told = self._heal(step, fault)
                if told is not None:
                    self._journal.fault(number, step.name, "stop", told)

    def _fail(self, step: Step, phase: str, error: Exception) -> None:
        what = f"{step.name} (fault {step.number}, {phase}): {type(error).__name__}: {error}"
        self.failed.append(what)
        self._journal.fault(step.number, step.name, "failed", {"error": what})
        self._say(f"{self._clock.now():6.1f} s  FAILED {what}")


def _short(told: Mapping[str, object]) -> str:
    """Format a fault's nodes and main figures for a progress line. The report has the rest."""
    nodes = told.get("nodes")
    where = f" on node {', '.join(map(str, nodes))}" if isinstance(nodes, Sequence) and nodes else ""
    more = [f"{name}={value}" for name, value in told.items() if name in _SHOWN]
    more += ["no effect"] if told.get("did") is False else []
    return f"{where} ({', '.join(more)})" if more else where
