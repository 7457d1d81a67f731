"""Dead letters reach each of their queues in the order in which their messages died, in virtual time."""

from random import Random

import pytest
from tests.sim.amqp.dead_letters import (
    AT_LEAST_ONCE,
    Inbox,
    at_once,
    dead_letters_to,
    holding,
    led_by,
    publish_numbers,
    three_nodes,
)
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.node.queues.admin import counting


@pytest.fixture
def stage():
    with listening(Stage()) as stage:
        yield stage


def numbers_of(deliveries):
    return [int(one.body) for one in deliveries]


def reject_each(stage, client, deliveries, pause_s=0.0):
    at_once(stage, client, lambda raw: [raw.reject(one) for one in deliveries], pause_s)


@pytest.mark.parametrize(
    "count", [pytest.param(450, marks=pytest.mark.ci), pytest.param(20_000, marks=pytest.mark.long)]
)
def test_one_nack_of_many_messages(stage, count):
    client = StagedClient(stage)
    inbox = Inbox(stage, "dead")
    client.declare("work", dead_letters_to("dead"))
    publish_numbers(stage, client, "work", range(count))
    worker, held = holding(stage, "work", count)
    worker.nack(held[-1], requeue=False, multiple=True)
    assert inbox.wait_for(count) == list(range(count))


def test_single_rejects_in_any_order_and_requeues_beyond_the_limit(stage):
    client = StagedClient(stage)
    inbox = Inbox(stage, "dead")
    client.declare("work", dead_letters_to("dead") | {"x-delivery-limit": 0})
    publish_numbers(stage, client, "work", range(60))
    worker, held = holding(stage, "work", 60)
    Random(1).shuffle(held)
    at_once(stage, worker, lambda raw: [raw.reject(one, requeue=one.tag % 3 == 0) for one in held])
    assert inbox.wait_for(60) == numbers_of(held)


def test_one_nack_of_messages_with_priorities_keeps_the_order_of_their_delivery(stage):
    client = StagedClient(stage)
    inbox = Inbox(stage, "dead")
    client.declare("work", dead_letters_to("dead") | {"x-max-priority": 3})
    for number in range(9):
        publish_numbers(stage, client, "work", [number], priority=number % 3)
    worker, held = holding(stage, "work", 9)
    worker.nack(held[-1], requeue=False, multiple=True)
    assert inbox.wait_for(9) == [2, 5, 8, 1, 4, 7, 0, 3, 6]


@pytest.mark.ci
@pytest.mark.parametrize("end", ["close", "abort"])
def test_a_consumer_that_ends_at_the_delivery_limit(stage, end):
    client = StagedClient(stage)
    inbox = Inbox(stage, "dead")
    client.declare("work", dead_letters_to("dead") | {"x-delivery-limit": 0})
    publish_numbers(stage, client, "work", range(250))
    worker, held = holding(stage, "work", 250)
    worker.ack(held.pop(7))
    getattr(worker, end)()
    assert inbox.wait_for(249) == numbers_of(held)


@pytest.mark.parametrize(
    ("count", "size"),
    [
        pytest.param(450, 0, marks=pytest.mark.ci),
        pytest.param(12, 300_000, marks=pytest.mark.ci),
        pytest.param(5_000, 0, marks=pytest.mark.long),
        pytest.param(1_000, 20_000, marks=pytest.mark.long),
    ],
)
def test_a_burst_through_a_chain_of_delay_queues_and_a_fanout(stage, count, size):
    client = StagedClient(stage)
    inboxes = [Inbox(stage, name) for name in ("left", "right")]
    for name in "left", "right":
        client.bind(name, "amq.fanout")
    client.declare("second", {"x-dead-letter-exchange": "amq.fanout", "x-message-ttl": 300})
    client.declare("first", dead_letters_to("second"))
    publish_numbers(stage, client, "first", range(count), size=size, expiration="500")
    for inbox in inboxes:
        assert inbox.wait_for(count) == list(range(count))


@pytest.mark.parametrize(
    "seed",
    [pytest.param(0, marks=pytest.mark.ci), *(pytest.param(seed, marks=pytest.mark.long) for seed in (1, 2))],
)
def test_a_steady_stream_expires_in_order_beside_a_slow_consumer(stage, seed):
    client, random = StagedClient(stage), Random(seed)
    inbox = Inbox(stage, "dead")
    client.declare("wait", dead_letters_to("dead") | {"x-message-ttl": 150})
    worker = StagedClient(stage, pause_s=0)
    worker.consume("wait", prefetch=2)
    count = 0
    consumed = []
    for _ in range(60 if seed else 15):
        burst = range(count, count + random.choice([1, 5, 40, 700 if seed else 60]))
        count = burst.stop
        publish_numbers(stage, client, "wait", burst)
        stage.wait(random.random() / 10)
        if worker.deliveries:
            consumed.append(worker.receive())
            worker.ack(consumed[-1])
    stage.wait(1)
    consumed += worker.deliveries
    expired = sorted(set(range(count)) - set(numbers_of(consumed)))
    assert inbox.wait_for(len(expired)) == expired


