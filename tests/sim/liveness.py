"""What goes on without some nodes, once nothing else is wrong any more.

* Every partition acknowledges a new producer's write within 10 s of the last fault's end.
* While the disk of one node is full or hangs, producers are served in every partition that has enough other replicas,
  topics are created, and groups commit offsets.
* Voters that were removed can be switched off as soon as that is confirmed: groups commit offsets without them.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from tests.sim.client import Client, Unanswered
from tests.sim.loop import SECOND_US
from tests.sim.producing import Producer
from tests.sim.setup_and_end import create_topics

from odradek.node.controller.operations import ControllerError
from odradek.proto.kafka.messages.offsets import OffsetCommitRequest, OffsetCommitResponse

if TYPE_CHECKING:
    from tests.sim.cluster import Node
    from tests.sim.history import TopicPartition
    from tests.sim.world import World

RESUME_S: Final = 10
GO_ON_S: Final = 30
CHANGE_S: Final = 60
_GROUPS: Final = ("probe0", "probe1", "probe2", "probe3")
"""Enough for each coordinator shard to have one."""


def check_writes_resume(world: World) -> None:
    """Call it when the faults are healed. `World.read_back` waits for the writes."""

    async def write(tp: TopicPartition, client: Client) -> None:
        await Producer(client, world.history, tp, world.cluster.nodes[0].clock.now_ms, pause_ms=0).send_one()
        took_s = (world.scheduler.now_us - world.nemesis.ends_us) / SECOND_US
        world.verdict.check(took_s <= RESUME_S, "L5 writes resume soon after the last fault", tp, took_s)

    if not (world.nemesis.lasting or world.removes_voters):  # else further faults follow
        for tp in world.partitions:
            world.add_client(f"first writer of {tp[0]}-{tp[1]}", partial(write, tp))


def check_others_go_on(world: World) -> None:
    """Raises InvariantError."""
    probes = {tp: _produce(world, tp) for tp in world.partitions}
    try_until_us = world.scheduler.now_us + GO_ON_S * SECOND_US
    world.finish("topics are created without one disk", partial(create_topics, [("probes", 1)]), GO_ON_S)
    world.finish("groups commit without one disk", _commit, GO_ON_S)
    while world.scheduler.now_us < try_until_us and not all(probe.acknowledged for probe in probes.values()):
        world.run(0.5)
    for tp, probe in probes.items():
        world.verdict.check(
            probe.acknowledged > 0 or not world.invariants.replicas.has_others(tp, world.nemesis.lasting),
            "L4 writes go on while one disk cannot be written",
            tp,
            world.nemesis.lasting,
        )


def check_removed_voters_can_go(world: World) -> None:
    """All but the active controller are removed and switched off. In the end they are back."""
    cluster = world.cluster
    everybody = frozenset(node.node_id for node in cluster.nodes)

    def all_serve() -> bool:
        return all(node.is_started and not node.is_stopping for node in cluster.nodes)

    world.until(all_serve, CHANGE_S, "L2 every node serves")
    left = _change_voters(world, everybody)
    voters = set(everybody)
    while len(voters) > 1:
        voters.remove(min(voters - {left.node_id}))
        left = _change_voters(world, frozenset(voters))
    gone = [node for node in cluster.nodes if node is not left]
    for node in gone:
        node.kill()
    world.finish("groups commit without the voters that were removed", _commit, GO_ON_S)
    for node in gone:
        if not node.is_running:  # a start that was due may have come meanwhile
            node.start()
    _change_voters(world, everybody)


def _change_voters(world: World, voters: frozenset[int]) -> Node:
    """The active controller, once it has confirmed that these are the voters."""
    end_us = world.scheduler.now_us + CHANGE_S * SECOND_US
    while True:
        controllers = [node for node in world.cluster.nodes if node.is_started and node.is_controller()]
        if controllers and _is_changed_by(world, controllers[0], voters):
            return controllers[0]
        world.verdict.check(world.scheduler.now_us < end_us, "L3 the voters can be changed", sorted(voters))
        world.run(0.1)


def _is_changed_by(world: World, node: Node, voters: frozenset[int]) -> bool:
    async def change() -> None:
        assert node.broker is not None
        changes = node.broker._quorum.voter_changes
        assert changes is not None
        try:
            await changes.change(voters, until_committed=True)
            outcomes.append(True)
        except ControllerError as error:
            world.verdict.count(f"change voters {error.error.name}")
            outcomes.append(False)

    outcomes: list[bool] = []
    assert node.machine.loop is not None
    world._spawn(node.machine.loop, change)
    world.until(lambda: bool(outcomes), CHANGE_S, "L3 a change of the voters is answered")
    return outcomes[0]


def _produce(world: World, tp: TopicPartition) -> Producer:
    client = world.new_client(f"probe of {tp[0]}-{tp[1]}")
    return world.add_producer(client, tp, pause_ms=200)


async def _commit(client: Client) -> None:
    part = OffsetCommitRequest.OffsetCommitRequestPartition(partition_index=0, committed_offset=1)
    topic = OffsetCommitRequest.OffsetCommitRequestTopic(name="orders", partitions=[part])
    for group in _GROUPS:
        request = OffsetCommitRequest(group_id=group, topics=[topic])
        while True:
            try:
                address = await client.coordinator(group)
                response = await client.ask(address, request, 7, OffsetCommitResponse)
                if not response.topics[0].partitions[0].error_code:
                    break
            except Unanswered:
                pass
            await client.pause()
