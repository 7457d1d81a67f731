"""Stand-ins for the cluster and the workers of jepsen-lite, which record what a nemesis does to them."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from odradek.jepsen.db.roles import Roles


class FakeHost(NamedTuple):
    namespace: str
    address: str


class FakeNode:
    """Runs until it is killed; `notes` are the calls, over all nodes of its cluster, in their order."""

    def __init__(self, node, notes, folder):
        self.id = node
        self.address = f"10.77.0.{10 + node}"
        self.namespace = f"n{node}"
        self.folder = folder
        self.data = folder / "data"
        self.pid = 1000 + node
        self.paused = False
        self.children = []
        self.environment = {}
        self._notes = notes

    @property
    def pids(self):
        return [] if self.pid is None else [self.pid, *self.children]

    def spawn(self):
        self._notes.append(f"spawn {self.id}")
        self.pid = 2000 + self.id

    def kill(self):
        self._notes.append(f"kill {self.id}")
        self.pid = None

    def pause(self):
        self._notes.append(f"pause {self.id}")

    def resume(self):
        self._notes.append(f"resume {self.id}")

    def pid_of(self, process):
        return None if self.pid is None else 3000 + process

    def kill_process(self, process):
        self._notes.append(f"kill process {process}")
        return self.pid is not None

    def pause_process(self, process):
        self._notes.append(f"pause process {process}")
        return self.pid is not None

    def resume_process(self, process):
        self._notes.append(f"resume process {process}")

    def stop(self, timeout_s=30.0):
        self._notes.append(f"stop {self.id}")
        self.pid = None

    def set_environment(self, name, value):
        self.environment[name] = value


class FakeCluster:
    """A `ServerCluster` of nodes 1 to `size`; `leads` is what leader_of and controller say."""

    flavour = "odradek"
    ports: Mapping[str, int] = {"CLIENT": 9092, "INTERNAL": 9093, "CONTROLLER": 9094, "GRPC": 50051}
    clients = FakeHost("clients", "10.77.0.100")
    proxy = FakeHost("proxy", "10.77.0.200")
    bootstrap = ""
    grpc = ""
    ca = ""

    def __init__(self, size=3, leads=None, folder=Path("/nowhere"), processes=1):
        self.notes = []
        self.fakes = {node: FakeNode(node, self.notes, folder / f"node{node}") for node in range(1, size + 1)}
        self.roles = Roles.of(range(1, size + 1), processes=processes)
        self.leads = leads
        self.asked = []

    @property
    def nodes(self):
        return self.fakes

    def leader_of(self, key):
        self.asked.append(key)
        return self.leads

    def controller(self):
        self.asked.append("controller")
        return self.leads

    def in_sync(self, topics, size):
        return True


class FakeWorkers:
    def __init__(self, names):
        self._names = names
        self.notes = []

    def names(self, producers=False):
        return [name for name in self._names if not producers or "send" in name]

    def kill(self, name):
        self.notes.append(f"kill {name}")

    def pause(self, name):
        self.notes.append(f"pause {name}")

    def resume(self, name):
        self.notes.append(f"resume {name}")

    def respawn(self, name):
        self.notes.append(f"respawn {name}")
