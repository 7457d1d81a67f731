import pytest

from odradek.client.errors import InvalidRequestError
from odradek.client.patterns import event_fold
from odradek.client.patterns.event_fold import Aggregate, Commit, Event, EventFold, Versioned
from odradek.client.records import ConsumerRecord


def evolve(balance, event):
    amount = event.data["amount"]
    return balance + (amount if event.type == "deposited" else -amount)


ACCOUNT = Aggregate(0, evolve)


def deposited(amount):
    return Event("deposited", {"amount": amount})


def withdrawn(amount):
    return Event("withdrawn", {"amount": amount})


def record(commit, offset, partition=0):
    return ConsumerRecord("t", partition, offset, 50, commit.key, commit.value, commit.headers)


def commit(expected_version, *events, aggregate_id="alice"):
    return Commit(aggregate_id, f"c{expected_version}", expected_version, events)


def test_what_is_no_commit_is_passed_over():
    good = record(commit(0, deposited(1)), 0)
    fold = EventFold(ACCOUNT)
    for other in (
        good._replace(headers=()),
        good._replace(key=None),
        good._replace(value=None),
        good._replace(value=b"{"),
        good._replace(value=b"[1]"),
        good._replace(value=b'[{"type": "x"}]'),
        good._replace(key=b"\xff"),
    ):
        assert fold.apply(other) is None
    assert fold.lost_count == 0


def test_events_get_their_numbers_and_places():
    fold = EventFold(ACCOUNT)
    fold.apply(record(commit(0, deposited(10)), 4))
    found = fold.apply(record(commit(1, withdrawn(1), withdrawn(2)), 7))
    assert found is not None and found[1] is not None
    assert [(one.version, one.event, one.offset) for one in found[1]] == [
        (2, withdrawn(1), 7),
        (3, withdrawn(2), 7),
    ]
    assert fold.get("alice") == Versioned(7, 3, 0, 7)
    assert fold.get("bob") == Versioned(0)


def test_commits_of_a_version_that_is_not_there_yet_are_refused():
    fold = EventFold(ACCOUNT)
    ahead = commit(2, deposited(1))
    with pytest.raises(InvalidRequestError, match="follows event 2 of alice"):
        fold.apply(record(ahead, 0))


class Entries(list):
    """A state that counts its deep copies."""

    copies = 0

    def __deepcopy__(self, memo):
        Entries.copies += 1
        return Entries(self)


def add_in_place(entries, event):
    """Breaks the rule that `evolve` leaves its argument alone, and refuses an amount that it has seen."""
    entries = entries or Entries()
    is_repeated = event.data["amount"] in entries
    entries.append(event.data["amount"])
    if is_repeated:
        raise ValueError("repeated")
    return entries


@pytest.fixture
def ledger(monkeypatch):
    """A fold in which alice has deposited 0."""
    monkeypatch.setattr(Entries, "copies", 0)
    fold = EventFold(Aggregate(None, add_in_place))
    fold.apply(record(commit(0, deposited(0)), 0))
    return fold


def test_a_run_of_accepted_commits_copies_the_state_once(ledger):
    for number in range(1, 20):
        ledger.check(commit(number, deposited(number)))
        ledger.apply(record(commit(number, deposited(number)), number))
    assert ledger.get("alice").state == list(range(20))
    assert Entries.copies == 1
    with pytest.raises(ValueError, match="repeated"):
        ledger.check(commit(20, deposited(19)))


def test_a_check_does_not_see_a_commit_that_was_never_written(ledger):
    ledger.check(commit(1, deposited(1)))
    ledger.check(commit(1, deposited(1)))
    assert ledger.get("alice").state == [0]


def test_a_check_does_not_see_the_events_of_a_refused_one(ledger):
    ledger.check(commit(1, deposited(1)))
    ledger.apply(record(commit(1, deposited(1)), 1))
    with pytest.raises(ValueError, match="repeated"):
        ledger.check(commit(2, deposited(2), deposited(2)))
    ledger.check(commit(2, deposited(2)))


def test_a_check_sees_the_commit_that_has_won_and_not_the_one_that_has_lost(ledger):
    ledger.check(commit(1, deposited(1)))
    ledger.apply(record(Commit("alice", "of another writer", 1, (deposited(7),)), 1))
    ledger.check(commit(2, deposited(1)))
    with pytest.raises(ValueError, match="repeated"):
        ledger.check(commit(2, deposited(7)))


def test_only_the_latest_aggregates_keep_a_copy(ledger, monkeypatch):
    monkeypatch.setattr(event_fold, "_TRIALS_MAX", 1)
    ledger.check(commit(1, deposited(1)))
    ledger.apply(record(commit(1, deposited(1)), 1))
    ledger.check(commit(0, deposited(1), aggregate_id="bob"))
    ledger.check(commit(2, deposited(2)))
    assert Entries.copies == 2
