"""The applications that run through an upgrade. Each waits for its own progress, and checks its own results."""

import contextlib
import json
from collections import Counter

from tests.promises.under_load import celery_tasks, copier, native_worker, sqs_worker
from tests.promises.under_load.holding import PAUSE, Hold
from tests.support.clients.audit import assert_exactly_once_in_order
from tests.support.clients.celery_site import Site
from tests.support.clients.exactly_once import read
from tests.support.clients.load import PARTITIONS, Load
from tests.support.clients.task_workers import Workers
from tests.support.processes.programs import PATIENCE_S, repeating
from tests.support.waiting import wait_until

from odradek.client import OdradekError, Position, TopicPartition, sync
from odradek.common.version import VERSION

#: The unfinished messages of a queue. Workers wait below the one number and the publisher at the other, so there is a
#: backlog whichever is faster on this machine.
BACKLOG_MIN = 40
BACKLOG_MAX = 80
#: How many finished messages of a queue one restart may repeat: those that workers had, or had just acknowledged.
REPEATS_PER_RESTART = 20


class Application(contextlib.ExitStack):
    """A publisher in this process and workers in their own. On exit all of them end."""

    def __init__(self, workers):
        super().__init__()
        self.workers = self.enter_context(workers)
        self.processes = {}
        self.publishing = self.enter_context(contextlib.ExitStack())

    def wait_for(self, is_so, what):
        def look():
            for name, worker in self.processes.items():
                assert worker.process.poll() is None, f"{name} has ended"
            return is_so()

        wait_until(look, PATIENCE_S, lambda: f"{type(self).__name__}: {what() if callable(what) else what}")


class Transactions(Application):
    """An idempotent producer writes orders, and `copier` writes an invoice for each."""

    def __init__(self, cluster, folder):
        folder.mkdir()
        super().__init__(Workers(folder, {}))
        self._cluster = cluster

    def start(self):
        for topic in "orders", "invoices":
            self._cluster.create_topic(topic, PARTITIONS)
        self._orders = Load(self._cluster, "orders", per_s=20, enable_idempotence=True)
        self.publishing.callback(self._orders.abandon)
        self.processes["copier"] = self.workers.spawn("copier", copier.__name__, self._cluster.bootstrap)

    def await_progress(self):
        self._orders.reach(self._orders.sent + PARTITIONS, PATIENCE_S)
        before = len(self.workers.labels())
        self.wait_for(
            lambda: {"committed", "aborted"} <= set(self.workers.labels()[before:]), "a commit and an abort"
        )

    def finish_and_check(self):
        self._orders.finish(PATIENCE_S)
        assert_exactly_once_in_order(self._cluster, "orders", self._orders)
        numbers = list(range(self._orders.sent))
        last_of_each_partition = set(numbers[-PARTITIONS:])
        self.wait_for(lambda: last_of_each_partition <= set(self._invoices()), "the last invoices")
        assert sorted(self._invoices()) == numbers
        assert len(self._invoices("read_uncommitted")) > len(numbers)

    def _invoices(self, isolation="read_committed"):
        return [int(record.value) for record in read(self._cluster, "invoices", isolation)]


class QueueApplication(Application):
    """Numbered messages in a queue. Their kinds take turns, and a worker notes the number of each that succeeds."""

    queue: str
    kinds: tuple[str, ...]
    #: The kinds that end as dead letters.
    doomed_kinds = ()

    def __init__(self, admin, folder, workers):
        super().__init__(workers)
        self._admin = admin
        self._folder = folder
        self._pause = folder / PAUSE
        #: The cluster has acknowledged all numbers below this one.
        self._published = 0

    def publish(self, number, kind):
        """Publish one message, and wait until the cluster has acknowledged it."""
        raise NotImplementedError

    def start_publishing(self):
        self.publishing.callback(self._pause.unlink, missing_ok=True)
        self.publishing.enter_context(repeating(self._pace_workers, 0.2))
        self.publishing.enter_context(repeating(self._refill, 0.2))

    def _pace_workers(self):
        if len(self._unfinished()) < BACKLOG_MIN:
            self._pause.touch()
        else:
            self._pause.unlink(missing_ok=True)

    def _refill(self):
        for _ in range(BACKLOG_MAX - len(self._unfinished())):
            self.publish(self._published, self._kind_of(self._published))
            self._published += 1

    def _kind_of(self, number):
        return self.kinds[number % len(self.kinds)]

    def doomed(self):
        return {number for number in range(self._published) if self._kind_of(number) in self.doomed_kinds}

    def _unfinished(self):
        return set(range(self._published)) - self.doomed() - set(self.workers.labels())

    def _counts(self):
        """Return the queue's counts, or None while a partition does not answer."""
        with contextlib.suppress(OdradekError):
            queue = self._admin.describe_queue(self.queue)
            if not any(partition.error for partition in queue.partitions):
                return queue.counts
        return None

    def await_progress(self):
        """Wait until the publisher, each worker, and each kind that can succeed have got further."""
        published = self._published
        before = len(self.workers.runs())
        self.wait_for(lambda: self._published > published, lambda: f"a publish, with {self._counts()}")
        wanted = {*self.processes, *self.kinds} - {*self.doomed_kinds}

        def missing():
            runs = self.workers.runs()[before:]
            return wanted - {run.worker for run in runs} - {self._kind_of(run.label) for run in runs}

        self.wait_for(lambda: not missing(), lambda: f"progress of {missing()}, with {self._counts()}")

    @contextlib.contextmanager
    def holding(self):
        """Each worker holds one message through the block, and goes on with others. The block begins with a backlog."""
        holds = [Hold(self._folder, name) for name in self.processes]
        for hold in holds:
            hold.request()
        self.wait_for(lambda: all(hold.has_begun() for hold in holds), "held messages")

        def has_backlog():
            counts = self._counts()
            return counts is not None and counts.ready > 0 and counts.in_progress >= len(holds)

        self.wait_for(has_backlog, lambda: f"a backlog, with {self._counts()}")
        yield
        for hold in holds:
            hold.end()

    def finish_and_check(self, restarts):
        self.publishing.close()

        def is_empty():
            counts = self._counts()
            return counts is not None and not any(
                (counts.ready, counts.in_progress, counts.backing_off, counts.delayed, counts.dead_pending)
            )

        self.wait_for(is_empty, lambda: f"an empty queue, with {self._counts()}")
        assert not self._unfinished(), f"{self.queue} has lost messages"
        counts = wait_until(self._counts, PATIENCE_S)
        assert (counts.dead, counts.lost) == (len(self.doomed()), 0)
        runs = Counter(self.workers.labels())
        repeats = runs.total() - len(runs)
        assert repeats <= REPEATS_PER_RESTART * restarts, f"{self.queue} has forgotten what was finished"


