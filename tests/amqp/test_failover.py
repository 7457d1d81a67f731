"""AMQP on three real nodes: any node serves any queue, and no message or task is lost when nodes and workers die."""

import contextlib
import itertools
import os
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pika
import pytest
from celery import Celery
from tests.amqp import ordered_workers
from tests.amqp.three_nodes import NODES, SOON_S, AmqpCluster, Inbox
from tests.support.processes.servers import HOST
from tests.support.waiting import wait_until

from odradek.client.sync import Admin

_numbers = itertools.count(1)


@pytest.fixture(scope="module")
def _shared_cluster(tmp_path_factory):
    with AmqpCluster(tmp_path_factory.mktemp("cluster"), has_grpc=True) as cluster:
        yield cluster


@pytest.fixture
def cluster(_shared_cluster):
    """Three nodes that a test may hurt: they are whole again for the next one."""
    yield _shared_cluster.heal()
    _shared_cluster.disconnect()


@pytest.mark.ci
def test_any_node_serves_any_queue(cluster):
    queue = cluster.queue()
    publishers = [cluster.channel(node) for node in NODES]
    for node in NODES:
        bodies = [b"%d to %d" % (source, node) for source in NODES]
        for publisher, body in zip(publishers, bodies):
            publisher.basic_publish("", queue, body)
        inbox = Inbox(cluster, node, queue)
        assert inbox.take(3) == [(body, False) for body in bodies]
        inbox.ack()
        inbox.channel.connection.close()


@pytest.mark.ci
def test_a_binding_counts_at_once_at_another_node(cluster):
    queue = cluster.queue()
    channels = [cluster.channel(node) for node in NODES]
    for number, (binder, publisher) in enumerate(list(itertools.permutations(channels, 2)) * 3):
        key = f"{queue}-{number}"
        binder.queue_bind(queue, "amq.direct", key)
        publisher.basic_publish("amq.direct", key, b"bound", mandatory=True)
        binder.queue_unbind(queue, "amq.direct", key)
        with pytest.raises(pika.exceptions.UnroutableError):
            publisher.basic_publish("amq.direct", key, b"unbound", mandatory=True)
    assert Inbox(cluster, 1, queue).take(18) == [(b"bound", False)] * 18


@pytest.mark.ci
def test_consumers_at_different_nodes_share_a_burst(cluster):
    """They have no prefetch limit, and a commit stores the burst at once, so any of them could take it all."""
    queue = cluster.queue()
    inboxes = [Inbox(cluster, node, queue) for node in NODES]
    publisher = cluster.channel(1).connection.channel()
    publisher.tx_select()

    def is_shared():
        bodies = [b"%02d" % number for number in range(90)]
        for body in bodies:
            publisher.basic_publish("", queue, body)
        publisher.tx_commit()
        wait_until(lambda: sum(len(inbox.poll().deliveries) for inbox in inboxes) >= len(bodies), SOON_S)
        shares = [inbox.take(0) for inbox in inboxes]
        assert sorted(itertools.chain(*shares)) == [(body, False) for body in bodies]
        for inbox in inboxes:
            inbox.deliveries.clear()
        return min(map(len, shares)) >= 20

    # A consumer takes part once its node's fetch waits at the leader, and no reply tells when that is.
    assert any(is_shared() for _ in range(10))


@pytest.mark.ci
def test_one_of_the_exclusive_consumers_that_start_together_wins(cluster):
    queue = cluster.queue()
    connections = [cluster.channel(node).connection for node in NODES]
    together = threading.Barrier(len(NODES))

    def reply_code(channel):
        together.wait()
        try:
            channel.basic_consume(queue, print, exclusive=True)
        except pika.exceptions.ChannelClosedByBroker as closed:
            return closed.reply_code
        return 200

    with ThreadPoolExecutor(len(NODES)) as threads:
        for _ in range(5):
            channels = [connection.channel() for connection in connections]
            codes = list(threads.map(reply_code, channels))
            assert sorted(codes) == [200, 403, 403]
            channels[codes.index(200)].close()


@pytest.mark.ci
def test_a_consumer_is_cancelled_when_its_queue_is_deleted_at_another_node(cluster):
    queue = cluster.queue()
    inboxes = [Inbox(cluster, node, queue) for node in (1, 2)]
    cluster.channel(3).queue_delete(queue)
    wait_until(lambda: all(inbox.poll().cancels for inbox in inboxes), SOON_S)
    for inbox in inboxes:
        assert [frame.method.consumer_tag for frame in inbox.cancels] == [inbox.tag]
        assert inbox.channel.is_open


