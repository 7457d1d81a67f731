"""Topics that accept only records with the id of a registered schema, in virtual time."""

import asyncio
from itertools import count

import pytest
from tests.sim.amqp.dead_letters import at_once, dead_letters_to
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.guards.clients import Clients, Refused
from tests.sim.health.checks import CheckedStage
from tests.sim.settings.schemas import change, register
from tests.sim.settings.stage import Stage
from tests.support.clients.kafka_messages import build

from odradek.client import OdradekError
from odradek.client.descriptions import ConfigChange, ConfigResource
from odradek.common.slices import Wait
from odradek.node.schemas.topic import SchemaTopic
from odradek.node.schemas.validation import ids
from odradek.node.schemas.validation.registry_reads import SPACING_S
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.produce import ProduceRequest, ProduceResponse
from odradek.proto.kafka.record_batch import TRANSACTIONAL, Record, build_batch
from odradek.proto.kafka.records import RUN_RECORDS
from odradek.proto.schemas import SCHEMAS_TOPIC
from odradek.storage.log_config import BY_TOPIC_AND_TYPE, BY_TOPIC_NAME, BY_TYPE_NAME

KEYS = "confluent.key.schema.validation"
VALUES = "confluent.value.schema.validation"
JSON = b'{"item": "spool"}'
UNKNOWN = (999_999).to_bytes(5)
_numbers = count(1)


def begin_produce(stage, topic, batch, connection=""):
    data = [{"name": topic, "partition_data": [{"index": 0, "records": batch}]}]
    request = build(ProduceRequest, {"acks": -1, "timeout_ms": 2000, "topic_data": data})
    asking = stage.client.ask(stage.node.address, request, 12, ProduceResponse, purpose=connection)
    return stage.client.loop.create_task(asking)


def answer_of(stage, task):
    stage.until(task.done)
    return task.result().responses[0].partition_responses[0]


def batch_of(stage, *values, **fields):
    return build_batch([Record(at, stage.now_ms(), None, one) for at, one in enumerate(values)], **fields)


def produce(stage, topic, *values, **fields):
    return answer_of(stage, begin_produce(stage, topic, batch_of(stage, *values, **fields)))


@pytest.fixture(scope="module")
def stage():
    with listening(CheckedStage()) as stage:
        yield stage


@pytest.fixture
def topic(stage):
    name = f"t{next(_numbers)}"
    stage.create(name, {VALUES: "true"})
    return name


@pytest.fixture
def good(stage, topic):
    return register(stage, f"{topic}-value")


@pytest.mark.parametrize("codec", [0, 4])
def test_a_refusal_names_each_invalid_record_with_its_cause(stage, topic, good, codec):
    of_key = register(stage, f"{topic}-key")
    answer = produce(stage, topic, good, JSON, None, b"", good[:4], UNKNOWN, of_key, codec=codec)
    rule = f"Topic '{topic}' takes a value only with a schema of subject '{topic}-value', and "
    assert answer.error_code == ErrorCode.INVALID_RECORD
    assert answer.error_message == f"{rule}it does not begin with a schema id (5 of 7 records)"
    assert {
        one.batch_index: one.batch_index_error_message.removeprefix(rule) for one in answer.record_errors
    } == {
        1: "it does not begin with a schema id",
        3: "it does not begin with a schema id",
        4: "it does not begin with a schema id",
        5: "its schema id 999999 is not in the registry",
        6: f"its schema id {of_key[4]} is of another subject",
    }
    assert stage.node.broker._node.replicas.traffic.topics[topic].invalid_schema_ids == 5
    assert not produce(stage, topic, good, None, codec=codec).error_code
    assert stage.values(topic) == [good, None]


def test_every_version_of_produce_is_checked_also_on_a_connection_with_the_shortcut(stage, topic, good):
    stage.create(f"{topic}-plain")
    for version in range(3, 13):
        stage.write(f"{topic}-plain", times=2, version=version)
        assert [stage.send(topic, one, version=version) for one in (JSON, good)] == ["INVALID_RECORD", "NONE"]


