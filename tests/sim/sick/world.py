"""One run in which a node or a link is sick and all else is well: the invariants L6 to L10 of tests/sim/README.md.

The cluster has the default timeouts. Lanes of several protocols flow, the fault of the seed strikes and lasts, and in
the end it is mended. The invariants of Raft and of the partitions are checked all the time.
"""

from __future__ import annotations

from functools import partial
from itertools import product
from typing import Any, Final

from tests.sim.administering import elect, reassign
from tests.sim.amqp.client import PORT as AMQP_PORT
from tests.sim.client import Client
from tests.sim.clocks import WallClock
from tests.sim.cluster import Cluster, Node
from tests.sim.disk import DiskHealth
from tests.sim.history import History
from tests.sim.invariants import Invariants
from tests.sim.loop import SECOND_US
from tests.sim.sick.kafka_lanes import CommitLane, RecordLane, ShareLane, TransactionLane
from tests.sim.sick.lane import MOVE_S, Lane
from tests.sim.sick.probe import Probe
from tests.sim.sick.queue_lanes import AWS_PORT, AmqpLane, SqsLane, WorkerLane
from tests.sim.sick.sicknesses import CUT_S, SICKNESSES, Sickness
from tests.sim.simulation import Simulation
from tests.sim.wal_watch import WalWatch

from odradek.client.consumer import queue_state
from odradek.node.api.aws import messages as http_messages
from odradek.node.aws.messages import message as aws_message
from odradek.node.quorum.quorum import METADATA_GROUP

_KINDS: Final[dict[str, type[Lane]]] = {
    "records": RecordLane,
    "transactions": TransactionLane,
    "commits": CommitLane,
    "share": ShareLane,
    "worker": WorkerLane,
    "amqp": AmqpLane,
    "sqs": SqsLane,
}
_OTHER_KINDS: Final = 3
"""A seed has lanes of records, and of so many other kinds."""
_PLACES: Final = ("prompt", "patient", "peer")
"""The victim leads the first two lanes of each kind, and the patient clients begin there. It follows in the third."""
_SHAPES: Final = [(3, 0)] * 4 + [(3, 3), (5, 0)]
"""The numbers of brokers, and of nodes that are only controllers."""
_SETTINGS: Final = {
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "odradek.coordinator.shards": "3",
}
_LOOK_S: Final = 0.05
_USUAL_S: Final = 1.0
_SETUP_S: Final = 30
_AFTERMATH_S: Final = 3
"""A fault lasts so much longer than clients may wait."""
RETURN_S: Final = 75
"""More than the longest delay of a readmission, and than the lock of a message."""


