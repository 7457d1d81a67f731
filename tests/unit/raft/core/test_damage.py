"""What counts as a loss, what a group begins with after one, and when the node counts again."""

import pytest

from odradek.raft.core.damage import RecoveredGroup, is_refilled, may_count_again
from odradek.raft.core.log_view import LogView
from odradek.raft.core.quorum import Configuration
from odradek.raft.core.types import NO_NODE, NORMAL, Entry, HardState, SnapshotMeta

THREE = Configuration(frozenset({1, 2, 3}))


def entries(*terms):
    return [Entry(term, NORMAL, b"%d" % term) for term in terms]


def record(*terms, term=2, vote=1):
    """A whole log with a hard state."""
    found = RecoveredGroup()
    found.add(1, 0, entries(*terms), 0)
    found.add_hard_state(HardState(term, vote), len(terms))
    return found


def snapshot(index, term):
    return SnapshotMeta(index, term, 5, THREE)


def test_a_whole_log_is_as_it_was():
    found = record(1, 1, 2)
    log, state = found.restored(None, only_here=False)
    assert not found.is_damaged(0) and state == HardState(2, 1)
    assert (log.base_index, log.all_entries()) == (0, entries(1, 1, 2))
    log, _ = found.restored(snapshot(2, 1), only_here=False)
    assert (log.base_index, log.base_term, log.all_entries()) == (2, 1, entries(2))


@pytest.mark.parametrize(("index", "term"), [(2, 2), (9, 2)])
def test_a_log_that_disagrees_with_its_snapshot_or_ends_before_it_is_dropped(index, term):
    log, state = record(1, 1, 2).restored(snapshot(index, term), only_here=False)
    assert (log.last_index, log.last_term, state.damaged) == (index, term, False)


def test_lost_entries_that_replaced_others_are_remembered_until_something_follows_them():
    found = record(1, 1, 1)
    found.lose_entries(3)
    found.add_hard_state(HardState(2, 1), 3)  # the older entries end there, too
    assert found.is_damaged(0) and not found.is_damaged(3)
    found.add(4, 2, entries(2), 3)
    assert found.is_damaged(2) and not found.is_damaged(3)


def test_a_log_that_agrees_on_the_last_term_has_lost_nothing():
    found = record(1, 1, 1)
    found.lose_entries(3)
    found.add(4, 1, [], 0)
    assert not found.is_damaged(0) and found.last_index == 3


def test_an_unknown_loss_concerns_votes_and_entries():
    found = record(1, 1)
    found.lose_anything()
    assert found.is_damaged(0)
    found.add(3, 1, [], 0)
    assert found.is_damaged(0), "the vote"
    found.add_hard_state(HardState(3, 1), 2)
    assert not found.is_damaged(0)


def test_a_snapshot_of_which_the_log_knows_nothing_means_that_the_log_is_lost():
    assert RecoveredGroup().is_damaged(5) and not RecoveredGroup().is_damaged(0)


def test_a_damaged_group_begins_with_nothing_and_in_no_older_term():
    found = record(1, 1, 4, term=3)
    found.lose_entries(5)
    for kept in (None, snapshot(2, 1)):
        log, state = found.restored(kept, only_here=False)
        assert (log.last_index, log.commit) == (0, 0)
        assert state == HardState(4, NO_NODE, damaged=True)


def test_a_node_that_goes_on_alone_takes_what_is_left():
    found = record(1, 1, 1)
    found.add_hard_state(HardState(3, 2, commit=8), 9)
    assert found.is_damaged(2)
    log, state = found.restored(snapshot(2, 1), only_here=True)
    assert (log.base_index, log.last_index, state) == (2, 3, HardState(3, 2))
    found.add(4, 1, [], 0)  # what the log says from then on
    found.add_hard_state(state, 3)
    assert not found.is_damaged(2)


def test_what_is_left_is_the_best_log_that_goes_on_from_the_snapshot():
    found = record(1, 1)
    found.add(4, 1, entries(2, 2), 0)  # 3 is missing
    assert found.restored(None, only_here=True)[0].last_index == 2
    assert found.restored(snapshot(3, 1), only_here=True)[0].last_index == 5


def test_refilled_is_a_log_with_a_committed_entry_of_the_leaders_term():
    log = LogView(0, 0, entries(1, 1, 3))
    assert [is_refilled(log, commit, 3) for commit in (2, 3, 4)] == [False, True, False]


@pytest.mark.parametrize(
    ("configuration", "lost", "holders", "may"),
    [
        (THREE, 3, {1, 2}, True),
        (THREE, 3, {1}, False),
        (Configuration(frozenset({1, 2})), 2, {1}, True),
        (Configuration(frozenset({1, 2, 3, 4})), 4, {1, 2}, True),
        (THREE, 4, {1}, False),  # a learner
        (THREE, 4, {1, 2}, True),
        (Configuration(frozenset({3, 4, 5}), frozenset({1, 2, 3})), 3, {1, 2, 4}, False),
        (Configuration(frozenset({3, 4, 5}), frozenset({1, 2, 3})), 3, {1, 2, 4, 5}, True),
    ],
)
def test_a_refilled_node_counts_once_no_majority_can_do_without_those_who_know(
    configuration, lost, holders, may
):
    assert may_count_again(configuration, lost, holders.__contains__) == may
