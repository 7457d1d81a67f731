"""Queues and exchanges follow their policies while they run, in virtual time."""

import asyncio
from itertools import count

import pytest
from tests.sim.amqp.dead_letters import AT_LEAST_ONCE, led_by, three_nodes
from tests.sim.amqp.policies import StagedPolicies, dead_letters_by_policy
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.amqp.teams import Teams
from tests.sim.settings.stage import Stage

from odradek.node.metadata import guards
from odradek.node.queues.dead_letters.dead_messages import NO_EXCHANGE, DeadLetterState, DeadMessage
from odradek.node.queues.publishing.writer import MessageWriter
from odradek.proto.queue_configs import DEAD_LETTER_ENABLE, DEAD_LETTER_TOPIC

QUORUM = {"x-queue-type": "quorum"}
_numbers = count()


@pytest.fixture(scope="module")
def stage():
    with listening(Stage()) as shared:
        yield shared


@pytest.fixture
def teams(stage):
    return Teams(stage, f"v{next(_numbers)}")


@pytest.fixture
def policies(teams):
    return StagedPolicies(teams.stage, teams.vhost)


def exists(teams, queue):
    return f"amqp-{teams.vhost}.{queue}" in teams.stage.node.broker._node.image.declared_queues


def deliveries_of_a_failing_message(client, queue, most):
    client.publish("", queue, b"m")
    for number in range(most):
        if (delivery := client.get(queue)) is None:
            return number
        client.nack(delivery)
    return most


def test_a_running_consumers_rejections_follow_each_change_of_the_policy(teams, policies):
    client = teams.root
    for name in "jobs", "first", "second":
        client.declare(name)
    client.consume("jobs")

    def reject(body):
        client.publish("", "jobs", body)
        client.reject(client.receive())

    reject(b"before")
    assert policies.put("p", "^jobs$", dead_letters_by_policy("first"))
    client.declare("jobs")  # a redeclaration compares only the arguments
    reject(b"1")
    subscriptions = teams.stage.node.broker._node.queues.subscriptions
    (subscription,) = subscriptions.touched_by({f"amqp-{teams.vhost}.jobs"})
    assert subscription.acks.keeps_order
    assert not policies.put("p", "^jobs$", dead_letters_by_policy("second"))
    reject(b"2")
    assert policies.delete("p") and not policies.delete("p")
    reject(b"after")
    assert (teams.take("first"), teams.take("second")) == ([b"1"], [b"2"])
    assert teams.waiting_dead_letters("jobs") == (0, "")


def test_a_new_ttl_spares_stored_messages_and_reaches_later_queues(teams, policies):
    client = teams.root
    client.declare("dead")
    client.declare("jobs.old")
    client.publish("", "jobs.old", b"stored")
    policies.put("p", "jobs", {"message-ttl": 100} | dead_letters_by_policy("dead"))
    client.declare("jobs.new")
    client.publish("", "jobs.old", b"old")
    client.publish("", "jobs.new", b"new")
    assert teams.take("dead", after_s=1) == [b"old", b"new"]
    assert teams.take("jobs.old") == [b"stored"]


def test_an_expiry_counts_from_the_policy_or_the_last_consumer_and_ends_with_the_policy(teams, policies):
    client = teams.root
    for name in "idle", "consumed", "spared":
        client.declare(name)
    tag = client.consume("consumed")
    teams.stage.wait(3)
    policies.put("p", "", {"expires": 2000})
    teams.stage.wait(1)
    assert exists(teams, "idle")
    policies.put("keep", "spared", {"queue-mode": "lazy"}, priority=1)
    teams.stage.wait(2.5)
    client.cancel(tag)
    teams.stage.wait(1.5)
    assert not exists(teams, "idle") and exists(teams, "consumed")
    teams.stage.wait(1)
    assert not exists(teams, "consumed") and exists(teams, "spared")


def test_the_delivery_limit_follows_the_policy_and_returns_to_the_declared_one(teams, policies):
    client = teams.root
    client.declare("jobs", QUORUM | {"x-delivery-limit": 2})
    policies.put("p", "jobs", {"delivery-limit": 0})
    assert deliveries_of_a_failing_message(client, "jobs", 5) == 1
    policies.delete("p")
    assert deliveries_of_a_failing_message(client, "jobs", 5) == 3


def test_a_quorum_queue_gets_the_default_limit_with_the_dead_letter_exchange(teams, policies):
    client = teams.root
    client.declare("dead")
    client.declare("jobs", QUORUM)
    policies.put("p", "jobs", dead_letters_by_policy("dead"))
    assert deliveries_of_a_failing_message(client, "jobs", 25) == 21
    assert teams.take("dead") == [b"m"]


@pytest.mark.ci
def test_dead_letters_that_wait_outlive_their_policy_and_follow_the_next(teams, policies):
    client = teams.root
    client.declare("jobs", AT_LEAST_ONCE)
    policies.put("p", "jobs", dead_letters_by_policy("missing"))
    client.publish("", "jobs", b"m")
    client.reject(client.get("jobs"))
    policies.delete("p")
    teams.stage.wait(3)
    assert teams.waiting_dead_letters("jobs") == (1, NO_EXCHANGE)
    teams.stage.restart()
    teams.root = teams.client("root")
    teams.root.declare("dead")
    policies.put("p", "jobs", dead_letters_by_policy("dead"))
    assert teams.take("dead", after_s=6) == [b"m"]


