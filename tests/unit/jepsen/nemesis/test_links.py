"""What each kind of fault does to which links, and that it is all from the seed and all undone."""

import json
from random import Random

import pytest
from tests.unit.jepsen.nemesis.link_fakes import NotedNamespaces, NotedProxy, named_cluster

from odradek.jepsen.nemesis import kinds
from odradek.jepsen.nemesis.diversions import Diversions
from odradek.jepsen.nemesis.links import (
    DELAYED,
    AcksDropped,
    ConnectionReset,
    LinkLossy,
    LinkSilent,
    LinkSlow,
    RequestDelayed,
)
from odradek.jepsen.nemesis.targets import Target
from odradek.jepsen.proxy.behaviour import Behaviour
from odradek.proto.kafka.api import ApiKey

KINDS = [LinkSlow, LinkLossy, LinkSilent, ConnectionReset, AcksDropped, RequestDelayed]
SEEDS = range(40)


class _World:
    def __init__(self):
        self.cluster = named_cluster()
        self.proxy = NotedProxy([])
        self.namespaces = NotedNamespaces([])
        self.diversions = Diversions(self.cluster, self.proxy, self.namespaces)

    def fault(self, kind, seed, number=1, aim="one", nodes=(1,)):
        return kind(number, self.cluster, Random(seed), Target(aim, nodes, ["t/0"]), self.diversions)


@pytest.mark.parametrize("kind", KINDS)
def test_it_does_something_to_links_of_its_target_and_undoes_it(kind):
    for seed in SEEDS:
        world = _World()
        fault = world.fault(kind, seed)
        did = fault.start()
        json.dumps(did)
        assert did["links"] and did["refused"] == 0 and did["nodes"] == [1]
        assert all("->1/" in name for name in world.proxy.links)
        assert all(behaviour != Behaviour(seed=behaviour.seed) for behaviour in world.proxy.links.values())
        assert fault.stop()["counts"] == {"connections": len(did["links"])}
        assert not world.proxy.links and not world.namespaces.tables


@pytest.mark.parametrize("kind", KINDS)
def test_the_seed_decides(kind):
    runs = []
    for seed in (1, 1, 2, 3, 4):
        world = _World()
        world.fault(kind, seed).start()
        runs.append(dict(world.proxy.links))
    assert runs[0] == runs[1]
    assert any(run != runs[0] for run in runs[2:])


@pytest.mark.parametrize("kind", KINDS)
def test_grpc_is_never_taken_for_kafka(kind):
    for seed in SEEDS:
        world = _World()
        world.fault(kind, seed, aim="all", nodes=(1, 2, 3)).start()
        framed = {name for name, behaviour in world.proxy.links.items() if behaviour.framed}
        assert not any(name.endswith(("GRPC", "CONTROLLER")) for name in framed)


@pytest.mark.parametrize("kind", KINDS)
def test_only_faults_that_say_so_need_to_read_frames(kind):
    world = _World()
    world.cluster.ca = "ca.pem"
    for seed in range(1, 6):
        world.fault(kind, seed, seed, aim="all", nodes=(1, 2, 3)).start()
    assert any(one.framed for one in world.proxy.links.values()) == kinds.KINDS[kind.name].reads_frames


def test_two_faults_take_different_links_until_there_are_none():
    world = _World()
    faults = [world.fault(LinkSlow, seed, seed) for seed in range(1, 12)]
    told = [fault.start() for fault in faults]
    taken = [name for did in told for name in did["links"]]
    assert sorted(taken) == sorted(set(taken)) and len(taken) == 6
    assert told[-1]["links"] == {} and told[-1]["refused"] > 0
    assert [bool(did["links"]) for did in told] == [did.get("did", True) for did in told]
    for fault in faults:
        fault.stop()
    assert not world.proxy.links and not world.namespaces.tables


def test_delayed_requests_are_of_apis_that_travel_there():
    seen = set()
    for seed in range(200):
        world = _World()
        world.fault(RequestDelayed, seed, aim="all", nodes=(1, 2, 3)).start()
        for name, behaviour in world.proxy.links.items():
            apis = tuple(ApiKey(hold.api_key) for hold in behaviour.holds)
            assert (apis, name.rpartition("/")[2]) in DELAYED.values()
            seen.add(apis)
            assert all(1000 <= hold.low_ms < hold.high_ms <= 30_000 for hold in behaviour.holds)
            assert ApiKey.FETCH not in apis or len(world.proxy.links) == 1
    assert seen == {apis for apis, _ in DELAYED.values()}
