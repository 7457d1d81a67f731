"""Real brokers on simulated machines: started, stopped, killed, frozen, cut off from power, and started again.

Each node is an unchanged `odradek.node.server.server.Server` with simulated `NodePorts`: disk, syncs, clock, randomness
and Raft's transport. A node that exits (its disk failed, its configuration is refused) must be restarted by the caller.
"""

from __future__ import annotations

import asyncio
import sys
from collections import defaultdict
from collections.abc import Callable, Mapping
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any

from tests.sim.bucket import SimulatedBucket
from tests.sim.clocks import WallClock
from tests.sim.disk import SimDisk
from tests.sim.loop import HostLoop, Scheduler
from tests.sim.network import Machine, Network
from tests.sim.raft_link import OnSend, RoughTransport

from odradek.node.config import NodeConfig
from odradek.node.config.node_config import ProcessOfHost
from odradek.node.ports import NodePorts
from odradek.node.quorum import quorum as quorum_module
from odradek.node.server.server import Server
from odradek.raft.host import HostSettings
from odradek.raft.ports import Address, Batch
from odradek.storage.limits import StorageLimits

if TYPE_CHECKING:
    from odradek.raft.group import RaftGroup

CLIENT_PORT = 9092
RAFT_PORT = 9093
DATA = ("data", "more")

NewRandom = Callable[[str], Random]
"""A stream of chance of its own for each concern, from the seed of the run."""


RAFT_LIMITS = {"snapshot_log_bytes": 4_096, "trailing_log_bytes": 1_024, "segment_bytes": 16_384}
"""Small, so that snapshots and new files happen."""
STORAGE_LIMITS = StorageLimits(
    checkpoint_interval_ms=500, replay_bytes=1 << 30, replay_segments=1_000, recent_bytes=4096
)
"""Checkpoints know the files that get lost, as in longer runs. Files are small and batches large here, so the last five
of a producer lie further back than elsewhere."""


class Patches:
    """`setattr`s that are undone, for planted faults and `small_steps`."""

    def __init__(self) -> None:
        self._undo: list[tuple[Any, str, Any]] = []

    def setattr(self, target: Any, name: str, value: Any) -> None:
        self._undo.append((target, name, target.__dict__[name]))
        setattr(target, name, value)

    def undo(self) -> None:
        while self._undo:
            setattr(*self._undo.pop())


def everywhere(patch: Patches, name: str, original: object, mutated: object) -> None:
    """Replace a function in every module that has imported it."""
    for module_name, module in list(sys.modules.items()):
        if module_name.startswith("odradek.") and module.__dict__.get(name) is original:
            patch.setattr(module, name, mutated)


