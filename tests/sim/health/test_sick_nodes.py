"""The checks name a cut link or a slow disk, and nothing that is not so, whichever node they ask."""

import pytest
from tests.sim.health.checks import sound_cluster
from tests.sim.health.states import (
    COMBINED,
    FENCED_S,
    SCENARIOS,
    SEPARATE,
    active_controller,
    cut,
    keep_writing,
    log_dirs,
    slow_down,
)

MISLEADING = {"OdradekBrokerDown", "OdradekShardWithoutLeader", "OdradekNoController"}


def views(stage):
    """Yield the findings of `doctor` and of the console, as each broker gives them."""
    for node in stage.cluster.brokers:
        stage.asked = node
        yield [vars(one) for one in stage.findings()]
        yield stage.console_findings()


def only(findings, alert):
    found = [one for one in findings if one["alert"] == alert]
    assert len(found) == 1, findings
    return found[0]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("name", "state"),
    [
        ("two_brokers_lose_their_link-combined", "is set aside"),
        ("a_firewall_blocks_the_port_of_a_leader-combined", "is set aside"),
        ("a_broker_loses_the_controller-combined", "has no contact with the active controller"),
        ("a_broker_loses_the_controller-separate", "has no contact with the active controller"),
    ],
)
def test_each_node_names_a_cut_link(name, state):
    _, layout, play = SCENARIOS[name]
    with sound_cluster(layout) as stage:
        sick = next(play(stage))
        for findings in views(stage):
            link = only(findings, "OdradekLinkCut")
            assert link["subject"] == f"node {sick.node_id}"
            assert f"Node {sick.node_id} {state}" in link["problem"]
            assert any(
                f"cannot reach node {one.node_id} at {one.address[0]}:" in link["problem"]
                for one in stage.cluster.nodes
            )
            assert not MISLEADING & {one["alert"] for one in findings}, findings
            assert "Bring" not in " ".join(one["advice"] for one in findings)
        for node in stage.cluster.brokers:
            stage.asked = node
            report = stage.health().report()
            assert (report["nodes_down"], report["nodes_out_of_service"]) == ([], [sick.node_id])
            assert report["cut_links"] and all(str(sick.node_id) in one for one in report["cut_links"])
            assert not report["quorums_without_leader"] and not report["any_node_may_stop"]


@pytest.mark.ci
def test_only_the_commands_find_a_node_that_no_other_node_reaches():
    with sound_cluster(COMBINED) as stage:
        sick, *well = sorted(stage.cluster.nodes, key=lambda one: one is active_controller(stage))
        for node in well:
            cut(stage, sick, node)
        stage.wait(FENCED_S)
        for node in stage.cluster.nodes:
            stage.asked = node
            assert stage.doctor().tone == "warning", stage.findings()
            assert stage.doctor().alerts & {"OdradekLinkCut", *MISLEADING} == {"OdradekLinkCut"}
            report = stage.health().report()
            assert report["nodes_down"] == []
            assert report["under_replicated_partitions"] == 1, "only the nodes that are well know that"
        stage.asked = well[0]
        stage.reaches_all_nodes = False
        assert stage.doctor().alerts & {"OdradekLinkCut", *MISLEADING} == {"OdradekBrokerDown"}


@pytest.mark.long
@pytest.mark.parametrize("failure", ["kill", "freeze", "cut_power"])
def test_a_node_that_is_down_is_no_cut_link(failure):
    with sound_cluster(COMBINED) as stage:
        getattr(stage.other, failure)()
        stage.wait(FENCED_S)
        for node in stage.cluster.brokers[:2]:
            stage.asked = node
            for verdict in stage.doctor(), stage.console():
                assert verdict.alerts & {"OdradekLinkCut", *MISLEADING} == {"OdradekBrokerDown"}
            report = stage.health().report()
            assert (report["nodes_down"], report["nodes_out_of_service"], report["cut_links"]) == (
                [3],
                [],
                [],
            )


@pytest.mark.long
@pytest.mark.parametrize("layout", [COMBINED, SEPARATE])
def test_a_node_that_has_returned_is_no_cut_link(layout):
    with sound_cluster(layout) as stage:
        stage.other.cut_power()
        stage.wait(FENCED_S)
        assert "OdradekBrokerDown" in stage.doctor().alerts
        stage.start(stage.other)
        stage.wait(2)
        statuses = stage.admin("list_nodes")
        assert [one for one in statuses if one.condition.unreachable_peers] == []


@pytest.mark.long
@pytest.mark.parametrize(("needed", "effect"), [(2, "are taken out of"), (3, "are not taken out of")])
def test_a_slow_disk_is_named_with_what_became_of_its_replicas(needed, effect):
    with sound_cluster(COMBINED) as stage:
        stage.configure("TOPIC", "t", {"min.insync.replicas": needed})
        slow_down(stage, [stage.other], 300)
        (path,) = (one.path for one in log_dirs(stage.other) if one.names)
        for findings in views(stage):
            problem = only(findings, "OdradekDiskSlow")["problem"]
            assert problem.startswith(f"The log directory {path} of node 3 is slow: a sync takes 30")
            assert f"Its replicas {effect} the in-sync replicas" in problem
            assert "full" not in " ".join(one["problem"] + one["advice"] for one in findings)
            keep_writing(stage, 1)
        report = stage.health().report()
        assert (report["nodes_with_slow_disks"], report["nodes_refusing_writes"]) == ([3], [])
        assert (3 in stage.partition("t").isr_nodes) == (needed == 3)
