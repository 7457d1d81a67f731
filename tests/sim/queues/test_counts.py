"""The counts of listings equal the full count, after random work on queues of all kinds, and load no queue."""

from collections import Counter
from random import Random
from types import SimpleNamespace

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.queues.ordered import Consumer, OrderedQueue
from tests.sim.queues.receiving import ReceivingQueue
from tests.sim.settings.stage import Stage

from odradek.node.groups.share.state import ShareStates
from odradek.node.queues.admin import plain_count, read_only_counting
from odradek.node.queues.admin.actions import manage
from odradek.node.queues.admin.count_cache import PERIOD_MS, CountCache, CountInputs
from odradek.node.queues.catalog import leader_counts
from odradek.node.queues.shown_counts import shown_counts
from odradek.node.queues.state.acknowledgements import ACCEPT, REJECT, RELEASE
from odradek.node.queues.state.progress import ShareProgress
from odradek.node.queues.upkeep import declared_log
from odradek.node.queues.upkeep.expiry import ExpiryTracker
from odradek.node.requests.router import Router
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    CountQueuesRequest,
    ManageSharePartitionRequest,
    ShareAction,
    ShareCounts,
    SharePartitionUpdate,
)
from odradek.proto.queue_configs import DEAD_LETTER_TOPIC, LIMITED_TOPICS, MAX_MESSAGES, ORDERED
from odradek.proto.queue_headers import DELAY_MS, PRIORITY, TTL_MS

WAIT_S = 7.3
"""Delays, back-offs and TTLs are shorter than this, and longer than the other steps of a round together."""
LATER_MS = 5_000
LATE_UPKEEP = {"log.retention.check.interval.ms": 600_000}
"""With it, a count is the first to find that a native queue's messages have left the log."""
AMQP_ARGUMENTS = {
    "plain": {},
    "limited": {"x-max-length": 2},
    "sized": {"x-max-length-bytes": 8, "x-overflow": "reject-publish"},
    "mortal": {"x-queue-type": "quorum", "x-delivery-limit": 0},
    "expiring": {"x-message-ttl": LATER_MS, "x-max-priority": 2},
}


def run(node, coroutine, stage):
    task = node.machine.loop.create_task(coroutine)
    stage.until(task.done)
    return task.result()


async def unload_idle(node):
    for group in list(node.shares.groups.values()):
        for share in list(group.partitions.values()):
            await share.stored().wait()
            if share._may_unload():
                share.close(ErrorCode.NOT_LEADER_OR_FOLLOWER)


def miss_native_expiries(monkeypatch):
    """Let the upkeep of native queues be late, so that a count is the first to find their expired messages."""

    class TimelyWatch(ExpiryTracker):
        advance = ExpiryTracker.advance

    def missing(*arguments):
        yield from TimelyWatch.advance(*arguments)
        return False

    monkeypatch.setattr(declared_log, "ExpiryTracker", TimelyWatch)
    monkeypatch.setattr(ExpiryTracker, "advance", missing)


class AmqpWork:
    def __init__(self, world, name):
        self.world, self.name, self.group = world, name, f"amqp.{name}"
        world.client.declare(name, AMQP_ARGUMENTS[name])

    def step(self, random):
        client = self.world.client
        for _ in range(random.randrange(4)):
            client.publish("", self.name, b"task")
        for _ in range(random.randrange(3)):
            if (message := client.get(self.name)) is not None:
                random.choice([client.ack, client.reject, client.nack, id])(message)


class SqsWork:
    def __init__(self, world, **options):
        self.queue = ReceivingQueue(world.stage, attributes={"MessageRetentionPeriod": "60"}, **options)
        self.group = self.queue.row.group

    def step(self, random):
        self.queue.send(random.choice(["a", "a b", "a a c"]), delay_ms=random.choice([0, 0, LATER_MS]))
        receives = self.queue.receive(random.randrange(1, 3), visibility_s=LATER_MS / 1000)
        if receives and random.random() < 0.5:
            self.queue.finish(receives[0])