class Node:
    """One node: its machine and disk stay, its process comes and goes."""

    def __init__(self, cluster: Cluster, node_id: int, machine: Machine) -> None:
        self.node_id = node_id
        self.machine = machine
        self.clock = WallClock(cluster.scheduler)
        self.disk = machine.disk = SimDisk(cluster.new_random(f"disk {node_id}"))
        self.broker: Server | None = None
        self.is_started = False
        """`Server.start` has returned."""
        self.is_stopping = False
        """It was told to stop, and has not ended yet."""
        self.incarnation = 0
        self.raft_limits: dict[str, Any] = {}
        """Of `HostSettings`, in place of those of all nodes."""
        self.storage_limits: dict[str, int] = {}
        """Of `StorageLimits`, likewise."""
        self.is_rotten = False
        """Bits of what it had synced have flipped."""
        self.has_lost_records = False
        """Of partitions: parts of their logs are gone that it had synced."""
        self.has_new_disks = False
        self.boots = 0
        """How often the machine started anew, and its page cache was lost."""
        self._served_boot = 0
        self.last_end = "never started"
        self._lives: list[object] = []
        """Kept to the end of the run: a coroutine that is collected runs its `finally`, and would write to the disk."""
        self._cluster = cluster

    def __repr__(self) -> str:
        return f"node {self.node_id}"

    @property
    def is_running(self) -> bool:
        return self.machine.loop is not None

    @property
    def address(self) -> Address:
        return self.machine.address, CLIENT_PORT

    @property
    def may_forget(self) -> bool:
        """Its Raft logs may lack what was synced."""
        return self.is_rotten or self.has_new_disks

    @property
    def has_unknown_disks(self) -> bool:
        """The controller may count on what was on the old ones."""
        return self.has_new_disks and not self.is_started

    @property
    def lost_its_cache(self) -> bool:
        """What was not synced is gone, and the controller has not heard of it yet."""
        return self.disk.has_failed_sync or self.disk.health.syncs_fail or self.boots != self._served_boot

    @property
    def groups(self) -> dict[int, RaftGroup]:
        """Its Raft groups that are open."""
        return self.broker._quorum._host._groups if self.broker and self.broker._quorum else {}

    def leads_something(self) -> bool:
        """A Raft group or a partition is led here, as far as this node knows."""
        if self.broker is None:
            return False
        opened = self.broker._node.replicas.opened().values()
        return any(group.is_leader for group in self.groups.values()) or any(
            partition.replica.is_leader for partition in opened
        )

    def is_controller(self) -> bool:
        """The active one, as far as this node knows."""
        metadata = self.groups.get(quorum_module.METADATA_GROUP)
        return metadata is not None and bool(metadata.is_leader)

    # -- life and death

    def start(self) -> None:
        """A process begins; it is ready some time later."""
        assert not self.is_running, f"{self} runs already"
        cluster = self._cluster
        if self.disk.has_failed_sync:
            self._reboot()
        self.incarnation += 1
        name = f"{self}.{self.incarnation}"
        loop = HostLoop(
            cluster.scheduler, name, random=cluster.new_random(name), lateness_us=cluster.lateness_us
        )
        loop.owner = self
        self.machine.boot(loop)
        loop.call_soon(self._launch, loop)

    def _launch(self, loop: HostLoop) -> None:
        self._lives.append(loop.create_task(self._main(loop)))

    async def _main(self, loop: HostLoop) -> None:
        try:
            broker = self.broker = Server(self._cluster.config(self), self._ports())
            failed = loop.create_task(broker.failed())
            started = loop.create_task(broker.start())
            await asyncio.wait([started, failed], return_when=asyncio.FIRST_COMPLETED)
            if started.done():
                started.result()
                self.is_started = True
                self._served_boot = self.boots
            reason: BaseException = await failed
        except Exception as error:  # the boundary of the process: it ends, and the run judges why
            reason = error
        self._cluster.on_node_failure(self, reason)
        self._cluster.scheduler.after(0, partial(self._end_if, loop, repr(reason)))

    def _end_if(self, loop: HostLoop, reason: str) -> None:
        if self.machine.loop is loop:
            self._end(reason, power_cut=False)

    def kill(self) -> None:
        """SIGKILL: what was written is in the page cache, connections are closed by the kernel."""
        self._end("killed", power_cut=False)

    def cut_power(self) -> None:
        """What was not synced may be gone, and nobody is told anything."""
        self._end("power cut", power_cut=True)
        self._reboot()

    def _reboot(self) -> None:
        self.boots += 1
        self.disk.reboot()

    def replace_disks(self) -> None:
        """The process ends, and the next one finds empty disks."""
        self._end("its disks were replaced", power_cut=False)
        self.disk.empty()
        self.has_new_disks = True

    def stop(self) -> None:
        """SIGTERM: the node ends by itself, as soon as it can."""
        loop, broker = self.machine.loop, self.broker
        if loop is None or broker is None or not self.is_started:
            self.kill()
            return

        self.is_stopping = True

        async def end() -> None:
            await broker.stop()
            self._cluster.scheduler.after(0, partial(self._end_if, loop, "stopped"))

        loop.call_soon(lambda: loop.create_task(end()))

    def freeze(self) -> None:
        """SIGSTOP."""
        if self.machine.loop is not None:
            self.machine.loop.freeze()

    def thaw(self) -> None:
        """SIGCONT."""
        if self.machine.loop is not None:
            self.machine.loop.thaw()

    def _end(self, how: str, *, power_cut: bool) -> None:
        self.last_end = how
        self._cluster.on_process_end(self)
        self.machine.end_process(power_cut=power_cut)
        self.disk.release_locks()
        self.broker = None
        self.is_started = self.is_stopping = False

    def _ports(self) -> NodePorts:
        cluster = self._cluster
        loop = asyncio.get_running_loop()

        def on_send(sender: int, to: int, batch: Batch) -> None:
            cluster.on_raft_send(sender, to, batch)

        return NodePorts(
            open_disk=lambda _: self.disk,
            flusher=self.disk.flusher,
            wall_ms=self.clock.now_ms,
            random=cluster.new_random(f"process {self.node_id}.{self.incarnation}"),
            raft_transport=partial(RoughTransport, self.machine, self.incarnation, on_send),
            raft_limits=HostSettings(**RAFT_LIMITS | self.raft_limits),
            storage_limits=STORAGE_LIMITS._replace(**self.storage_limits),
            elapsed_ms=lambda: int(loop.time() * 1000),
            open_remote_store=lambda url: cluster.bucket,
        )


