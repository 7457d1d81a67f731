"""Four queues used through gRPC's methods, with the gateway's real streams and the state of the Python consumer.

The workers of TASKS break their streams, and close with messages that they have not begun. UNREAD has no worker, and
its messages expire. UNMATCHED has none either, and a binding that no task matches. For QUIET, see `sleeping`.
In some seeds TASKS is ordered by key.

Random faults can cost a worker its locks, but only by a new leader or a long time without a stream. After them the
nodes are stopped or killed one by one, and that may cost none.
"""

import asyncio
from collections import Counter, defaultdict
from contextlib import closing, suppress
from functools import partial
from itertools import count
from math import inf

from tests.sim.grpc_link import call, open_call
from tests.sim.queues.sharing import align_clocks, wait_until_freed, watch_loads
from tests.sim.queues.sleeping import QUIET, SleepingWorker
from tests.sim.setup_and_end import read_all, wait_for_full_isr

from odradek.client.consumer import queue_state
from odradek.client.consumer.queue_state import Disposition, QueueConsumerState
from odradek.node.api.grpc.queues.queue_service import create_queue, delete_queue, describe_queue, receive
from odradek.node.api.grpc.records.record_service import publish
from odradek.v1 import queue_service_pb2 as pb
from odradek.v1.record_service_pb2 import PublishRequest

TASKS, UNREAD, UNMATCHED = "tasks", "unread", "unmatched"
_DEAD_LETTERS = f"dlq.{UNREAD}", 0
_PARTITIONS = [(TASKS, 0), (TASKS, 1), (UNREAD, 0), _DEAD_LETTERS]
_RETENTION = {"retention.ms": "1000", "segment.ms": "500"}
_QUEUES = {
    TASKS: {
        "partition_count": 2,
        "max_deliveries": 100,
        "backoff_ms": 0,
        "dead_letter_topic": "",
        "topic_configs": _RETENTION,
    },
    UNREAD: {"partition_count": 1},
    QUIET: {"partition_count": 2, "dead_letter_topic": ""},
    UNMATCHED: {"topic": TASKS, "bindings": ["other"], "dead_letter_topic": ""},
}
_KEY_COUNT = 16
_GRACE_S = 5
_PATIENCE_S = 60
"""Longer than a lock lasts unconfirmed, after its worker's node has died."""


def _now_s():
    return asyncio.get_running_loop().scheduler.now_us / 1e6


def _deliveries(value):
    """Return how many deliveries a task needs: some fail at their first."""
    return 2 if int(value) % 5 == 0 else 1


def _key_of(value):
    return b"%d" % (int(value) % _KEY_COUNT)


class _Worker:
    """A consumer that runs up to three tasks at once for some seconds, finishes them, and closes."""

    def __init__(self, load, client):
        self._load, self._random = load, client.random
        credit, pending_max, linger_ms = self._random.choice([(2, 0, 0), (2, 100, 100), (8, 0, 0), (8, 2, 5)])
        join = pb.Join(queue=TASKS, max_pending_accepts=pending_max, accept_linger_ms=linger_ms)
        self._state = QueueConsumerState(join, credit)
        self._state._worker_key, self._state.is_wanted = self._random.randbytes(16), True
        self._end_s = _now_s() + self._random.uniform(1, 10)
        self._tasks = []

    async def run(self):
        while True:
            try:
                with closing(await open_call(self._random.choice(self._load.nodes), receive)) as stream:
                    return await self._use(stream)
            except OSError:
                self._state.on_disconnected()
                self._load.breaks_s.append(_now_s())
                is_cut_off = self._load.has_faults and self._random.random() < 0.2
                await asyncio.sleep(_GRACE_S + 1 if is_cut_off else 0.05)

    async def _use(self, stream):
        state, break_s = self._state, _now_s() + self._random.uniform(1, 8)
        await stream.write(first := state.first_request())
        self._load.verdict.count("queue locks resumed", len(first.join.resume.held))
        while state.joined is None or self._tasks or _now_s() < self._end_s:
            if _now_s() > break_s:
                raise ConnectionError
            with suppress(TimeoutError):
                async with asyncio.timeout(0.1):
                    told = await stream.read()
                state.on_response(pb.ReceiveResponse.FromString(told) if type(told) is bytes else told)
            self._tasks = [task for task in self._tasks if not task.done() or task.result()]
            while len(self._tasks) < 3 and _now_s() < self._end_s and (message := state.take()):
                self._tasks.append(asyncio.create_task(self._run_task(message)))
            for request in state.take_requests(0) if state.joined else ():
                await stream.write(request)
        self._load.verdict.count("queue messages unseen", len(state._arrived))
        for request in (*state.take_requests(0, is_last=True), None):
            await stream.write(request)
        async with asyncio.timeout(5):
            while await stream.read() is not None:
                pass

    async def _run_task(self, message):
        self._load.on_run(message)
        await asyncio.sleep(self._random.choices([0.001, 0.3, 2, 7], [10, 6, 3, 1])[0])
        is_done, result = message.delivery_count >= _deliveries(message.value), asyncio.Future()
        if is_done:
            self._load.on_done(message)
        verdict = Disposition(pb.OUTCOME_ACCEPT if is_done else pb.OUTCOME_RELEASE)
        self._state.settle(self._state.lock_to_settle(message), verdict, result)
        if await result is None and is_done:
            self._load.on_accepted(message)


