import pytest

from odradek.client.errors import InvalidRequestError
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
