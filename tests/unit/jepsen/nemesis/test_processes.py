"""Killed nodes come back once, paused ones go on, and one heals without the other's help."""

from random import Random

from tests.support.jepsen_fakes import FakeCluster

from odradek.jepsen.nemesis.processes import Kill, KillProcess, Pause, PauseProcess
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


def test_a_leader_is_hit_alone_by_the_faults_for_processes_and_with_its_node_by_the_others():
    cluster = FakeCluster(leads=1003, processes=2)
    leader = Target("leader", (1,), ["t/0"])
    for kind in (KillProcess, PauseProcess, Kill):
        fault = kind(cluster, Random(1), leader)
        assert fault.start()["nodes"] == [3]
        fault.stop()
    of_process = ["kill process 1003", "pause process 1003", "resume process 1003"]
    assert cluster.notes == [*of_process, "kill 3", "spawn 3"]


def test_any_process_of_a_node_may_be_killed_but_none_of_a_node_that_is_down():
    cluster = FakeCluster(processes=3)
    target = Target("one", (2,))
    results = [KillProcess(cluster, Random(seed), target).start() for seed in range(20)]
    assert {process for result in results for process in result["processes"]} == {2, 1002, 2002}
    cluster.nodes[2].kill()
    assert KillProcess(cluster, Random(1), target).start()["did"] is False