class QueueLoad:
    """A publisher and three workers, from `start` until the end of `finish`."""

    def __init__(self, world, random):
        self.nodes, self.verdict = world.cluster.brokers, world.verdict
        self.breaks_s = []
        """When streams have broken."""
        self._world, self._random = world, random
        self._loads = watch_loads(world)
        self._values = count(1)
        self._sent_s = {}
        self._published = defaultdict(set)
        self._runs = defaultdict(list)
        """The delivery count and the time of each run, by value, partition and offset."""
        self._done_s = {}
        """When a worker has first completed each of these tasks."""
        self._is_ordered = world.new_random("ordered tasks").random() < 0.4
        self._accepts = Counter()
        self._clients = []
        self._sleeping = SleepingWorker(world)
        self._is_publishing = self._is_working = True
        self._healed_s = float("inf")
        world.patches.setattr(queue_state.log, "disabled", True)
        world.patches.setattr(queue_state, "steady_ms", lambda: world.scheduler.now_ms)
        for node in world.cluster.nodes:
            world.cluster.settings_of[node.node_id]["log.retention.check.interval.ms"] = "500"

    @property
    def has_faults(self):
        return not self._world.nemesis.is_over

    def on_run(self, message):
        runs = self._runs[task := (message.value, message.partition, message.offset)]
        runs.append((message.delivery_count, _now_s()))
        self.verdict.count("queue tasks run")
        if not message.delivery_count == len(runs) <= _deliveries(message.value):
            self.verdict.count("queue locks lost")
            name = "Q1 a task runs once for each delivery that it needs"
            self.verdict.check(self._may_have_lost_a_lock(self._sent_s[message.value]), name, task, runs)

    def _was_loaded(self, since_s):
        loads = (at / 1e9 for key, times in self._loads.items() if key[0] == TASKS for at in times.values())
        return any(at >= since_s for at in loads)

    def _may_have_lost_a_lock(self, since_s):
        return since_s < self._healed_s and (
            self._was_loaded(since_s) or any(since_s <= at <= _now_s() - _GRACE_S for at in self.breaks_s)
        )

    def on_done(self, message):
        self._done_s.setdefault((message.value, message.partition, message.offset), _now_s())

    def _check_order(self):
        """A worker that has lost a lock may run its task late, so only the first run of each task is judged."""
        last_of_key = {}
        for task in sorted(self._runs, key=lambda task: task[1:]):
            key = _key_of(task[0])
            if (before := last_of_key.get(key)) is not None:
                self.verdict.count("queue tasks run in order")
                _, first_run_s = self._runs[task][0]
                is_right = self._done_s.get(before, inf) <= first_run_s
                self.verdict.check(is_right, "Q9 a task waits for the one before it", before, task)
            last_of_key[key] = task

    def on_accepted(self, message):
        self._accepts[task := (message.value, message.partition, message.offset)] += 1
        runs = self._runs[task]
        # A leader does not know whose accept its predecessor has stored.
        is_right = self._accepts[task] == 1 or self._was_loaded(runs[-1][1])
        self.verdict.check(is_right, "Q2 one accept is confirmed", task, runs)

    async def _ask(self, method, request):
        while True:
            with suppress(OSError):
                return await call(self._random.choice(self.nodes), method, request)
            await asyncio.sleep(0.2)

    async def create(self, _):
        for name, fields in _QUEUES.items():
            ordered = name == TASKS and self._is_ordered
            await self._ask(create_queue, pb.CreateQueueRequest(queue=name, ordered=ordered, **fields))

    def start(self):
        self._sleeping.start()
        for number, work in enumerate([self._publish, *[self._work] * 3]):
            client = self._world.new_client(f"queue client {number}")
            self._world._spawn(client.loop, partial(work, client), self._clients)

    async def _work(self, client):
        while self._is_working:
            await _Worker(self, client).run()

    async def _publish(self, client):
        while self._is_publishing:
            topic = client.random.choice([TASKS, TASKS, UNREAD])
            values = [b"%d" % next(self._values) for _ in range(client.random.choice([1, 1, 4]))]
            self._sent_s |= dict.fromkeys(values, _now_s())
            ttl_ms = client.random.choice([1, 500, 4_000]) if topic == UNREAD else None
            request = PublishRequest(
                topic=topic,
                records=[{"key": self._key_in(topic, one), "value": one, "ttl_ms": ttl_ms} for one in values],
            )
            with suppress(OSError):
                await call(client.random.choice(self.nodes), publish, request)
                self._published[topic].update(values)
            await client.pause(50, 600)

    def _key_in(self, topic, value):
        return _key_of(value) if topic == TASKS and self._is_ordered else None

    def finish(self):
        world = self._world
        align_clocks(world)
        self._wait_for_replicas()
        self._healed_s = world.scheduler.now_us / 1e6
        for node in self._random.sample(self.nodes, min(len(self.nodes), 3)):
            world.run(1)
            self._random.choice([node.stop, node.kill])()
            world.until(lambda node=node: not node.is_running, _PATIENCE_S, "L2 a node stops")
            world.nemesis.start_soon(node)
            self._wait_for_replicas()
        self._is_publishing = False
        self._sleeping.finish()
        world.until(lambda: any(task.done() for task in self._clients), _PATIENCE_S, "L2 the publisher ends")
        world.finish("every task is done (Q3)", self._drain, _PATIENCE_S)
        world.finish("messages expire without a worker (Q4)", self._wait_for_dead_letters, 15)
        world.finish("finished tasks leave the log (Q5)", partial(wait_until_freed, world, TASKS), 15)
        world.finish("queues are counted and created again", self._check_idle_queues, 15)

    def _wait_for_replicas(self):
        world = self._world
        world.until(lambda: all(node.is_started for node in self.nodes), _PATIENCE_S, "L2 every node serves")
        world.finish(
            "the replicas of queues catch up", partial(wait_for_full_isr, world, _PARTITIONS), _PATIENCE_S
        )

    async def _counts(self, name):
        return (await self._ask(describe_queue, pb.DescribeQueueRequest(queue=name))).queue.counts

    async def _drain(self, client):
        while (counts := await self._counts(TASKS)).ready or counts.in_progress:
            await client.pause(300, 500)
        self._is_working = False
        done = {value for (value, *_), runs in self._runs.items() if max(runs)[0] >= _deliveries(value)}
        missing = sorted(self._published[TASKS] - done)
        self.verdict.check(not missing and not counts.lost, "Q3 no task is lost", missing, counts)
        if self._is_ordered:
            self._check_order()

    async def _wait_for_dead_letters(self, client):
        """Nobody has asked for the counts, since that expires messages too."""
        while self._published[UNREAD] - {value for _, value in await read_all(client, _DEAD_LETTERS)}:
            await client.pause(500, 1_000)
        self.verdict.count("queue messages expired", len(self._published[UNREAD]))

    async def _check_idle_queues(self, client):
        counts = await self._counts(UNMATCHED)
        self.verdict.check(not (counts.ready or counts.lost), "Q7 unmatched messages do not count", counts)
        await self._ask(delete_queue, pb.DeleteQueueRequest(queue=UNREAD))
        await self._ask(publish, PublishRequest(topic=UNREAD, records=[{"value": b"later"}]))
        await self.create(client)
        counts = await self._counts(UNREAD)
        name = "Q6 a queue that is created again has what came since its deletion"
        self.verdict.check((counts.ready, counts.expired) == (1, 0), name, counts)