def test_messages_that_a_fetch_has_taken_ahead_expire_before_later_ones(stage, monkeypatch):
    monkeypatch.setattr(counting, "sweep_open", lambda *_: iter(()))  # as if the fetch came just after it
    client = StagedClient(stage)
    inbox = Inbox(stage, "dead")
    client.declare("wait", dead_letters_to("dead") | {"x-message-ttl": 500})
    publish_numbers(stage, client, "wait", range(50))
    client.consume("wait", prefetch=1)
    assert inbox.wait_for(49) == list(range(1, 50))


@pytest.mark.ci
def test_retries_behind_a_delay_queue(stage):
    client = StagedClient(stage)
    client.declare("wait", dead_letters_to("work") | {"x-message-ttl": 200})
    client.declare("work", dead_letters_to("wait"))
    publish_numbers(stage, client, "work", range(250))
    worker, held = holding(stage, "work", 250)
    worker.nack(held[-1], requeue=False, multiple=True)
    stage.until(lambda: len(worker.deliveries) == 500)
    assert numbers_of(worker.deliveries) == 2 * list(range(250))


@pytest.mark.parametrize(
    "count", [pytest.param(120, marks=pytest.mark.ci), pytest.param(20_000, marks=pytest.mark.long)]
)
def test_equal_delays_of_an_exchange(stage, count):
    client = StagedClient(stage)
    inbox = Inbox(stage, "work", prefetch=7)
    client.declare_exchange("later", "x-delayed-message", arguments={"x-delayed-type": "fanout"})
    client.bind("work", "later")
    for first in range(0, count, count // 12):
        numbers = range(first, min(first + count // 12, count))
        publish_numbers(stage, client, "", numbers, exchange="later", headers={"x-delay": 100})
        stage.wait(0.02)
    assert inbox.wait_for(count) == list(range(count))


@pytest.mark.ci
def test_a_new_binding_serves_the_oldest_dead_letter_first_also_after_a_restart(stage):
    client = StagedClient(stage)
    client.declare("work", AT_LEAST_ONCE | {"x-dead-letter-exchange": "amq.fanout"})
    publish_numbers(stage, client, "work", range(260))
    worker, held = holding(stage, "work", 260)
    Random(1).shuffle(held)
    reject_each(stage, worker, held[:250], pause_s=3)
    stage.restart()
    inbox = Inbox(stage, "dead")
    worker, rest = holding(stage, "work", 10)
    stage.wait(5)
    worker.bind("dead", "amq.fanout")
    reject_each(stage, worker, rest)
    assert inbox.wait_for(260) == numbers_of(held[:250] + rest)


@pytest.mark.ci
def test_a_queue_that_is_down_holds_up_only_its_own_dead_letters():
    with three_nodes() as stage:
        client = StagedClient(stage)
        client.declare("down")
        inbox = Inbox(stage, "up")
        client.declare("work", {"x-dead-letter-exchange": "amq.fanout"})
        for name, node_id in ("work", 1), ("up", 2), ("down", 3):
            stage.reassign(f"amqp.{name}", node_id)
            stage.configure("TOPIC", f"amqp.{name}", {"min.insync.replicas": 1})
        for name in "up", "down":
            client.bind(name, "amq.fanout")
        publish_numbers(stage, client, "work", range(500))
        worker, held = holding(stage, "work", 500)
        stage.stop(stage.other)
        worker.nack(held[449], requeue=False, multiple=True)
        assert inbox.numbers == list(range(450))
        stage.wait(40)
        stage.start(stage.other)
        reject_each(stage, worker, held[450:])
        assert Inbox(stage, "down").wait_for(500) == list(range(500))
        assert inbox.numbers == list(range(500))


@pytest.mark.ci
@pytest.mark.parametrize(
    ("victim", "fault"),
    [("work", "kill"), ("work", "stop"), ("work", "freeze"), ("dead", "kill"), ("dead", "freeze")],
)
def test_first_arrivals_keep_their_order_through_a_failover(victim, fault):
    with three_nodes() as stage:
        client = StagedClient(stage)
        inbox = Inbox(stage, "dead")
        client.declare("work", dead_letters_to("dead"))
        leaders = {"work": led_by(stage, "work", 2), "dead": led_by(stage, "dead", 3)}
        publish_numbers(stage, client, "work", range(120))
        worker, held = holding(stage, "work", 120)
        Random(1).shuffle(held)
        for at in range(0, 120, 2):
            reject_each(stage, worker, held[at : at + 2], pause_s=0.001 if at <= 20 else at / 400)
            if at == 20:
                getattr(leaders[victim], fault)()
        stage.until(lambda: len(set(inbox.numbers)) == 120)
        assert list(dict.fromkeys(inbox.numbers)) == numbers_of(held)


@pytest.mark.ci
def test_a_delay_queue_keeps_its_order_when_its_leader_is_killed_between_two_batches():
    with three_nodes() as stage:
        client = StagedClient(stage)
        inbox = Inbox(stage, "dead")
        client.declare("wait", dead_letters_to("dead") | {"x-message-ttl": 1000})
        leader = led_by(stage, "wait", 2)
        led_by(stage, "dead", 3)
        publish_numbers(stage, client, "wait", range(700))
        inbox.wait_for(1)
        leader.kill()
        assert len(inbox.numbers) < 700
        stage.until(lambda: len(set(inbox.numbers)) == 700)
        assert list(dict.fromkeys(inbox.numbers)) == list(range(700))