class NativeWork:
    def __init__(self, world, *, is_ordered):
        configs = {"odradek.share.backoff.ms": LATER_MS, "odradek.share.max.deliveries": 2}
        self.queue = OrderedQueue(world.stage, configs | {ORDERED: str(is_ordered).lower()})
        self.stage, self.group = world.stage, self.queue.name

    def step(self, random):
        header = random.choice([None, None, None, DELAY_MS, TTL_MS])
        self.queue.publish("aab", headers=[(header, b"%d" % LATER_MS)] if header else [])
        consumer = Consumer(self.queue)
        for offset in consumer.fetch(random.randrange(1, 3)):
            consumer.acknowledge([offset], random.choice([ACCEPT, REJECT, RELEASE]))
        if random.random() < 0.25:
            topic = random.choice([self.group, f"dlq.{self.group}"])
            self.stage.ask("DELETE_RECORDS", topics=[{"name": topic, "partitions": [{"offset": -1}]}])


class UnreadWork:
    """A native queue whose messages expire, because it has no consumers."""

    def __init__(self, world):
        self.queue = OrderedQueue(world.stage, {ORDERED: "false"})
        self.group = self.queue.name

    def step(self, random):
        self.queue.publish("a", headers=[(TTL_MS, b"%d" % LATER_MS)])


class SteadyWork:
    """A native queue whose consumers finish what they acquire. With one priority, only the newest messages stay."""

    def __init__(self, world, *, priorities=1, has_dead_letters=False):
        without_dead_letters = {} if has_dead_letters else {DEAD_LETTER_TOPIC: None}
        self.queue = OrderedQueue(world.stage, {ORDERED: "false"} | without_dead_letters)
        self.group, self.priorities = self.queue.name, priorities
        self.queue.publish("a", headers=[(PRIORITY, b"0")])

    def step(self, random):
        consumer = Consumer(self.queue)
        for offset in consumer.fetch(500 if self.priorities == 1 else 1):
            consumer.acknowledge([offset], random.choice([ACCEPT, REJECT]))
        for _ in range(random.randrange(1, 4)):
            self.queue.publish("a", headers=[(PRIORITY, b"%d" % random.randrange(self.priorities))])


class World:
    """One node with a queue of each kind. `known` counts the read-only counts that have had a result."""

    def __init__(self, stage):
        self.stage = stage
        self.connect()
        self.queues = [AmqpWork(self, name) for name in AMQP_ARGUMENTS]
        self.queues += [SqsWork(self, is_ordered=one) for one in (False, True)]
        self.queues += [NativeWork(self, is_ordered=one) for one in (False, True)]
        self.queues += [
            SteadyWork(self),
            SteadyWork(self, priorities=2),
            SteadyWork(self, has_dead_letters=True),
        ]
        self.queues.append(UnreadWork(self))
        self.known = Counter()
        self.totals_with_ranges = 0

    @property
    def node(self):
        return self.stage.node.broker.node

    def connect(self):
        self.client = StagedClient(self.stage, pause_s=0.01)

    def restart(self, *, is_crash):
        if is_crash:
            self.stage.node.kill()
            self.stage.start(self.stage.node)
        else:
            self.stage.restart()
        self.connect()

    async def compare(self, group):
        node = self.node
        for share in node.shares.groups[group].partitions.values() if group in node.shares.groups else ():
            if share.ordering is not None:  # the full count begins with a write, which frees keys
                await share.stored().wait()
        (partitions,) = node.coordinators.shard(group).machine(ShareStates).groups[group].values()
        state = partitions[0]
        is_loaded = group in node.shares.groups
        counted = await read_only_counting.count_read_only(node.shares, node.queues.count_cache, group, state)
        fresh = await read_only_counting.count_read_only(node.shares, CountCache(), group, state)
        row = node.image.declared_queue_of(group)
        totals = None if row is None or is_loaded else self.count_without_log(group, state)
        numbers = row and (await node.queues.catalog.count_many([row]))[group]
        asked = ManageSharePartitionRequest(
            group_id=group, topic_id=state.topic_id, action=ShareAction.DESCRIBE
        )
        counts = (await manage(node.shares, asked)).counts
        assert counted in (None, counts), group
        assert fresh in (None, counts), group
        self.known[is_loaded] += counted is not None
        assert row is None or numbers[:3] == shown_counts(row, counts)[:3], group
        # These totals lack what only a load does: SQS's retention, and drops after the return of locked messages.
        if totals is not None and row.sqs is None and group != "amqp.limited":
            assert shown_counts(row, totals)[:3] == numbers[:3], group
            self.totals_with_ranges += bool(state.ranges)

    def count_without_log(self, group, state):
        """Count a declared queue as if a clean stop had just noted its log."""
        offsets = self.node.replicas.get(group, 0).log.plain_offsets()
        log_dirs = SimpleNamespace(get=lambda *_: None, last_plain_offsets=lambda *_: offsets)
        return plain_count.count_without_log(self.node.shares.ports, log_dirs, group, state)

    async def compare_all(self, *, unloads):
        if unloads:
            await unload_idle(self.node)
        for queue in self.queues:
            await self.compare(queue.group)


