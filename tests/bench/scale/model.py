"""The model: unchanged nodes in the simulation's virtual time, each with a core of its own.

A node is busy for as long as its last turn of the event loop took on this CPU. The network and the disk are the
simulation's Python in place of the kernel. A packet takes 50 to 150 µs, a sync 300 to 600 µs, and clients cost nothing.

A simulated machine runs one process. So each process of a host gets an address of its own, and the model does the
supervisor's job of passing connections on.

A `Model` changes classes of `tests/sim` for good, and so needs a process of its own, such as that of `Version.call`.
"""

import time
from collections import Counter
from collections.abc import Coroutine, Mapping
from typing import Any, TypeVar

from tests.bench.scale.core_speed import Speed
from tests.bench.scale.rig import SETTINGS, Reading, Shape, Work, wait_until_settled
from tests.sim import cluster as sim_cluster
from tests.sim.cluster import CLIENT_PORT, RAFT_PORT, Cluster, Node
from tests.sim.disk import SimDisk
from tests.sim.loop import SECOND_US, HostLoop
from tests.sim.network import Machine
from tests.sim.simulation import Simulation
from tests.sim.streams import Pipe

from odradek.node.config import NodeConfig
from odradek.node.config.processes import process_configs
from odradek.storage.limits import StorageLimits

T = TypeVar("T")
_PATIENCE_S = 60
_ADDRESS_SETTINGS = ("listeners", "advertised.listeners", "odradek.amqp.listener", "odradek.aws.listener")
_FIRST_SEPARATE_CONTROLLER = 101


class _Hosts(Cluster):
    """The nodes of a shape, each with the configuration that `odradek start --processes` gives it."""

    def __init__(self, world: Simulation, shape: Shape, settings: Mapping[str, str]) -> None:
        super().__init__(world.scheduler, world.network, world.new_random, 0, {})
        self._configs: dict[int, NodeConfig] = {}
        hosts = range(1, shape.hosts + 1)
        first_voter = _FIRST_SEPARATE_CONTROLLER if shape.has_separate_controllers else 1
        voters = range(first_voter, first_voter + 3)
        machines = {node_id: self.network.add(f"node {node_id}") for node_id in sorted({*hosts, *voters})}
        shared = {
            "log.dirs": "data",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(
                f"{one}@{machines[one].address}:{RAFT_PORT}" for one in voters
            ),
        }
        for node_id, machine in machines.items():
            own = _roles(machine.address, is_broker=node_id in hosts, is_controller=node_id in voters)
            own["node.id"] = str(node_id)
            if shape.racks:
                own["broker.rack"] = f"rack{node_id % shape.racks}"
            config = NodeConfig({**SETTINGS, **shared, **own, **settings})
            self._add_host(machine, config, shape.processes if node_id in hosts else 1)
        self.nodes.sort(key=lambda node: node.node_id)  # so that hosts take turns
        self.brokers = [node for node in self.nodes if self.config(node).is_broker]
        self.voters = [node for node in self.nodes if node.node_id in voters]

    def _add_host(self, host: Machine, config: NodeConfig, processes: int) -> None:
        first, *others = process_configs(config, processes) if processes > 1 else [config]
        self._add_process(host, first)
        for other in others:
            machine = self.network.add(f"node {other.node_id}")
            settings = dict(other.static_settings())
            for name in settings.keys() & _ADDRESS_SETTINGS:
                settings[name] = settings[name].replace(host.address, machine.address)
            self._add_process(machine, other.for_process(settings, other.process))

    def _add_process(self, machine: Machine, config: NodeConfig) -> None:
        self._configs[config.node_id] = config
        self.nodes.append(Node(self, config.node_id, machine))

    def config(self, node: Node) -> NodeConfig:
        return self._configs[node.node_id]


def _roles(address: str, is_broker: bool, is_controller: bool) -> dict[str, str]:
    settings, listeners = {}, {}
    if is_broker:
        listeners["broker"] = f"PLAINTEXT://{address}:{CLIENT_PORT}"
        settings = {"odradek.amqp.listener": f"{address}:5672", "odradek.aws.listener": f"{address}:9324"}
    if is_controller:
        listeners["controller"] = f"CONTROLLER://{address}:{RAFT_PORT}"
    return settings | {"process.roles": ",".join(listeners), "listeners": ",".join(listeners.values())}


