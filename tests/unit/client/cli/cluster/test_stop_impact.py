import pytest

from odradek.client.cli.cluster.stop_impact import RaftGroupFact, StopImpact, impact_of, lagging_voters
from odradek.client.doctor.facts import PartitionFact

ALL = {1, 2, 3}
WELL = RaftGroupFact("metadata", ALL, ALL)


def test_a_voter_that_lags_in_one_shard_is_no_substitute():
    groups = [WELL, RaftGroupFact("shard 4", ALL, {1, 2})]
    lost = [impact_of(node, [], groups, []).without_majority for node in (1, 2, 3, 4)]
    assert lost == [["shard 4"], ["shard 4"], [], []]
    assert (lagging_voters(groups, []), lagging_voters(groups, [3])) == ([3], [])


@pytest.mark.parametrize(
    ("voters", "down", "may_stop"),
    [(1, [], False), (2, [], False), (3, [], True), (3, [3], False), (4, [4], False), (5, [5], True)],
)
def test_a_majority_must_be_left(voters, down, may_stop):
    nodes = range(1, voters + 1)
    assert (not any(impact_of(1, down, [RaftGroupFact("metadata", nodes, nodes)], []))) == may_stop


def test_the_partitions_that_need_a_node():
    partitions = [
        PartitionFact("spare", 0, 4, (4, 5, 6), (4, 5, 6), 2),
        PartitionFact("single", 0, 4, (4,), (4,), 1),
        PartitionFact("catching-up", 0, 4, (4, 5, 6), (4, 5), 2),
        PartitionFact("not-fenced-yet", 0, 4, (4, 5, 7), (4, 5, 7), 2),
        PartitionFact("elsewhere", 0, -1, (7,), (), 1),
    ]
    assert impact_of(4, [7], [WELL], partitions) == StopImpact(
        [], ["single/0"], ["catching-up/0", "not-fenced-yet/0"]
    )


def test_the_processes_of_a_host_stop_together():
    partitions = [PartitionFact("single", 0, 1004, (1004,), (1004,), 1)]
    assert impact_of(4, [], [WELL], partitions, same_host=[1004]) == StopImpact([], ["single/0"], [])


@pytest.mark.parametrize(
    ("unwritable", "refusing"), [([5], ["t/0"]), ([5, 6], ["t/0"]), ([4], []), ([4, 5, 6], [])]
)
def test_a_full_node_stands_in_only_for_another_full_one(unwritable, refusing):
    partitions = [PartitionFact("t", 0, 4, (4, 5, 6), (4, 5, 6), 2)]
    assert impact_of(4, [], [WELL], partitions, unwritable=unwritable) == StopImpact([], [], refusing)


def test_no_partition_waits_for_a_full_node_to_catch_up():
    partitions = [PartitionFact("t", 0, 5, (4, 5, 6), (5,), 2)]
    assert impact_of(4, [], [WELL], partitions) == StopImpact([], [], ["t/0"])
    assert impact_of(4, [], [WELL], partitions, unwritable=[4]) == StopImpact([], [], [])
