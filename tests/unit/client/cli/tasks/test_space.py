"""Whether the disks have room for a plan."""

import pytest

from odradek.client.cli.tasks.planner import BrokerState, Placement
from odradek.client.cli.tasks.space import shortages
from odradek.client.descriptions import LogDir, LogDirPartition

BROKERS = [BrokerState(1, "", 1), BrokerState(2, "", 2), BrokerState(3, "", 2)]
FIRST, SECOND = (Placement("t", n, (1,), (1,), 300) for n in range(2))


def disk(free, *replicas):
    return LogDir("/data", 1000, free, replicas)


@pytest.mark.parametrize(
    ("moves", "log_dirs", "fits"),
    [
        pytest.param({FIRST: (1, 2)}, {1: [disk(0)], 2: [disk(350)]}, True, id="just"),
        pytest.param({FIRST: (2,)}, {2: [disk(349)]}, False, id="spare"),
        pytest.param(
            {FIRST: (2,)}, {2: [disk(150, LogDirPartition("t", 0, 200, 0))]}, True, id="partly copied"
        ),
        pytest.param({FIRST: (2,), SECOND: (2,)}, {2: [disk(400), disk(500)]}, True, id="two disks"),
        pytest.param({FIRST: (2,), SECOND: (2,)}, {2: [disk(900), disk(200)]}, False, id="a small disk"),
        pytest.param({FIRST: (2,), SECOND: (2,)}, {2: [disk(900), disk(10)]}, True, id="a full disk"),
        pytest.param({FIRST: (2,), SECOND: (2,)}, {2: [disk(400), disk(400)]}, False, id="one volume"),
        pytest.param({FIRST: (2,), SECOND: (3,)}, {2: [disk(400)], 3: [disk(401)]}, False, id="one host"),
    ],
)
def test_new_replicas_need_room(moves, log_dirs, fits):
    assert (not shortages(moves, BROKERS, log_dirs)) == fits
