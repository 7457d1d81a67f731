"""The state machine of a group, its errors, and when there is enough new for a snapshot."""

import pytest

from odradek.raft.applied import Applier
from odradek.raft.core.types import NOOP, NORMAL, Entry
from odradek.raft.ports import ApplyError


class Numbers:
    """Gives and takes its state in steps; 13 is too much for it."""

    def __init__(self):
        self.state = []

    def apply(self, index, data):
        self._check(data)
        self.state.append(int(data))

    def snapshot(self):
        return (b"%d," % number for number in tuple(self.state))

    def restore(self, data):
        numbers = []
        for text in data.split(b",")[:-1]:
            self._check(text)
            numbers.append(int(text))
            yield
        self.state = numbers

    def on_leadership(self, is_leader, term):
        self._check(b"%d" % term)

    def _check(self, text):
        if text == b"13":
            raise ValueError("not that one")


def entries(*numbers):
    return [Entry(1, NORMAL, b"%d" % number) for number in numbers]


def catch_up(applied):
    while applied.backlog:
        applied.step()


def test_the_index_follows_the_machine():
    machine = Numbers()
    applied = Applier(7, machine)
    applied.add_entries(4, [*entries(1, 2), Entry(2, NOOP, b"")])
    applied.step()
    assert (applied.index, machine.state) == (4, [1])
    catch_up(applied)
    assert (applied.index, machine.state) == (6, [1, 2])
    assert applied.log_bytes > 3 * 50
    pieces = applied.snapshot()
    assert next(pieces) == b"1," and applied.log_bytes == 0
    applied.add_entries(7, entries(3))
    applied.add_snapshot(20, b"8,9,")
    applied.step()
    assert list(pieces) == [b"2,"]
    applied.step()
    assert (applied.index, machine.state) == (7, [1, 2, 3])
    catch_up(applied)
    assert (applied.index, machine.state, applied.snapshot_bytes) == (20, [8, 9], 4)


@pytest.mark.parametrize(
    ("action", "index"),
    [
        (lambda applied: applied.add_entries(4, entries(1, 13)) or catch_up(applied), 5),
        (lambda applied: applied.add_snapshot(9, b"1,13,") or catch_up(applied), 9),
        (lambda applied: applied.notify_leadership(True, 13), 0),
    ],
)
def test_what_the_machine_raises_names_the_group_and_the_entry(action, index):
    with pytest.raises(ApplyError) as caught:
        action(Applier(7, Numbers()))
    assert (caught.value.group_id, caught.value.index) == (7, index)
    assert isinstance(caught.value.__cause__, ValueError)


@pytest.mark.parametrize(("state_kib", "log_kib"), [(0, 128), (10, 208), (1000, 4096), (9000, 9000)])
def test_a_small_state_needs_a_snapshot_sooner(state_kib, log_kib):
    applied = Applier(1, Numbers())
    applied.snapshot_bytes, applied.log_bytes = state_kib << 10, log_kib << 10
    assert not applied.needs_snapshot(4 << 20)
    applied.log_bytes += 1
    assert applied.needs_snapshot(4 << 20)
