"""Parts start in order, heal in the order that was drawn, and none is forgotten when another one fails."""

import pytest
from tests.support.jepsen_fakes import FakeCluster

from odradek.jepsen.nemesis.composites import Composite


class Part:
    def __init__(self, name, node, notes, fails_at=""):
        self.name = name
        self._node = node
        self._notes = notes
        self._fails_at = fails_at

    def start(self):
        return self._note("start")

    def stop(self):
        return self._note("stop")

    def _note(self, phase):
        self._notes.append(f"{phase} {self.name}")
        if self._fails_at == phase:
            raise OSError(f"{self.name} does not {phase}")
        return {"nodes": [self._node]}


def made(notes, first_heals_first, **fails):
    parts = [Part("a", 1, notes, fails.get("a", "")), Part("b", 2, notes, fails.get("b", ""))]

    def wait(seconds):
        notes.append(f"wait {seconds}")

    return Composite("a-b", FakeCluster(3), parts, 0.5, first_heals_first, wait)


def test_last_first():
    notes = []
    fault = made(notes, first_heals_first=False)
    started = fault.start()
    assert started["nodes"] == [1, 2] and started["majority"] is True
    assert fault.stop()["nodes"] == [1, 2]
    assert notes == ["start a", "wait 0.5", "start b", "stop b", "wait 0.5", "stop a"]


def test_first_first():
    notes = []
    fault = made(notes, first_heals_first=True)
    fault.start()
    fault.stop()
    assert notes[3:] == ["stop a", "wait 0.5", "stop b"]


def test_a_part_that_does_not_start_leaves_nothing():
    notes = []
    fault = made(notes, first_heals_first=False, b="start")
    with pytest.raises(OSError, match="b does not start"):
        fault.start()
    assert notes[-3:] == ["stop b", "wait 0.5", "stop a"]
    assert fault.stop() == {"nodes": [], "parts": {}}


def test_a_part_that_does_not_heal_keeps_none_from_healing():
    notes = []
    fault = made(notes, first_heals_first=False, b="stop")
    fault.start()
    with pytest.raises(ExceptionGroup, match="healing a-b"):
        fault.stop()
    assert notes[-1] == "stop a"
    with pytest.raises(ExceptionGroup, match="healing a-b"):
        fault.stop()
    assert notes[-1] == "stop b", "what was not healed is healed by the next stop, and nothing else"
    assert notes.count("stop a") == 1