class SickWorld(Simulation):
    """Everything of one seed. The seeds take the sicknesses in turn, unless one is given."""

    def __init__(self, seed: int, sickness: Sickness | None = None) -> None:
        super().__init__(seed)
        self.random = self.new_random("sickness")
        self.story = "all is well"
        self.fenced: list[Node] = []
        self.fenced_max = 1
        self.fences = 0
        """How often a node was fenced since the lanes began."""
        self._terms_of_fenced: set[tuple[int, int]] = set()
        """The shards that a fenced node has led, each with its term."""
        self._sickness = sickness or SICKNESSES[(seed - 1) % len(SICKNESSES)]
        self.cluster = self._new_cluster()
        records, *others = _KINDS
        kinds = [records, *self.random.sample(others, _OTHER_KINDS)]
        self._lanes = [
            _KINDS[kind](self, f"{kind}-{place}", is_patient=self._is_patient(place))
            for kind, place in product(kinds, _PLACES)
        ]
        history = History(self.verdict, lambda: self.scheduler.now_us)
        watched = [lane.tp for lane in self._lanes if type(lane) is RecordLane]
        self.invariants = Invariants(self.cluster, history, self.verdict, watched)
        self.invariants.wal = WalWatch(self.cluster.nodes)
        self.patches.setattr(queue_state.log, "disabled", True)
        self.patches.setattr(queue_state, "steady_ms", lambda: self.scheduler.now_ms)
        # The `Date` header and the ids of SQS messages are part of the trace.
        self.patches.setattr(http_messages, "wall_ms", WallClock(self.scheduler).now_ms)
        self.patches.setattr(aws_message, "urandom", self.new_random("message ids").randbytes)

    def _is_patient(self, place: str) -> bool:
        return self.random.random() < 0.5 if place == "peer" else place == "patient"

    def _new_cluster(self) -> Cluster:
        brokers, controllers = self.random.choice(_SHAPES)
        cluster = Cluster(self.scheduler, self.network, self.new_random, brokers, _SETTINGS, lateness_us=500)
        cluster.on_node_failure = lambda node, why: self.scheduler.problems.append(f"{node} gave up: {why!r}")
        if controllers:
            cluster.add_controllers(controllers)
        for node in cluster.brokers:
            cluster.settings_of[node.node_id] |= {
                "odradek.amqp.listener": f"{node.machine.address}:{AMQP_PORT}",
                "odradek.aws.listener": f"{node.machine.address}:{AWS_PORT}",
            }
        return cluster

    def play(self) -> None:
        """The whole run. Raises what a check raises."""
        self.verdict.count(f"sick: {self._sickness.__name__}")
        for node in self.cluster.nodes:
            self.scheduler.after(self.random.randrange(500_000), node.start)
        self.until(lambda: all(node.is_started for node in self.cluster.nodes), _SETUP_S, "L2 nodes start")
        self.finish("the topics and queues are created", self._create, _SETUP_S)
        self._sickness(self)
        self._recover()
        self.invariants.check_converged()

    # -- what a sickness uses

    @property
    def now_s(self) -> float:
        return self.scheduler.now_us / SECOND_US

    @property
    def image(self) -> Any:
        """The newest metadata of any node."""
        return self.invariants.replicas._image

    @property
    def controller(self) -> Node:
        """The active one."""
        return next(node for node in self.cluster.voters if node.is_controller())

    def choose_broker(self) -> Node:
        """Any but the active controller."""
        return self.random.choice([node for node in self.cluster.brokers if node is not self.controller])

    def choose_peer(self, victim: Node) -> Node:
        """Any other node but the active controller."""
        return self.random.choice(
            [node for node in self.cluster.nodes if node not in (victim, self.controller)]
        )

    def restart(self, node: Node, settings: dict[str, str]) -> None:
        self.cluster.settings_of[node.node_id] |= settings
        node.stop()
        self.until(lambda: not node.is_running, _SETUP_S, "L2 a node stops")
        node.start()
        self.until(lambda: node.is_started and self._is_in_sync(), _SETUP_S, "L2 nodes start")

    def make_controller(self, node: Node) -> None:
        former = self.controller
        assert former.machine.loop is not None
        former.machine.loop.call_soon(former.groups[METADATA_GROUP].transfer_leadership, node.node_id)
        self.until(node.is_controller, _SETUP_S, "L2 the active controller hands over")

    def start_lanes(self, *suspects: Node) -> None:
        """Give each partition replicas on the nodes that the fault will concern, and wait until all lanes flow."""
        brokers = self.random.sample(self.cluster.brokers, len(self.cluster.brokers))
        ranked = [node for node in dict.fromkeys([*suspects, *brokers]) if node in brokers]
        victim, peer, third = ranked[:3]
        for lane in self._lanes:
            replicas = [peer, victim, third] if lane.name.endswith("peer") else [victim, peer, third]
            self.finish(f"{lane.name} is placed", partial(self._place, lane, replicas), _SETUP_S)
        for lane in self._lanes:
            for role in lane.roles():
                home = victim if lane.name.endswith("patient") else self.random.choice(brokers)
                client = self.new_client(f"{lane.name} {role.__name__}")
                lane.probes.append(Probe(self, client, home, is_patient=lane.is_patient))
                self._spawn(client.loop, partial(role, lane.probes[-1]))
        self.until(lambda: all(lane.is_flowing for lane in self._lanes), _SETUP_S, "L1 all lanes flow")
        self.run(self.random.uniform(1, 2))  # the coordinator shards are spread meanwhile

    def watch(
        self, story: str, gap_s: float, *, for_s: float | None = None, usual_s: float = _USUAL_S
    ) -> None:
        """Let time pass after a change that may stop the lanes for `gap_s`. From then on they may wait `usual_s`."""
        self.story = story
        changed_s = self.now_s
        end_s = changed_s + (for_s or max(gap_s, MOVE_S) + _AFTERMATH_S)
        while self.now_s < end_s:
            self._look()
            for lane in self._lanes:
                lane.check(changed_s, gap_s, usual_s)
            self.run(_LOOK_S)

    # -- inside

    async def _create(self, client: Client) -> None:
        probe = Probe(self, client, self.cluster.brokers[0], is_patient=True)
        for lane in self._lanes:
            await lane.create(probe)
            self.verdict.count(f"sick: lanes of {lane.name.partition('-')[0]}")

    async def _place(self, lane: Lane, replicas: list[Node], client: Client) -> None:
        ids = [node.node_id for node in replicas]
        await reassign(client, lane.tp, ids)
        while (place := self.image.partition(*lane.tp)).leader != ids[0] or set(place.isr) != set(ids):
            await elect(client, replicas[0].address, lane.tp)
            await client.pause(5, 20)

    def _look(self) -> None:
        fenced = [node for node in self.cluster.brokers if self.image.brokers[node.node_id].fenced]
        if fenced != self.fenced:
            self._terms_of_fenced.clear()
        self.fences += sum(node not in self.fenced for node in fenced)
        self.fenced = fenced
        self.verdict.check(
            len(fenced) <= self.fenced_max, "L7 one node of three at most is fenced", self.story, *fenced
        )
        for node in fenced:
            self._check_shards(node)
        for lane in self._lanes:
            for probe in lane.probes:
                probe.look()

    def _check_shards(self, fenced: Node) -> None:
        """The node may have led a shard when it was fenced, and may win one election that was running then."""
        for number, group in fenced.groups.items():
            if number != METADATA_GROUP and group.is_leader:
                self._terms_of_fenced.add((number, group.term))
                terms = sorted(term for shard, term in self._terms_of_fenced if shard == number)
                name = "L8 a shard does not return to a fenced node"
                self.verdict.check(len(terms) <= 2, name, self.story, fenced, number, terms)

    def _recover(self) -> None:
        """End the fault. The lanes go on while the node returns, and then they are emptied."""
        self.network.mend()
        for node in self.cluster.nodes:
            node.disk.health = DiskHealth()
            if not node.is_running:
                node.start()
        mended_s = self.now_s
        story = f"mended: {self.story}"
        self.watch(story, MOVE_S, for_s=CUT_S)
        for lane in self._lanes:
            lane.is_stopping = True
        while not self._is_in_sync():
            self._wait_a_moment(mended_s, "L10 a mended node returns to all ISRs", story, *self.fenced)
        self.converged_s = self.now_s - mended_s
        for lane in self._lanes:
            while missing := lane.missing():
                self._wait_a_moment(mended_s, "L10 every message arrives", story, missing, *lane.probes)

    def _is_in_sync(self) -> bool:
        places = [self.image.partition(*lane.tp) for lane in self._lanes]
        return not self.fenced and all(len(place.isr) == len(place.replicas) for place in places)

    def _wait_a_moment(self, mended_s: float, name: str, *facts: object) -> None:
        self.verdict.check(self.now_s < mended_s + RETURN_S, name, *facts)
        self.run(_LOOK_S)
        self._look()
