"""The length limits of native queues, for Kafka and AMQP publishers, in virtual time."""

from dataclasses import replace

import pytest
from tests.sim.amqp.dead_letters import at_once, dead_letters_to
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.health import checks
from tests.sim.health.checks import CheckedStage
from tests.sim.settings.of_groups import ACCEPT, REJECT, Worker
from tests.support.security.kafka_permissions import AUTHORIZER, acl

from odradek.client import errors
from odradek.client.descriptions import ConfigChange, ConfigResource
from odradek.proto import queue_headers
from odradek.proto.kafka.record_batch import TRANSACTIONAL
from odradek.proto.queue_configs import LIMITED_TOPICS, MAX_MESSAGES

FULL = "POLICY_VIOLATION"


@pytest.fixture(scope="module")
def stage():
    with listening(CheckedStage()) as stage:
        yield stage


@pytest.fixture
def name(request):
    return request.node.name[5:40]


def create(stage, name, **options):
    stage.admin("create_queue", name, **options)
    stage.topic_ids[name] = stage.node.broker._node.image.topic(options.get("topic", name)).topic_id


def sends(stage, name, count, **options):
    """Return how many of so many single messages a topic takes."""
    results = [stage.send(name, **options) for _ in range(count)]
    assert set(results) <= {"NONE", FULL}, results
    return results.count("NONE")


@pytest.mark.ci
def test_a_queue_takes_the_batches_that_fit_and_a_larger_one_only_when_it_is_empty(stage, name):
    create(stage, name, max_length=3)
    assert sends(stage, name, 2, keys=[b"k"] * 5) == 1
    worker = Worker(stage, name, is_used=False)
    worker.acknowledge(worker.fetch(), ACCEPT)
    assert sends(stage, name, 2, keys=[b"k"] * 2) == 1
    assert sends(stage, name, 2) == 1
    stage.admin("cancel_message", name, stage.admin("peek_queue", name)[-1].message_id)
    assert sends(stage, name, 2) == 1
    stage.admin("purge_queue", name)
    assert sends(stage, name, 5) == 3
    stage.admin("create_queue", name, max_length=0)
    assert sends(stage, name, 2) == 2


def test_each_partition_has_a_part_of_the_limit_in_bytes(stage, name):
    create(stage, name, max_bytes=60, partition_count=2)
    assert [sends(stage, name, 5, value=b"x" * 10, index=index) for index in (0, 1)] == [3, 3]


def test_a_message_that_would_not_be_ready_in_the_full_queue_passes(stage, name):
    create(stage, name, max_length=1, bindings=["mine"])
    mine = (queue_headers.ROUTE, b"mine")
    assert sends(stage, name, 2, headers=[mine]) == 1
    assert sends(stage, name, 2, headers=[(queue_headers.ROUTE, b"other")]) == 2
    assert sends(stage, name, 2, headers=[mine, (queue_headers.DELAY_MS, b"60000")]) == 2


def test_a_repeated_batch_that_is_stored_is_not_refused(stage, name):
    create(stage, name, max_length=1)
    producer = stage.new_producer()
    results = [stage.send(name, base_sequence=sequence, **producer) for sequence in (0, 0, 1)]
    assert (results, stage.values(name)) == (["NONE", "NONE", FULL], [b"v"])


def test_an_open_transaction_takes_room_and_an_aborted_one_gives_it_back(stage, name):
    create(stage, name, max_length=1)
    producer = stage.new_producer(name)
    stage.write(name, txn=name, attributes=TRANSACTIONAL, base_sequence=0, **producer)
    assert sends(stage, name, 1) == 0
    assert not stage.ask("END_TXN", transactional_id=name, committed=False, **producer).error_code
    stage.wait(0.5)
    assert sends(stage, name, 2) == 1


def test_the_next_transaction_may_skip_the_sequence_numbers_of_the_refused_batches(stage, name):
    create(stage, name, max_length=3)
    producer = stage.new_producer(name)

    def send(sequence, count):
        keys = [b"k"] * count
        return stage.send(
            name,
            txn=name,
            attributes=TRANSACTIONAL,
            base_sequence=sequence,
            keys=keys,
            version=11,
            **producer,
        )

    def add_partition():
        topics = [{"name": name, "partitions": [0]}]
        fields = {f"v3_and_below_{field}": value for field, value in producer.items()}
        stage.ask(
            "ADD_PARTITIONS_TO_TXN",
            3,
            v3_and_below_transactional_id=name,
            v3_and_below_topics=topics,
            **fields,
        )

    add_partition()
    assert [send(0, 2), send(2, 2), send(4, 1)] == ["NONE", FULL, FULL]
    assert not stage.ask("END_TXN", 3, transactional_id=name, committed=False, **producer).error_code
    stage.wait(0.5)
    add_partition()
    assert [send(6, 1), send(5, 1), send(6, 1)] == ["OUT_OF_ORDER_SEQUENCE_NUMBER", "NONE", "NONE"]


