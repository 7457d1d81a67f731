"""Builds the fault for a step of the plan, and tells which kinds a machine cannot run."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from random import Random
from typing import Final, NamedTuple

from odradek.jepsen.db import network
from odradek.jepsen.db.cluster import ServerCluster
from odradek.jepsen.db.store import Store
from odradek.jepsen.nemesis import disks, links, partitions, power
from odradek.jepsen.nemesis.administration import Administration
from odradek.jepsen.nemesis.clients import ClientCrash, ZombieProducer
from odradek.jepsen.nemesis.clocks import ClockStep, ClockStrobe
from odradek.jepsen.nemesis.composites import Composite
from odradek.jepsen.nemesis.corruption import Corruption
from odradek.jepsen.nemesis.cpu import Cpu
from odradek.jepsen.nemesis.diversions import Diversions, Enter
from odradek.jepsen.nemesis.kinds import GROUPS, KINDS, Kind, UnknownKindError, resolve
from odradek.jepsen.nemesis.membership import LeaderMove, Membership, Reassign
from odradek.jepsen.nemesis.processes import Kill, KillProcess, Pause, PauseProcess
from odradek.jepsen.nemesis.schedule import Step
from odradek.jepsen.nemesis.sickness import SickDisk, SickNetwork
from odradek.jepsen.nemesis.store_outage import StoreAway
from odradek.jepsen.nemesis.targets import Target, minority
from odradek.jepsen.ports import Nemesis
from odradek.jepsen.workloads.processes import Workers

__all__ = ["GROUPS", "KINDS", "Scene", "UnknownKindError", "build", "lacking", "resolve"]

_APART_S: Final = (0.05, 3.0)


@dataclass(frozen=True)
class Scene:
    """The parts of a run that faults act on. Only some faults need `workers`, `diversions` or `store`."""

    cluster: ServerCluster
    keys: Sequence[str]
    workers: Workers | None = None
    diversions: Diversions | None = None
    enter: Enter = network.run_in
    wait: Callable[[float], object] = time.sleep
    store: Store | None = None


class _Order(NamedTuple):
    """The arguments from which a factory builds one fault."""

    step: Step
    scene: Scene
    random: Random
    target: Target

    @property
    def cluster(self) -> ServerCluster:
        return self.scene.cluster

    @property
    def administration(self) -> Administration:
        return Administration(self.cluster)

    @property
    def workers(self) -> Workers:
        if self.scene.workers is None:
            raise LookupError(f"{self.step.name} needs workers")
        return self.scene.workers

    @property
    def diversions(self) -> Diversions:
        if self.scene.diversions is None:
            raise LookupError(f"{self.step.name} needs the proxy")
        return self.scene.diversions

    @property
    def store(self) -> Store:
        if self.scene.store is None:
            raise LookupError(f"{self.step.name} needs the store")
        return self.scene.store

    def split(self) -> tuple[Target, Target]:
        """Split the targets into a minority and one more node. Nodes of the same role come first among the targets."""
        nodes = self.target.nodes
        few = minority(len(self.cluster.roles.group_of(nodes[0])))
        return Target("minority", nodes[:few]), Target("one", nodes[few : few + 1])


def build(step: Step, scene: Scene) -> Nemesis:
    """Build the fault of a step. Raises UnknownKindError, or LookupError if the scene lacks what the fault needs."""
    if step.name not in KINDS:
        resolve([step.name])  # raises an error that lists the valid names
        raise UnknownKindError(f"{step.name} is a group, and a step is one fault")
    target = Target(step.aim, step.targets, scene.keys)
    return _FACTORIES[step.name](_Order(step, scene, Random(step.seed), target))


def lacking(kinds: Iterable[Kind], capabilities: Collection[str]) -> Mapping[str, Sequence[str]]:
    """Return the missing capabilities of each kind that cannot run here."""
    found = {}
    for kind in kinds:
        lacks = sorted(kind.needs - set(capabilities))
        if lacks:
            found[kind.name] = lacks
    return found


def _partition(order: _Order) -> Nemesis:
    return partitions.Partition(
        order.step.name, order.step.number, order.cluster, order.random, order.target, order.scene.enter
    )


def _sick_network(order: _Order) -> Nemesis:
    return SickNetwork(
        order.step.name, order.step.number, order.cluster, order.random, order.target, order.scene.enter
    )


def _link(fault: Callable[..., Nemesis]) -> Callable[[_Order], Nemesis]:
    def made(order: _Order) -> Nemesis:
        return fault(order.step.number, order.cluster, order.random, order.target, order.diversions)

    return made


def _power(order: _Order, target: Target | None = None) -> Nemesis:
    name = order.step.name if target is None else "power-one"
    return power.PowerCut(order.cluster, order.random, target or order.target, name)


def _corruption(order: _Order) -> Nemesis:
    return Corruption(order.cluster, order.random, order.target, order.step.name)


def _composite(order: _Order, first: Nemesis, second: Nemesis) -> Nemesis:
    apart_s = round(order.random.uniform(*_APART_S), 3)
    first_heals_first = order.random.random() < 0.5
    parts = [first, second]
    return Composite(order.step.name, order.cluster, parts, apart_s, first_heals_first, order.scene.wait)


def _pause_kill(order: _Order) -> Nemesis:
    few, one = order.split()
    return _composite(order, Pause(order.cluster, order.random, few), Kill(order.cluster, order.random, one))


def _pause_power_cut(order: _Order) -> Nemesis:
    few, one = order.split()
    return _composite(order, Pause(order.cluster, order.random, few), _power(order, one))


def _partition_kill(order: _Order) -> Nemesis:
    few, one = order.split()
    cut = partitions.Partition(
        "partition-one", order.step.number, order.cluster, order.random, few, order.scene.enter
    )
    return _composite(order, cut, _power(order, one))


_FACTORIES: Final[dict[str, Callable[[_Order], Nemesis]]] = {
    "kill": lambda order: Kill(order.cluster, order.random, order.target),
    "pause": lambda order: Pause(order.cluster, order.random, order.target),
    "kill-process": lambda order: KillProcess(order.cluster, order.random, order.target),
    "pause-process": lambda order: PauseProcess(order.cluster, order.random, order.target),
    "pause-kill": _pause_kill,
    "pause-power-cut": _pause_power_cut,
    "partition-kill": _partition_kill,
    **dict.fromkeys(GROUPS["partition"], _partition),
    "sick-vanished": _sick_network,
    "sick-isolated": _sick_network,
    "sick-link": _sick_network,
    "sick-link-one-way": _sick_network,
    "sick-port": _sick_network,
    "sick-disk": lambda order: SickDisk(order.step.number, order.cluster, order.random, order.target),
    "link-slow": _link(links.LinkSlow),
    "link-lossy": _link(links.LinkLossy),
    "link-silent": _link(links.LinkSilent),
    "acks-dropped": _link(links.AcksDropped),
    "request-delayed": _link(links.RequestDelayed),
    "connection-reset": _link(links.ConnectionReset),
    "power-one": _power,
    "power-all": _power,
    "power-rolling": lambda order: power.RollingPowerCut(order.cluster, order.random, order.target),
    "fsync-error": lambda order: disks.FsyncError(order.cluster, order.random, order.target),
    "slow-disk": lambda order: disks.SlowDisk(order.cluster, order.random, order.target),
    "disk-full": lambda order: disks.DiskFull(order.cluster, order.random, order.target),
    "lost-disk": lambda order: disks.LostDisk(order.cluster, order.random, order.target),
    **dict.fromkeys(GROUPS["corruption"], _corruption),
    "clock-step": lambda order: ClockStep(order.cluster, order.random, order.target),
    "clock-strobe": lambda order: ClockStrobe(order.cluster, order.random, order.target),
    "cpu": lambda order: Cpu(order.step.number, order.cluster, order.random, order.target),
    "membership": lambda order: Membership(order.administration, order.target),
    "reassign": lambda order: Reassign(
        order.administration, order.random, order.scene.keys, order.cluster.roles.broker_ids
    ),
    "leader-move": lambda order: LeaderMove(order.administration, order.random, order.scene.keys),
    "store-away": lambda order: StoreAway(order.store),
    "client-crash": lambda order: ClientCrash(order.workers, order.random),
    "zombie-producer": lambda order: ZombieProducer(order.workers, order.random),
}
