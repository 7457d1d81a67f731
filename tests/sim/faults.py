"""The nemesis: what goes wrong in a run, drawn from its seed.

The mix is random itself (swarm testing): each seed picks some of the kinds and how often they strike, and some seeds
have none, because faults that never stop keep a cluster from ever reaching the deeper states. `heal` ends everything
that is wrong, and from then on the cluster has to converge.

A disk that lies (bits flip in what was synced) is given to one node at most; everything else may meet all of them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from random import Random
from typing import Any

from tests.sim.cluster import Cluster, Node
from tests.sim.disk import DiskHealth
from tests.sim.history import TopicPartition
from tests.sim.loop import SECOND_US
from tests.sim.losses import lose_of_partition, lose_of_raft
from tests.sim.network import Weather
from tests.sim.verdict import Verdict

from odradek.node.quorum.quorum import METADATA_GROUP

_RESTART_US = (50_000, 4_000_000)
_CUT_US = [(100_000, 1_500_000), (2_500_000, 6_000_000)]
"""How long a link is cut: shorter than a session, or longer."""


class Nemesis:
    """Strikes from `start` to `heal`."""

    def __init__(
        self, cluster: Cluster, verdict: Verdict, random: Random, others: Sequence[Callable[[Node], None]]
    ) -> None:
        """`others`: kinds of faults that are not the cluster's."""
        self.is_over = False
        self.may_cut_power: Callable[[Node], bool] = lambda node: True
        """False where nothing would be left of something that was promised to outlive single machines."""
        self.at_start: list[Callable[[], None]] = []
        self.at_end: list[Callable[[], None]] = []
        self.ends_us = 0
        """When the last fault ends. A held connection and a restart may outlast `heal`."""
        self.lasting: dict[int, DiskHealth] = {}
        """By node: what is wrong with its disk until `mend_disks`, whatever else is mended."""
        self._kept_down: Node | None = None
        self._cluster = cluster
        self._verdict = verdict
        self._random = random
        kinds: list[Callable[[Node], None]] = [
            self.kill,
            self.cut_power,
            self.stop,
            self.freeze,
            self.isolate,
            self.cut_one_way,
            self.deafen,
            self.split,
            self.reset_connections,
            self.bad_weather,
            self.slow_disk,
            self.fail_syncs,
            self.fill_disk,
            self.step_clock,
            self.kill_all,
            self.cut_power_everywhere,
            self.hold_one_connection,
            self.rot,
            *others,
        ]
        self.is_calm = random.random() < 0.1
        self.kinds = [] if self.is_calm else random.sample(kinds, random.randint(1, 6))
        self.every_us = random.choice([500_000, 1_200_000, 2_500_000])

    def start(self) -> None:
        for begin in self.at_start:
            begin()
        if self.kinds:
            self._cluster.scheduler.after(self._random.randrange(self.every_us), self._strike)

    def later(self, after_us: int, strike: Callable[[], None]) -> None:
        """A fault that comes at its own time, unless the faults are over by then."""
        self._cluster.scheduler.after(after_us, lambda: None if self.is_over else strike())

    def _strike(self) -> None:
        if self.is_over:
            return
        random = self._random
        kind = random.choice(self.kinds)
        node = self._victim()
        self._verdict.count(f"fault {kind.__name__}")
        kind(node)
        self._cluster.scheduler.after(random.randrange(1, 2 * self.every_us), self._strike)

    def _victim(self) -> Node:
        """Anybody, or somebody who leads something."""
        nodes, random = self._cluster.nodes, self._random
        if random.random() < 0.5:
            leading = [node for node in nodes if node.leads_something()]
            if leading:
                return random.choice(leading)
        return random.choice(nodes)

    def heal(self) -> None:
        """Nothing is wrong any more, but with the disks in `lasting`: all links and nodes are well."""
        self.is_over = True
        cluster = self._cluster
        cluster.network.mend()
        cluster.network.weather = Weather()
        for node in cluster.nodes:
            self._mend_disk(node)
            node.thaw()
            if node.disk.has_failed_sync:  # a log directory may be offline, until the next start
                node.kill()
            if not node.is_running:
                self.start_soon(node, 100_000)
        self._lasts(0)
        for end in self.at_end:
            end()

    def _lasts(self, length_us: int) -> int:
        self.ends_us = max(self.ends_us, self._cluster.scheduler.now_us + length_us)
        return length_us

    def on_node_failure(self, node: Node) -> None:
        """A node has ended by itself. It starts again, with a disk that works, unless it is `lasting`."""
        self._mend_disk(node)
        self.start_soon(node)

    # -- processes

    def kill(self, node: Node) -> None:
        if node.is_running:
            node.kill()
            self.start_soon(node)

    def keep_down(self, node: Node) -> None:
        """Until `heal`."""
        if not self.is_over:
            self._kept_down = node
            if node.is_running:
                node.kill()

    def cut_power(self, node: Node) -> None:
        if not self.may_cut_power(node):
            self.kill(node)
        elif node.machine.has_power:
            node.cut_power()
            self.start_soon(node)

    def stop(self, node: Node) -> None:
        if node.is_running:
            node.stop()
            self.start_soon(node, 5 * SECOND_US)

    def kill_all(self, _: Node) -> None:
        for node in self._cluster.nodes:
            self.kill(node)

    def cut_power_everywhere(self, _: Node) -> None:
        for node in self._cluster.nodes:
            self.cut_power(node)

    def freeze(self, node: Node) -> None:
        node.freeze()
        self._later((10_000, 6_000_000), node.thaw)

    def depose_coordinator(self, _: Node) -> None:
        """A node that leads a coordinator shard is cut off, killed or frozen."""
        for node in self._cluster.nodes:
            if any(group.is_leader for number, group in node.groups.items() if number != METADATA_GROUP):
                self._random.choice([self.isolate, self.kill, self.freeze])(node)
                return

    def pause_controllers(self) -> None:
        """For longer than a lease, while the brokers run. Their disks are slow, so that writes wait when it ends."""
        self._verdict.count("fault pause_controllers")
        pause_us = self._random.randint(2_200_000, 4_000_000)
        for node in self._cluster.voters:
            node.freeze()
            self._cluster.scheduler.after(pause_us, node.thaw)
        for node in self._cluster.brokers:
            self._sicken(node, (pause_us, pause_us), sync_max_us=400_000)

    def start_soon(self, node: Node, delay_us: int | None = None) -> None:
        def start() -> None:
            if node.is_stopping:
                self.start_soon(node)
            elif not node.is_running and (self.is_over or node is not self._kept_down):
                self._lasts(0)
                node.start()

        self._cluster.scheduler.after(delay_us or self._random.randint(*_RESTART_US), start)

    # -- the network

    def isolate(self, node: Node) -> None:
        """From the other nodes, not from clients: what it takes in meanwhile nobody else has."""
        for other in self._cluster.nodes:
            if other is not node:
                self._cut(node, other)
                self._cut(other, node)
        self._later(self._random.choice(_CUT_US), self._cluster.network.mend)

    def cut_one_way(self, node: Node) -> None:
        for other in self._cluster.nodes:
            if other is not node and self._random.random() < 0.7:
                self._cut(node, other) if self._random.random() < 0.5 else self._cut(other, node)
        self._later((100_000, 6_000_000), self._cluster.network.mend)

    def deafen(self, node: Node) -> None:
        """It hears nothing from the active controller, which hears it: what it asks for is done, unknown to it."""
        for other in self._cluster.nodes:
            if other is not node and other.is_controller():
                self._cut(other, node)
        self._later((20_000, 3_000_000), self._cluster.network.mend)

    def split(self, node: Node) -> None:
        """Clients too are on one side or the other."""
        network, random = self._cluster.network, self._random
        machines = list(network.machines.values())
        side = {machine.name for machine in machines if random.random() < 0.5} | {node.machine.name}
        for one in machines:
            for other in machines:
                if (one.name in side) != (other.name in side):
                    network.cut(one, other)
        self._later((100_000, 4_000_000), network.mend)

    def reset_connections(self, node: Node) -> None:
        network = self._cluster.network
        for machine in list(network.machines.values()):
            network.reset_some(node.machine, machine, 0.5)

    def hold_one_connection(self, node: Node) -> None:
        """Whatever is on its way in one direction of one connection comes late: one request or one answer."""
        transports = list(node.machine.transports.values())
        if transports:
            transport = self._random.choice(transports)
            pipe = self._random.choice([transport.out, transport.peer.out])
            pipe.hold(self._lasts(self._random.randint(100_000, 8_000_000)))

    def bad_weather(self, _: Node) -> None:
        random = self._random
        self._cluster.network.weather = Weather(
            delay_max_us=random.choice([500, 5_000, 60_000]),
            stall_chance=random.choice([0.0, 0.02, 0.2]),
            stall_max_us=random.choice([50_000, 800_000]),
            loss=random.choice([0.0, 0.05, 0.3]),
            repeat=random.choice([0.0, 0.1]),
            dribble=random.choice([0.0, 0.5]),
        )

        def calm() -> None:
            self._cluster.network.weather = Weather()

        self._later((500_000, 5_000_000), calm)

    def _cut(self, source: Node, target: Node) -> None:
        self._cluster.network.cut(source.machine, target.machine)

    # -- disks and clocks

    def slow_disk(self, node: Node) -> None:
        sync_max_us = self._random.choice([20_000, 300_000, 2_000_000])
        self._sicken(node, (500_000, 5_000_000), sync_max_us=sync_max_us)

    def fail_syncs(self, node: Node) -> None:
        if not self.may_cut_power(node):
            return  # what a failed sync should have kept is lost
        self._sicken(node, (100_000, 1_000_000), syncs_fail=True)

    def fill_disk(self, node: Node) -> None:
        self._sicken(node, (100_000, 3_000_000), is_full=True)

    def spoil_disk(self, how: DiskHealth) -> None:
        """One node's disk is like that until `mend_disks`."""
        node = self._victim()
        self.lasting[node.node_id] = how
        self._mend_disk(node)

    def mend_disks(self) -> None:
        """Those in `lasting`. Syncs that hang never end: their process does."""
        for node in self._cluster.nodes:
            if self.lasting.pop(node.node_id, None) is not None:
                self._mend_disk(node)
                self.kill(node)

    def rot(self, node: Node) -> None:
        """A part of what consensus had synced is lost while a node is down. On one node of a run."""
        nodes = self._cluster.nodes
        rotten = next((other for other in nodes if other.is_rotten), node)
        if len(nodes) < 3 or not any("/raft/" in path for path in rotten.disk.files()):
            return
        if rotten.is_running:
            self.cut_power(rotten)
        rotten.is_rotten = True
        lost = lose_of_raft(rotten.disk, self._random)
        self._verdict.count(f"lost of a Raft log: {lost}")

    def lose_records(self, node: Node, tp: TopicPartition, are_on: Callable[[Sequence[Node]], bool]) -> None:
        """A part of a partition's log is lost while the node is down, if the others have all of it."""
        others = [other for other in self._cluster.nodes if other is not node]
        if are_on(others):
            self.kill(node)
            what = lose_of_partition(node.disk, self._random, tp)
            if what is not None:
                node.has_lost_records = True
                self._verdict.count(f"lost of a partition: {what}")

    def _sicken(self, node: Node, range_us: tuple[int, int], **how: Any) -> None:
        if node.node_id not in self.lasting:
            node.disk.health = replace(node.disk.health, **how)
            self._later(range_us, partial(self._mend_disk, node))

    def _mend_disk(self, node: Node) -> None:
        node.disk.health = replace(self.lasting.get(node.node_id) or DiskHealth())

    def step_clock(self, node: Node) -> None:
        node.clock.step(self._random.choice([-288_000, -5_000, -11, 11, 5_000, 288_000]))

    def _later(self, range_us: tuple[int, int], action: Callable[[], None]) -> None:
        self._cluster.scheduler.after(self._random.randint(*range_us), action)
