"""Dead letters that would cycle or cannot be written, and what an operator can do with them, in virtual time."""

import asyncio
from unittest.mock import Mock

import pytest
from tests.sim.amqp.dead_letters import AT_LEAST_ONCE, Inbox, dead_letters_to, holding, publish_numbers
from tests.sim.amqp.staged import StagedClient, hanging_disk, listening
from tests.sim.health.checks import CheckedStage
from tests.sim.settings.stage import Stage

from odradek.node.amqp import dead_lettering
from odradek.node.amqp.service import AmqpService
from odradek.node.queues.publishing.writer import MessageWriter
from odradek.proto.kafka.errors import ErrorCode

CYCLE = "would cycle: its route leads back to the queue 'work'"


@pytest.fixture
def stage():
    with listening(CheckedStage()) as stage:
        yield stage


def fail_into_a_cycle(stage, count, arguments=AT_LEAST_ONCE):
    """Let messages exceed the delivery limit of `work`, and expire in `wait`, which leads back."""
    client = StagedClient(stage)
    client.declare("work", arguments | dead_letters_to("wait") | {"x-delivery-limit": 0})
    client.declare("wait", arguments | dead_letters_to("work") | {"x-message-ttl": 100})
    publish_numbers(stage, client, "work", range(count))
    worker, _ = holding(stage, "work", count)
    worker.close()
    stage.wait(1)


def counts_of(stage, queue):
    counts = stage.admin("describe_queue", f"amqp.{queue}").counts
    return counts.ready, counts.dead_pending


def test_a_dead_letter_in_a_cycle_is_dropped_unless_it_must_arrive(stage):
    fail_into_a_cycle(stage, 1, arguments={})
    assert [counts_of(stage, queue) for queue in ("work", "wait")] == [(0, 0), (0, 0)]
    discards = [stage.admin("describe_queue", queue).counts.discards for queue in ("amqp.work", "amqp.wait")]
    assert discards == [{}, {"unroutable": 1}]


@pytest.mark.ci
def test_a_dead_letter_in_a_cycle_waits_without_work_and_says_why(stage, monkeypatch):
    fail_into_a_cycle(stage, 1)
    stage.restart()
    stage.wait(2)
    dead_letter_of = Mock(wraps=dead_lettering.dead_letter_of)
    monkeypatch.setattr(dead_lettering, "dead_letter_of", dead_letter_of)
    used_bytes = stage.node.disk.used_bytes
    stage.wait(10)
    assert stage.node.disk.used_bytes <= used_bytes and not dead_letter_of.called
    assert [counts_of(stage, queue) for queue in ("work", "wait")] == [(0, 0), (0, 1)]
    assert CYCLE in stage.admin("describe_queue", "amqp.wait").partitions[0].dead_letter_error
    (finding,) = [one for one in stage.findings() if one.alert == "OdradekDeadLettersStuck"]
    assert CYCLE in finding.problem and "odradek queue redrive amqp.wait" in finding.advice


@pytest.mark.ci
def test_an_operator_sees_redrives_and_drops_dead_letters_in_a_cycle(stage):
    fail_into_a_cycle(stage, 5)
    dead = stage.admin("peek_queue", "amqp.wait", "dead")
    assert [int(one.record.value) for one in dead] == [0, 1, 2, 3, 4] and CYCLE in dead[0].reason
    stage.admin("drop_message", "amqp.wait", dead[0].message_id)
    stage.admin("redrive_message", "amqp.wait", dead[3].message_id)
    done = stage.admin("redrive_queue", "amqp.wait", limit=1)
    assert (done.redriven, done.remaining) == (1, 2)
    assert stage.admin("purge_queue", "amqp.wait", dead=True) == 2
    stage.wait(3)
    assert counts_of(stage, "wait") == (2, 0)
    assert stage.admin("describe_queue", "amqp.wait").counts.discards == {"purged": 3}
    client, held = holding(stage, "wait", 2)
    client.nack(held[-1], requeue=False, multiple=True)  # which breaks the cycle
    assert [int(one.body) for one in holding(stage, "work", 2)[1]] == [1, 3]


