"""The length limits of declared queues, in virtual time. The body of each message is a number."""

import asyncio
from random import Random

import pytest
from tests.sim.amqp.celery_tasks import send_task
from tests.sim.amqp.client import Closed
from tests.sim.amqp.dead_letters import AT_LEAST_ONCE, at_once, dead_letters_to, led_by, three_nodes
from tests.sim.amqp.policies import StagedPolicies
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.health.checks import CheckedStage

from odradek.node.queues.consuming.share_member import ShareMember
from odradek.node.queues.dead_letters import to_exchange
from odradek.node.queues.limits.log_reading import LogReading
from odradek.node.queues.publishing.remote import RemoteAppender
from odradek.node.queues.publishing.writer import MessageWriter
from odradek.proto.kafka.errors import ErrorCode

REJECT = {"x-overflow": "reject-publish"}
OVERFLOWS = pytest.mark.parametrize("overflow", [{}, REJECT], ids=["drop-head", "reject-publish"])


@pytest.fixture(scope="module")
def stage():
    with listening(CheckedStage()) as stage:
        yield stage


@pytest.fixture
def client(stage):
    """A client that has declared the queue `dead`. All queues go with the test."""
    client = StagedClient(stage, pause_s=0.1)
    client.declare("dead")
    yield client
    cleaner = StagedClient(stage)
    for queue in ("q", "other", "dead"):
        cleaner.delete(queue)


def confirmed(stage, client, numbers, *, to=("", "q"), size=0, **properties):
    """Publish a burst, and return the numbers that get an ack."""

    def publish(raw):
        return {one: raw.publish(*to, str(one).encode().ljust(size), **properties) for one in numbers}

    confirms = at_once(stage, client, publish)
    stage.until(lambda: all(one.done() for one in confirms.values()))
    assert all(one.result() is not None for one in confirms.values()), client.closed
    return [number for number, confirm in confirms.items() if confirm.result()]


def taken(client, queue="q"):
    return [int(one.body) for one in iter(lambda: client.get(queue, no_ack=True), None)]


def dead_letters(stage, client):
    stage.wait(1)
    return taken(client, "dead")


def received(stage, consumer):
    stage.wait(2)
    return [int(one.body) for one in consumer.deliveries]


def counts(stage, queue="q"):
    return stage.admin("describe_queue", f"amqp.{queue}").counts


def test_the_oldest_messages_become_dead_letters_and_one_in_progress_does_not_count(stage, client):
    client.declare("q", {"x-max-length": 3} | dead_letters_to("dead"))
    confirmed(stage, client, [0])
    held = client.get("q")
    assert confirmed(stage, client, range(1, 7)) == [1, 2, 3, 4, 5, 6]
    assert client.declare("q", passive=True).message_count == 3
    client.nack(held)
    stage.wait(1)
    assert client.get("dead", no_ack=True).properties["headers"]["x-death"][0]["reason"] == "maxlen"
    assert dead_letters(stage, client) == [2, 3, 0]
    assert taken(client) == [4, 5, 6]


def test_without_dead_letters_the_oldest_messages_are_counted_as_discarded(stage, client):
    client.declare("q", {"x-max-length": 3})
    confirmed(stage, client, range(5))
    assert counts(stage).discards == {"length_limit": 2}


def test_the_limit_applies_at_once_if_a_get_has_loaded_the_queue(stage, client):
    client.declare("q", {"x-max-length": 5})
    assert client.get("q") is None
    confirmed(stage, client, range(7))
    assert taken(client) == [2, 3, 4, 5, 6]


def test_the_highest_priority_is_dropped_first(stage, client):
    client.declare("q", {"x-max-length": 2, "x-max-priority": 5} | dead_letters_to("dead"))
    for number, priority in enumerate([1, 5, 0, 3]):
        confirmed(stage, client, [number], priority=priority)
    assert (dead_letters(stage, client), taken(client)) == ([1, 3], [0, 2])


def test_bodies_count_for_the_bytes_and_an_oversized_message_empties_the_queue(stage, client):
    client.declare("q", {"x-max-length-bytes": 30} | dead_letters_to("dead"))
    confirmed(stage, client, range(5), size=10, headers={"long": "x" * 100})
    assert dead_letters(stage, client) == [0, 1]
    confirmed(stage, client, [5], size=31)
    assert (dead_letters(stage, client), taken(client)) == ([2, 3, 4, 5], [])