def test_keys_have_their_own_subject(stage, topic, good):
    key = register(stage, f"{topic}-key")
    stage.configure("TOPIC", topic, {KEYS: "true", VALUES: None})
    errors = [stage.send(topic, JSON, keys=[one]) for one in (key, None, good, b"k")]
    assert errors == ["NONE", "NONE", "INVALID_RECORD", "INVALID_RECORD"]


@pytest.mark.parametrize(
    ("strategy", "accepted"),
    [(BY_TOPIC_NAME, "{}-value"), (BY_TOPIC_AND_TYPE, "{}-shop.Refund"), (BY_TYPE_NAME, "{}.Refund")],
)
def test_the_strategy_chooses_the_subjects(stage, topic, strategy, accepted):
    stage.configure("TOPIC", topic, {"confluent.value.subject.name.strategy": strategy})
    for subject in "{}-value", "{}-key", "{}-shop.Refund", "{}-eu-shop.Refund", "{}.Refund":
        error = stage.send(topic, register(stage, subject.format(topic)))
        assert error == ("NONE" if subject == accepted else "INVALID_RECORD"), subject


def test_a_header_names_the_schema_in_place_of_the_value(stage, topic, good):
    def send(value, header):
        return stage.send(topic, value, headers=[("__value_schema_id", header)])

    guid = b"\1" + good[:5].rjust(16, b"\0")
    other_guid = b"\1" + register(stage, "other-value")[:5].rjust(16, b"\0")
    assert {send(JSON, guid), send(b"", guid + b"\0"), send(JSON, good[:5]), send(good, None)} == {"NONE"}
    assert {send(good, one) for one in (other_guid, b"\1" * 17, guid[:16], b"")} == {"INVALID_RECORD"}


def test_a_version_passes_until_it_is_deleted_permanently(stage, topic, good):
    change(stage, f"{topic}-value", {"deleted": [good[4]]})
    assert stage.send(topic, good) == "NONE"
    change(stage, f"{topic}-value", {"removed": [good[4]]})
    assert stage.send(topic, good) == "INVALID_RECORD"


def test_a_damaged_batch_gets_its_usual_error(stage, topic, good):
    batch = batch_of(stage, good)
    batch[-len(good) - 1] ^= 0xFF
    assert answer_of(stage, begin_produce(stage, topic, batch)).error_code == ErrorCode.CORRUPT_MESSAGE


def test_a_batch_beyond_the_limit_of_decompression_is_checked_if_it_is_not_compressed(
    stage, topic, monkeypatch
):
    monkeypatch.setattr(ids, "MAX_DECOMPRESSED_BYTES", 4)
    assert stage.send(topic, JSON) == "INVALID_RECORD"


def test_a_producer_goes_on_after_a_refusal_and_its_repeated_batch_is_a_duplicate(stage, topic, good):
    producer = stage.new_producer()
    stage.configure("TOPIC", topic, {VALUES: "false"})
    stage.write(topic, JSON, base_sequence=0, **producer)
    stage.configure("TOPIC", topic, {VALUES: "true"})
    stage.write(topic, JSON, base_sequence=0, **producer)
    assert stage.send(topic, JSON, base_sequence=1, **producer) == "INVALID_RECORD"
    stage.write(topic, good, base_sequence=1, **producer)
    assert stage.values(topic) == [JSON, good]


def test_a_transaction_ends_after_a_refusal_and_the_next_may_skip_its_numbers(stage, topic, good):
    producer = stage.new_producer(topic)

    def transact(first, values, is_commit):
        added = {f"v3_and_below_{name}": value for name, value in producer.items()}
        topics = [{"name": topic, "partitions": [0]}]
        stage.ask(
            "ADD_PARTITIONS_TO_TXN",
            3,
            v3_and_below_transactional_id=topic,
            v3_and_below_topics=topics,
            **added,
        )
        fields = {"txn": topic, "attributes": TRANSACTIONAL, "version": 11, **producer}
        errors = [stage.send(topic, one, base_sequence=at, **fields) for at, one in enumerate(values, first)]
        if not is_commit:
            batch = batch_of(stage, good, base_sequence=len(values), attributes=TRANSACTIONAL, **producer)
            data = [{"name": topic, "partition_data": [{"index": 0, "records": batch}]}]
            later = stage.ask(
                "PRODUCE", 11, transactional_id=topic, acks=-1, timeout_ms=2000, topic_data=data
            )
            assert f"Topic '{topic}' validates" in later.responses[0].partition_responses[0].error_message
        assert not stage.ask("END_TXN", 3, transactional_id=topic, committed=is_commit, **producer).error_code
        stage.wait(0.5)
        return errors

    assert transact(0, [good, JSON, good], False) == ["NONE", "INVALID_RECORD", "INVALID_RECORD"]
    assert transact(4, [good], True) == ["NONE"]
    assert [header.is_control for header, _ in stage.batches(topic)] == [False, True, False, True]


