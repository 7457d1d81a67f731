"""Every kind can be built from a step, and what a machine or a run lacks is named."""

from pathlib import Path

import pytest
from tests.support.jepsen_fakes import FakeCluster, FakeWorkers

from odradek.jepsen.db.store import Store
from odradek.jepsen.nemesis.diversions import Diversions
from odradek.jepsen.nemesis.kinds import KINDS, UnknownKindError
from odradek.jepsen.nemesis.registry import Scene, build, lacking, resolve
from odradek.jepsen.nemesis.schedule import Step

EVERYTHING = frozenset(
    {"netns", "nft", "ss-kill", "loop", "freeze", "ext4-shutdown", "faketime", "cgroup-cpu", "cgroup-io"}
)


def no_shell(namespace, argv, *, stdin=None):
    raise NotImplementedError


def scene(whole=True):
    cluster = FakeCluster()
    if not whole:
        return Scene(cluster, ["t/0"])
    diversions = Diversions(cluster, None, no_shell)  # no fault is started
    waits = []
    return Scene(
        cluster, ["t/0"], FakeWorkers(["send-1"]), diversions, no_shell, waits.append, Store(Path("run"))
    )


@pytest.mark.parametrize("name", KINDS)
def test_a_fault_has_the_name_of_its_kind(name):
    step = Step(1, 0.0, name, 1.0, KINDS[name].aims[0], (2, 3, 1), 7)
    assert build(step, scene()).name == name


def test_composites_strike_a_minority_and_one_of_the_rest():
    whole = scene()
    fault = build(Step(1, 0.0, "pause-kill", 1.0, "order", (2, 3, 1), 7), whole)
    assert fault.start()["nodes"] == [2, 3]
    fault.stop()
    assert isinstance(whole.cluster, FakeCluster)
    assert whole.cluster.notes[:2] == ["pause 2", "kill 3"]


def test_unknown_names():
    with pytest.raises(UnknownKindError, match="did you mean kill"):
        build(Step(1, 0.0, "kil", 1.0), scene())
    with pytest.raises(UnknownKindError, match="a group"):
        build(Step(1, 0.0, "power", 1.0), scene())


def test_what_is_lacking():
    kinds = resolve(["all"])
    assert lacking(kinds, EVERYTHING) == {}
    assert lacking(kinds, EVERYTHING - {"nft"})["partition-one"] == ["nft"]
    with pytest.raises(LookupError, match="needs the proxy"):
        build(Step(1, 0.0, "link-slow", 1.0, "some", (1,)), scene(whole=False))