@pytest.mark.ci
@pytest.mark.parametrize("is_bound_late", [False, True])
def test_a_dead_letter_skips_the_queue_that_closes_a_cycle_and_is_done_once_another_has_it(
    stage, is_bound_late
):
    client = StagedClient(stage)
    inbox = Inbox(stage, "other")
    client.declare("work", AT_LEAST_ONCE | {"x-dead-letter-exchange": "amq.fanout", "x-message-ttl": 100})
    client.bind("work", "amq.fanout")
    publish_numbers(stage, client, "work", [7])
    stage.wait(3 if is_bound_late else 0)
    client.bind("other", "amq.fanout")
    stage.wait(3)
    assert inbox.numbers == [7]
    assert counts_of(stage, "work") == (0, 0)


def test_a_stuck_dead_letter_does_not_delay_the_dead_letters_behind_it(stage):
    client = StagedClient(stage)
    inbox = Inbox(stage, "dead")
    client.declare("wait", AT_LEAST_ONCE | {"x-dead-letter-exchange": "", "x-message-ttl": 100})
    client.bind("wait", "amq.fanout")
    publish_numbers(stage, client, "nowhere", [0], exchange="amq.fanout")
    stage.wait(5)
    for number in range(1, 5):
        publish_numbers(stage, client, "dead", [number], exchange="amq.fanout")
        stage.wait(0.3)
        assert inbox.numbers[-1:] == [number]
        (share,) = stage.node.broker.node.shares.groups["amqp.wait"].partitions.values()
        assert not share.queue.is_changed, (
            "the end of the dead letter is stored, which wakes those who lacked room"
        )


@pytest.mark.ci
def test_a_queue_whose_disk_hangs_holds_up_the_dead_letters_for_others_only_briefly():
    with listening(Stage(brokers=2)) as stage:
        client = StagedClient(stage)
        near = Inbox(stage, "near")
        far = Inbox(stage, "far")
        client.declare("wait", {"x-dead-letter-exchange": "", "x-message-ttl": 100})
        client.bind("wait", "amq.fanout")
        for queue, node_id in ("wait", 1), ("near", 1), ("far", 2):
            stage.reassign(f"amqp.{queue}", node_id)
        with hanging_disk(stage.other):
            for number, patience_s in enumerate([2.5, 0.5, 0.5]):
                publish_numbers(stage, client, "far", [number], exchange="amq.fanout")
                stage.wait(0.2)
                publish_numbers(stage, client, "near", [number], exchange="amq.fanout")
                stage.wait(patience_s)
                assert near.numbers[-1:] == [number]
        stage.wait(5)
        assert far.numbers == near.numbers == [0, 1, 2]


@pytest.mark.ci
def test_no_dead_letter_overtakes_a_batch_that_was_refused(stage, monkeypatch):
    client = StagedClient(stage)
    inbox = Inbox(stage, "dead")
    stage.configure("TOPIC", "amqp.dead", {"max.message.bytes": 50_000})  # so there are several batches
    client.declare("work", dead_letters_to("dead"))
    publish_numbers(stage, client, "work", range(220))
    worker, held = holding(stage, "work", 220)
    append = MessageWriter._append
    errors = [ErrorCode.NONE, ErrorCode.INVALID_RECORD]

    def refuse_the_second(writer, batch, *arguments):
        if errors and (error := errors.pop(0)):
            writer._on_answer(batch, error, "")
        else:
            append(writer, batch, *arguments)

    monkeypatch.setattr(MessageWriter, "_append", refuse_the_second)
    worker.nack(held[-1], requeue=False, multiple=True)
    assert inbox.wait_for(220) == list(range(220))
    assert not errors


@pytest.mark.ci
def test_a_binding_that_is_made_while_dead_letters_are_routed_serves_the_oldest_first(stage, monkeypatch):
    client = StagedClient(stage)
    inbox = Inbox(stage, "dead")
    client.declare("work", AT_LEAST_ONCE | {"x-dead-letter-exchange": "amq.fanout"})
    publish_numbers(stage, client, "work", range(220))
    worker, held = holding(stage, "work", 220)
    publish_dead = AmqpService.publish_dead

    async def slowly(*arguments):
        await publish_dead(*arguments)
        await asyncio.sleep(1)

    monkeypatch.setattr(AmqpService, "publish_dead", slowly)
    worker.nack(held[-1], requeue=False, multiple=True)
    client.bind("dead", "amq.fanout")
    assert inbox.wait_for(220) == list(range(220))