def _gets_aws_clients(config: NodeConfig) -> bool:
    """The supervisor's rule. Release 0.5.0 spares no process, and lacks the property."""
    return bool(config.aws_listener) and not getattr(config, "is_left_to_coordinators", False)


def _remove_faults() -> None:
    """Use the limits of production, and a disk that keeps no second copy for power cuts."""
    sim_cluster.RAFT_LIMITS = {}
    sim_cluster.STORAGE_LIMITS = StorageLimits()
    SimDisk.count = SimDisk.sync_node = SimDisk.sync_dir = lambda *_: None
    SimDisk._apply = lambda disk, _, change: change(disk._names)
    SimDisk.space = lambda *_: (1 << 40, 1 << 39)


class Model:
    """A `Rig` whose nodes start at the first call of `run`."""

    def __init__(
        self, shape: Shape, settings: Mapping[str, str], scale: float, seed: int, speed: Speed
    ) -> None:
        self.scale = scale
        self.seed = seed
        self._cpu_s: Counter[int] = Counter()
        self._node_messages = 0
        self._world = Simulation(seed)
        self._world.network.weather.delay_max_us = 150
        self._hosts = self._world.cluster = _Hosts(self._world, shape, settings)
        self._hosts.on_node_failure = self._on_node_failure
        self._clients = self._world.new_client("clients").loop

        configs = [self._hosts.config(node) for node in self._hosts.brokers]
        self.brokers = {
            one.node_id: (one.client_listeners[0].host, one.client_listeners[0].port) for one in configs
        }
        self.amqp_addresses = [one.amqp_listener for one in configs if one.amqp_listener]
        self.aws_addresses = [one.aws_listener for one in configs if _gets_aws_clients(one)]

        _remove_faults()
        self._charge_turns(speed)
        self._count_node_messages()
        for node in self._hosts.nodes:
            node.disk.health.sync_min_us = 300
            node.disk.health.sync_max_us = 600
            node.start()

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Runs clients to their end. Fails if a node fails, or if an exception reaches an event loop."""
        scheduler = self._world.scheduler
        task = self._clients.create_task(work)
        end_us = scheduler.now_us + _PATIENCE_S * SECOND_US
        scheduler.run_while(lambda: not task.done() and not scheduler.problems, end_us)
        assert not scheduler.problems, scheduler.problems[:3]
        assert task.done(), f"the clients have not finished within {_PATIENCE_S} s of virtual time"
        return task.result()

    def read(self) -> Reading:
        return Reading(self._world.scheduler.now_us / SECOND_US, self._cpu_s.copy(), self._node_messages)

    def wall_ms(self) -> int:
        return self._hosts.nodes[0].clock.now_ms()

    def _on_node_failure(self, node: Node, reason: BaseException) -> None:
        self._world.scheduler.problems.append(f"{node} has ended: {reason!r}")

    def _charge_turns(self, speed: Speed) -> None:
        """After each turn of a node, freeze it for the time that the turn took."""
        HostLoop.slice_clock = staticmethod(speed.slice_clock)
        scheduler = self._world.scheduler
        take_turn = scheduler._turn

        def take_charged_turn(loop: HostLoop) -> None:
            if loop is self._clients:
                take_turn(loop)
                return
            began = time.thread_time()
            take_turn(loop)
            took_s = speed.convert(time.thread_time() - began)
            self._cpu_s[loop.owner.node_id] += took_s
            loop.freeze()
            scheduler.after(round(took_s * SECOND_US), loop.thaw)

        scheduler._turn = take_charged_turn

    def _count_node_messages(self) -> None:
        write, clients = Pipe.write, self._clients.machine

        def count_and_write(pipe: Pipe, data: bytes) -> None:
            if pipe._source is not clients and pipe._target.machine is not clients:
                self._node_messages += 1
            write(pipe, data)

        Pipe.write = count_and_write


def run_load(
    shape: Shape, settings: Mapping[str, str], work: Work[T], scale: float, seed: int, speed: type[Speed]
) -> T:
    model = Model(shape, settings, scale, seed, speed())
    model.run(wait_until_settled(model))
    return model.run(work(model))
