"""Killed nodes come back once, paused ones go on, and one heals without the other's help."""

from random import Random

from tests.support.jepsen_fakes import FakeCluster

from odradek.jepsen.nemesis.processes import Kill, Pause
from odradek.jepsen.nemesis.targets import Target


def test_who_runs_already_is_left_alone():
    cluster = FakeCluster()
    fault = Kill(cluster, Random(1), Target("one", (2,)))
    fault.start()
    cluster.nodes[2].spawn()  # another fault healed it
    assert fault.stop() == {"nodes": []}
    assert cluster.notes == ["kill 2", "spawn 2"]


def test_the_leader_of_the_start_is_the_one_that_is_healed():
    cluster = FakeCluster(leads=3)
    kill = Kill(cluster, Random(1), Target("leader", (1,), ["t/0"]))
    pause = Pause(cluster, Random(1), Target("controller", (1,)))
    kill.start()
    pause.start()
    cluster.leads = 2
    kill.stop()
    pause.stop()
    assert cluster.notes == ["kill 3", "pause 3", "spawn 3", "resume 3"]