def test_a_batch_that_the_log_refuses_takes_no_room(stage, name):
    create(stage, name, max_length=4)
    producer = stage.new_producer(name)
    batch = {"txn": name, "attributes": TRANSACTIONAL, **producer}
    stage.write(name, base_sequence=0, **batch)
    assert stage.send(name, base_sequence=7, keys=[b"k"] * 3, **batch) == "OUT_OF_ORDER_SEQUENCE_NUMBER"
    assert not stage.ask("END_TXN", transactional_id=name, committed=False, **producer).error_code
    stage.wait(0.5)
    assert sends(stage, name, 2) == 2
    assert sends(stage, name, 3) == 2


def test_an_amqp_alias_nacks_and_dead_letters_wait_for_room(stage, name):
    create(stage, name, max_length=1)
    client = StagedClient(stage)
    client.declare("alias", {"x-odradek-topic": name})
    client.declare("short", {"x-message-ttl": 10} | dead_letters_to("alias"))
    queues = ("alias", "alias", "short")
    confirms = at_once(stage, client, lambda raw: [raw.publish("", one, one.encode()) for one in queues], 0.5)
    assert [one.result() for one in confirms] == [True, False, True]
    assert stage.values(name) == [b"alias"]
    stage.admin("purge_queue", name)
    stage.wait(3)
    assert stage.values(name) == [b"alias", b"short"]


@pytest.mark.ci
def test_a_full_queue_of_dead_letters_and_a_redrive_lose_nothing(stage, name):
    create(stage, name, max_length=2)
    create(stage, f"{name}-dead", topic=f"dlq.{name}", max_length=1, dead_letter_topic="")
    worker = Worker(stage, name, is_used=False)
    for _ in range(2):
        stage.write(name)
        worker.acknowledge(worker.fetch(), REJECT)
        stage.wait(1)
    assert len(stage.values(f"dlq.{name}")) == 1
    stage.admin("purge_queue", f"{name}-dead")
    stage.wait(3)
    assert sends(stage, name, 3) == 2
    assert stage.admin("redrive_queue", name).redriven == 2
    assert stage.admin("describe_queue", name).counts.ready == 4


def test_a_limit_that_is_set_as_a_config_applies_to_the_topics_of_the_queue(stage, name):
    with pytest.raises(AssertionError, match="reads no topic"):
        stage.configure("GROUP", name, {MAX_MESSAGES: 1})
    create(stage, name)
    stage.write(name)
    stage.configure("GROUP", name, {MAX_MESSAGES: 2})
    assert sends(stage, name, 3) == 1
    stage.admin("create_queue", name, topic=f"{name}-2")
    assert sends(stage, f"{name}-2", 3) == 1


def test_a_topic_whose_offsets_are_deleted_leaves_the_queue_and_its_limit(stage, name):
    create(stage, name, max_length=2)
    stage.admin("create_queue", name, topic=f"{name}-2")
    left = [{"topic_name": f"{name}-2"}]
    assert not stage.ask("DELETE_SHARE_GROUP_OFFSETS", group_id=name, topics=left).error_code
    assert sends(stage, f"{name}-2", 3) == 3
    assert sends(stage, name, 3) == 2


def test_only_a_user_who_may_configure_a_topic_can_let_a_queue_hold_it_up(monkeypatch):
    with CheckedStage(AUTHORIZER | {"super.users": "User:ANONYMOUS"}) as stage:

        def grant(*texts):
            for text in texts:
                fields = acl(text, "User:eve")._asdict()
                fields["resource_name"] = fields.pop("name")
                fields["resource_pattern_type"] = fields.pop("pattern_type")
                stage.ask("CREATE_ACLS", creations=[fields])

        group = ConfigResource("group", "eve")
        stage.create("orders", {"odradek.queue.enable": "true"})
        grant("ALL GROUP eve", "ALL TOPIC eve", "READ TOPIC orders")
        monkeypatch.setattr(checks, "CONTEXT", replace(checks.CONTEXT, principal="User:eve"))
        stage.admin("create_queue", "eve", max_length=1, dead_letter_topic="")
        with pytest.raises(errors.AccessDeniedError, match="hold up the publishers of topic 'orders'"):
            stage.admin("create_queue", "eve", topic="orders")
        with pytest.raises(errors.AccessDeniedError, match="hold up the publishers of topic 'orders'"):
            stage.admin("update_configs", group, [ConfigChange(LIMITED_TOPICS, "eve,orders")])
        stage.topic_ids["eve"] = stage.topic_ids["orders"]
        Worker(stage, "eve", is_used=False).fetch()  # a consumer starts the group on that topic
        assert sends(stage, "orders", 3) == 3
        stage.admin("update_configs", group, [ConfigChange(LIMITED_TOPICS, operation="delete")])
        with pytest.raises(errors.AccessDeniedError, match="hold up the publishers of topic 'orders'"):
            stage.admin("update_configs", group, [ConfigChange(MAX_MESSAGES, 2)])
        grant("ALTER_CONFIGS TOPIC orders")
        stage.admin("update_configs", group, [ConfigChange(MAX_MESSAGES, 2)])
        assert sends(stage, "orders", 1) == 0
