from odradek.client.cli.cluster.reassignments import awaited_nodes
from odradek.client.descriptions import Reassignment


def test_a_move_waits_for_its_targets_and_for_its_last_source():
    move = Reassignment("orders", 0, replicas=(3, 1, 2), adding_replicas=(3,), removing_replicas=(1, 2))
    awaited = [sorted(awaited_nodes([move], down)) for down in ({3}, {1}, {1, 2}, {4})]
    assert awaited == [[3], [], [1, 2], []]
