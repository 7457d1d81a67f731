"""A client that holds a message for longer than its consumer timeout loses its channel, and the message comes again."""

from itertools import count

import pytest
from tests.sim.amqp.policies import StagedPolicies
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

SETTING = "odradek.amqp.consumer.timeout.ms"
_numbers = count()


@pytest.fixture(scope="module")
def stage():
    with listening(Stage()) as stage:
        yield stage


def timeout(ms):
    return None if ms is None else {"x-consumer-timeout": ms}


def new_queue(stage, timeout_ms=None, messages=1):
    name = f"queue-{next(_numbers)}"
    client = StagedClient(stage, pause_s=0.01)
    client.declare(name, timeout(timeout_ms))
    for number in range(messages):
        client.publish("", name, b"%d" % number)
    client.close()
    return name


def consumer_of(stage, queue, timeout_ms=None, **options):
    client = StagedClient(stage, pause_s=0, confirms=False)
    client.consume(queue, consumer_tag=queue, arguments=timeout(timeout_ms), **options)
    return client


def assert_closed_after(stage, client, seconds):
    stage.wait(seconds - 0.1)
    assert not client.closed
    stage.wait(0.2)
    assert client.closed.code == 406


def deliveries_of(stage):
    clients = stage.node.broker.node.amqp.clients
    return [channel.deliveries for client in clients for channel in client.channels.values()]


@pytest.mark.parametrize(
    ("of_consumer", "of_queue", "of_cluster", "in_effect"),
    [(None, None, 1000, 1000), (None, 2000, 1000, 2000), (3000, 2000, 1000, 3000), (500, None, None, 500)],
)
def test_the_most_specific_timeout_closes_the_channel(stage, of_consumer, of_queue, of_cluster, in_effect):
    stage.configure("BROKER", "", {SETTING: of_cluster})
    queue = new_queue(stage, of_queue)
    hung = consumer_of(stage, queue, of_consumer)
    healthy = consumer_of(stage, queue, 60_000)
    assert_closed_after(stage, hung, in_effect / 1000)
    stage.configure("BROKER", "", {SETTING: None})
    text = f"PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out. Timeout value used: {in_effect} ms."
    assert str(hung.closed).startswith(text)
    assert healthy.receive().is_redelivered
    healthy.close()


def test_without_a_timeout_nothing_is_watched(stage):
    plain = consumer_of(stage, new_queue(stage))
    unanswering = consumer_of(stage, new_queue(stage, 100), no_ack=True)
    stage.wait(1)
    assert [one._timeouts for one in deliveries_of(stage)] == [None, None]
    plain.close()
    unanswering.close()


def test_a_message_of_basic_get_times_out(stage):
    client = StagedClient(stage)
    client.get(new_queue(stage, 1000))
    assert_closed_after(stage, client, 1)


def test_a_client_times_out_while_its_get_waits_for_the_socket(stage):
    queue = new_queue(stage, 1000, messages=2)
    hung = StagedClient(stage, pause_s=0)
    hung.get(queue)
    link = deliveries_of(stage)[-1]._link
    link._is_throttled = True
    hung.send("Basic.Get", queue=queue)
    assert_closed_after(stage, hung, 1)


def test_a_message_times_out_after_its_consumer_is_cancelled(stage):
    queue = new_queue(stage)
    client = consumer_of(stage, queue, 1000)
    client.receive()
    client.cancel(queue)
    assert_closed_after(stage, client, 1)


def test_each_message_has_its_own_time(stage):
    client = consumer_of(stage, new_queue(stage, 1000, messages=4), prefetch=1)
    for _ in range(3):
        delivery = client.receive()
        stage.wait(0.7)
        client.ack(delivery)
    assert_closed_after(stage, client, 1)


def test_a_short_timeout_does_not_wait_behind_a_long_one(stage):
    client = consumer_of(stage, new_queue(stage, 2**63 - 1))
    client.consume(new_queue(stage, 1000))
    assert_closed_after(stage, client, 1)


@pytest.mark.ci
def test_answered_messages_are_forgotten_behind_one_that_is_held(stage):
    client = consumer_of(stage, new_queue(stage, 50_000, messages=100), prefetch=2)
    client.receive()
    for _ in range(99):
        client.ack(client.receive())
    (deliveries,) = deliveries_of(stage)
    assert sum(map(len, deliveries._timeouts._handed.values())) < 50
    stage.until(lambda: client.closed)


def test_an_answer_counts_in_an_open_transaction_until_it_is_rolled_back(stage):
    client = consumer_of(stage, new_queue(stage, 1000))
    client.call("Tx.Select")
    client.ack(client.receive())
    stage.wait(2)
    client.call("Tx.Rollback")
    assert_closed_after(stage, client, 1)


def test_a_policy_applies_to_a_message_that_is_held(stage):
    queue = new_queue(stage)
    client = consumer_of(stage, queue)
    client.receive()
    policies = StagedPolicies(stage)
    policies.put(queue, f"^{queue}$", {"consumer-timeout": 2000})
    policies.put(queue, f"^{queue}$", {"consumer-timeout": 60_000})
    stage.wait(3)
    assert not client.closed
    policies.put(queue, f"^{queue}$", {"consumer-timeout": 2000})
    stage.wait(0.1)
    assert client.closed.code == 406