@pytest.mark.parametrize(("kind", "room"), [("classic", 3), ("quorum", 4)])
def test_a_full_queue_nacks_until_a_get_or_a_purge_makes_room(stage, client, kind, room):
    client.declare("q", {"x-max-length": 3, "x-queue-type": kind} | REJECT)
    assert confirmed(stage, client, range(10)) == list(range(room))
    held = client.get("q")
    assert confirmed(stage, client, [10, 11]) == [10]
    client.nack(held)  # a requeue may exceed the limit
    assert client.call("Queue.Purge", queue="q").message_count == room + 1
    assert confirmed(stage, client, range(10)) == list(range(room))
    assert taken(client) == list(range(room))


def test_the_messages_that_a_closed_channel_returns_leave_no_credit(stage, client):
    client.declare("q", {"x-max-length": 2} | REJECT)
    confirmed(stage, client, range(2))
    consumer = StagedClient(stage)
    consumer.consume("q")
    stage.until(lambda: len(consumer.deliveries) == 2)
    with pytest.raises(Closed):
        consumer.declare("missing", passive=True)
    assert confirmed(stage, client, [2, 3]) == []


def test_a_small_message_passes_a_refused_large_one(stage, client):
    client.declare("q", {"x-max-length-bytes": 5} | REJECT)
    assert confirmed(stage, client, [100, 200, 3, 40, 5, 6]) == [100, 3, 5]
    assert taken(client) == [100, 3, 5]


def test_a_refused_message_becomes_a_dead_letter_if_the_queue_asks_for_that(stage, client):
    client.declare("q", {"x-max-length": 2, "x-overflow": "reject-publish-dlx"} | dead_letters_to("dead"))
    assert confirmed(stage, client, range(6)) == [0, 1]
    assert client.get("dead", no_ack=True).properties["headers"]["x-death"][0]["reason"] == "maxlen"
    assert (taken(client, "dead"), taken(client)) == ([3, 4, 5], [0, 1])


def test_the_other_queues_of_a_fanout_keep_their_copies(stage, client):
    client.declare("q", {"x-max-length": 1} | REJECT)
    client.declare("other")
    for queue in ("q", "other"):
        client.bind(queue, "amq.fanout")
    assert confirmed(stage, client, range(3), to=("amq.fanout", "")) == [0]
    assert (taken(client), taken(client, "other")) == ([0], [0, 1, 2])


def test_a_publisher_without_confirms_stays_connected_and_a_commit_fails(stage, client):
    client.declare("q", {"x-max-length": 1} | REJECT)
    plain = StagedClient(stage, confirms=False)
    for body in (b"0", b"1"):
        plain.publish("", "q", body)
    plain.call("Tx.Select")
    plain.publish("", "q", b"2")
    with pytest.raises(Closed, match=r"the queue 'amqp\.q' is full: its limit is 1 message") as closed:
        plain.call("Tx.Commit")
    assert (closed.value.code, taken(client)) == (406, [0])


@pytest.mark.ci
@OVERFLOWS
def test_expiry_makes_room(stage, client, overflow):
    client.declare("q", {"x-max-length": 2} | overflow)
    confirmed(stage, client, [0])
    confirmed(stage, client, [1], expiration="200")
    stage.wait(0.5)
    assert confirmed(stage, client, [2]) == [2]
    assert taken(client) == [0, 2]


@pytest.mark.ci
def test_delayed_messages_count_only_once_they_are_due(stage, client):
    client.declare_exchange("later", "x-delayed-message", arguments={"x-delayed-type": "fanout"})
    client.declare("q", {"x-max-length": 2} | dead_letters_to("dead"))
    client.declare("other", {"x-max-length": 2} | REJECT)
    for queue in ("q", "other"):
        client.bind(queue, "later")
    assert confirmed(stage, client, [0, 1, 2], to=("later", ""), headers={"x-delay": 400_000}) == [0, 1, 2]
    assert confirmed(stage, client, [3], to=("later", "")) == [3]
    assert dead_letters(stage, client) == []
    stage.wait(400)
    assert len(dead_letters(stage, client)) == 2
    assert confirmed(stage, client, [4], to=("", "other")) == []


