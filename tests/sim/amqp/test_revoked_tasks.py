"""A held task of Celery is delivered as soon as it is revoked, while the workers still know of that."""

import asyncio
from itertools import count

import pytest
from tests.sim.amqp.celery_tasks import CONTROL, revoke, send_command, send_task, take_ready
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.node.amqp.revocations import held_tasks
from odradek.node.queues.publishing.writer import MessageWriter

NAMES = (f"tasks-{number}" for number in count())
WITH_ACLS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}


def client_of(stage, node=None, **options):
    client = StagedClient(stage, node, pause_s=0, **options)
    client.declare_exchange(CONTROL, "fanout")
    return client


def holding(stage, client, task_ids, arguments=None, **options):
    """Return a new queue that holds these tasks."""
    client.declare(queue := next(NAMES), arguments)
    confirms = [send_task(stage, client, queue, task_id, **options) for task_id in task_ids]
    stage.until(lambda: all(one.done() for one in confirms))
    return queue


def confirmed(stage, confirm):
    stage.until(confirm.done)
    assert confirm.result()


@pytest.fixture(scope="module")
def stage():
    """Its node remembers revocations, so each test has its own task ids."""
    with listening(Stage(WITH_ACLS)) as stage:
        yield stage


@pytest.fixture
def client(stage):
    return client_of(stage)


@pytest.fixture
def three():
    with listening(Stage({"default.replication.factor": 3, "min.insync.replicas": 2}, 3)) as stage:
        yield stage


def roles(stage, queue):
    """Return the leader of a queue, and the two other nodes."""
    leader = stage.cluster.brokers[stage.partition(f"amqp.{queue}").leader_id - 1]
    return leader, *(one for one in stage.cluster.brokers if one is not leader)


def test_revoked_tasks_are_ready_at_the_confirm_and_come_only_once(stage, client):
    queue = holding(stage, client, ["a", "b", "c", "d"], countdown_s=8)
    confirmed(stage, revoke(client, "b"))
    assert take_ready(client, queue) == ["b"]
    confirmed(stage, revoke(client, ["b", "d", "unknown"]))
    assert client.declare(queue, passive=True).message_count == 1
    assert take_ready(client, queue) == ["d"]
    stage.wait(8)
    assert take_ready(client, queue) == ["a", "c"]
    assert client.call("Queue.Delete", queue=queue, if_empty=True).message_count == 0


def test_a_waiting_worker_gets_a_task_that_is_published_after_its_revocation(stage, client):
    queue = holding(stage, client, ["first link"])
    client.consume(queue)
    confirmed(stage, revoke(client, "retried"))
    for _ in range(2):
        send_task(stage, client, queue, "retried")
        stage.wait(0.5)
        assert client.deliveries.popleft().body == b"retried"
    assert not client.deliveries


def test_a_revoked_task_keeps_its_priority_and_its_eta(stage, client):
    queue = holding(stage, client, ["low"], {"x-max-priority": 9}, priority=1)
    confirmed(stage, send_task(stage, client, queue, "high", priority=8))
    confirmed(stage, client.publish("", queue, b"plain", priority=5))
    confirmed(stage, revoke(client, ["low", "high"]))
    assert "eta" in client.get(queue, no_ack=True).properties["headers"]
    assert take_ready(client, queue) == ["plain", "low"]


def test_tasks_are_revoked_by_their_stamps(stage, client):
    queue = holding(stage, client, ["s1", "s2"], headers={"stamps": {"order": ["o-1", "o-2"]}})
    confirmed(stage, send_task(stage, client, queue, "s3", headers={"stamps": {"order": "o-3"}}))
    confirmed(stage, send_command(client, "revoke_by_stamped_headers", headers={"order": "o-2"}))
    assert take_ready(client, queue) == ["s1", "s2"]


def test_a_revocation_in_a_transaction_counts_at_the_commit(stage, client):
    queue = holding(stage, client, ["rolled back", "committed"])
    other = client_of(stage, confirms=False)
    other.call("Tx.Select")
    for task_id, end in ("rolled back", "Tx.Rollback"), ("committed", "Tx.Commit"):
        revoke(other, task_id)
        other.call(end)
    assert take_ready(client, queue) == ["committed"]


def test_purged_tasks_and_the_delay_of_an_exchange_stay_as_they_are(stage, client):
    queue = holding(stage, client, ["purged"])
    client.call("Queue.Purge", queue=queue)
    client.declare_exchange("later", "x-delayed-message", arguments={"x-delayed-type": "direct"})
    client.bind(queue, "later", queue)
    confirmed(
        stage, send_task(stage, client, queue, "later", 0, exchange="later", headers={"x-delay": 60_000})
    )
    confirmed(stage, revoke(client, ["purged", "later"]))
    assert take_ready(client, queue) == []


