"""AMQP clients under the faults of a seed, and the invariants with an A in tests/sim/README.md.

The clients work on after the faults, until the cluster has been calm for a while. Then the queues are emptied. In the
end, all disks fill up.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from random import Random
from typing import TYPE_CHECKING

from tests.sim.administering import Administrator
from tests.sim.amqp import leftovers
from tests.sim.amqp.applications import (
    Application,
    ConsumingApplication,
    PublishingApplication,
    TemporarySubscriber,
    connect_anywhere,
)
from tests.sim.amqp.calm import Calm
from tests.sim.amqp.client import PORT, Closed
from tests.sim.amqp.confirms import ConfirmWatch
from tests.sim.amqp.held import HoldingApplication, declare_held
from tests.sim.amqp.messages import Messages
from tests.sim.amqp.single_active import SingleActiveLoad, declare_single
from tests.sim.amqp.topology import AUDIT, DEAD, QUEUES, TO_EVENTS, TO_WORK, WORK, Topology, topic_of
from tests.sim.client import Client
from tests.sim.cluster import Node
from tests.sim.disk import DiskHealth
from tests.sim.queues.sharing import align_clocks

from odradek.node.queues.publishing import writer
from odradek.node.queues.upkeep import trimming, unused

if TYPE_CHECKING:
    from tests.sim.world import World

_PARTITIONS = [(topic_of(queue), 0) for queue in QUEUES]
_LOOK_US = 100_000
_WAIT_S_MAX = 0.5
"""How long a ready message may wait beside a consumer with credit. Its way takes some milliseconds."""
_CALM_S = 2
_PATIENCE_S = 75
"""More than a fetch waits at a leader, and the lease of the locks that it may take for nobody."""
_WRITE_TIMEOUT_S = 3.0
_AUTO_DELETE_MS = 3_000
_SMALL_LOG_WAIT_MS = 30_000
"""All logs of a run count as small. In production a small log waits five minutes, longer than any run."""
_SHORT_SESSIONS = {"group.share.min.session.timeout.ms": "10000", "group.share.session.timeout.ms": "10000"}
"""The group of a deleted queue stays until the session of a consumer that was lost with its node has ended."""


class AmqpLoad:
    """Publishers, consumers and users of temporary queues, from `start` until the end of `finish`."""

    def __init__(self, world: World, random: Random) -> None:
        self._world = world
        self._random = random
        self._topology = Topology(random)
        self._is_single_quorum = random.random() < 0.5
        self._messages = Messages(world.verdict, self._now_s)
        self._tasks: dict[Application, list[asyncio.Task[None]]] = {}
        for node in world.cluster.brokers:
            world.cluster.settings_of[node.node_id]["odradek.amqp.listener"] = f"{node.address[0]}:{PORT}"
        world.cluster._settings |= _SHORT_SESSIONS
        # In production these two are 30 s, which no fault of a run would outlast.
        world.patches.setattr(writer, "WRITE_TIMEOUT_S", _WRITE_TIMEOUT_S)
        world.patches.setattr(unused, "CONSUMERS_WAIT_MS", _AUTO_DELETE_MS)
        world.patches.setattr(trimming, "SMALL_LOG_WAIT_MS", _SMALL_LOG_WAIT_MS)
        if not world.nemesis.is_calm:
            world.nemesis.kinds.append(self.strike_amqp_leader)

    def _now_s(self) -> float:
        return self._world.scheduler.now_us / 1e6

    # -- the run

    async def create(self, process: Client) -> None:
        while True:
            client = await connect_anywhere(process)
            try:
                await self._topology.declare(client)
                await declare_held(client)
                await declare_single(client, self._is_single_quorum)
                return await client.close()
            except Closed:  # too few nodes have started
                await process.pause()

    def start(self) -> None:
        world, messages = self._world, self._messages
        queues = [AUDIT, DEAD, *[WORK] * self._random.randint(1, 3)]
        self._consumers = [
            ConsumingApplication(world, f"consumer{number} of {queue}", messages, queue)
            for number, queue in enumerate(queues)
        ]
        self._publishers = [
            PublishingApplication(world, f"publisher{number}", messages) for number in range(2)
        ]
        self._subscriber = TemporarySubscriber(world, "subscriber")
        self._holder = HoldingApplication(world, "holder")
        self._single_active = SingleActiveLoad(world)
        others = self._subscriber, self._holder, *self._single_active.applications
        for application in (*self._consumers, *self._publishers, *others):
            self._tasks[application] = []
            world._spawn(application.process.loop, application.run, self._tasks[application])
        if world.operator.is_idle and not world.nemesis.is_calm and self._random.random() < 0.4:
            world.add_client("mover of AMQP queues", self._move)
        self._calm = Calm(world, [(topic_of(queue), 0) for queue in QUEUES])
        self._look()
        self._holder.watch_replicas()

    async def _move(self, process: Client) -> None:
        world = self._world
        mover = Administrator(
            process, world.history, _PARTITIONS, [one.node_id for one in world.cluster.brokers]
        )
        world.nemesis.at_end.append(partial(setattr, mover, "is_stopping", True))
        await mover.run(with_topics=False)

    def strike_amqp_leader(self, _: Node) -> None:
        nemesis = self._world.nemesis
        place = self._world.invariants.replicas.place(self._random.choice(_PARTITIONS))
        strike = self._random.choice(
            [
                nemesis.kill,
                nemesis.cut_power,
                nemesis.stop,
                nemesis.isolate,
                nemesis.freeze,
                nemesis.fill_disk,
            ]
        )
        for node in self._world.cluster.brokers:
            if node.node_id == place.leader:
                strike(node)

    def _look(self) -> None:
        """Check that no message waits beside a consumer with credit. Only one of a calm period counts, because a fault
        may leave a message locked for a consumer that is gone."""
        self._calm.look()
        self._single_active.look()
        overdue_s = self._now_s() - _WAIT_S_MAX
        for consumer in self._consumers:
            credit_s = consumer.has_credit_since_s
            if credit_s is None or max(credit_s, self._calm.since_s) > overdue_s:
                continue
            self._world.verdict.count("AMQP looks at idle consumers")
            for (queue, message), ready in self._messages.ready.items():
                if (
                    queue == consumer.queue
                    and self._calm.since_s <= ready.cause_s
                    and ready.since_s < overdue_s
                ):
                    name = "A5 no ready message waits beside a consumer with credit"
                    self._world.verdict.violate(
                        name, message, ready, consumer.process.loop.name, self._now_s()
                    )
        self._world.scheduler.after(_LOOK_US, self._look)

    # -- the end

    def finish(self) -> None:
        world = self._world
        self._end_other_clients()
        self._holder.is_draining = True
        align_clocks(world)
        world.until(
            lambda: self._now_s() > self._calm.since_s + _CALM_S, _PATIENCE_S, "L2 the cluster calms down"
        )
        self._stop(self._publishers, "A2 each publish gets an ack or a nack")
        self._stop([self._subscriber], "L2 the user of temporary queues ends")
        world.finish("auto-delete queues get a consumer", self._subscriber.consume_the_rest, _PATIENCE_S)
        self._wait_for_none(self._messages.unfinished, "A3 no confirmed message is lost")
        self._stop(self._consumers, "L2 AMQP consumers end")
        self._messages.check_order()
        self._wait_for_none(self._single_active.undelivered, "A3 no confirmed message is lost")
        self._stop([*self._single_active.applications], "L2 AMQP consumers end")
        self._wait_for_none(self._holder.undelivered, "A3 no confirmed message is lost")
        self._wait_for_none(self._holder.large_replicas, "A9 finished messages free their disk", 2)
        self._stop([self._holder], "L2 AMQP consumers end")
        self._wait_for_none(partial(leftovers.in_metadata, world.cluster), "A6 temporary queues are deleted")
        self._wait_for_none(partial(leftovers.on_disks, world.cluster), "A6 temporary queues leave no files")
        self._wait_for_none(
            partial(leftovers.in_memory, world.cluster), "A6 nodes forget temporary queues", 2
        )
        world.finish("a publish to full disks gets a nack (A2)", self._publish_to_full_disks, 20)

    def _end_other_clients(self) -> None:
        """Their checks are over, and their polls would take most of the time of the rest."""
        kept = [node.machine for node in self._world.cluster.nodes]
        kept += [application.process.loop.machine for application in self._tasks]
        for machine in self._world.network.machines.values():
            if machine not in kept:
                machine.end_process(power_cut=False)

    def _stop(self, applications: list[Application], name: str) -> None:
        for application in applications:
            application.is_stopping = True
        tasks = [task for application in applications for task in self._tasks[application]]
        self._world.until(lambda: all(task.done() for task in tasks), _PATIENCE_S, name)

    def _wait_for_none(self, find: Callable[[], list[object]], name: str, pause_s: float = 0.3) -> None:
        end_s = self._now_s() + _PATIENCE_S
        while found := find():
            self._world.verdict.check(self._now_s() < end_s, name, len(found), *found[:5])
            self._world.run(pause_s)
            pause_s *= 1.5

    async def _publish_to_full_disks(self, process: Client) -> None:
        world = self._world
        client = await connect_anywhere(process)
        route = self._random.choice([TO_WORK, TO_EVENTS])
        message = self._messages.new(process.loop.name, route)
        message.must_be_refused = True
        ConfirmWatch(world, client).published.append(message)
        for node in world.cluster.brokers:
            node.disk.health = DiskHealth(is_full=True)
        answer = await client.publish(route.exchange, route.routing_key, message.label)
        world.verdict.check(answer is False, "A2 a publish to full disks gets a nack", answer, client.closed)
        world.verdict.count("AMQP nacks of full disks")
