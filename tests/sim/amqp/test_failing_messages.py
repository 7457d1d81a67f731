"""A message that always fails lets the others of a quorum queue pass, and is not dropped."""

from itertools import count

import pytest
from tests.sim.amqp.client import Closed
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

QUORUM = {"x-queue-type": "quorum"}
NAMES = (f"queue-{number}" for number in count())


@pytest.fixture(scope="module")
def stage():
    with listening(Stage()) as stage:
        yield stage


def client_of(stage, node=None):
    return StagedClient(stage, node, pause_s=0.002)


def filled(stage, bodies, arguments=QUORUM):
    """Return a new queue with these messages. A body that begins with `bad` has a high priority."""
    client, queue = client_of(stage), next(NAMES)
    client.declare(queue, arguments)
    for body in bodies:
        stage.until(client.publish("", queue, body, priority=9 if body.startswith(b"bad") else 0).done)
    client.close()
    return queue


def fail(client, times):
    for _ in range(times):
        client.nack(client.receive())


def backing_off(stage, arguments=QUORUM):
    """Return a client, and a queue whose one message has begun a back-off of over a second."""
    client, queue = client_of(stage), filled(stage, [b"bad"], arguments)
    tag = client.consume(queue, prefetch=1)
    fail(client, 27)
    client.cancel(tag)
    return client, queue


@pytest.mark.parametrize(
    ("arguments", "requeue"),
    [
        (QUORUM, lambda client, message: client.nack(message)),
        (QUORUM | {"x-delivery-limit": -1}, lambda client, message: client.reject(message, requeue=True)),
        (QUORUM | {"x-delivery-limit": 10**6}, lambda client, _: client.call("Basic.Recover", requeue=True)),
    ],
)
def test_the_others_pass_after_twenty_deliveries(stage, arguments, requeue):
    client = client_of(stage)
    client.consume(filled(stage, [b"bad", b"a", b"b"], arguments), prefetch=1)
    seen = []
    while b"b" not in seen and len(seen) < 30:
        message = client.receive()
        seen.append(message.body)
        if message.body == b"bad":
            requeue(client, message)
        else:
            client.ack(message)
    assert seen[:21] == [b"bad"] * 20 + [b"a"]
    assert seen[-1] == b"b"
    assert client.receive().body == b"bad"
    client.close()


@pytest.mark.ci
@pytest.mark.parametrize("arguments", [{}, QUORUM | {"x-delivery-limit": 30}])
def test_a_classic_queue_and_one_with_a_delivery_limit_keep_their_order(stage, arguments):
    client = client_of(stage)
    client.consume(filled(stage, [b"bad", b"a"], arguments), prefetch=1)
    for _ in range(31):
        message = client.receive()
        assert message.body == b"bad"
        client.nack(message)
    client.close()


@pytest.mark.ci
def test_a_message_passes_urgent_ones_that_take_longer_to_fail_than_they_back_off(stage):
    client = client_of(stage)
    client.consume(filled(stage, [b"bad 1", b"bad 2", b"a"]), prefetch=1)
    fail(client, 38)
    for _ in range(12):
        if (message := client.receive()).body == b"a":
            break
        stage.wait(6)
        client.nack(message)
    assert message.body == b"a"
    client.close()


def test_a_message_that_backs_off_is_counted_and_purged(stage):
    client, queue = backing_off(stage)
    assert client.get(queue) is None
    assert client.declare(queue, passive=True).message_count == 1
    with pytest.raises(Closed, match="not empty"):
        client_of(stage).call("Queue.Delete", queue=queue, if_empty=True)
    assert client.call("Queue.Purge", queue=queue).message_count == 1
    stage.wait(5)
    assert client.get(queue) is None


@pytest.mark.ci
def test_basic_get_has_the_message_again_within_five_seconds(stage):
    client, queue = backing_off(stage)
    for _ in range(4):
        stage.wait(5)
        client.nack(client.get(queue))
        assert client.get(queue) is None


def test_a_message_expires_while_it_backs_off(stage):
    client, queue = backing_off(stage, QUORUM | {"x-message-ttl": 4000})
    stage.wait(4)
    assert client.declare(queue, passive=True).message_count == 0


@pytest.mark.ci
def test_a_consumer_that_dies_on_a_message_gets_to_those_it_prefetches_with_it(stage):
    queue, done = filled(stage, [b"bad", b"a", b"b"]), []
    for _ in range(21):
        client = client_of(stage)
        client.consume(queue, prefetch=10)
        while (message := client.receive()).body != b"bad":
            done.append(message.body)
            client.ack(message)
        client.abort()
    assert done == [b"a", b"b"]


@pytest.mark.ci
def test_a_message_that_backs_off_outlasts_its_leader():
    settings = {"default.replication.factor": 3, "min.insync.replicas": 2}
    with listening(Stage(settings, 3)) as stage:
        _, queue = backing_off(stage)
        leader = stage.cluster.brokers[stage.partition(f"amqp.{queue}").leader_id - 1]
        stage.stop(leader)
        client = client_of(stage, next(one for one in stage.cluster.brokers if one is not leader))
        client.consume(queue, prefetch=1)
        message = client.receive()
        assert message.properties["headers"]["x-delivery-count"] >= 27
        stage.until(client.publish("", queue, b"a").done)
        client.nack(message)
        assert client.receive().body == b"a"