def test_a_revocation_reaches_only_queues_of_its_virtual_host_that_its_client_may_write_to(stage, client):
    stranger = client_of(stage, virtual_host="other")
    own, forbidden = holding(stage, client, ["same"]), holding(stage, client, ["same"])
    elsewhere = holding(stage, stranger, ["same"])
    confirmed(stage, revoke(stranger, "unknown"))  # so that its queue has an index too
    only_read = {"principal": "User:*", "host": "*", "operation": 3, "permission_type": 3}
    topic = {"resource_type": 2, "resource_name": f"amqp.{forbidden}", "resource_pattern_type": 3}
    assert not stage.ask("CREATE_ACLS", creations=[only_read | topic]).results[0].error_code
    confirmed(stage, revoke(client, "same"))
    assert take_ready(client, own) == ["same"]
    assert take_ready(client, forbidden) == take_ready(stranger, elsewhere) == []


def test_each_held_task_is_read_once_however_many_revocations_come(stage, client, monkeypatch):
    read, names_of_task = [], held_tasks.names_of_task
    monkeypatch.setattr(held_tasks, "names_of_task", lambda one: read.append(one) or names_of_task(one))
    own = client_of(stage, virtual_host="many")
    queue = holding(stage, own, [f"many-{number}" for number in range(100)])
    stage.wait(1)
    assert not read
    for number in range(0, 100, 10):
        confirmed(stage, revoke(own, f"many-{number}"))
    assert own.declare(queue, passive=True).message_count == 10
    assert len(read) == 100


def test_revoked_tasks_wait_for_room_among_the_open_records(stage, client):
    task_ids = [f"room-{number}" for number in range(60)]
    queue = holding(stage, client, task_ids)
    stage.configure("GROUP", f"amqp.{queue}", {"odradek.share.max.open.records": 100})
    confirmed(stage, revoke(client, task_ids))
    assert client.declare(queue, passive=True).message_count == 50
    client.consume(queue, no_ack=True)
    stage.wait(6)
    assert [one.body.decode() for one in client.deliveries] == task_ids


def test_a_confirmed_revocation_outlasts_a_power_cut_of_the_only_node():
    with listening(Stage()) as stage:
        client = client_of(stage)
        queue = holding(stage, client, ["a", "b"], countdown_s=30)
        confirmed(stage, revoke(client, "b"))
        stage.node.cut_power()
        stage.start(stage.node)
        client = client_of(stage)
        assert take_ready(client, queue) == ["b"]
        stage.wait(30)
        assert take_ready(client, queue) == ["a"]


def test_a_revoked_task_that_a_worker_had_at_a_crash_comes_again_with_the_flag():
    with listening(Stage()) as stage:
        client = client_of(stage)
        queue = holding(stage, client, ["a", "b"])
        confirmed(stage, revoke(client, "b"))
        client.consume(queue)
        assert not client.receive().is_redelivered
        stage.node.cut_power()
        stage.start(stage.node)
        assert client_of(stage).get(queue).is_redelivered


@pytest.mark.ci
@pytest.mark.parametrize("fault", ["none", "pause", "cut off", "kill"])
def test_a_revocation_at_another_node_outlasts_a_fault_of_the_leader(three, fault):
    queue = holding(three, client_of(three), ["a", "b"])
    leader, second, third = roles(three, queue)
    revoker, worker = client_of(three, second), client_of(three, third)
    worker.consume(queue)
    if fault == "pause":
        leader.freeze()
    elif fault == "cut off":
        three.cluster.network.cut(second.machine, leader.machine)
        three.cluster.network.reset_some(second.machine, leader.machine, 1)
    elif fault == "kill":
        leader.kill()
    confirmed(three, revoke(revoker, "b"))
    if fault == "pause":
        leader.thaw()
    three.wait(5)
    three.cluster.network.mend()
    assert worker.receive().body == b"b"
    three.wait(10)
    assert not worker.deliveries


@pytest.mark.ci
def test_a_task_that_is_published_after_a_rolling_restart_meets_its_revocation(three):
    client = client_of(three)
    queue = holding(three, client, [])
    confirmed(three, revoke(client, "late"))
    for node in three.cluster.brokers:
        three.stop(node)
        three.start(node)
    client = client_of(three)
    client.consume(queue)
    send_task(three, client, queue, "late")
    assert client.receive().body == b"late"


def test_a_worker_gets_the_command_before_the_task(stage, client, monkeypatch):
    queue = holding(stage, client, ["overtaking"])
    client.declare(mailbox := next(NAMES))
    client.call("Queue.Bind", queue=mailbox, exchange=CONTROL)
    worker = client_of(stage)
    for one in (queue, mailbox):
        worker.call("Basic.Consume", queue=one, consumer_tag=one, no_ack=True)
    append = MessageWriter._append

    def append_late(*arguments):
        asyncio.get_running_loop().call_later(0.3, append, *arguments)

    monkeypatch.setattr(MessageWriter, "_append", append_late)
    confirmed(stage, revoke(client, "overtaking"))
    stage.until(lambda: len(worker.deliveries) == 2)
    assert worker.deliveries[1].body == b"overtaking"
    client.call("Queue.Delete", queue=mailbox)