def test_bad_ids_share_few_reads_of_the_registry(stage, topic, good, monkeypatch):
    reads = []
    try_to_read = SchemaTopic.try_to_read
    monkeypatch.setattr(SchemaTopic, "try_to_read", lambda own: reads.append(1) or try_to_read(own))
    assert [stage.send(topic, one) for one in (good, JSON)] == ["NONE", "INVALID_RECORD"] and not reads
    began_ms = stage.now_ms()
    for _ in range(5):
        tasks = [begin_produce(stage, topic, batch_of(stage, UNKNOWN)) for _ in range(10)]
        assert {answer_of(stage, one).error_code for one in tasks} == {ErrorCode.INVALID_RECORD}
    assert 5 <= len(reads) <= min(10, 2 + (stage.now_ms() - began_ms) / 1000 / SPACING_S)


def test_grpc_names_the_invalid_records(stage, topic, good):
    clients = Clients(stage)
    batch = bytes(batch_of(stage, good, JSON))
    sent = {"topic": topic, "partition": 0, "record_batch": batch}
    with pytest.raises(Refused, match="INVALID_RECORD"):
        clients.grpc("Produce", partitions=[sent])
    records = [{"value": good}] + [{"value": JSON}] * 100
    with pytest.raises(Refused, match=r"INVALID_RECORD: record 1: Topic .*; and at least 95 more"):
        clients.grpc("Publish", topic=topic, records=records)
    assert stage.values(topic) == []


def test_publish_names_the_records_that_other_partitions_have_taken(stage, topic):
    stage.ask("CREATE_PARTITIONS", topics=[{"name": topic, "count": 2, "assignments": None}], timeout_ms=3000)
    records = [{"partition": index} for index in (0, 1, 0, 0, 1)]
    records[1]["value"] = JSON
    with pytest.raises(Refused, match=r"record 1: .*\. 3 of 5 records were written: 0, 2-3$"):
        Clients(stage).grpc("Publish", topic=topic, records=records)


def test_amqp_nacks_the_invalid_messages_of_a_burst_and_stores_the_others(stage, topic, good):
    client = StagedClient(stage)
    client.declare(topic, {"x-odradek-topic": topic})
    bodies = [good + b"1", JSON, good + b"2", UNKNOWN, good + b"3"]
    confirms = at_once(stage, client, lambda raw: [raw.publish("", topic, one) for one in bodies], 1)
    assert [one.result() for one in confirms] == [True, False, True, False, True]
    assert stage.values(topic) == bodies[::2]


def test_amqp_without_confirms_gets_a_channel_error(stage, topic):
    client = StagedClient(stage, confirms=False)
    client.declare(topic, {"x-odradek-topic": topic})
    client.publish("", topic, JSON)
    assert client.closed.code == 406 and f"subject '{topic}-value'" in str(client.closed)


def test_a_large_batch_is_checked_in_steps_and_alone_in_its_partition(stage, topic, good, monkeypatch):
    running = []
    steps = []
    run = ids.IdCheck.run

    def watched(check, batch):
        running.append(check)
        pause = Wait()  # so that the other request arrives meanwhile
        asyncio.get_running_loop().call_later(0.1, pause.end)
        while not pause.is_over:
            yield pause
        for step in run(check, batch):
            steps.append(len(running))
            yield step
        running.remove(check)

    monkeypatch.setattr(ids.IdCheck, "run", watched)
    batch = batch_of(stage, *[good] * 4 * RUN_RECORDS, JSON, codec=4)
    tasks = [begin_produce(stage, topic, bytearray(batch), connection=name) for name in "ab"]
    assert [answer_of(stage, one).record_errors[0].batch_index for one in tasks] == [4 * RUN_RECORDS] * 2
    assert len(steps) >= 10 and set(steps) == {1}


