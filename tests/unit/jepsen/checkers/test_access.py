"""Who got further than they should, and who did not get as far."""

import pytest
from tests.unit.jepsen.checkers.hand_made import History

from odradek.jepsen.checkers.access import DENIED, REFUSED, SERVED, check
from odradek.jepsen.history import Event, pair


def _attempt(history, expected, got, listener="CLIENT"):
    value = {"who": "x", "listener": listener, "host": "h", "request": "read", "expected": expected}
    op = history.begin("p", "access", value)
    history.end(op, *(("ok", value | {"got": got}) if got else ("info", value)))
    return history


def _kinds(history):
    return [one.kind for one in check(pair(history.events), {})]


@pytest.mark.parametrize(
    ("expected", "got", "kinds"),
    [
        (REFUSED, REFUSED, []),
        (REFUSED, DENIED, ["access-granted"]),
        (REFUSED, SERVED, ["access-granted"]),
        (DENIED, REFUSED, ["access-refused"]),
        (DENIED, DENIED, []),
        (DENIED, SERVED, ["access-granted"]),
        (SERVED, REFUSED, ["access-refused"]),
        (SERVED, DENIED, ["access-refused"]),
        (SERVED, SERVED, []),
    ],
)
def test_one_wrong_answer_among_right_and_missing_ones(expected, got, kinds):
    history = History()
    for one in (expected, None, got, expected):
        _attempt(history, expected, one)
    assert _kinds(history) == kinds


def test_without_an_answer_from_a_kind_of_listener_nothing_is_proved():
    assert _kinds(History()) == ["gave-up"]
    assert _kinds(_attempt(_attempt(History(), DENIED, DENIED), DENIED, None, "HTTP")) == ["gave-up"]


@pytest.mark.parametrize(
    ("error", "kinds"),
    [
        ("GROUP_AUTHORIZATION_FAILED", ["access-refused"]),
        ("REFUSED_BY_CLIENT: UNAUTHENTICATED", ["access-refused"]),
        ("_TRANSPORT", []),
    ],
)
def test_errors_of_the_other_workloads(error, kinds):
    history = _attempt(History(), DENIED, DENIED)
    op = history.begin("reader", "poll", [["poll"]])
    history.events.append(Event(99, "reader", op, "fail", "poll", [["poll"]], error))
    assert _kinds(history) == kinds
