"""What stays at the source is refused or named: queues, schemas, consumers, and what the user may not read."""

import asyncio
import json

import pytest
from confluent_kafka import AcknowledgeType, ShareConsumer
from tests.migrate.moving import Side
from tests.migrate.passes import Passes
from tests.support.clients import confluent
from tests.support.clients.schema_registry import Rest, record
from tests.support.waiting import wait_until

from odradek.client.schemas.registry import RegistryClient
from odradek.migrate.kafka.source import KafkaSource
from odradek.migrate.records.copying import RecordCopier
from odradek.v1.backup_service_pb2 import SetMigrationNotesRequest

pytestmark = pytest.mark.ci

LENIENT = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    """A source on which the user may do all that no ACL denies."""
    with Side(tmp_path_factory.mktemp("guarded"), LENIENT) as node:
        node.start()
        yield node


@pytest.fixture(scope="module")
def guarded_target(tmp_path_factory):
    with Side(tmp_path_factory.mktemp("guarded-target"), LENIENT | {"super.users": "User:ANONYMOUS"}) as node:
        node.start()
        yield node


@pytest.fixture
def guarded_move(move, guarded, guarded_target):
    move.source, move.target = guarded, guarded_target
    return move


def share_consumer(source, topic):
    source.run(f"config set group:{topic} share.auto.offset.reset=earliest")
    settings = {
        "bootstrap.servers": source.bootstrap,
        "group.id": topic,
        "share.acknowledgement.mode": "explicit",
    }
    client = ShareConsumer(settings)
    client.subscribe([topic])
    return client


def test_a_queue_of_another_odradek_is_refused_and_plain_topics_move(move, source, target, topic):
    source.run(f"queue create {topic}-jobs")
    source.write(topic, "a=1")
    for verb in ("plan", "copy --once", "finish"):
        said = move(f"{verb} --topic dlq.{topic}*", 1)
        assert f"topic {topic}-jobs: it has the messages of queues" in said
        assert f"topic dlq.{topic}-jobs: it has the dead letters" in said
        assert "`odradek standby`" in said
    assert target.offsets(f"{topic}-jobs") is None
    move(f"finish --exclude {topic}-jobs")


def test_an_exchange_of_another_odradek_is_refused(move, source, topic, tmp_path):
    source.write(topic, "a=1")
    exchange = {"name": topic, "vhost": "/", "type": "fanout", "durable": True}
    (tmp_path / "definitions.json").write_text(json.dumps({"exchanges": [exchange]}))
    source.run(f"definitions import {tmp_path}/definitions.json")
    assert "cannot copy AMQP's exchanges" in move("plan --topic *", 1)
    assert "AMQP" not in move("plan")


def test_the_sqs_queues_and_sns_topics_of_another_odradek_are_refused(move, source, topic, tmp_path):
    source.write(topic, "a=1")
    definitions = {"sqs_queues": [{"name": topic}], "sns_topics": [{"name": topic}]}
    (tmp_path / "definitions.json").write_text(json.dumps(definitions))
    source.run(f"definitions import {tmp_path}/definitions.json")
    plan = move("plan --topic *", 1)
    assert "is an SQS queue" in plan
    assert "cannot copy SNS's topics" in plan
    assert "SNS" not in move("plan")


def test_a_share_group_with_a_gap_in_its_work_does_not_agree(move, source, topic):
    source.write(topic, "a=1", "b=1")
    with share_consumer(source, topic) as client:
        offsets = set()
        while 1 not in offsets:
            for one in wait_until(lambda: client.poll(0.1) or None):
                offsets.add(one.offset())
                client.acknowledge(one, AcknowledgeType.ACCEPT if one.offset() else AcknowledgeType.RELEASE)
            client.commit_sync()
    source.run(f"config set group:{topic} odradek.share.backoff.ms=1")
    assert f"group '{topic}': it is a queue" in move("plan", 1)
    source.run(f"config delete group:{topic} odradek.share.backoff.ms")
    said = move("finish")
    assert f"share group '{topic}' may get finished records again" in said
    assert "both sides agree" not in said


def test_plan_foresees_a_group_of_another_type_at_the_target(move, source, target, topic):
    source.write(topic, "a=1")
    source.commit(f"{topic}-group", topic, 1)
    target.run(f"queue create {topic}-group")
    assert "another type" in move("plan", 1)


def test_consumers_that_are_left_at_the_source_are_named(move, source, target, topic):
    later = f"{topic}-later"
    for name in (topic, later):
        source.write(name, "a=1", "b=1")
        source.commit("nightly" + topic, name, 1)
    source.commit("moved" + topic, topic, 1)
    move(f"finish --exclude {later}")
    target.commit("nightly" + topic, topic, 2)
    source.commit("nightly" + topic, later, 2)
    assert json.loads(move("plan -o json"))["left_behind"] == []
    source.commit("nightly" + topic, topic, 2)
    with confluent.consumer(source, "active" + topic, auto_offset_reset="earliest") as member:
        member.subscribe([topic])
        confluent.poll(member, 1)
        active, nightly = json.loads(move("plan -o json", 1))["left_behind"]
    assert f"'active{topic}' still reads {topic} at the source" in active
    assert f"'nightly{topic}' has read {topic} at the source since the move" in nightly
    move("plan --skip-group nightly* --skip-group active*")
    for verb in ("plan", "finish"):
        assert nightly in move(f"{verb} --exclude {topic}")


