"""What AMQP queues do when time passes: delays, expiry, heartbeats and the freeing of disk space."""

from datetime import UTC, datetime

import pytest
from tests.sim.amqp.celery_tasks import send_task, take_ready
from tests.sim.amqp.client import Closed
from tests.sim.amqp.policies import StagedPolicies
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.node.amqp import messages

KEEP_DEAD_LETTERS = {"x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}
TO_WORK = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work"}


@pytest.fixture
def stage():
    with listening(Stage()) as started:
        yield started


@pytest.fixture
def client(stage):
    return StagedClient(stage, pause_s=0.01)


def slow_down_syncs(stage, sync_ms):
    health = stage.node.disk.health
    health.sync_min_us = health.sync_max_us = sync_ms * 1000


def bodies(client):
    return [one.body for one in client.deliveries]


def test_a_consumer_that_waits_gets_messages_whose_ttl_is_shorter_than_a_write(stage, client):
    client.declare("q", {"x-message-ttl": 1})
    client.consume("q", no_ack=True)
    slow_down_syncs(stage, 30)
    sent = [b"%d" % number for number in range(10)]
    for body in sent:
        stage.until(client.publish("", "q", body).done)
    stage.wait(0.1)
    assert bodies(client) == sent


def test_a_delayed_exchange_holds_a_message_back_and_no_other(stage, client):
    client.declare_exchange("later", "x-delayed-message", arguments={"x-delayed-type": "fanout"})
    client.declare("q")
    client.bind("q", "later")
    client.consume("q", no_ack=True)
    client.publish("later", "", b"tomorrow", headers={"x-delay": 86_400_000})
    client.publish("later", "", b"soon", headers={"x-delay": 500})
    client.publish("", "q", b"now", headers={"x-delay": 86_400_000})
    stage.wait(0.45)
    assert bodies(client) == [b"now"]
    stage.wait(0.1)
    assert bodies(client) == [b"now", b"soon"]
    assert client.deliveries[1].properties["headers"]["x-delay"] == -500


def test_a_task_that_becomes_due_comes_before_those_that_were_published_after_it(stage, client):
    client.declare("q")
    eta = datetime.fromtimestamp(stage.now_ms() / 1000 + 0.5, UTC)
    client.publish("", "q", b"due", headers={"task": "t", "id": "1", "eta": eta.isoformat()})
    for _ in range(3):
        client.publish("", "q", b"later")
    assert client.get("q", no_ack=True).body == b"later"
    stage.wait(0.5)
    assert client.get("q", no_ack=True).body == b"due"


def test_no_ttl_discards_a_held_task(stage, client):
    client.declare("work")
    client.declare("argument", {"x-message-ttl": 500})
    client.declare("policy")
    client.declare("expires", TO_WORK)
    StagedPolicies(stage).put("ttl", "^policy$", {"message-ttl": 4000})
    for queue in "argument", "policy":
        send_task(stage, client, queue, "held", countdown_s=3)
        send_task(stage, client, queue, "overdue", countdown_s=-1)
    send_task(stage, client, "expires", "held", 3, headers={"expires": "soon"}, expiration="4000")
    assert take_ready(client, "expires") == []
    stage.wait(10)
    assert [take_ready(client, queue) for queue in ("argument", "policy", "expires")] == [["held"]] * 3


def test_a_task_passes_a_delay_queue_in_the_time_of_its_ttl(stage, client):
    client.declare("work")
    client.declare("by-argument", TO_WORK | {"x-message-ttl": 500})
    client.declare("by-message", TO_WORK)
    client.declare("by-policy", TO_WORK)
    StagedPolicies(stage).put("ttl", "^by-policy$", {"message-ttl": 2000})
    send_task(stage, client, "by-argument", "a", countdown_s=2)
    send_task(stage, client, "by-message", "b", countdown_s=2, expiration="600")
    send_task(stage, client, "by-policy", "c", countdown_s=2)
    stage.wait(3.5)
    assert take_ready(client, "work") == ["a", "b", "c"]


def test_a_task_with_a_long_countdown_outlasts_a_short_ttl_and_still_leaves_a_delay_queue(
    stage, client, monkeypatch
):
    monkeypatch.setattr(messages, "_SHORT_COUNTDOWN_MS", 1_000)
    client.declare("work")
    for queue in "read", "unread":
        client.declare(queue, TO_WORK | {"x-message-ttl": 500})
        send_task(stage, client, queue, queue, countdown_s=4)
    assert take_ready(client, "read") == []
    stage.wait(7)
    assert take_ready(client, "read") == ["read"]
    stage.wait(3)
    assert take_ready(client, "work") == ["unread"]


def test_dead_letters_that_must_arrive_wait_for_a_route_and_keep_their_queue_from_expiring(stage, client):
    arguments = {"x-dead-letter-exchange": "later", "x-message-ttl": 1, "x-expires": 500}
    client.declare("wait", KEEP_DEAD_LETTERS | arguments)
    client.publish("", "wait", b"x")
    stage.wait(0.3)
    client.declare_exchange("later", "fanout")
    stage.wait(2)
    client.declare("work")
    client.bind("work", "later")
    client.consume("work")
    assert client.receive().body == b"x"


def test_messages_expire_behind_a_dead_letter_that_waits_for_a_route(client):
    client.declare("wait", KEEP_DEAD_LETTERS | {"x-dead-letter-exchange": ""})
    client.bind("wait", "amq.fanout")
    client.declare("work")
    client.consume("work")
    client.publish("amq.fanout", "nowhere", b"stuck", expiration="1")
    client.publish("amq.fanout", "work", b"x", expiration="600")
    assert client.receive().body == b"x"


@pytest.mark.ci
def test_a_queue_that_expires_first_writes_its_dead_letters(stage):
    client = StagedClient(stage, pause_s=0)
    client.declare("work")
    client.declare("wait", TO_WORK | {"x-message-ttl": 1, "x-expires": 1000})
    for _ in range(500):
        client.publish("", "wait", b"x")
    stage.wait(2)
    assert client.declare("work").message_count == 500
    with pytest.raises(Closed, match="NOT_FOUND"):
        client.declare("wait", passive=True)


@pytest.mark.ci
def test_a_queue_that_is_declared_again_as_it_expires_takes_the_next_message(stage):
    client = StagedClient(stage, pause_s=0)
    client.declare("work")
    slow_down_syncs(stage, 20)  # and so the deletion
    topic_ids = set()
    pauses_ms = range(900, 1100, 15)
    for unused_ms in pauses_ms:
        client.declare("wait", TO_WORK | {"x-expires": 1000})
        topic_ids.add(stage.ask("METADATA", topics=[{"name": "amqp.wait"}]).topics[0].topic_id)
        client.publish("", "wait", b"x")
        assert client.get("wait", no_ack=True).body == b"x"
        stage.wait(unused_ms / 1000)
    assert 1 < len(topic_ids) < len(pauses_ms), "the declarations must come on both sides of the expiry"


@pytest.mark.ci
@pytest.mark.parametrize("how", ["kill", "stop"])
def test_an_auto_delete_queue_waits_for_the_consumer_that_has_lost_its_node(stage, client, how):
    client.declare("q", auto_delete=True)
    client.consume("q")
    stage.until(client.publish("", "q", b"x").done)
    getattr(stage.node, how)()
    stage.until(lambda: not stage.node.is_running)
    stage.start(stage.node)
    stage.wait(25)
    again = StagedClient(stage)
    assert again.declare("q", passive=True).consumer_count == 0
    tag = again.consume("q")
    assert again.receive().body == b"x"
    again.cancel(tag)
    with pytest.raises(Closed, match="NOT_FOUND"):
        again.declare("q", passive=True)


def test_heartbeats_keep_an_idle_connection_and_a_silent_client_loses_its_messages(stage, client):
    holder = StagedClient(stage, heartbeat_s=1)
    holder.declare("q")
    holder.publish("", "q", b"x")
    holder.get("q")
    client.consume("q")
    stage.wait(5)
    assert not holder.closed
    holder.transport.write = lambda data: None
    stage.wait(1.4)
    assert not client.deliveries
    stage.wait(1.5)
    assert [(one.body, one.is_redelivered) for one in client.deliveries] == [(b"x", True)]


def test_finished_messages_free_their_disk_and_unfinished_ones_stay():
    def stored_bytes():
        return sum(stage.files("amqp.q", ".log"))

    with listening(Stage({"log.retention.ms": 1})) as stage:
        client = StagedClient(stage, pause_s=0.01)
        client.declare("q")
        stage.configure("TOPIC", "amqp.q", {"segment.bytes": 1 << 20})
        sent = [bytes([number]) * 400_000 for number in range(8)]
        for body in sent:
            client.publish("", "q", body)
        assert [client.get("q", no_ack=True).body for _ in range(7)] == sent[:7]
        stage.until(lambda: stored_bytes() < 1 << 20)
        assert client.get("q", no_ack=True).body == sent[7]
        stage.until(lambda: stored_bytes() == 0)
        client.publish("", "q", b"next")
        assert client.get("q").body == b"next"
