"""A crash is followed by a fresh worker, a zombie wakes up beside its successor."""

from random import Random

from tests.support.jepsen_fakes import FakeWorkers

from odradek.jepsen.nemesis.clients import ClientCrash, ZombieProducer


def test_a_crash():
    workers = FakeWorkers(["send-1", "poll-1"])
    fault = ClientCrash(workers, Random(2))
    struck = fault.start()["worker"]
    assert fault.stop() == {"nodes": [], "worker": struck}
    assert workers.notes == [f"kill {struck}", f"respawn {struck}"]


def test_a_zombie():
    workers = FakeWorkers(["poll-1", "send-1"])
    fault = ZombieProducer(workers, Random(1))
    assert fault.start() == {"nodes": [], "worker": "send-1"}
    assert workers.notes == ["pause send-1", "respawn send-1"]
    fault.stop()
    assert workers.notes[2:] == ["resume send-1"]


def test_nobody_to_strike():
    workers = FakeWorkers(["poll-1"])
    zombie, crash = ZombieProducer(workers, Random(1)), ClientCrash(FakeWorkers([]), Random(1))
    assert zombie.start() == crash.start() == {"nodes": [], "worker": None, "did": False}
    assert zombie.stop() == crash.stop() == {"nodes": [], "worker": None}
    assert workers.notes == []
