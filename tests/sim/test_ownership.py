"""The checker of owners tells two owners from a zombie beside an owner."""

import pytest
from tests.sim.ownership import Ownership, Tenure
from tests.sim.verdict import InvariantError, Verdict


class Handover:
    """`old` has had the partition since 10, and is certainly a member until 50."""

    def __init__(self):
        self.now_us = 10
        self.ownership = Ownership(Verdict(), lambda: self.now_us, lambda what: f"two owners of {what}")
        self.old, self.new = Tenure("old"), Tenure("new")
        self.give(self.old, 10, until_us=50)

    def give(self, tenure, at_us, until_us):
        self.now_us = at_us
        self.ownership.confirm(tenure, until_us)
        self.ownership.hold(tenure, ["p"])

    def release(self, at_us):
        self.now_us = at_us
        self.ownership.hold(self.old, [])


def test_a_partition_that_is_given_away_within_a_session_has_two_owners():
    with pytest.raises(InvariantError, match="two owners of p"):
        Handover().give(Tenure("new"), 40, until_us=90)


def test_a_partition_that_was_released_may_be_given_away():
    case = Handover()
    case.release(30)
    case.give(case.new, 40, until_us=90)
    case.ownership.confirm(case.old, 90)


def test_a_member_whose_session_may_have_ended_is_an_owner_only_if_a_later_request_is_accepted():
    case = Handover()
    case.give(case.new, 60, until_us=110)
    case.release(70)
    case.ownership.confirm(case.old, 59)
    with pytest.raises(InvariantError, match="two owners of p"):
        case.ownership.confirm(case.old, 70)


def test_an_assignment_that_arrives_after_the_session_makes_no_owner():
    Handover().give(Tenure("new"), 40, until_us=35)


def test_an_epoch_may_stay_but_not_go_back():
    case = Handover()
    for epoch in 2, 2, 5:
        case.ownership.on_epoch(case.old, epoch)
    with pytest.raises(InvariantError, match="G2"):
        case.ownership.on_epoch(case.old, 4)