@pytest.mark.parametrize(
    "seed", [pytest.param(one, marks=pytest.mark.long if one else pytest.mark.ci) for one in range(30)]
)
def test_a_read_only_count_and_the_shortcut_for_plain_logs_equal_the_full_count(seed, monkeypatch):
    plain_read_only_counts = []

    def noting_read_only_count(partition, state, settings, count_plain=read_only_counting.count_plain):
        counts = yield from count_plain(partition, state, settings)
        if counts is not None and counts.ready and state.progress:
            plain_read_only_counts.append(counts)
        return counts

    monkeypatch.setattr(read_only_counting, "count_plain", noting_read_only_count)
    miss_native_expiries(monkeypatch)
    random = Random(seed)
    with listening(Stage(LATE_UPKEEP)) as stage:
        world = World(stage)
        for number in range(10):
            for queue in random.sample(world.queues, 9):
                queue.step(random)
            if number % 5 == 4:
                world.restart(is_crash=random.random() < 0.5)
            for wait_s in (0.2, 0, random.choice([WAIT_S, 3 * WAIT_S])):  # acks linger for a moment
                stage.wait(wait_s)
                run(stage.node, world.compare_all(unloads=random.random() < 0.4), stage)
        assert world.totals_with_ranges and plain_read_only_counts
        assert min(world.known[True], world.known[False]) >= 5, world.known


@pytest.fixture
def requests(monkeypatch):
    """How many requests the nodes have sent, by their class."""
    sent = Counter()
    attempt = Router.attempt

    def counting(router, context, request, *others, **options):
        sent[type(request)] += 1
        return attempt(router, context, request, *others, **options)

    monkeypatch.setattr(Router, "attempt", counting)
    return sent


def counts_of(stage, groups):
    """Ask as a listing does. None stands for counts that are not known."""
    asked = [{"group_id": one, "topics": None} for one in groups]
    coordinator_id = stage.node.broker.node.coordinators.leader_of(groups[0])
    coordinator = next(one for one in stage.cluster.brokers if one.node_id == coordinator_id)
    answer = stage.ask("DESCRIBE_SHARE_GROUP_OFFSETS", to=coordinator, groups=asked, include_counts=True)
    encoded = [one.topics[0].partitions[0].counts for one in answer.groups]
    return [decode(ShareCounts, 0, one) if one else None for one in encoded]


def ready_of(stage, groups):
    return [one and one.ready for one in counts_of(stage, groups)]


def test_a_listing_loads_no_idle_queue_of_any_kind(requests):
    with listening(Stage()) as stage:
        client = StagedClient(stage, pause_s=0.01)
        client.declare("limited", {"x-max-length": 5})
        client.publish("", "limited", b"task")
        fifo = ReceivingQueue(stage, is_ordered=True)
        fifo.send("a b")
        native = OrderedQueue(stage)
        native.publish("abcd")
        consumer = Consumer(native)
        consumer.acknowledge(consumer.fetch(1), REJECT)
        stage.wait(1)
        stage.restart()
        requests.clear()
        assert ready_of(stage, ["amqp.limited", fifo.row.group, native.name]) == [1, 2, 3]
        assert (requests[CountQueuesRequest], requests[ManageSharePartitionRequest]) == (1, 0)
        assert not stage.node.broker.node.shares.groups


def test_a_listing_lets_the_stored_lock_of_a_vanished_worker_expire():
    with Stage() as stage:
        queue = OrderedQueue(stage, {ORDERED: "false"})
        groups = [queue.name, OrderedQueue(stage).name]
        queue.publish("a")
        assert Consumer(queue, is_hosted=True).fetch() == [0]
        stage.wait(1)
        stage.node.kill()
        stage.start(stage.node)
        assert ready_of(stage, groups) == [0, 0]
        stage.wait(35)
        assert ready_of(stage, groups) == [1, 0]


