"""Draws the plan of a run from its seed: which fault starts when, on which nodes, and for how long.

The same arguments give the same plan on every machine. Invariants:
* A period is quiet, or repeats one to three kinds of faults, seconds apart. Each fault is healed within its period.
* Faults that take the same node do not overlap. A kind marked `alone` has its period to itself.
* Synced data is damaged on at most a minority of the nodes. Such a period ends with a wait until all replicas are in
  sync, before another disk is damaged. Faults that may empty a disk come last, when all others are healed.
* A fault that leaves no majority is healed within 5 s, because a cluster that does nothing proves nothing.
* With separate roles, "minority" and "majority" apply to the controllers and to the brokers separately.
* A fault of the group `sick` lies between two periods, after a wait until all replicas are in sync. Such faults take
  up to two fifths of a run, or all of it if it has no others. A kind is repeated only after all others had a turn.
* The run ends without faults.

Source: the mixes of the Bufstream and NATS suites (a random subset every stable period, one in four empty).
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import pairwise
from random import Random
from typing import Final, Literal, NamedTuple

from odradek.jepsen.db.roles import Roles
from odradek.jepsen.nemesis.kinds import FOUND_LATER, GROUPS, SICK, SICK_HOLD_S, WEIGHTS, Aim, Kind, resolve

#: The name of the step that waits until every replica is in sync. Its `hold` is the planned wait. If the run must wait
#: longer, all later steps are delayed.
AWAIT_IN_SYNC: Final = "await-in-sync"

_MOST_KINDS = 3
_FIRST_S = 2.0  # at most, from the start of a period to its first fault
_SLACK_S = 1.0  # between two faults that take the same node, and between the last heal and the period's end
_LEAST_HOLD_S = 0.1
_RECOVERY = 0.35  # the share of a damaging period that is left for recovery, up to `_RECOVERY_S`
_RECOVERY_S = 8.0
_OUTAGE_S = 5.0
_QUIET_END = 0.1  # the share of the run that is quiet at its end, up to `_QUIET_END_S`
_QUIET_END_S = 12.0
_QUIET_START_S = 3.0
_SICK_WAIT_S = 5.0  # the planned wait for a whole cluster
_SICK_TURN_S = _SICK_WAIT_S + SICK_HOLD_S + _SLACK_S
_SICK_SHARE = 0.4


class Step(NamedTuple):
    """One step of the plan: a fault, or a wait (`name` AWAIT_IN_SYNC, number 0).

    It starts `at` seconds into the run and lasts `hold` seconds. `targets` are node ids in the order that the kind
    uses; for an aim in `FOUND_LATER` they are the fallback. `seed` drives the fault's own random choices.
    """

    number: int
    at: float
    name: str
    hold: float
    aim: Aim = "none"
    targets: tuple[int, ...] = ()
    seed: int = 0

    @property
    def ends(self) -> float:
        return self.at + self.hold


class Action(NamedTuple):
    """An entry of the timeline: the start or stop of a fault, or a wait."""

    at: float
    does: Literal["start", "stop", "await"]
    step: Step


class PlanError(ValueError):
    """The required faults do not fit into the run; the message says which."""


class _Period:
    """A period of the plan, with the start times (`slots`) and kinds of its faults. A quiet one has no slots."""

    def __init__(self, begins: float, ends: float) -> None:
        self.begins = begins
        self.ends = ends
        self.slots: list[float] = []
        self.kinds: list[Kind] = []
        self.forced: list[bool] = []


def plan(
    names: Sequence[str],
    seconds: float,
    seed: int,
    nodes: Sequence[int],
    quiet: float = 0.25,
    interval: tuple[float, float] = (15.0, 30.0),
    spacing: tuple[float, float] = (3.0, 9.0),
    at_least: Mapping[str, int] | None = None,
    controllers: int = 0,
) -> Sequence[Step]:
    """Return the steps of a whole run in time order.

    `names` are kinds and groups; `quiet` is the part of periods without a fault; `interval` the length of a period and
    `spacing` the time between two faults of one, both (least, most) seconds. `at_least` says of kinds or groups how
    many faults there must be ("all" counts every fault). `controllers` is that of `Roles.of`. Raises
    UnknownKindError, and PlanError when the time is too short.
    """
    at_least = at_least or {}
    roles = Roles.of(nodes, controllers)
    kinds = [kind for kind in resolve(names) if not kind.damages or any(map(_minority, roles.groups))]
    mixed = [kind for kind in kinds if SICK not in kind.groups]
    sick, required = _sick_turns(kinds, seconds, at_least, Random(f"sick {seed}"))

    def plan_with(turns: Sequence[Kind]) -> list[Step]:
        random = Random(f"plan {seed}")
        periods = _periods(random, seconds - len(turns) * _SICK_TURN_S, interval)
        wanted = _left_to_the_mix(at_least, turns)
        if mixed and periods:
            awake = [period for period in periods if random.random() >= quiet] or [random.choice(periods)]
            for period in awake:
                _draw_faults(period, mixed, random, spacing)
            _insist(wanted, mixed, periods, random, spacing)
        elif any(wanted.values()):
            too_short = f"none fits into {seconds} s, raise --seconds or lower --interval"
            raise PlanError(f"--at-least asks for faults: {too_short if kinds else 'the run has none'}")
        steps = [step for period in periods if period.slots for step in _laid_out(period, roles, random)]
        borders = [period.begins for period in periods] or [_QUIET_START_S]
        return _numbered(_with_sick_turns(steps, borders, turns, roles, random))

    for count in range(len(sick), required, -1):
        with suppress(PlanError):  # the faults that `at_least` asks for need the time
            return plan_with(sick[:count])
    return plan_with(sick[:required])


def timeline(steps: Sequence[Step]) -> Sequence[Action]:
    """Return the actions of the steps in time order. At equal times, stops precede waits, and waits precede starts."""
    rank = {"stop": 0, "await": 1, "start": 2}
    actions: list[Action] = []
    for step in steps:
        if step.name == AWAIT_IN_SYNC:
            actions.append(Action(step.at, "await", step))
        else:
            actions += [Action(step.at, "start", step), Action(step.ends, "stop", step)]
    return sorted(actions, key=lambda action: (action.at, rank[action.does], action.step.number))


def _minority(nodes: Sequence[int]) -> int:
    return (len(nodes) - 1) // 2


def _sick_turns(
    kinds: Sequence[Kind], seconds: float, at_least: Mapping[str, int], random: Random
) -> tuple[list[Kind], int]:
    """Return the sick faults of a run in their order, and how many of the first ones it cannot do without."""
    sick = [kind for kind in kinds if SICK in kind.groups]
    for name, count in at_least.items():
        if count and _is_sick(name) and not set(resolve([name])) & set(sick):
            raise PlanError(f"--at-least {name}={count}: --nemesis does not include this fault")
    if not sick:
        return [], 0
    has_others = len(sick) < len(kinds)
    turns = [kind for kind in sick for _ in range(at_least.get(kind.name, 0))]
    required = max(len(turns), at_least.get(SICK, 0), 0 if has_others else 1)
    fitting = int((seconds - _QUIET_START_S) // _SICK_TURN_S)
    if required > fitting:
        needed_s = _QUIET_START_S + required * _SICK_TURN_S
        raise PlanError(f"the faults of the group {SICK} need {needed_s:.0f} s, raise --seconds")
    usual = int(seconds * _SICK_SHARE // _SICK_TURN_S) if has_others else fitting
    random.shuffle(sick)
    while len(turns) < max(required, usual):
        turns.append(min(sick, key=turns.count))
    return turns, required


def _is_sick(name: str) -> bool:
    return name == SICK or name in GROUPS[SICK]


def _left_to_the_mix(at_least: Mapping[str, int], turns: Sequence[Kind]) -> dict[str, int]:
    """Return what `at_least` still asks for beside these sick faults."""
    left = {}
    for name, count in at_least.items():
        if not _is_sick(name):
            counted = resolve([name])
            left[name] = max(0, count - sum(kind in counted for kind in turns))
    return left


def _with_sick_turns(
    steps: Sequence[Step], borders: Sequence[float], turns: Sequence[Kind], roles: Roles, random: Random
) -> list[Step]:
    """Insert the sick faults at evenly spread `borders` of periods, and delay the steps that follow them."""
    places = [borders[int((turn + 0.5) * len(borders) / len(turns))] for turn in range(len(turns))]
    merged = [step._replace(at=step.at + bisect_right(places, step.at) * _SICK_TURN_S) for step in steps]
    for turn, (place, kind) in enumerate(zip(places, turns)):
        begins = place + turn * _SICK_TURN_S
        aim, groups = _aim(kind, roles, random)
        targets = _targets(aim, groups, random)
        seed = random.getrandbits(48)
        merged.append(Step(0, begins, AWAIT_IN_SYNC, _SICK_WAIT_S))
        merged.append(Step(0, begins + _SICK_WAIT_S, kind.name, SICK_HOLD_S, aim, targets, seed))
    return merged


def _periods(random: Random, seconds: float, interval: tuple[float, float]) -> list[_Period]:
    end = seconds - min(_QUIET_END_S, seconds * _QUIET_END)
    begins = min(_QUIET_START_S, seconds * _QUIET_END)
    periods = []
    while end - begins >= interval[0]:
        ends = begins + random.uniform(*interval)
        if end - ends < interval[0]:  # the rest is too short for a period, so extend this one
            ends = min(end, begins + interval[1])
        periods.append(_Period(begins, ends))
        begins = ends
    return periods


def _draw_faults(
    period: _Period, kinds: Sequence[Kind], random: Random, spacing: tuple[float, float]
) -> None:
    chosen = _mixed(random, kinds, random.randint(1, _MOST_KINDS))
    alone = next((kind for kind in chosen if kind.alone), None)
    _open(period, random, spacing)
    if alone is not None:
        _give_to(period, alone, forced=False)
        return
    drawn = chosen[: len(period.slots)]
    drawn += random.choices(chosen, k=len(period.slots) - len(drawn))
    random.shuffle(drawn)
    period.kinds = drawn


def _mixed(random: Random, kinds: Sequence[Kind], most: int) -> list[Kind]:
    """Draw up to `most` distinct kinds, each by drawing a family and then one of its kinds."""
    left = list(kinds)
    chosen: list[Kind] = []
    while left and len(chosen) < most:
        families = sorted({kind.groups[0] for kind in left})
        (family,) = random.choices(families, [WEIGHTS.get(name, 1) for name in families])
        chosen.append(random.choice([kind for kind in left if kind.groups[0] == family]))
        left.remove(chosen[-1])
    return chosen


def _open(period: _Period, random: Random, spacing: tuple[float, float]) -> None:
    first, last = period.begins, period.ends - _SLACK_S
    at = first + random.uniform(0, min(_FIRST_S, (last - first) / 4))
    while not period.slots or at < last - spacing[0]:
        period.slots.append(at)
        at += random.uniform(*spacing)
    period.forced = [False] * len(period.slots)


def _give_to(period: _Period, kind: Kind, forced: bool) -> None:
    period.slots, period.kinds, period.forced = period.slots[:1], [kind], [forced]


def _insist(
    at_least: Mapping[str, int],
    kinds: Sequence[Kind],
    periods: Sequence[_Period],
    random: Random,
    spacing: tuple[float, float],
) -> None:
    """Change or add faults until `at_least` is met, the narrowest requirement first so that none undoes another."""
    wishes = [({kind.name for kind in resolve([name])}, name, count) for name, count in at_least.items()]
    for among, name, count in sorted(wishes, key=lambda wish: len(wish[0])):
        allowed = [kind for kind in kinds if kind.name in among]
        if count and not allowed:
            raise PlanError(f"--at-least {name}={count}: --nemesis does not include this fault")
        found = 0
        for period in periods:  # keep the matching faults that were already drawn
            for place, kind in enumerate(period.kinds):
                if kind.name in among and found < count:
                    period.forced[place] = True
                    found += 1
        while found < count:
            if not _turn_one(random.choice(allowed), periods, random, spacing, name == "all"):
                raise PlanError(
                    f"--at-least {name}={count}: only {found} fit into the run, raise --seconds or lower --spacing"
                )
            found += 1


def _turn_one(
    kind: Kind, periods: Sequence[_Period], random: Random, spacing: tuple[float, float], adds: bool
) -> bool:
    """Try to fit in one more fault of a kind: in place of an unforced one, in a quiet period, or in a gap.

    With `adds` the total must grow, so no fault is replaced.
    """
    if kind.alone:
        free = [period for period in periods if not any(period.forced)]
        if not free:
            return False
        period = random.choice(free)
        if not period.slots:
            _open(period, random, spacing)
        _give_to(period, kind, forced=True)
        return True
    places = [] if adds else _free_places(periods)
    if places:
        period, place = random.choice(places)
        period.kinds[place], period.forced[place] = kind, True
        return True
    asleep = [period for period in periods if not period.slots]
    if asleep:
        period = random.choice(asleep)
        _open(period, random, spacing)
        period.kinds = [kind] * len(period.slots)
        period.forced = [True] + [False] * (len(period.slots) - 1)
        return True
    return _split_one(kind, periods, spacing)


def _free_places(periods: Sequence[_Period]) -> list[tuple[_Period, int]]:
    """Return the replaceable slots of the periods with the fewest forced faults, so that those spread over the run."""
    free = [
        (sum(period.forced), period, place)
        for period in periods
        for place, forced in enumerate(period.forced)
        if not forced and not period.kinds[place].alone
    ]
    least = min((count for count, _, _ in free), default=0)
    return [(period, place) for count, period, place in free if count == least]


def _split_one(kind: Kind, periods: Sequence[_Period], spacing: tuple[float, float]) -> bool:
    """Insert a fault in the middle of the widest gap. Return False if that is below twice the minimum spacing."""
    gaps: list[tuple[float, float, _Period]] = []
    for period in periods:
        if not any(one.alone for one in period.kinds):
            edges = [*period.slots, period.ends - _SLACK_S]
            gaps += [(after - before, before, period) for before, after in pairwise(edges)]
    width, before, period = max(gaps, key=lambda gap: gap[:2], default=(0.0, 0.0, periods[0]))
    if width < 2 * spacing[0]:
        return False
    place = period.slots.index(before) + 1
    period.slots.insert(place, before + width / 2)
    period.kinds.insert(place, kind)
    period.forced.insert(place, True)
    return True


class _Drawn(NamedTuple):
    at: float
    kind: Kind
    aim: Aim
    targets: tuple[int, ...]

    def takes(self, nodes: Sequence[int]) -> set[int]:
        """Return the nodes that the fault may need exclusively (see `Kind.takes`)."""
        if not self.kind.takes:
            return set()
        return set(nodes) if self.aim in FOUND_LATER else set(self.targets)

    def leaves_no_majority(self, roles: Roles) -> bool:
        """Return whether the fault leaves no quorum. A composite never leaves one: it hits a minority and one more."""
        if "composite" in self.kind.groups:
            return True
        if self.kind.name == "partition-ring":
            return len(roles.groups) > 1 or len(roles.brokers) < 5
        if self.kind.takes or self.kind.name in ("pause", "partition-clients"):
            return roles.lack_majority(self.targets)
        return False


def _laid_out(period: _Period, roles: Roles, random: Random) -> list[Step]:
    """Draw the targets and durations of a period's faults. A period that damages disks ends with a wait."""
    damaging = any(kind.damages for kind in period.kinds)
    length = period.ends - period.begins
    recovery = min(_RECOVERY_S, length * _RECOVERY) if damaging else 0.0
    squeezed = 1 - recovery / length
    times = [period.begins + (slot - period.begins) * squeezed for slot in period.slots]
    healed = period.ends - recovery - _SLACK_S * squeezed
    emptying = [kind for kind in period.kinds if kind.empties]
    others = [kind for kind in period.kinds if not kind.empties]
    alone_from = times[len(others)] - _SLACK_S * squeezed if emptying else healed
    kinds = [*_longest_first(times, others, alone_from), *emptying]
    nodes = [node for group in roles.groups for node in group]
    # The nodes whose disks may be damaged.
    victims = [node for group in roles.groups for node in random.sample(group, _minority(group))]
    victims = victims or random.sample(nodes, 1)
    drawn = []
    for at, kind in zip(times, kinds):
        aim, groups = _aim(kind, roles, random)
        targets = (random.choice(victims),) if kind.damages else _targets(aim, groups, random)
        drawn.append(_Drawn(at, kind, aim, targets))
    steps = []
    for place, fault in enumerate(drawn):
        latest = healed if fault.kind.empties else alone_from
        for later in drawn[place + 1 :]:
            if fault.takes(nodes) & later.takes(nodes):
                latest = min(latest, later.at - _SLACK_S * squeezed)
                break
        hold = min(random.uniform(*fault.kind.hold), latest - fault.at)
        if fault.leaves_no_majority(roles):
            hold = min(hold, _OUTAGE_S)
        seed = random.getrandbits(48)
        hold = max(_LEAST_HOLD_S, hold)
        steps.append(Step(0, fault.at, fault.kind.name, hold, fault.aim, fault.targets, seed))
    if damaging:
        steps.append(Step(0, period.ends - recovery, AWAIT_IN_SYNC, recovery))
    return steps