@pytest.mark.ci
@pytest.mark.parametrize("how", ["kill", "stop"])
def test_a_consumer_keeps_its_message_when_the_leader_goes_and_its_ack_counts(cluster, how):
    queue = cluster.queue()
    leader, near, far = cluster.leader_and_others(queue)
    publisher = cluster.channel(far)
    holder = Inbox(cluster, near, queue, prefetch=1)
    publisher.basic_publish("", queue, b"held")
    assert holder.take(1) == [(b"held", False)]
    rival = Inbox(cluster, far, queue)

    getattr(cluster, how)(leader)
    publisher.basic_publish("", queue, b"later")
    ((body, is_redelivered),) = rival.take(1)
    assert body == b"later"
    assert how == "kill" or not is_redelivered
    rival.ack()
    holder.ack()
    for inbox in (holder, rival):
        inbox.channel.connection.close()
    assert len(holder.deliveries) == len(rival.deliveries) == 1

    # A message that is still in the queue would come before this one.
    publisher.basic_publish("", queue, b"last")
    assert [body for body, _ in Inbox(cluster, far, queue).take(1)] == [b"last"]


@pytest.mark.ci
def test_workers_of_three_protocols_keep_the_order_of_each_key_when_the_leader_is_killed(cluster):
    queue = "ordered"
    with Admin(cluster.grpc_address(1)) as admin:
        admin.create_queue(queue, ordered=True, max_deliveries=20, backoff_ms=5, backoff_max_ms=20)
    cluster.await_in_sync({queue: 1}, 3)
    leader = cluster.leader_of(queue)
    near, far = (node for node in NODES if node != leader)
    publishers = ordered_workers.Publishers(cluster, near, queue)
    workers = ordered_workers.Workers(cluster, queue)

    def is_drained():
        assert not any(one.done() and one.result() for one in running)
        return len(workers.finished()[0]) == publishers.count * len(ordered_workers.KEYS)

    def have_all_worked(since):
        publishers.publish(rounds=6)
        wait_until(is_drained, 2 * SOON_S)
        return len(workers.finished(since)[1]) == len(running)

    with ThreadPoolExecutor(3) as threads, contextlib.ExitStack() as ending:
        ending.callback(workers.stopping.set)
        running = [
            threads.submit(workers.work_with_grpc, near),
            threads.submit(workers.work_with_kafka),
            threads.submit(workers.work_with_amqp, cluster.channel(far)),
        ]
        wait_until(lambda: have_all_worked(0), 3 * SOON_S)
        with workers.busy_with_a_backlog():
            publishers.publish(rounds=12)
            cluster.kill(leader)
        wait_until(is_drained, 2 * SOON_S)
        since = len(workers.entries)
        wait_until(lambda: have_all_worked(since), 3 * SOON_S)

    ordered_workers.assert_none_begins_early(workers.entries)
    ordered_workers.assert_one_at_a_time(workers.entries)
    with Admin(cluster.grpc_address(near)) as admin:
        assert admin.describe_queue(queue).counts.dead == 1


@pytest.mark.ci
@pytest.mark.parametrize("is_leader", [False, True], ids=["follower", "leader"])
def test_the_messages_that_a_killed_node_held_come_back_soon_as_redelivered(cluster, is_leader):
    queue = cluster.queue()
    leader, follower, survivor = cluster.leader_and_others(queue)
    victim = leader if is_leader else follower
    publisher, bodies = cluster.channel(survivor), [b"a", b"b", b"c"]
    for body in bodies:
        publisher.basic_publish("", queue, body)
    assert Inbox(cluster, victim, queue).take(3) == [(body, False) for body in bodies]
    cluster.kill(victim)
    assert Inbox(cluster, survivor, queue).take(3) == [(body, True) for body in bodies]


@pytest.mark.ci
def test_a_backlog_is_not_redelivered_after_its_leader_was_stopped(cluster):
    queue = cluster.queue({"x-queue-type": "quorum"})
    leader, near, _ = cluster.leader_and_others(queue)
    publisher, bodies = cluster.channel(near), [b"%d" % number for number in range(6)]
    for body in bodies:
        publisher.basic_publish("", queue, body)
    inbox = Inbox(cluster, near, queue, prefetch=3)
    inbox.take(3)
    cluster.stop(leader)
    inbox.ack()
    assert inbox.take(6) == [(body, False) for body in bodies]


