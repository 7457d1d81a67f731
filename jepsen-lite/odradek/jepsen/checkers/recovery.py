"""Measures recovery: the time from each fault until every partition acknowledged records again.

A key has recovered when a send that was invoked after the fault's start is acknowledged, and the slowest key gives the
fault's time. A fault with "majority": true leaves no quorum, so its time counts from its stop. If such a fault comes
before the recovery from another, its stop counts for that one too.

A key counts only if a send was in flight or was invoked within `active_s`. So the pause between two sends of a key is a
floor on the time. Overlapping faults share some of their time (`overlaps`).

A sender with a full window invokes nothing more. So an unanswered send counts as retried until the load ends (phase
"stopping", or "healing" in histories without it), or until its client's last event if that client was replaced.
"""

from __future__ import annotations

import re
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from odradek.jepsen.checkers.observed import asked_sends
from odradek.jepsen.history import NEMESIS, NEVER, RECOVERY, Event, Operation

NS = 1_000_000_000
#: How soon after the last fault a queue must deliver again.
PATIENCE = 10 * NS


class FaultRecovery(NamedTuple):
    """A fault and the recovery from it. Times are CLOCK_MONOTONIC in ns.

    `stop` is None if the fault was never healed. Recovery is measured from `since`. `key` is the slowest key, or "" if
    no key counted, and `recovered` is None if that key was never acknowledged again. `tried` is the last time at which
    a send to it was attempted. `overlaps` says that another fault was active between `since` and `recovered`.
    """

    number: int
    name: str
    nodes: tuple[int, ...]
    start: int
    stop: int | None
    since: int
    recovered: int | None
    key: str
    overlaps: bool = False
    tried: int = 0

    @property
    def seconds(self) -> float | None:
        """The recovery time, or None if there was no recovery or nothing was written."""
        return (self.recovered - self.since) / NS if self.recovered is not None and self.key else None


class _Fault(NamedTuple):
    number: int
    name: str
    nodes: tuple[int, ...]
    start: int
    stop: int | None
    has_majority: bool