@pytest.mark.ci
@pytest.mark.parametrize(("overflow", "at_first"), [("drop-head", [0, 1, 2]), ("reject-publish", [])])
def test_no_task_of_celery_is_dropped_because_many_are_due_together(stage, client, overflow, at_first):
    client.declare("q", {"x-max-length": 1, "x-overflow": overflow})
    kept_by_worker = []
    for number in range(3):
        send_task(stage, client, "q", str(number), countdown_s=30)
        kept_by_worker += taken(client)
    assert kept_by_worker == at_first
    stage.wait(30)
    assert kept_by_worker + taken(client) == [0, 1, 2]


@pytest.mark.ci
@pytest.mark.parametrize("policy_after_s", [0, 30])
@pytest.mark.parametrize("overflow", ["drop-head", "reject-publish"])
def test_held_tasks_do_not_count_for_a_later_limit(stage, client, overflow, policy_after_s):
    client.declare("q")
    for number in range(3):
        send_task(stage, client, "q", str(number), countdown_s=20)
    stage.wait(policy_after_s)
    StagedPolicies(stage).put("short", "^q$", {"max-length": 1, "overflow": overflow})
    stage.wait(30 - policy_after_s)
    is_confirmed = confirmed(stage, client, [3]) == [3]
    stage.wait(1)
    found = taken(client)
    StagedPolicies(stage).delete("short")
    assert is_confirmed and sorted(found) == [0, 1, 2, 3]


@pytest.mark.ci
@pytest.mark.parametrize(
    "arguments", [{"x-max-length": 0}, {"x-max-length-bytes": 4}, {"x-max-length": 1} | REJECT], ids=str
)
def test_a_waiting_consumer_gets_a_whole_burst_and_nothing_is_kept_for_it_once_it_has_left(
    stage, client, arguments
):
    client.declare("q", arguments)
    consumer = StagedClient(stage)
    tag = consumer.consume("q")
    assert confirmed(stage, client, range(700)) == list(range(700))
    assert received(stage, consumer) == list(range(700))
    consumer.cancel(tag)
    confirmed(stage, client, range(1000, 1005))
    assert len(taken(client)) == arguments.get("x-max-length", 1)


def test_a_consumer_gets_the_first_messages_of_a_burst_as_far_as_its_credit_goes(stage, client):
    client.declare("q", {"x-max-length": 2} | dead_letters_to("dead"))
    consumer = StagedClient(stage)
    consumer.consume("q", prefetch=20)
    confirmed(stage, client, range(25))
    assert received(stage, consumer) == list(range(20))
    assert (dead_letters(stage, client), taken(client)) == ([20, 21, 22], [23, 24])


@pytest.mark.parametrize("kind", ["classic", pytest.param("quorum", marks=pytest.mark.ci)])
def test_a_full_queue_takes_dead_letters_and_refuses_publishers(stage, client, kind):
    client.declare("other", {"x-max-length": 2, "x-queue-type": kind} | REJECT)
    client.declare("q", {"x-message-ttl": 50} | dead_letters_to("other"))
    confirmed(stage, client, range(5))
    stage.wait(3)
    assert confirmed(stage, client, [5], to=("", "other")) == []
    assert (counts(stage).dead_pending, taken(client, "other")) == (0, [0, 1, 2, 3, 4])


@pytest.mark.ci
@pytest.mark.parametrize("overflow", ["reject-publish", "reject-publish-dlx"])
def test_a_dead_letter_that_must_arrive_waits_for_room_and_holds_up_no_other(stage, client, overflow):
    client.declare("other", {"x-max-length": 2, "x-overflow": overflow} | dead_letters_to("dead"))
    client.declare("q", AT_LEAST_ONCE | {"x-message-ttl": 50, "x-dead-letter-exchange": "amq.fanout"})
    for queue in ("other", "dead"):
        client.bind(queue, "amq.fanout")
    confirmed(stage, client, range(4))
    assert dead_letters(stage, client) == [0, 1, 2, 3]
    (partition,) = stage.admin("describe_queue", "amqp.q").partitions
    assert "the queue 'amqp.other' is full" in partition.dead_letter_error
    assert (counts(stage).dead_pending, counts(stage, "other").refused) == (2, 0)
    first = taken(client, "other")
    stage.wait(3)
    assert first + taken(client, "other") == [0, 1, 2, 3]
    assert (dead_letters(stage, client), counts(stage).dead_pending) == ([], 0)


