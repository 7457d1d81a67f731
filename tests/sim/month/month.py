"""A month of ordinary life on three nodes: applications come and go, and the nodes restart in turn each Wednesday.

`applications` and `amqp_applications` are the clients. `files` and `amqp_messages` check the disks, `expiry` what
clients can list, and `memory` the objects.

Heartbeats would cost most of a day of CPU time, so the clocks skip from one round to the next (`Scheduler.skip`). All
timers of retention and expiry are the node's own, with their default settings. A skip must elect no leader, who would
load its state and compute its deadlines again, and so hide the faults that are sought here. Raft takes a skip for a
pause of its node, and sessions are longer than a round.

No topic has a segment size, and the disks hold less than the applications write in a week.
"""

from functools import partial
from itertools import count

from tests.sim.amqp.staged import listening
from tests.sim.cluster import Cluster
from tests.sim.loop import SECOND_US
from tests.sim.month import amqp_applications, applications, files
from tests.sim.month.amqp_messages import Messages
from tests.sim.month.expiry import Lifetimes
from tests.sim.month.memory import Memory
from tests.sim.month.rounds import DAY, RESTART, ROUND, WEEK, in_words
from tests.sim.simulation import Simulation
from tests.sim.verdict import InvariantError

from odradek.storage.manager import log_schedule

_TIMEOUTS = (
    "broker.session.timeout.ms",
    "group.max.session.timeout.ms",
    *(f"group.{kind}.{bound}session.timeout.ms" for kind in ("consumer", "share") for bound in ("", "max.")),
)
SETTINGS = {
    **dict.fromkeys(_TIMEOUTS, str(applications.SESSION)),
    "replica.lag.time.max.ms": "1500",  # its clock leaves the skips out, so this is about two rounds
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "odradek.coordinator.shards": "2",
    "offsets.retention.minutes": "10080",  # the applications commit times, which no log start ever passes
    "max.incremental.fetch.session.cache.slots": "6",
    "group.initial.rebalance.delay.ms": "0",
}
_CATCH_UP_S = 0.6
"""Longer than a follower's Fetch waits."""
_TIMERS_WORK_S = 0.25
_WAIT_S = 60
_VISITS = 1_000
"""A node visits all its logs within minutes, a few each second. A round is too short for that."""


class Month(Simulation):
    """Everything of one seed. `play` runs it."""

    def __init__(self, seed):
        super().__init__(seed)
        self.cluster = Cluster(self.scheduler, self.network, self.new_random, 3, SETTINGS, lateness_us=500)
        self.cluster.on_node_failure = lambda node, why: self.scheduler.problems.append(f"{node}: {why!r}")
        listening(self)
        self.topics = {}
        """The `Topic`s that exist, by name."""
        self.lifetimes = Lifetimes(self)
        self.messages = Messages(self)
        self._applications = {}
        self._numbers = count(1)

    @property
    def now(self):
        return self.scheduler.now_ms

    def new_name(self, kind):
        """A name that `expiry.names_in` recognises wherever a node keeps it."""
        return f"{kind}_{next(self._numbers)}"

    def launch(self, application, *arguments):
        """Start an application on a machine of its own in the next round."""
        user = applications.User(self, self.new_client(self.new_name("client")))
        self._applications[user] = application(user, *arguments)

    def play(self, days):
        """The whole run. Raises what a check raises."""
        self.patches.setattr(log_schedule, "_MIN_VISITS", _VISITS)
        for node in self.cluster.nodes:
            node.storage_limits = files.STORAGE_LIMITS
            node.disk.capacity = files.DISK_BYTES
            node.start()
        self.until(self._is_whole, _WAIT_S, "L2 the cluster starts")
        self.launch(applications.company)
        self.launch(amqp_applications.shop)
        with Memory(self) as memory:
            try:
                for at in range(0, days * DAY + 1, ROUND):
                    self._skip_to(at)
                    self._round(at, memory)
                memory.check_cycles()
                memory.check_levels()
            except InvariantError as error:
                raise InvariantError(f"{error} ({in_words(self.now)})") from None

    def _skip_to(self, at):
        terms = self._terms()
        self.scheduler.skip(max(0, at - self.now) * 1000, int(_CATCH_UP_S * SECOND_US))
        self.run(_CATCH_UP_S + _TIMERS_WORK_S)
        if at > DAY and not RESTART < at % WEEK < RESTART + DAY:  # leaders move back after a start
            self.verdict.check(self._terms() == terms, "M0 quiet time moves no leader", terms, self._terms())

    def _terms(self):
        node = self.cluster.nodes[0]
        epochs = [one.image.leader_epoch for one in node.broker._node.replicas.opened().values()]
        return [group.raft.term for group in node.groups.values()], max(epochs, default=0)

    def _round(self, at, memory):
        if at % (DAY - ROUND) == 0:  # at another hour each day
            files.check(self)
            self.messages.check_disks()
            self.finish("the cluster lists what it has", self._check_lifetimes, _WAIT_S)
        if at % DAY == RESTART % DAY:
            memory.check()
        if at % WEEK == RESTART:
            self._restart_in_turn(memory)
        self._run_applications()
        files.check_free_space(self)
        memory.age()

    async def _check_lifetimes(self, client):
        await self.lifetimes.check(applications.User(self, client))

    def _run_applications(self):
        async def step(user):
            if await anext(self._applications[user], "ended") == "ended":
                del self._applications[user]
                self.lifetimes.expect("client", user.client.loop.name, user.remembered)
                self.scheduler.after(
                    0, partial(user.client.loop.machine.end_process, power_cut=user.loses_power)
                )
            busy.remove(user)

        busy = list(self._applications)
        for user in busy:
            self._spawn(user.client.loop, partial(step, user))
        self.until(lambda: not busy, _WAIT_S, "L2 the applications are served")
        self.run(0.02)

    def _restart_in_turn(self, memory):
        for node in self.new_random(f"restart {self.now}").sample(self.cluster.nodes, 3):
            memory.keep(node)
            node.stop()
            self.until(lambda node=node: not node.is_running, _WAIT_S, "L2 a node stops")
            node.start()
            self.until(self._is_whole, _WAIT_S, "L2 a node comes back")
            self.verdict.count("restarts")

    def _is_whole(self):
        return all(node.is_started for node in self.cluster.nodes) and all(
            len(partition.isr) == 3
            for node in self.cluster.nodes
            for name in self.topics
            for partition in node.broker._node.image.topic(name).partitions
        )