def _aim(kind: Kind, roles: Roles, random: Random) -> tuple[Aim, Sequence[Sequence[int]]]:
    """Draw the aim of a fault, and return it with the groups of nodes that the fault may hit."""
    if kind.only is None or len(roles.groups) == 1:
        return random.choice(kind.aims), roles.groups
    group = roles.brokers if kind.only == "brokers" else roles.controllers
    aims: list[Aim] = [aim for aim in kind.aims if aim != "controller"]
    return random.choice(aims), (group,)


def _longest_first(slots: Sequence[float], kinds: Sequence[Kind], ends: float) -> list[Kind]:
    """Swap each fault that has too little time left for its minimum duration with an earlier, shorter one."""
    ordered = list(kinds)
    for place, slot in enumerate(slots[: len(kinds)]):
        need = ordered[place].hold[0]
        if ends - slot < need:
            better = [early for early in range(place) if ends - slots[early] >= need > ordered[early].hold[0]]
            if better:
                ordered[place], ordered[better[0]] = ordered[better[0]], ordered[place]
    return ordered


def _targets(aim: Aim, groups: Sequence[Sequence[int]], random: Random) -> tuple[int, ...]:
    if len(groups) > 1 and aim in ("minority", "half", "order"):
        able = [group for group in groups if aim == "order" or len(group) > 2] or [random.choice(groups)]
        return tuple(
            node for group in random.sample(able, len(able)) for node in _targets(aim, [group], random)
        )
    nodes = [node for group in groups for node in group]
    count = {
        "minority": max(1, _minority(nodes)),
        "half": max(1, len(nodes) // 2),
        "some": random.randint(1, len(nodes)),
        "order": len(nodes),
        "none": 0,
    }.get(aim, 1)
    return tuple(nodes) if aim == "all" else tuple(random.sample(nodes, count))


def _numbered(steps: Sequence[Step]) -> list[Step]:
    numbered: list[Step] = []
    for step in sorted(steps, key=lambda step: step.at):
        number = 0 if step.name == AWAIT_IN_SYNC else sum(one.number > 0 for one in numbered) + 1
        rounded = step._replace(number=number, at=round(step.at, 3), hold=round(step.hold, 3))
        numbered.append(rounded)
    return numbered