@pytest.mark.ci
@pytest.mark.parametrize("is_alias", [True, False], ids=["alias", "declared queue"])
def test_an_invalid_dead_letter_of_amqp_stays_in_its_queue_and_says_why(stage, topic, is_alias):
    client = StagedClient(stage)
    client.declare(topic, {"x-odradek-topic": topic} if is_alias else {})
    target = topic if is_alias else f"amqp.{topic}"
    stage.configure("TOPIC", target, {VALUES: "true"})
    good = register(stage, f"{target}-value")
    source = f"{topic}-source"
    client.declare(source, dead_letters_to(topic) | {"x-message-ttl": 100})
    at_once(stage, client, lambda raw: [raw.publish("", source, one) for one in (good, JSON, good)], 2)
    assert stage.values(target) == [good]
    stuck = stage.admin("peek_queue", f"amqp.{source}", "dead")[0]
    assert stuck.record.value == JSON and f"subject '{target}-value'" in stuck.reason
    stage.admin("drop_message", f"amqp.{source}", stuck.message_id)
    stage.wait(3)
    assert stage.values(target) == [good, good]


@pytest.mark.parametrize(
    ("resource", "name", "value", "says"),
    [
        (None, "errors.deadletterqueue.group.enable", "true", "must take every dead letter"),
        (None, "confluent.value.subject.name.strategy", "com.example.OwnStrategy", "TopicNameStrategy"),
        (ConfigResource.cluster(), VALUES, "true", "set it on each topic"),
    ],
)
def test_settings_that_cannot_work_are_refused(stage, topic, resource, name, value, says):
    with pytest.raises(OdradekError, match=says):
        stage.admin("update_configs", resource or ConfigResource.topic(topic), [ConfigChange(name, value)])


def test_a_broker_setting_has_no_effect():
    with Stage({VALUES: "true"}) as stage:
        stage.create("old")
        stage.write("old", JSON)


@pytest.fixture
def cluster():
    """Node 3 has the only replica of the registry's topic, and node 1 leads `t`."""
    with Stage(brokers=3) as stage:
        stage.create("t", replicas=(1, 2))
        stage.write("t", JSON)
        stage.configure("TOPIC", "t", {VALUES: "true"})
        register(stage, "first")
        stage.wait(3)
        stage.reassign(SCHEMAS_TOPIC, 3)
        yield stage


@pytest.mark.ci
def test_a_schema_that_the_leader_has_not_heard_of_passes_at_once_and_in_order(cluster):
    known = register(cluster, "t-value")
    cluster.node.broker._node.schemas.topic.stop()
    new = register(cluster, "t-value", cluster.other)
    assert new[4] not in cluster.node.broker._node.schemas.topic.state.schemas
    tasks = [begin_produce(cluster, "t", batch_of(cluster, one)) for one in (new, known)]
    assert [answer_of(cluster, one).base_offset for one in tasks] == [1, 2]


@pytest.mark.ci
def test_a_new_leader_without_the_registry_takes_known_ids_and_has_others_retried(cluster):
    known = register(cluster, "t-value")
    successor = cluster.cluster.brokers[1]
    cluster.stop(cluster.other)
    cluster.stop(cluster.node)
    cluster.wait(1)
    errors = [cluster.send("t", one, to=successor) for one in (known, JSON, UNKNOWN)]
    assert errors == ["NONE", "INVALID_RECORD", "NOT_ENOUGH_REPLICAS"]
    cluster.start(cluster.node, cluster.other)
    cluster.reassign("t", 1, 3)
    assert cluster.send("t", UNKNOWN) == "INVALID_RECORD"
    assert cluster.values("t") == [JSON, known]
    assert sorted(cluster.partition("t").isr_nodes) == [1, 3], "a new follower copies the old record"
