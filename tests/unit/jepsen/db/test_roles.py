from pathlib import Path
from types import SimpleNamespace

from odradek.jepsen.db.odradek import Odradek
from odradek.jepsen.db.roles import Roles
from odradek.jepsen.nemesis.diversions import CLIENTS, links_to
from odradek.jepsen.nemesis.kinds import KINDS
from odradek.jepsen.nemesis.schedule import AWAIT_IN_SYNC, plan

NODES = [1, 2, 3, 4, 5, 6]
SEPARATE = Roles.of(NODES, 3)


def test_each_role_needs_a_majority_of_its_own():
    assert not SEPARATE.lack_majority([1, 4])
    assert SEPARATE.lack_majority([1, 2]) and SEPARATE.lack_majority([5, 6])
    assert not Roles.of(NODES).lack_majority([1, 2])


def test_a_node_has_the_listeners_of_its_role():
    addresses = {node: f"n{node}" for node in NODES}
    controller, broker = (Odradek().properties(node, addresses, SEPARATE, Path("/d")) for node in (3, 4))
    assert (controller["process.roles"], controller["listeners"]) == ("controller", "CONTROLLER://n3:9094")
    assert (broker["process.roles"], broker["listeners"]) == ("broker", "CLIENT://n4:9092,INTERNAL://n4:9093")
    assert broker["controller.quorum.voters"] == "1@n1:9094,2@n2:9094,3@n3:9094"


def test_only_links_that_exist_are_struck():
    cluster = SimpleNamespace(nodes=NODES, roles=SEPARATE, ports=Odradek.ports)
    assert {(link.dialler, link.listener) for link in links_to(cluster, [1])} == {
        (node, "CONTROLLER") for node in NODES[1:]
    }
    assert {(link.dialler, link.listener) for link in links_to(cluster, [4])} == {
        (CLIENTS, "CLIENT"),
        (CLIENTS, "GRPC"),
        (5, "INTERNAL"),
        (6, "INTERNAL"),
    }


def test_a_plan_strikes_both_roles_and_damages_a_minority_of_each():
    steps = plan(["kill", "disk", "membership", "acks-dropped"], 20_000, 1, NODES, controllers=3)

    def struck(name):
        return {node for step in steps if step.name == name for node in step.targets}

    assert struck("lost-disk") == struck("kill") == set(NODES)
    assert (struck("membership"), struck("acks-dropped")) == ({1, 2, 3}, {4, 5, 6})
    damaged = set()
    for step in steps:
        if step.name == AWAIT_IN_SYNC:
            damaged.clear()
        elif KINDS[step.name].damages:
            damaged.update(step.targets)
        assert not SEPARATE.lack_majority(damaged)
