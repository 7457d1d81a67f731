"""A cut link is told from a node that is down or starting, and the finding says which node is out of service."""

import pytest

from odradek.client.descriptions import ClusterNode, NodeCondition, NodeStatus, UnreachablePeer
from odradek.client.doctor.diagnosis import diagnose
from odradek.client.doctor.facts import Facts

ASIDE = {"is_set_aside": True, "why_out_of_service": "the active controller has set this node aside"}


def condition(node_id, *unreachable, **fields):
    peers = tuple(UnreachablePeer(one, f"h{one}:9092", "no connection can be made") for one in unreachable)
    return NodeCondition(node_id, 1, unreachable_peers=peers, **fields)


def findings(*conditions, fenced=(), count=3, **more):
    nodes = tuple(ClusterNode(one, one not in fenced, "", 0, 0) for one in range(1, count + 1))
    return diagnose(Facts(controller_id=1, nodes=nodes, conditions=conditions, **more))


def test_all_links_of_a_node_that_is_set_aside_make_one_finding():
    (found,) = findings(condition(1, 2), condition(2, **ASIDE), condition(3, 2), fenced=[2])
    assert (found.severity, found.subject, found.alert) == ("warning", "node 2", "OdradekLinkCut")
    assert found.problem == (
        "Node 1 cannot reach node 2 at h2:9092 (no connection can be made); node 3 cannot reach node 2 at h2:9092"
        " (no connection can be made). These nodes run. Node 2 is set aside, and serves no clients."
    )


def test_only_the_first_links_of_a_large_cluster_are_named():
    others = [condition(one, 9) for one in range(1, 9)]
    (found,) = findings(*others, condition(9, **ASIDE), fenced=[9], count=9)
    assert found.problem.count("cannot reach") == 4 and "and 4 further links." in found.problem


@pytest.mark.parametrize("far_end", [(), (condition(2, is_starting=True),)], ids=["down", "starting"])
def test_a_node_that_does_not_listen_is_no_cut_link(far_end):
    (found,) = findings(condition(1, 2), condition(3, 2), *far_end, fenced=[2])
    assert (found.subject, found.alert) == ("node 2", "OdradekBrokerDown")


def test_a_cut_link_between_brokers_in_service_is_critical():
    link, down = findings(condition(1, 2, 3), condition(2, 3), fenced=[3])
    assert (link.severity, link.subject) == ("critical", "node 1, 2")
    assert "Neither is set aside" in link.problem and "node 3" not in link.problem
    assert (down.subject, down.alert) == ("node 3", "OdradekBrokerDown")


def test_a_node_of_an_earlier_release_runs_if_it_answers():
    old = NodeStatus(2, True, True, True, True, "0.5.0", False, "", (), False)
    (found,) = findings(condition(1), condition(3, 2), fenced=[2], statuses=(old,))
    assert found.alert == "OdradekLinkCut" and "Node 2 is fenced" in found.problem


def test_a_node_that_waits_to_be_admitted_again_needs_no_start():
    (found,) = findings(condition(1), condition(2, **ASIDE), condition(3), fenced=[2])
    assert found.problem.startswith("Node 2 runs, but serves no clients.")
    assert "returns by itself" in found.advice
