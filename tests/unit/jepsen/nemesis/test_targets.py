"""Aims become nodes when the fault starts; a majority that cannot serve is told."""

from random import Random

from tests.support.jepsen_fakes import FakeCluster

from odradek.jepsen.nemesis.targets import Target, minority, told


def test_without_a_leader_the_plan_decides():
    cluster = FakeCluster(leads=None)
    assert Target("leader", (1,), ["t/0"]).found(cluster, Random(1)) == (1,)
    assert Target("controller", (3,)).found(cluster, Random(1)) == (3,)
    assert Target("leader", (1,), []).found(FakeCluster(leads=2), Random(1)) == (1,)


def test_a_majority_is_told():
    assert told(FakeCluster(3), [3]) == {"nodes": [3]}
    assert told(FakeCluster(3), [3, 1]) == {"nodes": [1, 3], "majority": True}
    assert told(FakeCluster(4), [1, 2]) == {"nodes": [1, 2], "majority": True}
    assert told(FakeCluster(5), [1, 2]) == {"nodes": [1, 2]}


def test_minorities():
    assert [minority(size) for size in range(1, 8)] == [1, 1, 1, 1, 2, 2, 3]