class Cluster:
    """The nodes of one run."""

    def __init__(
        self,
        scheduler: Scheduler,
        network: Network,
        new_random: NewRandom,
        size: int,
        settings: Mapping[str, str],
        lateness_us: int = 0,
    ) -> None:
        self.scheduler = scheduler
        self.network = network
        self.new_random = new_random
        self.lateness_us = lateness_us
        self.bucket = SimulatedBucket()
        self.on_raft_send: OnSend = lambda sender, to, batch: None
        self.on_node_failure: Callable[[Node, BaseException], None] = lambda node, reason: None
        self.on_process_end: Callable[[Node], None] = lambda node: None
        self._settings = dict(settings)
        self.settings_of: dict[int, dict[str, str]] = defaultdict(dict)
        """By node: settings of its own, which count at its next start."""
        self.nodes = [Node(self, number, network.add(f"node {number}")) for number in range(1, size + 1)]
        self.brokers = self.voters = list(self.nodes)
        self._processes: dict[int, ProcessOfHost] = {}

    def add_controllers(self, count: int) -> None:
        """Before the first start: nodes that are only controllers. The others become only brokers."""
        numbers = range(len(self.nodes) + 1, len(self.nodes) + 1 + count)
        added = [Node(self, number, self.network.add(f"node {number}")) for number in numbers]
        self.nodes += added
        voters = ",".join(f"{node.node_id}@{node.machine.address}:{RAFT_PORT}" for node in added)
        for node in self.nodes:
            role, listener, port = (
                ("controller", "CONTROLLER", RAFT_PORT)
                if node in added
                else ("broker", "PLAINTEXT", CLIENT_PORT)
            )
            self.settings_of[node.node_id] |= {
                "process.roles": role,
                "listeners": f"{listener}://{node.machine.address}:{port}",
                "controller.quorum.voters": voters,
            }
        self.voters = added

    def add_processes(self) -> None:
        """Before the first start: a second process for each broker, as with `--processes 2`.

        The cluster takes both for one host. Each has a machine of its own all the same, so faults hit them apart."""
        voters = ",".join(f"{node.node_id}@{node.machine.address}:{RAFT_PORT}" for node in self.voters)
        added = []
        for first in self.brokers:
            number = len(self.nodes) + 1
            second = Node(self, number, self.network.add(f"node {number}"))
            self.nodes.append(second)
            added.append(second)
            self.settings_of[number] |= {
                "process.roles": "broker",
                "listeners": f"PLAINTEXT://{second.machine.address}:{CLIENT_PORT}",
                "broker.rack": self.rack_of(first.node_id),
            }
            host = ProcessOfHost((first.node_id, number), {}, {})
            self._processes |= dict.fromkeys(host.ids, host)
        self._settings["controller.quorum.voters"] = voters
        self.brokers = self.brokers + added

    def config(self, node: Node) -> NodeConfig:
        """What stands in a node's properties file. Each life of a node finds its directories in another order."""
        voters = [f"{each.node_id}@{each.machine.address}:{RAFT_PORT}" for each in self.nodes]
        own = {
            "process.roles": "broker,controller",
            "node.id": str(node.node_id),
            "log.dirs": ",".join(DATA if node.incarnation % 2 else reversed(DATA)),
            "listeners": f"PLAINTEXT://{node.machine.address}:{CLIENT_PORT},"
            f"CONTROLLER://{node.machine.address}:{RAFT_PORT}",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(voters),
            "broker.rack": self.rack_of(node.node_id),
        }
        settings = {**own, **self._settings, **self.settings_of[node.node_id]}
        return NodeConfig(settings, process=self._processes.get(node.node_id))

    @staticmethod
    def rack_of(node_id: int) -> str:
        return f"rack{node_id % 3}"

    @property
    def racks(self) -> list[str]:
        return sorted({self.rack_of(node.node_id) for node in self.brokers})

    def running(self) -> list[Node]:
        return [node for node in self.nodes if node.is_running]

    def nodes_in_words(self) -> list[str]:
        return [
            f"{node}: {'serving' if node.is_started else 'starting' if node.is_running else node.last_end}"
            for node in self.nodes
        ]
