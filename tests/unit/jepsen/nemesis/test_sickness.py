"""Which directions each sick network fault cuts."""

from random import Random

import pytest
from tests.support.jepsen_fakes import FakeCluster

from odradek.jepsen.nemesis.partitions import CLIENTS
from odradek.jepsen.nemesis.sickness import SickNetwork
from odradek.jepsen.nemesis.targets import Target

CONTROLLER = 3


def _cuts(kind, node, seed=1):
    cluster = FakeCluster(leads=CONTROLLER)
    fault = SickNetwork(kind, 1, cluster, Random(seed), Target("one", (node,)), lambda *_, stdin: None)
    told = fault.start()
    assert told["nodes"] == [node]
    return frozenset(map(tuple, told["cuts"]))


@pytest.mark.parametrize(
    ("kind", "cuts"),
    [
        ("sick-vanished", {(1, 2), (2, 1), (1, 3), (3, 1), (1, CLIENTS), (CLIENTS, 1)}),
        ("sick-isolated", {(1, 2), (2, 1), (1, 3), (3, 1)}),
        ("sick-port", {(2, 1), (3, 1)}),
    ],
)
def test_the_cuts_around_a_node(kind, cuts):
    assert _cuts(kind, 1) == cuts


def test_a_link_ends_at_the_controller_only_if_the_fault_hits_it():
    def drawn(kind, node):
        return {_cuts(kind, node, seed) for seed in range(20)}

    assert drawn("sick-link", 1) == {frozenset({(1, 2), (2, 1)})}
    assert drawn("sick-link-one-way", 1) == {frozenset({(1, 2)}), frozenset({(2, 1)})}
    assert drawn("sick-link", CONTROLLER) == {frozenset({(3, 1), (1, 3)}), frozenset({(3, 2), (2, 3)})}


def test_a_port_is_blocked_in_every_process_of_the_node():
    scripts = []
    cluster = FakeCluster(processes=2)
    SickNetwork(
        "sick-port", 1, cluster, Random(1), Target("one", (1,)), lambda *_, stdin: scripts.append(stdin)
    ).start()
    assert ["tcp dport { 9093, 9103 } drop" in script for script in scripts] == [True] * 3
