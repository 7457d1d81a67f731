"""What a plan promises: counts, quiet, who is struck beside whom, and the same plan for the same seed."""

from collections import Counter
from itertools import combinations, pairwise

import pytest

from odradek.jepsen.checkers import liveness
from odradek.jepsen.nemesis.kinds import FOUND_LATER, GROUPS, KINDS
from odradek.jepsen.nemesis.schedule import AWAIT_IN_SYNC, PlanError, Step, plan, timeline

NODES = (1, 2, 3)
SIX_MINUTES = {"all": 30, "power": 8, "power-all": 2}


def six_minutes(seed, nodes=NODES):
    return list(plan(["default"], 360, seed, nodes, at_least=SIX_MINUTES))


def faults(steps):
    return [step for step in steps if step.name != AWAIT_IN_SYNC]


@pytest.mark.parametrize("seed", range(12))
def test_six_minutes_hold_what_they_must(seed):
    steps = six_minutes(seed)
    names = Counter(step.name for step in faults(steps))
    assert sum(names.values()) >= 30
    assert sum(names[name] for name in GROUPS["power"]) >= 8
    assert names["power-all"] >= 2
    assert len(names) >= 6
    assert steps == sorted(steps, key=lambda step: step.at)
    assert [step.number for step in faults(steps)] == list(range(1, len(faults(steps)) + 1))
    assert max(step.ends for step in steps) <= 348


def test_the_seed_is_the_plan():
    assert six_minutes(7) == six_minutes(7)
    assert six_minutes(7) != six_minutes(8)


def test_one_plan_as_it_is():
    """A change of the drawing changes what every seed of the track record means: this test says so."""
    steps = plan(["kill", "pause", "pause-kill"], 40, 1, NODES)
    shown = [(step.number, step.name, step.targets) for step in steps]
    assert shown == SHOWN, shown


SHOWN = [
    (1, "kill", (1,)),
    (2, "pause-kill", (1, 3, 2)),
    (3, "pause-kill", (3, 2, 1)),
    (4, "kill", (1,)),
    (5, "kill", (3,)),
]


def _taken(step, nodes):
    if not KINDS[step.name].takes:
        return set()
    return set(nodes) if step.aim in FOUND_LATER else set(step.targets)


@pytest.mark.parametrize("nodes", [NODES, (1, 2, 3, 4, 5)])
@pytest.mark.parametrize("seed", range(8))
def test_no_node_is_taken_twice_at_once(seed, nodes):
    for one, other in combinations(faults(six_minutes(seed, nodes)), 2):
        if _taken(one, nodes) & _taken(other, nodes):
            assert one.ends < other.at, (one, other)


@pytest.mark.parametrize("nodes", [NODES, (1, 2, 3, 4, 5)])
@pytest.mark.parametrize("seed", range(8))
def test_a_minority_of_disks_is_damaged_between_two_recoveries(seed, nodes):
    harmed = set()
    running = []
    for action, following in pairwise([*timeline(six_minutes(seed, nodes)), None]):
        if action.does == "start":
            running.append(action.step)
            if KINDS[action.step.name].damages:
                harmed |= set(action.step.targets)
        elif action.does == "stop":
            running.remove(action.step)
        else:
            assert not running, "nothing runs while recovery is awaited"
            assert harmed or following.step.name in GROUPS["sick"], "nothing is awaited without need"
            harmed.clear()
        assert len(harmed) <= (len(nodes) - 1) // 2
    assert not harmed


@pytest.mark.parametrize("seed", range(12))
def test_who_wants_to_be_alone_is(seed):
    steps = faults(plan(["default"], 360, seed, NODES, at_least={"membership": 2}))
    alone = [step for step in steps if KINDS[step.name].alone]
    assert len(alone) >= 2
    for step in alone:
        others = [other for other in steps if other is not step]
        assert all(other.ends < step.at or other.at > step.ends for other in others)


def _sick(steps):
    return [step for step in steps if step.name in GROUPS["sick"]]


@pytest.mark.parametrize(("nodes", "controllers"), [(NODES, 0), (range(1, 7), 3)])
@pytest.mark.parametrize(
    ("seconds", "at_least", "sick"),
    [(480, SIX_MINUTES, 5), (240, {"all": 15, "power": 4, "power-all": 2}, 2)],
)
def test_the_runs_of_make_jepsen_have_sick_faults_of_different_kinds(
    seconds, at_least, sick, nodes, controllers
):
    for seed in range(20):
        steps = plan(["default"], seconds, seed, nodes, at_least=at_least, controllers=controllers)
        assert len({step.name for step in _sick(steps)}) == sick
        assert len(faults(steps)) >= at_least["all"]
        assert max(step.ends for step in steps) < seconds