@pytest.mark.ci
def test_dead_letters_exceed_a_limit_before_they_stop_their_queue(stage, client, monkeypatch):
    monkeypatch.setattr(to_exchange, "_WAITING_DIVISOR", 100_000 // 5)
    client.declare("other", {"x-max-length": 1} | REJECT)
    client.declare("q", AT_LEAST_ONCE | {"x-message-ttl": 50} | dead_letters_to("other"))
    for numbers, ready in ((range(5), 1), ([5], 6), ([6], 6)):
        confirmed(stage, client, numbers)
        stage.wait(3)
        assert counts(stage, "other").ready == ready
    assert confirmed(stage, client, [7], to=("", "other"), headers={"amqp.exceeding": ""}) == []
    assert taken(client, "other")[:6] == [0, 1, 2, 3, 4, 5]


@pytest.mark.ci
@pytest.mark.parametrize("flag", ["auto_delete", "exclusive"])
def test_a_queue_that_goes_with_its_consumer_takes_no_dead_letter_along(stage, client, flag):
    client.declare("other", {"x-max-length": 2} | REJECT)
    consumer = StagedClient(stage)
    consumer.declare("q", AT_LEAST_ONCE | dead_letters_to("other"), **{flag: True})
    consumer.consume("q")
    confirmed(stage, client, range(5))
    for _ in range(5):
        consumer.reject(consumer.receive())
    consumer.close()
    stage.wait(3)
    assert taken(client, "other") == [0, 1, 2, 3, 4]


@pytest.mark.parametrize(
    "limit", [{"x-max-length-bytes": 10}, pytest.param({"x-max-length": 0}, marks=pytest.mark.ci)], ids=str
)
def test_a_dead_letter_that_can_never_fit_holds_up_no_later_one(stage, client, limit):
    client.declare("other", limit | REJECT)
    client.declare("q", AT_LEAST_ONCE | {"x-message-ttl": 50} | dead_letters_to("other"))
    consumer = StagedClient(stage)
    consumer.consume("other")
    confirmed(stage, client, [0], size=11)
    confirmed(stage, client, [1])
    stage.wait(3)
    assert received(stage, consumer) == [0, 1]


@pytest.mark.long
def test_a_queue_keeps_delivering_behind_more_dead_letters_than_it_can_hold_open(stage, client):
    client.declare("other", {"x-max-length": 1} | REJECT)
    client.declare("q", AT_LEAST_ONCE | dead_letters_to("other"))
    for first in range(0, 110_000, 5_000):
        confirmed(stage, client, range(first, first + 5_000), expiration="1")
    confirmed(stage, client, [-1])
    stage.wait(60)
    assert taken(client) == [-1]
    assert counts(stage).dead_pending + counts(stage, "other").ready == 110_000


@pytest.mark.ci
def test_a_refused_message_passes_through_a_chain_of_full_queues(stage, client):
    for queue, behind in (("q", "other"), ("other", "dead")):
        client.declare(
            queue, {"x-max-length": 1, "x-overflow": "reject-publish-dlx"} | dead_letters_to(behind)
        )
    assert confirmed(stage, client, range(4)) == [0]
    assert (dead_letters(stage, client), taken(client, "other")) == ([2, 3], [1])


@pytest.mark.ci
def test_a_dead_letter_is_routed_anew_if_its_queue_is_deleted_before_the_write(stage, client, monkeypatch):
    client.declare("q", {"x-message-ttl": 50, "x-dead-letter-exchange": "failures"})
    client.declare_exchange("failures", "fanout", arguments={"alternate-exchange": "amq.fanout"})
    client.declare("other")
    client.bind("other", "failures")
    client.bind("dead", "amq.fanout")
    write_dead_letters = MessageWriter.write_dead_letters

    async def write_late(writer, copies):
        await asyncio.sleep(1)
        return await write_dead_letters(writer, copies)

    monkeypatch.setattr(MessageWriter, "write_dead_letters", write_late)
    confirmed(stage, client, [0])
    stage.wait(0.5)
    client.delete("other")
    stage.wait(2)
    assert dead_letters(stage, client) == [0]


@pytest.mark.ci
@pytest.mark.parametrize("overflow", ["drop-head", "reject-publish-dlx"])
def test_two_full_queues_do_not_pass_a_dead_letter_back_and_forth(stage, client, overflow):
    for queue, other in (("q", "other"), ("other", "q")):
        client.declare(queue, {"x-max-length": 1, "x-overflow": overflow} | dead_letters_to(other))
    confirmed(stage, client, range(5))
    stage.wait(2)
    overflows = stage.node.broker._node.queues.limits.overflows
    before = overflows.refused + overflows.dropped
    stage.wait(5)
    assert overflows.refused + overflows.dropped == before
    assert [(one.ready, one.dead_pending) for one in (counts(stage), counts(stage, "other"))] == [(1, 0)] * 2


@pytest.mark.ci
def test_a_policy_that_lowers_the_limit_trims_at_once_also_a_queue_that_is_not_loaded(stage, client):
    client.declare("q", dead_letters_to("dead"))
    confirmed(stage, client, range(6))
    stage.wait(400)
    policies = StagedPolicies(stage)
    for most, dropped in ((4, [0, 1]), (1, [2, 3, 4])):
        policies.put("short", "^q$", {"max-length": most})
        assert dead_letters(stage, client) == dropped
    policies.delete("short")
    confirmed(stage, client, [6])
    assert taken(client) == [5, 6]


@pytest.mark.ci
def test_a_publish_does_not_count_the_backlog_again(stage, client, monkeypatch):
    client.declare("q", {"x-max-length-bytes": 3000 * 8, "x-message-ttl": 3_600_000})
    confirmed(stage, client, range(3000), size=8)
    stage.wait(1)
    read = []
    read_sizes = LogReading._read_sizes
    monkeypatch.setattr(
        LogReading, "_read_sizes", lambda *given: read.append(given[1:]) or read_sizes(*given)
    )
    confirmed(stage, client, [3000], size=8)
    assert int(client.get("q").body) == 1
    assert read == [(3000, 3001)]


@pytest.mark.ci
def test_dropped_messages_leave_the_disk(stage, client):
    client.declare("q", {"x-max-length": 2})
    for first in range(0, 30, 3):
        confirmed(stage, client, range(first, first + 3), size=100_000)
    stage.wait(70)
    # The segments of the last two messages stay. How the messages were batched decides how full those are.
    assert sum(stage.files("amqp.q", ".log")) < 1_200_000


def test_the_count_is_built_again_after_a_restart():
    with listening(CheckedStage()) as stage:
        client = StagedClient(stage)
        client.declare("q", {"x-max-length-bytes": 30} | REJECT)
        confirmed(stage, client, range(3), size=10)
        client.get("q", no_ack=True)
        stage.wait(1)
        stage.restart()
        client = StagedClient(stage)
        assert confirmed(stage, client, [3, 4], size=10) == [3]
        assert taken(client) == [1, 2, 3]


@pytest.mark.ci
@OVERFLOWS
def test_a_consumer_at_another_node_gets_a_whole_burst_also_after_a_failover(overflow):
    with three_nodes() as stage:
        client = StagedClient(stage)
        client.declare("q", {"x-max-length": 1} | overflow)
        leader = led_by(stage, "q", 2)
        consumer = StagedClient(stage, stage.cluster.brokers[2])
        consumer.consume("q", prefetch=1500)
        stage.wait(5)  # it sleeps
        assert confirmed(stage, client, range(700)) == list(range(700))
        assert received(stage, consumer) == list(range(700))
        leader.kill()
        stored = confirmed(stage, client, range(700, 1510))
        assert received(stage, consumer) == list(range(1500))
        assert (stored[-1], taken(client)) == ((1500, [1500]) if overflow else (1509, [1509]))


@pytest.mark.ci
@OVERFLOWS
@pytest.mark.parametrize("change", ["kill", "stop", "one replica less"])
def test_a_new_leader_that_a_publish_has_loaded_waits_for_the_consumers(overflow, change, monkeypatch):
    with three_nodes() as stage:
        client = StagedClient(stage)
        client.declare("q", {"x-max-length": 1} | overflow)
        leader = led_by(stage, "q", 2)
        consumer = StagedClient(stage, stage.cluster.brokers[2])
        consumer.consume("q", prefetch=20)
        confirmed(stage, client, [0])
        assert received(stage, consumer) == [0]
        ask = ShareMember.ask

        async def ask_late(*given):
            await asyncio.sleep(0.5)
            return await ask(*given)

        monkeypatch.setattr(ShareMember, "ask", ask_late)
        epoch = stage.partition("amqp.q").leader_epoch
        if change == "one replica less":  # the same node leads in the next epoch
            topics = [{"name": "amqp.q", "partitions": [{"replicas": [2, 1]}]}]
            stage.ask("ALTER_PARTITION_REASSIGNMENTS", topics=topics)
        else:
            getattr(leader, change)()
        stage.until(lambda: stage.partition("amqp.q").leader_epoch > epoch)
        assert confirmed(stage, client, range(1, 10)) == list(range(1, 10))
        stage.wait(3)
        assert received(stage, consumer) == list(range(10))


@pytest.mark.ci
def test_a_stored_batch_that_is_repeated_at_a_new_leader_is_confirmed(monkeypatch):
    with three_nodes() as stage:
        client = StagedClient(stage)
        client.declare("q", {"x-max-length": 1} | REJECT)
        leader = led_by(stage, "q", 2)
        send = RemoteAppender._send

        async def lose_the_answer(appender, batches, *rest):
            monkeypatch.undo()
            on_answer = appender._on_answer
            appender._on_answer = lambda batch, *_: on_answer(batch, ErrorCode.REQUEST_TIMED_OUT, "")
            await send(appender, batches, *rest)
            appender._on_answer = on_answer
            leader.kill()

        monkeypatch.setattr(RemoteAppender, "_send", lose_the_answer)
        assert confirmed(stage, client, [0]) == [0]
        assert confirmed(stage, client, [1]) == []
        assert taken(client) == [0]


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(0, marks=pytest.mark.ci),
        *(pytest.param(one, marks=pytest.mark.long) for one in range(1, 12)),
    ],
)
def test_the_running_count_agrees_with_the_messages_whatever_happens_to_them(stage, client, seed):
    random = Random(seed)
    client.declare_exchange("later", "x-delayed-message", arguments={"x-delayed-type": "fanout"})
    limits = {"x-max-length": 600, "x-max-length-bytes": 20_000, "x-max-priority": 3}
    client.declare("q", limits | dead_letters_to("dead") | random.choice([{}, REJECT]))
    client.bind("q", "later")
    held = []

    def publish():
        properties = random.choice([{}, {}, {"expiration": "700"}, {"headers": {"x-delay": 500}}])
        properties["priority"] = random.randrange(3)
        count = random.choice([1, 5, 300])
        confirmed(stage, client, range(count), to=("later", ""), size=random.randrange(90), **properties)

    def acknowledge():
        if held:
            random.choice([client.ack, client.nack, client.reject])(held.pop(random.randrange(len(held))))

    def consume():
        consumer = StagedClient(stage, pause_s=0.1)
        consumer.consume("q", prefetch=random.choice([1, 40]))
        publish()
        consumer.close()

    actions = [publish, publish, acknowledge, consume, lambda: held.extend(filter(None, [client.get("q")]))]
    for step in range(60):
        random.choice(actions)()
        if step == 20:
            client.call("Queue.Purge", queue="q")
    stage.wait(3)
    counts(stage)
    (share,) = stage.node.broker._node.shares.groups["amqp.q"].partitions.values()
    counted = share.queue.open.length_counter.ready
    sizes = [len(one.body) for one in iter(lambda: client.get("q", no_ack=True), None)]
    assert sizes and counted == (len(sizes), sum(sizes))