class _Sends:
    """The sends of one key in the order of their invocations."""

    def __init__(self, operations: Sequence[Operation], given_up: Mapping[str, int]) -> None:
        """Index the sends. `given_up` has the time at which each process stops retrying."""
        self._starts = [operation.invoke.time for operation in operations]
        self._in_flight_until: list[int] = []  # running maximum of the completion times
        self._in_vain_until: list[int] = []  # the same for unacknowledged sends
        latest = in_vain = 0
        for operation in operations:
            until = operation.completion.time
            if until >= NEVER:
                until = given_up[operation.invoke.process]
            latest = max(latest, until)
            if operation.type != "ok":
                in_vain = max(in_vain, min(until, given_up[operation.invoke.process]))
            self._in_flight_until.append(latest)
            self._in_vain_until.append(in_vain)
        acknowledged = [operation for operation in operations if operation.type == "ok"]
        self._acknowledged = [operation.invoke.time for operation in acknowledged]
        self._answers = sorted(operation.completion.time for operation in acknowledged)
        self._first_answer: list[int] = []  # the earliest acknowledgement from each send on
        first = NEVER
        for operation in reversed(acknowledged):
            first = min(first, operation.completion.time)
            self._first_answer.append(first)
        self._first_answer.reverse()

    def is_active(self, time: int, within: int) -> bool:
        place = bisect_left(self._starts, time)
        if place == len(self._starts):  # the windows are full, or the load has ended
            return place > 0 and self._in_vain_until[-1] > time
        return self._starts[place] <= time + within or (place > 0 and self._in_flight_until[place - 1] > time)

    @property
    def tried(self) -> int:
        """The last time at which a send was invoked or an unacknowledged one was retried, or 0 without sends."""
        return max(self._starts[-1], self._in_vain_until[-1]) if self._starts else 0

    def is_stuck(self, since: int, patience: int) -> bool:
        """Return whether sends were attempted but none was acknowledged within `patience` after `since`."""
        place = bisect_right(self._answers, since)
        if place == len(self._answers):
            return self.tried >= since + patience
        early = bisect_left(self._starts, since + patience // 2)  # a later send alone proves nothing
        return (
            self._answers[place] > since + patience and early > 0 and self._in_flight_until[early - 1] > since
        )

    def acknowledged_after(self, time: int) -> int | None:
        """Return the earliest acknowledgement time of the sends that were invoked at `time` or later."""
        place = bisect_left(self._acknowledged, time)
        return self._first_answer[place] if place < len(self._first_answer) else None


def measure(
    operations: Iterable[Operation], events: Iterable[Event], *, active_s: float = 2.0
) -> list[FaultRecovery]:
    """Return the recovery from each fault, in start order. An unhealed fault that leaves no majority is omitted.

    `operations` are in the order of their invocations, as `history.pair` has them.
    """
    events = list(events)
    sends = _by_key(operations, events)
    faults = _faults(events)
    measured = []
    for fault in faults:
        since = fault.start if fault.has_majority else fault.stop
        if since is not None:
            recovered, key = _slowest(sends, since, int(active_s * NS))
            outages = (other.stop for other in faults if other.stop and not other.has_majority)
            since = max([since, *(stop for stop in outages if stop <= (recovered or 0))])
            until = recovered if recovered is not None else NEVER
            overlaps = any(
                other.number != fault.number
                and other.start < until
                and (other.stop is None or other.stop > since)
                for other in faults
            )
            tried = sends[key].tried if key else 0
            measured.append(FaultRecovery(*fault[:5], since, recovered, key, overlaps, tried))
    return measured


def stuck(operations: Iterable[Operation], events: Iterable[Event], *, patience_s: float = 10.0) -> list[str]:
    """Return the keys that were written to but acknowledged nothing for `patience_s` after the last fault healed.

    `unrecovered` misses such a key if it acknowledged a send while the fault lasted.
    """
    events = list(events)
    healed = healed_at(events)
    if healed is None:
        return []
    return sorted(
        key
        for key, sends in _by_key(operations, events).items()
        if sends.is_stuck(healed, int(patience_s * NS))
    )


def healed_at(events: Sequence[Event]) -> int | None:
    """Return the time at which the last fault had healed and the restarted nodes listened.

    It is None if there was no fault, or one never healed."""
    stops = [fault.stop for fault in _faults(events)]
    if not stops or None in stops:
        return None
    listening = [one.time for one in events if one.f == "phase" and one.value == RECOVERY]
    return max(time or 0 for time in (*stops, *listening))


def silent(queues: Iterable[str], delivered: Iterable[tuple[str, int]], events: Sequence[Event]) -> list[str]:
    """Return the queues that delivered nothing for 10 s after the last fault, if the load lasted long enough to tell.

    `delivered` has the queue and the time of each delivery."""
    healed = healed_at(events)
    stopped = next((one.time for one in events if one.f == "phase" and one.value == "stopping"), 0)
    if healed is None or stopped < healed + PATIENCE:
        return []
    return sorted(set(queues) - {queue for queue, time in delivered if 0 < time - healed <= PATIENCE})


def _by_key(operations: Iterable[Operation], events: Sequence[Event]) -> dict[str, _Sends]:
    by_key: dict[str, list[Operation]] = defaultdict(list)
    for operation in operations:
        for key in {key for key, _ in asked_sends(operation)}:
            by_key[key].append(operation)
    given_up = _given_up(events)
    return {key: _Sends(of_key, given_up) for key, of_key in by_key.items()}


#: Process names: "x", and "x.1" for its replacement; "x-2" and "x.1-2" for one of several clients in a process; "x+1"
#: after a teardown.
_NAME = re.compile(r"(?P<first>.*?)(?:\.(?P<incarnation>\d+))?(?P<part>-\d+)?(?:\+(?P<lives>\d+))?")


def _given_up(events: Sequence[Event]) -> dict[str, int]:
    """Return the time at which each process stops retrying its unanswered sends."""
    phases: dict[str, int] = {}
    last: dict[str, int] = {}
    for event in events:
        if event.process != NEMESIS:
            last[event.process] = event.time
        elif event.f == "phase":
            phases[event.value] = event.time
    ends = phases.get("stopping", phases.get("healing"))
    newest: dict[tuple[str, str], tuple[int, int, str]] = {}
    for process in last:
        named = _NAME.fullmatch(process)
        assert named is not None, process
        who = (named["first"], named["part"] or "")
        which = (int(named["incarnation"] or 0), int(named["lives"] or 0), process)
        newest[who] = max(newest.get(who, which), which)
    going_on = {process for _, _, process in newest.values()} if ends is not None else set()
    return {
        process: ends if ends is not None and process in going_on else time for process, time in last.items()
    }


def _faults(events: Iterable[Event]) -> list[_Fault]:
    faults: dict[int, _Fault] = {}
    for event in events:
        if event.process != NEMESIS or event.f != "fault":
            continue
        told: Mapping[str, Any] = event.value
        number = told["fault"]
        if told["phase"] == "start":
            nodes = tuple(told.get("nodes") or ())
            has_majority = not told.get("majority")
            faults[number] = _Fault(number, told["name"], nodes, event.time, None, has_majority)
        elif number in faults and told["phase"] == "stop":
            faults[number] = faults[number]._replace(stop=event.time)
    return list(faults.values())


def _slowest(sends: Mapping[str, _Sends], since: int, within: int) -> tuple[int | None, str]:
    """Return when the slowest active key recovered (None if never), and that key."""
    latest, slowest = since, ""
    for key, of_key in sends.items():
        if of_key.is_active(since, within):
            answered = of_key.acknowledged_after(since)
            if answered is None:
                return None, key
            if answered > latest:
                latest, slowest = answered, key
    return latest, slowest


def by_name(measured: Iterable[FaultRecovery]) -> dict[str, list[float]]:
    """Return the recovery times in seconds by fault name, omitting faults without a recovery."""
    times: dict[str, list[float]] = defaultdict(list)
    for recovery in measured:
        if recovery.seconds is not None:
            times[recovery.name].append(recovery.seconds)
    return dict(times)


def unrecovered(measured: Sequence[FaultRecovery], *, patience_s: float = 10.0) -> list[FaultRecovery]:
    """Return the faults after which some key was never acknowledged again.

    Sends must have been attempted for `patience_s` after the last fault healed: a shorter wait proves nothing.
    """
    if any(recovery.stop is None for recovery in measured):
        return []
    healed = max((recovery.stop or 0 for recovery in measured), default=0)
    return [
        recovery
        for recovery in measured
        if recovery.recovered is None and recovery.tried >= healed + patience_s * NS
    ]