@pytest.mark.parametrize("seed", range(8))
def test_a_sick_fault_follows_a_wait_and_outlasts_the_limit_alone(seed):
    actions = timeline(six_minutes(seed))
    starts = [place for place, one in enumerate(actions) if one.does == "start" and _sick([one.step])]
    assert starts
    for place in starts:
        wait, start, stop = actions[place - 1 : place + 2]
        assert wait.does == "await"
        assert (stop.does, stop.step) == ("stop", start.step)
        assert stop.at - start.at > liveness.LIMIT_S


def test_sick_faults_alone_fill_the_run_and_take_turns():
    steps = faults(plan(["sick"], 220, 1, NODES))
    assert sorted(step.name for step in steps) == sorted(GROUPS["sick"])
    assert max(step.ends for step in steps) < 220


def test_sick_faults_are_planned_on_request_and_give_way_to_other_requests():
    assert _sick(plan(["default"], 80, 1, NODES)) == []
    (asked,) = _sick(plan(["default"], 80, 1, NODES, at_least={"sick-port": 1}))
    assert asked.name == "sick-port"
    assert len(_sick(plan(["default"], 150, 1, NODES, at_least={"sick": 3}))) == 3
    assert len(_sick(plan(["kill", "sick"], 200, 1, NODES))) == 2
    assert len(_sick(plan(["kill", "sick"], 200, 1, NODES, at_least={"kill": 30}))) < 2


def test_a_run_that_is_too_short_for_its_sick_faults_is_refused():
    with pytest.raises(PlanError, match="need 39 s"):
        plan(["sick"], 30, 1, NODES)
    with pytest.raises(PlanError, match="need 75 s"):
        plan(["default"], 60, 1, NODES, at_least={"sick": 2})
    with pytest.raises(PlanError, match="does not include this fault"):
        plan(["kill"], 300, 1, NODES, at_least={"sick": 1})


def test_an_outage_is_short():
    for seed in range(12):
        for step in faults(six_minutes(seed)):
            if step.name in ("power-all", "partition-ring", *GROUPS["composite"]) or len(step.targets) == 3:
                assert step.hold <= 5 or step.name in GROUPS["link"] + GROUPS["clock"] + GROUPS["resource"], (
                    step
                )


@pytest.mark.parametrize("nodes", [NODES, (1, 2, 3, 4, 5)])
def test_nothing_else_runs_from_an_emptied_disk_to_the_recovery(nodes):
    seen = 0
    for seed in range(12):
        running = set()
        emptied = False
        for action in timeline(six_minutes(seed, nodes)):
            empties = action.does != "await" and KINDS[action.step.name].empties
            if action.does == "start":
                assert empties or not emptied, action
                emptied = emptied or empties
                assert not emptied or all(KINDS[name].empties for name in running), (action, running)
                running.add(action.step.name)
                seen += empties
            elif action.does == "stop":
                running.discard(action.step.name)
            else:
                emptied = False
        assert not emptied
    assert seen > 10


def test_one_in_four_periods_is_quiet():
    """A gap longer than the longest spacing between faults and the rest of two periods is a quiet spell."""
    gaps = 0
    for seed in range(20):
        steps = faults(plan(["pause"], 600, seed, NODES, interval=(20, 20)))
        gaps += sum(after.at - before.at > 20 for before, after in pairwise(steps))
    assert 50 < gaps < 160  # of 20 times 29 periods


def test_what_cannot_be_is_refused():
    with pytest.raises(PlanError, match="=100: only "):
        plan(["kill"], 60, 1, NODES, at_least={"kill": 100})
    with pytest.raises(PlanError, match="does not include this fault"):
        plan(["kill"], 60, 1, NODES, at_least={"power": 1})
    with pytest.raises(PlanError, match="none fits into 5 s"):
        plan(["kill"], 5, 1, NODES, at_least={"kill": 1})
    assert plan([], 60, 1, NODES) == []
    assert plan(["none"], 60, 1, NODES) == []


def test_one_node_loses_no_disk():
    assert not any(KINDS[step.name].damages for step in faults(plan(["default"], 300, 1, [1])))


def test_the_timeline_heals_before_it_breaks():
    steps = [Step(1, 1.0, "kill", 2.0), Step(2, 3.0, "pause", 1.0), Step(0, 3.0, AWAIT_IN_SYNC, 1.0)]
    shown = [(action.at, action.does, action.step.number) for action in timeline(steps)]
    assert shown == [
        (1.0, "start", 1),
        (3.0, "stop", 1),
        (3.0, "await", 0),
        (3.0, "start", 2),
        (4.0, "stop", 2),
    ]
