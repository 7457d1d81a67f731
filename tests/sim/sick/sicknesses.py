"""The lasting faults of one node or one link, each with the time for which it may stop clients."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from tests.sim.cluster import CLIENT_PORT, RAFT_PORT, Node
from tests.sim.disk import DiskHealth

from odradek.node.controller.settings import HEARTBEATS_PER_LEASE

if TYPE_CHECKING:
    from tests.sim.sick.world import SickWorld

Sickness = Callable[["SickWorld"], None]

VANISHED_S: Final = 2.5
VANISHED_CONTROLLER_S: Final = 3.5
CUT_S: Final = 5
SLOW_DISK_S: Final = 45
_SLOW_SYNC_US: Final = 300_000
_SESSION_GAP_S: Final = 7.5
"""A controller cannot ask a node that is only a broker why it is silent, and waits for its session."""
_FLAPS: Final = 4
_LONG_LEASE_MS: Final = 4_500
_ELECTION_S: Final = 1.5
"""A pause of the active controller may end in an election, and then the leases are renewed."""


def vanished_broker(world: SickWorld) -> None:
    """A machine loses its power, so no connection is reset."""
    victim = world.choose_broker()
    world.start_lanes(victim)
    victim.cut_power()
    world.watch(f"{victim} vanishes", VANISHED_S)


def vanished_controller(world: SickWorld) -> None:
    victim = world.controller
    world.start_lanes(victim)
    victim.cut_power()
    world.watch(f"{victim} vanishes", VANISHED_CONTROLLER_S)


def cut_link(world: SickWorld) -> None:
    """Two nodes lose their link, and both reach the active controller."""
    victim = world.choose_broker()
    peer = world.choose_peer(victim)
    world.start_lanes(victim, peer)
    _cut_both_ways(world, victim, peer)
    world.watch(f"{victim} and {peer} lose their link", CUT_S)


def cut_link_to_the_controller(world: SickWorld) -> None:
    victim = world.choose_broker()
    controller = world.controller
    world.start_lanes(victim, controller)
    _cut_both_ways(world, victim, controller)
    world.watch(f"{victim} and {controller} lose their link", CUT_S)


def one_way_link(world: SickWorld) -> None:
    """The peer may be the active controller."""
    victim = world.choose_broker()
    peer = world.random.choice([world.choose_peer(victim), world.controller])
    world.start_lanes(victim, peer)
    source, target = world.random.sample([victim, peer], 2)
    world.network.cut(source.machine, target.machine)
    world.watch(f"nothing passes from {source} to {target}", CUT_S)


def isolated_broker(world: SickWorld) -> None:
    """A node reaches only its clients."""
    _isolate(world, world.choose_broker(), CUT_S)


def isolated_controller(world: SickWorld) -> None:
    _isolate(world, world.controller, CUT_S)


def blocked_broker_port(world: SickWorld) -> None:
    """No follower reaches a leader, whose heartbeats go on."""
    _block(world, world.random.choice(world.cluster.brokers), CLIENT_PORT)


def blocked_controller_port(world: SickWorld) -> None:
    _block(world, world.random.choice(world.cluster.voters), RAFT_PORT)


def blocked_way_to_the_controller(world: SickWorld) -> None:
    """One broker cannot connect to the active controller's port, and accepts the controller's connections."""
    victim = world.choose_broker()
    controller = world.controller
    world.start_lanes(victim, controller)
    world.network.cut(victim.machine, controller.machine, RAFT_PORT)
    gap_s = CUT_S if victim in world.cluster.voters else _SESSION_GAP_S
    world.watch(f"{victim} cannot connect to {controller}", gap_s)


def slow_disk(world: SickWorld) -> None:
    """In the end, writes and reads take less time than one sync of that disk."""
    victim = world.random.choice(world.cluster.brokers)
    world.start_lanes(victim)
    victim.disk.health = DiskHealth(sync_min_us=_SLOW_SYNC_US, sync_max_us=_SLOW_SYNC_US)
    world.watch(f"{victim} has a slow disk", SLOW_DISK_S, usual_s=_SLOW_SYNC_US / 1e6)


def flapping_link(world: SickWorld) -> None:
    """A link comes and goes. A node that leads again each time would stop its partitions each time."""
    victim = world.choose_broker()
    peer = world.random.choice([world.choose_peer(victim), world.controller])
    world.start_lanes(victim, peer)
    for _ in range(_FLAPS):
        _cut_both_ways(world, victim, peer)
        world.watch(f"{victim} and {peer} lose their link", CUT_S, for_s=world.random.uniform(5, 7))
        world.network.mend()
        world.watch(f"{victim} and {peer} have their link again", CUT_S, for_s=world.random.uniform(3, 6))
    world.verdict.check(world.fences <= 2, "L8 leaders do not flap with a link", world.story, world.fences)


def second_fault(world: SickWorld) -> None:
    """While one node is out, the port of another is blocked. Three nodes cannot do without both, so clients wait."""
    world.random.choice([vanished_broker, blocked_broker_port])(world)
    second = world.random.choice([node for node in world.cluster.brokers if node not in world.fenced])
    world.fenced_max = len(world.cluster.brokers) // 2
    _cut_port(world, second, CLIENT_PORT)
    world.watch(f"{world.story}, and the port of {second} is blocked", gap_s=CUT_S + 2, for_s=CUT_S + 2)


def long_lease(world: SickWorld) -> None:
    """A node with a longer lease than the others reaches only its clients. It may be the active controller."""
    victim = world.choose_broker()
    world.restart(victim, {"broker.heartbeat.interval.ms": str(_LONG_LEASE_MS // HEARTBEATS_PER_LEASE)})
    if victim in world.cluster.voters and world.random.random() < 0.5:
        world.make_controller(victim)
    _isolate(world, victim, _LONG_LEASE_MS / 1000 + VANISHED_S)


def pauses(world: SickWorld) -> None:
    """One process after another stands still for 1 to 4 seconds. Its kernel answers."""
    world.start_lanes(world.controller)
    for victim in world.random.sample(world.cluster.nodes, 3):
        pause_s = world.random.uniform(1, 4)
        victim.freeze()
        world.scheduler.after(int(pause_s * 1e6), victim.thaw)
        world.watch(f"{victim} pauses for {pause_s:.1f} s", pause_s + _ELECTION_S, for_s=pause_s + 3)
        world.verdict.check(not world.fences, "L9 a short pause fences no node", world.story)


def _cut_both_ways(world: SickWorld, one: Node, other: Node) -> None:
    world.network.cut(one.machine, other.machine)
    world.network.cut(other.machine, one.machine)


def _isolate(world: SickWorld, victim: Node, gap_s: float) -> None:
    world.start_lanes(victim)
    for other in world.cluster.nodes:
        if other is not victim:
            _cut_both_ways(world, victim, other)
    world.watch(f"{victim} reaches only its clients", gap_s)


def _block(world: SickWorld, victim: Node, port: int) -> None:
    world.start_lanes(victim)
    _cut_port(world, victim, port)
    world.watch(f"port {port} of {victim} is blocked", CUT_S)


def _cut_port(world: SickWorld, victim: Node, port: int) -> None:
    for other in world.cluster.nodes:
        if other is not victim:
            world.network.cut(other.machine, victim.machine, port)


SICKNESSES: Final[tuple[Sickness, ...]] = (
    vanished_broker,
    cut_link,
    isolated_controller,
    blocked_broker_port,
    cut_link_to_the_controller,
    vanished_controller,
    one_way_link,
    isolated_broker,
    blocked_controller_port,
    pauses,
    second_fault,
    long_lease,
    flapping_link,
    slow_disk,
    blocked_way_to_the_controller,
)
