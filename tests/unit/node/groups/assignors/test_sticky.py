"""Examples of where `sticky` puts tasks. Balance and stickiness are in tests/property."""

import pytest
from tests.support.in_process.step_lengths import counted

from odradek.common.slices import finish
from odradek.node.groups.assignors.sticky import StreamsMemberSpec, assign_sticky

T0, T1, T2 = (("s", partition) for partition in range(3))


def member(process, active=(), standby=(), offsets=None):
    return StreamsMemberSpec("m", process, active, standby, offsets or {})


def assign(members, count, standbys=0):
    return finish(assign_sticky(members, {"s": count}, ["s"], standbys))


def test_nothing_to_assign():
    assert assign([], 3) == []
    assert assign([member("p", [T0], [T1]), member("q")], 0, 1) == [([], []), ([], [])]


@pytest.mark.parametrize(
    ("members", "heir"),
    [
        ([member("p"), member("q", standby=[T0])], 1),
        ([member("p"), member("q", offsets={T0: 5}), member("r", offsets={T0: 9})], 2),
        ([member("p", offsets={T0: 9}), member("q", standby=[T0])], 1),
        ([member("p", standby=[T0], offsets={T0: 5}), member("q", standby=[T0], offsets={T0: 9})], 1),
    ],
)
def test_an_orphan_goes_to_the_best_state(members, heir):
    assert assign(members, 1)[heir] == ([T0], [])


def test_an_orphan_goes_to_the_process_of_a_standby_that_has_no_room():
    members = [member("p"), member("q", [T1], [T0]), member("q")]
    assert [active for active, _ in assign(members, 3)] == [[T2], [T1], [T0]]


def test_a_member_that_gives_up_a_task_becomes_its_standby():
    members = [member("p"), member("q"), member("r", [T0, T1])]
    assert assign(members, 2, 1) == [([T1], []), ([], [T0]), ([T0], [T1])]


def test_few_tasks_are_spread_over_processes():
    targets = assign([member(process) for process in "ppppqqqq"], 4)
    assert sum(len(active) for active, _ in targets[:4]) == 2


def test_each_member_gets_and_keeps_a_part_of_each_subtopology():
    tasks = {"s": 4, "t": 4}
    everything = [(name, partition) for name in tasks for partition in range(4)]
    for previous in (), everything:
        for active, _ in finish(assign_sticky([member("p", previous), member("q")], tasks, [], 0)):
            assert sorted(name for name, _ in active) == ["s", "s", "t", "t"]


@pytest.mark.ci
@pytest.mark.parametrize("processes", [2, 2000])
def test_steps_are_short_and_the_work_is_linear(processes):
    tasks = [("s", partition) for partition in range(3000)]
    members = [member("0", tasks), member("1", standby=tasks)]
    members += [member(str(number % processes)) for number in range(2000)]
    targets, lines = counted(assign_sticky(members, {"s": 3000}, ["s"], 1))
    assert sum(len(standby) for _, standby in targets) == 3000
    assert lines < 400 * 3000
