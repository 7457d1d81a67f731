"""When the consumers of a subscription count as quick."""

import pytest

from odradek.node.queues.consuming.pace import AcceptPace


@pytest.mark.parametrize(
    ("accepts", "credit", "now_s", "is_quick"),
    [
        pytest.param({10.0: 1, 10.1: 50}, 40, 10.2, True, id="steady"),
        pytest.param({10.0: 1, 10.02: 20, 10.04: 20, 10.06: 20}, 90, 10.06, True, id="several sends"),
        pytest.param({10.0: 1, 10.1: 50}, 60, 10.2, False, id="more credit than they finish"),
        pytest.param({10.0: 1, 10.1: 50}, 40, 10.4, False, id="long ago"),
        pytest.param({10.0: 1, 10.1: 5}, 1, 10.1, False, id="slow"),
        pytest.param({10.0: 90, 10.02: 90}, 40, 10.02, False, id="one burst"),
    ],
)
def test_consumers_are_quick_while_they_keep_finishing_their_credit(accepts, credit, now_s, is_quick):
    pace = AcceptPace(now_s=0.0)
    for accepted_s, count in accepts.items():
        pace.add(count, accepted_s)
    assert pace.is_quick(credit, now_s) is is_quick