class CeleryTasks(QueueApplication):
    """A Celery worker with late acknowledgements, and a publisher with confirms."""

    queue = "amqp.celery"
    kinds = ("plain", "countdown", "plain", "retry", "plain")

    def __init__(self, admin, folder, addresses):
        folder.mkdir()
        settings = {
            "broker_url": ";".join(f"amqp://{address}" for address in addresses),
            "broker_transport_options": {"confirm_publish": True},
            "task_acks_late": True,
            # Celery drops a task if it gives up on publishing the task's retry.
            "task_publish_retry_policy": {"max_retries": 100},
            "imports": [celery_tasks.__name__],
        }
        super().__init__(admin, folder, Site(folder, settings))

    def start(self):
        (self.processes["celery"],) = self.workers.start("celery", slots=3)
        self.start_publishing()

    def publish(self, number, kind):
        countdown = 3 if kind == "countdown" else None
        self.workers.app.send_task(celery_tasks.work.name, (number, kind == "retry"), countdown=countdown)


class NativeJobs(QueueApplication):
    """Two processes of `odradek worker`, of which one has the client of the earlier release."""

    queue = "jobs"
    doomed_kinds = ("rejected", "fails always")
    kinds = ("plain", "delayed", "fails once") * 3 + doomed_kinds

    def __init__(self, admin, folder, cluster, servers):
        folder.mkdir()
        super().__init__(admin, folder, Workers(folder, {}))
        self._cluster = cluster
        self._servers = servers

    def start(self, earlier, release):
        self._admin.create_queue(self.queue, partition_count=PARTITIONS, max_deliveries=6, backoff_ms=100)
        for version, variables in (release, earlier.environment), (VERSION, {}):
            name = f"worker-{version}"
            worker = self.workers.spawn(name, native_worker.__name__, "-s", self._servers, **variables)
            self.processes[name] = worker
            worker.await_log(f"the client is of release {version}")
        self._producer = self.publishing.enter_context(sync.Producer(self._servers))
        self.start_publishing()

    def publish(self, number, kind):
        options = {"delay": 3} if kind == "delayed" else {}
        value = json.dumps([number, kind]).encode()
        self._producer.publish(self.queue, value, partition=number % PARTITIONS, **options)

    def finish_and_check(self, restarts):
        super().finish_and_check(restarts)
        dead_letters = [json.loads(record.value) for record in read(self._cluster, f"dlq.{self.queue}")]
        assert {number for number, _ in dead_letters} == self.doomed()


class SqsMessages(QueueApplication):
    """A boto3 worker and a boto3 sender on a standard queue."""

    name = "letters"
    attributes = {}
    kinds = ("plain", "plain", "delayed")

    def __init__(self, admin, folder, addresses):
        folder.mkdir()
        super().__init__(admin, folder, Workers(folder, {}))
        self.queue = f"sqs.{self.name}"
        self._addresses = addresses
        self._nodes = sqs_worker.Nodes(addresses)

    def start(self):
        self._nodes.call("create_queue", QueueName=self.name, Attributes=self.attributes)
        self.processes["boto3"] = self.workers.spawn(
            "boto3", sqs_worker.__name__, self.name, *self._addresses
        )
        self.start_publishing()

    def publish(self, number, kind):
        self._send(number, DelaySeconds=3 if kind == "delayed" else 0)

    def _send(self, number, **options):
        self._nodes.call("send_message", QueueUrl=self.name, MessageBody=str(number), **options)


class FifoMessages(SqsMessages):
    """A boto3 worker and sender on a FIFO queue. Its groups are small, because a held message holds up its group."""

    name = "payments.fifo"
    attributes = {"FifoQueue": "true"}
    kinds = ("plain",)
    group_size = 4

    def publish(self, number, kind):
        self._send(number, MessageGroupId=str(number // self.group_size), MessageDeduplicationId=str(number))

    def finish_and_check(self, restarts):
        super().finish_and_check(restarts)
        first_runs = list(dict.fromkeys(self.workers.labels()))
        by_group = sorted(first_runs, key=lambda number: number // self.group_size)
        assert by_group == sorted(first_runs), "a group is out of order"
        (end,) = self._admin.list_offsets({TopicPartition(self.queue, 0): Position.latest()}).values()
        assert end == self._published, "a repeated send was not recognized"
