"""Who got further than they should, and who did not get as far."""

import pytest
from tests.unit.jepsen.checkers.hand_made import History

from odradek.jepsen.checkers.access import DENIED, ENDED, REFUSED, SERVED, check
from odradek.jepsen.history import Event, pair


def _attempt(history, expected, got, listener="CLIENT"):
    value = {"who": "x", "listener": listener, "node": 1, "request": "read", "expected": expected}
    op = history.begin("p", "access", value)
    history.end(op, *(("ok", value | {"got": got}) if got else ("info", value)))
    return history


def _kinds(history, emptied=()):
    return [one.kind for one in check(pair(history.events), {}, emptied)]


@pytest.mark.parametrize(
    ("expected", "got", "kinds"),
    [
        (REFUSED, REFUSED, []),
        (REFUSED, ENDED, ["access-granted"]),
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


@pytest.mark.parametrize(
    ("node", "results", "granted"),
    [
        (1, [ENDED, None, ENDED, REFUSED], 0),
        (1, [ENDED, REFUSED, ENDED], 1),
        (1, [SERVED], 1),
        (2, [ENDED], 1),
    ],
)
def test_a_node_with_an_empty_disk_may_accept_an_old_password_until_it_knows_the_users(
    node, results, granted
):
    history = _attempt(History(), REFUSED, REFUSED)
    for got in results:
        _attempt(history, REFUSED, got)
    assert _kinds(history, [(node, 1)]) == ["access-granted"] * granted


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