def name_dead_letter_topic(teams, monkeypatch):
    """Have the queue `jobs` name a dead-letter topic, as release 0.4.0 allowed. Returns the topic's name."""
    topic = f"dlq.{teams.vhost}"
    monkeypatch.setattr(guards, "config_change", lambda *change: None)
    configs = {DEAD_LETTER_TOPIC: topic, "errors.deadletterqueue.copy.record.enable": "true"}
    teams.stage.configure("GROUP", f"amqp-{teams.vhost}.jobs", configs)
    return topic


def test_a_dead_letter_topic_from_release_0_4_0_serves_while_no_policy_names_an_exchange(
    teams, policies, monkeypatch
):
    stage = teams.stage
    client = teams.root
    client.declare("jobs", AT_LEAST_ONCE)
    topic = name_dead_letter_topic(teams, monkeypatch)
    stage.create(topic, {DEAD_LETTER_ENABLE: "true"})

    def reject(body):
        client.publish("", "jobs", body)
        client.reject(client.get("jobs"))

    reject(b"first")
    policies.put("p", "jobs", dead_letters_by_policy("missing"))
    reject(b"stuck")
    assert stage.values(topic) == [b"first"]
    policies.delete("p")
    stage.wait(3)
    assert stage.values(topic) == [b"first", b"stuck"]
    assert teams.waiting_dead_letters("jobs") == (0, "")


def test_a_dead_letter_whose_write_hangs_goes_to_the_topic_when_the_policy_is_deleted(
    teams, policies, monkeypatch
):
    stage = teams.stage
    client = teams.root
    client.declare("jobs")
    client.declare("dead")
    topic = name_dead_letter_topic(teams, monkeypatch)
    stage.create(topic, {DEAD_LETTER_ENABLE: "true"})
    policies.put("p", "jobs", dead_letters_by_policy("dead"))
    writes = []

    async def hang(writer, copies):
        writes.append(asyncio.current_task())
        await asyncio.Event().wait()

    monkeypatch.setattr(MessageWriter, "write_dead_letters", hang)
    client.publish("", "jobs", b"m")
    client.reject(client.get("jobs"))
    stage.wait(10)
    assert writes and stage.values(topic) == []

    policies.delete("p")
    stage.wait(10)
    assert stage.values(topic) == [b"m"]
    assert all(write.cancelled() for write in writes)
    assert teams.waiting_dead_letters("jobs") == (0, "")


def test_expiry_goes_on_past_a_stuck_dead_letter_when_a_policy_replaces_a_missing_topic(
    teams, policies, monkeypatch
):
    client = teams.root
    client.declare("jobs", AT_LEAST_ONCE)
    client.declare("dead")
    client.declare_exchange("in", "fanout")
    client.bind("jobs", "in")
    name_dead_letter_topic(teams, monkeypatch)

    client.publish("in", "missing", b"stuck", expiration="100")
    teams.stage.wait(3)
    policies.put("p", "jobs", {"dead-letter-exchange": ""})
    client.publish("in", "dead", b"later", expiration="100")
    assert teams.take("dead", after_s=10) == [b"later"]


def test_a_round_of_dead_letters_that_outlasts_the_policy_sends_none_to_the_default_exchange(teams, policies):
    teams.root.declare("jobs")
    policies.put("p", "jobs", dead_letters_by_policy("dead"))
    node = teams.stage.node.broker._node
    at_the_start = node.image.declared_queues[f"amqp-{teams.vhost}.jobs"]
    policies.delete("p")
    dead_letter = DeadMessage(None, DeadLetterState("rejected"))
    writing = teams.stage.node.machine.loop.create_task(
        node.amqp.publish_dead(at_the_start, [dead_letter], None)
    )
    teams.stage.until(writing.done)
    assert dead_letter.state.problem == NO_EXCHANGE


def test_an_exchange_gets_an_alternate_unless_it_has_its_own(teams, policies):
    client = teams.root
    for name in "lost", "own":
        client.declare_exchange(f"to-{name}", "fanout")
        client.declare(name)
        client.bind(name, f"to-{name}")
    client.declare_exchange("plain", "direct")
    client.declare_exchange("chosen", "direct", arguments={"alternate-exchange": "to-own"})
    client.publish("plain", "k", b"before")
    policies.put("for-queues", "", {"expires": 10**9}, apply_to="queues", priority=1)
    policies.put("p", "", {"alternate-exchange": "to-lost"})
    for exchange in "plain", "amq.direct", "chosen":
        client.publish(exchange, "k", exchange.encode())
    policies.delete("p")
    client.publish("plain", "k", b"after")
    assert (teams.take("lost"), teams.take("own")) == ([b"plain", b"amq.direct"], [b"chosen"])


def test_a_policy_leaves_an_alias_alone(teams, policies):
    teams.root.declare("earlier", alias := teams.topic())
    policies.put("p", "", {"expires": 100, "message-ttl": 1})
    teams.root.declare("later", alias)
    teams.stage.wait(1)
    assert policies.name_for("earlier") is None and policies.name_for("later") is None


@pytest.mark.ci
def test_a_leader_elsewhere_follows_a_policy_also_one_that_was_set_while_it_was_down():
    with three_nodes() as stage:
        client = StagedClient(stage, pause_s=0.1)
        policies = StagedPolicies(stage)
        policies.put("p", "^spread", {"queue-leader-locator": "balanced"})
        for name in "jobs", "dead", "spread":
            client.declare(name)
        assert stage.partition("amqp.spread").leader_id != 1
        third = stage.cluster.brokers[2]
        stage.stop(third)
        policies.put("p", "^jobs", dead_letters_by_policy("dead"))
        stage.start(third)
        led_by(stage, "jobs", 3)
        assert [policies.name_for(name, third) for name in ("jobs", "spread")] == ["p", None]
        client.publish("", "jobs", b"m")
        client.reject(client.get("jobs"))
        assert client.get("dead").body == b"m"