@pytest.mark.ci
def test_an_idle_queue_is_counted_again_only_after_a_change(monkeypatch):
    counted = []
    count = read_only_counting._count_anew

    def noting(ports, group_id, *others):
        counted.append(group_id)
        return count(ports, group_id, *others)

    monkeypatch.setattr(read_only_counting, "_count_anew", noting)
    with Stage(LATE_UPKEEP) as stage:
        aging = ReceivingQueue(stage, attributes={"MessageRetentionPeriod": "60"})
        delayed, expiring, growing, purged = (OrderedQueue(stage) for _ in range(4))
        groups = [aging.row.group, delayed.name, expiring.name, growing.name, purged.name]
        aging.send("a")
        delayed.publish("a", headers=[(DELAY_MS, b"10000")])
        expiring.publish("a", headers=[(TTL_MS, b"20000")])
        growing.publish("a")
        purged.publish("a")
        stage.wait(5)
        assert ready_of(stage, groups) == [1, 0, 1, 1, 1]
        counted.clear()
        stage.create("unrelated")
        assert ready_of(stage, groups) == [1, 0, 1, 1, 1]
        assert not counted
        growing.publish("a")
        purged.manage("PURGE", "READY", "DELAYED")
        stage.wait(6)
        assert ready_of(stage, groups) == [1, 1, 1, 2, 0]
        assert counted == [delayed.name, growing.name, purged.name]
        stage.wait(10)
        assert [one.expired for one in counts_of(stage, groups)] == [0, 0, 1, 0, 0]
        stage.wait(45)
        assert ready_of(stage, groups) == [0, 1, 0, 2, 0]
        stage.ask("DELETE_RECORDS", topics=[{"name": growing.name, "partitions": [{"offset": 1}]}])
        assert [one.lost for one in counts_of(stage, groups)] == [0, 0, 0, 1, 0]


def test_a_kept_read_only_count_follows_the_length_limit_and_the_retention():
    with Stage(LATE_UPKEEP) as stage:
        queue = OrderedQueue(stage, {ORDERED: "false"})
        groups = [queue.name, OrderedQueue(stage).name]
        queue.publish("ab")

        def counts():
            stage.wait(1)
            return counts_of(stage, groups)[0]

        def counted():
            """Unload the queue, which a new limit may have loaded, and return the counts of a copy."""
            run(stage.node, unload_idle(stage.node.broker.node), stage)
            return counts()

        assert not counts().is_full
        queue.configure({MAX_MESSAGES: 4, LIMITED_TOPICS: queue.name})
        assert not counted().is_full
        grown = {"name": queue.name, "count": 2, "assignments": None}
        assert not stage.ask("CREATE_PARTITIONS", topics=[grown], timeout_ms=3000).results[0].error_code
        assert counted().is_full
        queue.configure({MAX_MESSAGES: None, LIMITED_TOPICS: None})
        assert not counted().is_full
        stage.configure("TOPIC", queue.name, {"retention.ms": 1000})
        assert counts().held_bytes
        stage.configure("TOPIC", queue.name, {"retention.ms": -1})
        assert not counts().held_bytes


def test_a_kept_read_only_count_follows_the_settings_of_its_queue():
    with Stage() as stage:
        queue = OrderedQueue(stage, {ORDERED: "false"})
        groups = [queue.name, OrderedQueue(stage).name]
        queue.configure({DEAD_LETTER_TOPIC: None})
        queue.publish("a")
        consumer = Consumer(queue)
        consumer.acknowledge(consumer.fetch(1), REJECT)
        stage.wait(1)
        assert counts_of(stage, groups)[0].last_failure_ms
        queue.configure({DEAD_LETTER_TOPIC: f"dlq.{queue.name}"})  # now only a dead letter shows a failure
        assert not counts_of(stage, groups)[0].last_failure_ms


