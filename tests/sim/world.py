"""One run: a cluster, its clients and its faults, from a seed.

Boot, load under faults, heal, converge, read everything back. What happens is drawn from streams of chance, one per
concern, so that a change in one does not shift the others. The faults themselves are drawn per seed (`faults`); what
must hold is in `invariants` (what servers show) and `history` (what clients see).
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from functools import partial

from tests.sim import ledger, transacting
from tests.sim.abandoning import Impatient
from tests.sim.administering import Administrator
from tests.sim.amqp.load import AmqpLoad
from tests.sim.client import Client
from tests.sim.cluster import Cluster, Node
from tests.sim.conditions import arrange
from tests.sim.consuming import Member
from tests.sim.faults import Nemesis
from tests.sim.group_load import GroupLoad
from tests.sim.history import History, TopicPartition
from tests.sim.invariants import Invariants
from tests.sim.liveness import check_others_go_on, check_removed_voters_can_go
from tests.sim.loop import SECOND_US
from tests.sim.operating import Operator
from tests.sim.producing import Producer, Reader
from tests.sim.queues.node_load import NodeLoad
from tests.sim.queues.queueing import QueueLoad
from tests.sim.queues.receive_load import ReceiveLoad
from tests.sim.queues.redrive_load import RedriveLoad
from tests.sim.queues.sharing import END_S, ShareLoad, wait_until_freed
from tests.sim.setup_and_end import check_end, create_topics
from tests.sim.simulation import Simulation, Work
from tests.sim.tiers.load import TierLoad

from odradek.jepsen.workloads.share.plan import BRIEF
from odradek.node.config import ConfigError
from odradek.storage.disk.port import DiskError

GROUP = "readers"
SIZES = [1, 3, 3, 3, 3, 3, 3, 5]
BOOT_S = 40
CONVERGE_S = 60


class World(Simulation):
    """Everything of one seed. `play` runs it; what was found is in `verdict`."""

    def __init__(self, seed: int, size: int | None = None) -> None:
        super().__init__(seed)
        plan = self.random = self.new_random("plan")
        size = plan.choice(SIZES) if size is None else size
        self.history = History(self.verdict, lambda: self.scheduler.now_us)
        settings = {
            "odradek.coordinator.shards": str(plan.choice([1, 2])),
            "group.initial.rebalance.delay.ms": "200",
            "group.min.session.timeout.ms": "1000",
        }
        if size > 1:
            settings |= {
                "default.replication.factor": "3",
                "min.insync.replicas": "2",
                "replica.lag.time.max.ms": plan.choice(["1500", "30000"]),
                "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector",
            }
        self.cluster = Cluster(
            self.scheduler, self.network, self.new_random, size, settings, lateness_us=plan.choice([1, 500])
        )
        self.cluster.on_node_failure = self._on_node_failure
        self.nemesis = Nemesis(self.cluster, self.verdict, self.new_random("faults"), [self.crash_member])
        topics = {"orders": plan.choice([1, 2]), "clicks": 1}
        self.partitions: list[TopicPartition] = [
            (name, index) for name, count in topics.items() for index in range(count)
        ]
        self.invariants = Invariants(self.cluster, self.history, self.verdict, self.partitions)
        self.operator = Operator(self.cluster, self.nemesis, self.invariants, self.verdict, seed)
        self.removes_voters = False
        """Once the faults have ended, most voters are removed and switched off."""
        self.topic_configs: dict[str, dict[str, str]] = {}
        """What topics are created with."""
        self.producers: list[Producer] = []
        self.producing: list[asyncio.Task[None]] = []
        self.administering: list[asyncio.Task[None]] = []
        self.members: list[Member] = []
        """Those that live."""
        self._members_made = 0
        self.busy_chance = plan.choice([0.0, 0.1])
        """How often a member is busy for seconds before it commits."""
        self.administrators: list[Administrator] = []
        self.transactional_ids: list[str] = []
        self.transactors: list[transacting.Transactor] = []
        self.has_impatient_clients = False
        self.impatient: list[Impatient] = []
        self.ledger = ledger.Ledger(self.verdict)
        self.group_loads: list[GroupLoad] = []
        self.share_load: ShareLoad | None = None
        self.queue_load: QueueLoad | None = None
        self.amqp_load: AmqpLoad | None = None
        self.receive_load: ReceiveLoad | None = None
        self.redrive_load: RedriveLoad | None = None
        self.tier_load: TierLoad | None = None
        self.unread_partitions: list[TopicPartition] = []
        """Those that the members of `group_loads` share out. They stay empty, and mostly have one replica."""

    @property
    def _queue_loads(self) -> tuple[ShareLoad | QueueLoad | AmqpLoad | NodeLoad | None, ...]:
        return self.share_load, self.queue_load, self.amqp_load, self.receive_load, self.redrive_load

    # -- the run

    def play(
        self, chaos_s: float = 10.0, conditions: Collection[str] = (), without: Collection[str] = ()
    ) -> None:
        """The whole run, under the conditions that `arrange` chooses. Raises what a check raises."""
        self.operator.start()
        arrange(self, conditions, without)
        for node in self.cluster.nodes:
            self.scheduler.after(self.random.randrange(1_000_000), partial(self._start, node))
        partitions = [*self.partitions, *(ledger.PARTITIONS if self.transactional_ids else ())]
        self.finish(
            "topics are created", partial(create_topics, partitions, configs=self.topic_configs), BOOT_S
        )
        if self.unread_partitions:
            # The operator replaces no disk that has the only replica of a partition.
            replicas = min(3, len(self.cluster.brokers)) if self.operator.may_take_nodes_away else 1
            self.finish(
                "topics of groups are created",
                partial(create_topics, self.unread_partitions, replicas=replicas),
                BOOT_S,
            )
        for load in filter(None, self._queue_loads):
            self.finish("queues are created", load.create, BOOT_S)
        if self.tier_load:
            self.finish("tiered topics are created", self.tier_load.create, BOOT_S)
        self._start_clients()
        self.nemesis.start()
        self.run(chaos_s)
        self.nemesis.heal()
        self.operator.finish()
        if self.nemesis.lasting:
            check_others_go_on(self)
            self.nemesis.mend_disks()
        if self.removes_voters:
            check_removed_voters_can_go(self)
        healed_us = self.scheduler.now_us
        self.read_back()
        self.until(self.operator.is_carried_out, CONVERGE_S, "L3 the voters become those of the settings")
        self.converged_s = (self.scheduler.now_us - healed_us) / SECOND_US
        self.invariants.check_converged()
        if self.tier_load:
            self.tier_load.finish()
        if self.receive_load:
            self.receive_load.finish()
        if self.redrive_load:
            self.redrive_load.finish()
        if self.queue_load:
            self.queue_load.finish()
        if self.amqp_load:
            self.amqp_load.finish()

    def read_back(self) -> None:
        """Clients finish what they have begun, and everything that was acknowledged is found."""
        for producer in self.producers:
            producer.stop()
        for client in (*self.administrators, *self.transactors, *self.impatient):
            client.is_stopping = True
        for load in self.group_loads:
            load.is_calm = True
        if self.share_load:
            self.share_load.stop()
        if self.tier_load:
            self.tier_load.stop()
        self.until(
            lambda: all(task.done() for task in (*self.producing, *self.administering)),
            CONVERGE_S,
            "L1 a healed cluster takes every write",
        )
        for load in self.group_loads:
            self.finish(f"the group of {load.group} settles", load.settle, CONVERGE_S)
        self.finish("all is there", partial(check_end, self), CONVERGE_S)
        if self.transactors:
            check = partial(transacting.check_end, self.ledger, self.transactional_ids)
            self.finish("every transaction ends (I6)", check, CONVERGE_S)
        if self.share_load:
            self.finish("share groups finish their records", self.share_load.finish, 2 * END_S)
            self.finish("finished records leave the log (Q5)", partial(wait_until_freed, self, BRIEF), 20)

    def _start_clients(self) -> None:
        for number in range(self.random.choice([1, 2, 3])):
            client = self.new_client(f"producer{number}")
            tp = self.random.choice(self.partitions)
            pause_ms = self.random.choice([30, 100, 400])
            self.add_producer(client, tp, pause_ms)
        for tp in self.partitions:
            rack = self.random.choice(["", *self.cluster.racks])
            reader = Reader(self.new_client(f"reader of {tp[0]}-{tp[1]}"), self.history, tp, rack)
            self._spawn(reader.client.loop, reader.run)
        for _ in range(self.random.choice([0, 1, 2, 3])):
            self.add_member()
        if self.random.random() < 0.5:
            ids = [node.node_id for node in self.cluster.brokers]
            client = self.new_client("administrator")
            administrator = Administrator(client, self.history, self.partitions, ids)
            self.administrators.append(administrator)
            self._spawn(client.loop, administrator.run, self.administering)
        for name in self.transactional_ids:
            client = self.new_client(name)
            self.transactors.append(
                transacting.Transactor(client, self.ledger, name, self.cluster.nodes[0].clock.now_ms)
            )
            self._spawn(client.loop, self.transactors[-1].run, self.producing)
        for tp in ledger.PARTITIONS if self.transactors else ():
            client = self.new_client(f"reader of {tp[0]}-{tp[1]}")
            self._spawn(client.loop, partial(transacting.follow, client, self.ledger, tp))
        for work in (Impatient.commit, Impatient.transact) if self.has_impatient_clients else ():
            client = self.new_client(f"impatient to {work.__name__}")
            self.impatient.append(Impatient(client, self.verdict, client.loop.name, self.partitions[0]))
            self._spawn(client.loop, partial(work, self.impatient[-1]), self.producing)
        for load in filter(None, (*self.group_loads, *self._queue_loads, self.tier_load)):
            load.start()

    def add_producer(self, client: Client, tp: TopicPartition, pause_ms: int) -> Producer:
        """It sends until `read_back`."""
        producer = Producer(client, self.history, tp, self.cluster.nodes[0].clock.now_ms, pause_ms=pause_ms)
        self.producers.append(producer)
        self._spawn(client.loop, producer.run, self.producing)
        return producer

    def add_client(self, name: str, work: Work) -> None:
        """`read_back` waits for its end."""
        client = self.new_client(name)
        self._spawn(client.loop, partial(work, client), self.administering)

    def add_member(self) -> None:
        """One more in the group."""
        self._members_made += 1
        name = f"member{self._members_made}"
        member = Member(self.new_client(name), self.history, GROUP, self.partitions, self.busy_chance)
        self.members.append(member)
        self._spawn(member.client.loop, member.run)

    def crash_member(self, _: Node) -> None:
        """A member's process ends, and another one takes its place."""
        if self.members:
            member = self.random.choice(self.members)
            self.members.remove(member)
            machine = member.client.loop.machine
            assert machine is not None
            machine.end_process(power_cut=self.random.random() < 0.5)
            self.add_member()

    def _raise_problems(self) -> None:
        super()._raise_problems()
        self.history.check()

    # -- clients and nodes

    def new_client(self, name: str) -> Client:
        client = super().new_client(name)
        client.on_fenced_read = self.invariants.replicas.on_served
        return client

    def _start(self, node: Node) -> None:
        if not node.is_running:
            node.start()

    def _on_node_failure(self, node: Node, reason: BaseException) -> None:
        """A node gave up. With a disk that failed it should; otherwise that is a bug."""
        self.verdict.count("nodes that gave up")
        expected = isinstance(reason, DiskError | ConfigError)
        if not expected:
            self.scheduler.problems.append(f"{node} gave up: {reason!r}")
        self.nemesis.on_node_failure(node)