@pytest.mark.ci
def test_a_message_is_redelivered_also_after_a_leader_that_had_no_consumer(cluster):
    """The first leader is killed before it stores the lock."""
    queue = cluster.queue()
    leader, follower, _ = cluster.leader_and_others(queue)
    cluster.channel(follower).basic_publish("", queue, b"held")
    assert Inbox(cluster, leader, queue).take(1) == [(b"held", False)]
    cluster.kill(leader)
    cluster.heal().await_in_sync({f"amqp.{queue}": 1}, 3)
    leader, follower, _ = cluster.leader_and_others(queue)
    assert cluster.channel(follower).queue_declare(queue, passive=True).method.message_count == 1
    cluster.stop(leader)
    assert Inbox(cluster, follower, queue).take(1) == [(b"held", True)]


@pytest.mark.ci
def test_a_message_expires_into_the_dead_letter_exchange_after_a_change_of_leader(cluster):
    dead = cluster.queue()
    queue = cluster.queue(
        {"x-message-ttl": 3000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead}
    )
    leader, survivor, _ = cluster.leader_and_others(queue)
    cluster.channel(survivor).basic_publish("", queue, b"late")
    cluster.kill(leader)
    inbox = Inbox(cluster, survivor, dead)
    inbox.take(1)
    _, properties, body = inbox.deliveries[0]
    (death,) = properties.headers["x-death"]
    assert (body, death["reason"], death["queue"]) == (b"late", "expired", queue)


class CeleryWorkers:
    """Workers of `failover_tasks`. Each leads a process group, so that a kill reaches its children."""

    def __init__(self, brokers, queue, log):
        self._environment = os.environ | {"FAILOVER_BROKERS": brokers, "FAILOVER_QUEUE": queue}
        self._running = {}
        self.log = log

    def start(self):
        command = [sys.executable, "-m", "celery", "-A", "failover_tasks", "worker", "--concurrency", "2"]
        with self.log.open("ab") as log:
            process = subprocess.Popen(
                [*command, "--hostname", f"worker{next(_numbers)}@test"],
                cwd=Path(__file__).parent,
                env=self._environment,
                stdout=log,
                stderr=log,
                process_group=0,
            )
        self._running[process.pid] = process

    def kill(self, pid):
        process = self._running.pop(pid)
        os.killpg(pid, signal.SIGKILL)
        process.wait()

    def close(self):
        for pid in list(self._running):
            self.kill(pid)


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "rounds", [pytest.param(2, marks=pytest.mark.ci), pytest.param(12, marks=pytest.mark.long)]
)
def test_celery_with_late_acks_loses_no_task_while_nodes_and_workers_are_killed(cluster, tmp_path, rounds):
    """Each round kills a worker in the middle of a task, and a node: by turns the queue's leader and a follower."""
    queue, done, numbers = f"tasks-{next(_numbers)}", tmp_path / "done", itertools.count()
    done.mkdir()
    brokers = ";".join(f"amqp://guest:guest@{HOST}:{port}//" for port in cluster.ports.values())
    app = Celery(broker=brokers, set_as_current=False)
    app.conf.update(task_default_queue=queue, broker_transport_options={"confirm_publish": True})
    workers, sent = CeleryWorkers(brokers, queue, tmp_path / "workers.log"), set()

    def send(task, count):
        for number in itertools.islice(numbers, count):
            app.send_task(task, [str(done), number], retry_policy={"max_retries": 30})
            sent.add(str(number))
        return number

    def await_tasks(look):
        wait_until(
            look, 60, lambda: f"{sorted(sent - set(os.listdir(done)))}\n{workers.log.read_text()[-6000:]}"
        )

    with app, contextlib.closing(workers):
        workers.start()
        workers.start()
        for number in range(rounds):
            cluster.heal()
            mark = tmp_path / f"hangs-{send('hang', 1)}"
            await_tasks(mark.is_symlink)
            cluster.await_in_sync({f"amqp.{queue}": 1}, 3)
            victim = cluster.leader_and_others(queue)[number % 2]
            send("work", 40)
            cluster.kill(victim)
            workers.kill(int(mark.readlink().name))
            workers.start()
            send("work", 40)
        await_tasks(lambda: set(os.listdir(done)) == sent)