def test_a_registry_is_remembered_without_its_login(move, guarded, target, topic, tmp_path, monkeypatch):
    logins = []

    def watched(client, url, *, init=RegistryClient.__init__, **options):
        logins.append(f"{url} {options}")
        init(client, url, **options)

    with Side(tmp_path / "target", LENIENT | {"super.users": "User:ANONYMOUS"}) as move.target:
        move.target.start()
        move.source = guarded
        guarded.write(topic, "a=1")
        Rest(guarded.http).add(topic, record("a"))
        assert "give --source-registry" in move("plan --topic _odradek_schemas", 1)
        move(f"copy --once --source-registry http://me:secret@{guarded.http}")
        notes = move.target.snapshot().migration_notes
        (key,) = (key for key in notes if key.startswith("registry"))
        assert notes[key] == f'"http://{guarded.http}"'
        Rest(guarded.http).add(topic, record("a", "b"))
        (tmp_path / "client.properties").write_text("basic.auth.user.info=me:secret")
        monkeypatch.setattr(RegistryClient, "__init__", watched)
        assert "both sides agree" in move(f"finish --source-config {tmp_path}/client.properties")
        assert Rest(move.target.http)("GET /schemas") == Rest(guarded.http)("GET /schemas")
        assert logins and "secret" not in str(logins)
        move.target.call(SetMigrationNotesRequest(notes={key: f'"http://{guarded.http}/gone"'}))
        guarded.write(f"{topic}-later", "a=1")
        said = move("finish")
        assert "repeat the command with --source-registry" in said
        assert "both sides agree" not in said


@pytest.mark.parametrize("operation", ["read", "describe"])
def test_a_topic_waits_for_its_permission_and_the_others_go_on(
    guarded_move, guarded, topic, monkeypatch, operation
):
    move = guarded_move
    denial = f"* --deny --operation {operation} --topic {topic}-secret"
    ends = []

    def withdraw():
        for name in (topic, f"{topic}-secret"):
            guarded.write(name, "b=1")
        guarded.commit(topic, topic, 2)
        guarded.run(f"acl add * --operation all --topic {topic}-secret")
        guarded.run(f"acl add {denial}")

    def give_back():
        ends.extend(move.target.offsets(name)[1] for name in (topic, f"{topic}-secret"))
        ends.extend(
            one.partitions[0].offset for one in move.target.snapshot().groups if one.group_id == topic
        )
        guarded.run(f"acl delete {denial}")

    for name in (topic, f"{topic}-secret"):
        guarded.write(name, "a=1")
    assert f"topic {topic}-secret goes on" in Passes(move, monkeypatch).copy(withdraw, give_back)
    assert ends == [2, 1, 2]
    assert move.target.offsets(f"{topic}-secret") == (0, 2)
    guarded.run(f"acl add {denial}")
    for verb, code in (("plan", 1), ("finish", 6 if operation == "read" else 1)):
        assert f"topic {topic}-secret: " in move(verb, code)


def test_a_hidden_topic_is_named(guarded_move, guarded, topic):
    move = guarded_move
    for name in (topic, f"{topic}-secret"):
        guarded.write(name, "a=1")
    guarded.run(f"acl add other --operation read --topic {topic}-secret")
    for verb in ("plan", "finish"):
        said = move(verb)
        assert f"may not describe them: {topic}-secret\n" in said
    assert "both sides agree" not in said


def test_hidden_settings_and_a_hidden_group_stop_only_themselves(guarded_move, guarded, topic):
    move = guarded_move
    for name in (topic, f"{topic}-secret"):
        guarded.write(name, "a=1")
        guarded.commit(name, topic, 1)
    guarded.run(f"acl add * --operation read --topic {topic}-secret")
    guarded.run(f"acl add other --operation read --group {topic}-secret")
    for verb, code in (("copy --once", 1), ("plan", 1), ("finish", 6)):
        said = move(verb, code)
        assert f"topic {topic}-secret: the source answers TOPIC_AUTHORIZATION_FAILED" in said
        assert f"group '{topic}-secret': the source answers GROUP_AUTHORIZATION_FAILED" in said
    guarded.run(f"acl delete other --operation read --group {topic}-secret")
    assert [one.partitions[0].offset for one in move.target.snapshot().groups if one.group_id == topic] == [1]


def test_a_topic_that_is_deleted_or_leaderless_in_a_pass_holds_up_no_other(
    move, source, target, topic, monkeypatch
):
    async def look(copier, step=RecordCopier.look):
        await step(copier)
        if f"{topic}-deleted" in copier._topics.moving:
            await asyncio.to_thread(source.run, f"topic delete {topic}-deleted")

    def leader(self, key, real=KafkaSource.leader):
        return (-1, 0) if key[0] == f"{topic}-leaderless" else real(self, key)

    for name in (f"{topic}-deleted", f"{topic}-leaderless", topic):
        source.write(name, "a=1")
    monkeypatch.setattr(RecordCopier, "look", look)
    monkeypatch.setattr(KafkaSource, "leader", leader)
    said = Passes(move, monkeypatch).copy(lambda: source.write(topic, "b=1"))
    assert f"topic {topic}-deleted: the source no longer has it" in said
    assert (target.offsets(topic), target.offsets(f"{topic}-leaderless")) == ((0, 2), (0, 0))