@pytest.mark.ci
def test_a_listing_follows_the_compaction_under_a_group_that_is_no_queue():
    with Stage() as stage:
        queue = OrderedQueue(stage, {ORDERED: "false", "odradek.share.backoff.ms": 3_000_000})
        stage.configure("TOPIC", queue.name, {"segment.ms": 1000, "retention.ms": 120_000})
        start = {"topic_name": queue.name, "partitions": [{"start_offset": 0}]}
        assert not stage.ask("ALTER_SHARE_GROUP_OFFSETS", group_id="audit", topics=[start]).error_code
        groups = ["audit", queue.name]
        queue.publish("a")
        consumer = Consumer(queue)
        consumer.acknowledge(consumer.fetch(1), RELEASE)
        for _ in range(40):
            queue.publish("a", value=b"x" * 500_000)
            stage.wait(1.1)
            consumer.acknowledge(consumer.fetch())
        assert ready_of(stage, groups)[0] == 41
        for _ in range(4):
            stage.wait(60)
            ready = ready_of(stage, groups)[0]
        assert ready == len(stage.values(queue.name)) < 41


def test_a_listing_finds_that_a_plain_queue_has_lost_its_dead_letters():
    with Stage(LATE_UPKEEP) as stage:
        queue = OrderedQueue(stage, {ORDERED: "false"})
        groups = [queue.name, OrderedQueue(stage).name]
        queue.publish("a")
        consumer = Consumer(queue)
        consumer.acknowledge(consumer.fetch(1), REJECT)
        stage.wait(1)
        stage.restart()
        assert counts_of(stage, groups)[0].dead == 1
        stage.ask("DELETE_RECORDS", topics=[{"name": f"dlq.{queue.name}", "partitions": [{"offset": -1}]}])
        assert counts_of(stage, groups)[0].dead == 0


@pytest.mark.parametrize(("kept_end", "prefix_end"), [(6, 5), (5, 5), (4, None), (-1, None)])
def test_the_shortcut_is_not_for_a_log_that_an_unclean_election_has_cut(kept_end, prefix_end):
    partition = SimpleNamespace(end_of_epoch=lambda epoch: (epoch, kept_end))
    progress = ShareProgress(first_offset=5, accounted=5, leader_epoch=1)
    assert plain_count._prefix_end(partition, progress) == prefix_end


def test_a_read_only_count_is_kept_until_a_whole_period_has_not_used_it():
    kept = CountCache()
    basis = CountInputs(None, None, SharePartitionUpdate(), 0, True, 0, 0, 0)
    counts = ShareCounts(ready=1)
    for group in "used", "deleted":
        assert kept.get(group, basis, 0) is None
        kept.add(group, basis, range(10 * PERIOD_MS), counts)
    for periods in 1, 2, 5:
        assert kept.get("used", basis, periods * PERIOD_MS) is counts
    assert kept.get("deleted", basis, 5 * PERIOD_MS) is None


@pytest.mark.ci
def test_slow_and_silent_leaders(requests, monkeypatch):
    monkeypatch.setattr(leader_counts, "PARTITIONS_PER_REQUEST", 2)
    with listening(Stage(brokers=3, has_controller=False)) as stage:
        coordinator_id = stage.node.broker.node.coordinators.leader_of("any")
        near = next(one for one in stage.cluster.brokers if one.node_id == coordinator_id)
        far = next(one for one in stage.cluster.brokers if one is not near)
        for node, names in (near, "a"), (far, "bcd"):
            client = StagedClient(stage, node, pause_s=0.05)
            for name in names:
                client.declare(name)
                client.publish("", name, b"task")
        stage.wait(5)

        def listing():
            requests.clear()
            ready = ready_of(stage, [f"amqp.{name}" for name in "abcd"])
            return ready, requests[CountQueuesRequest], requests[ManageSharePartitionRequest]

        async def stuck_at_b(
            shares, kept, group_id, state, read_only_count=read_only_counting.count_read_only
        ):
            if group_id == "amqp.b":
                await far.machine.loop.create_future()
            return await read_only_count(shares, kept, group_id, state)

        assert listing() == ([1, 1, 1, 1], 3, 0)
        with monkeypatch.context() as patch:
            patch.setattr(read_only_counting, "count_read_only", stuck_at_b)
            assert listing() == ([1, 1, 1, 1], 3, 1)
        far.freeze()
        assert listing() == ([1, None, None, None], 2, 0)
