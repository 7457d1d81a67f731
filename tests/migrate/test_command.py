"""`plan`, `copy` and `finish` as an operator uses them."""

import json

import pytest
from confluent_kafka import ShareConsumer
from tests.migrate.moving import COMPACTED, Side
from tests.support.clients import confluent
from tests.support.clients.schema_registry import Rest, record
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

from odradek.client import OdradekError, sync
from odradek.migrate.problems import Problem
from odradek.migrate.verbs.finishing import Finishing
from odradek.v1 import backup_service_pb2 as pb


def test_records_settings_and_offsets_arrive(move, source, target, topic):
    source.run(f"topic create {topic} -p 2 -c max.message.bytes=9000000 -c min.insync.replicas=2")
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        client = confluent.producer(
            source, compression_type=codec, enable_idempotence=True, message_max_bytes=9_000_000
        )
        source.write(topic, "a=1", f"{codec}={'x' * 3_000_000}", by=client, headers={"h": b"\xff"})
    source.trim(topic, 1)
    source.commit(topic, topic, 3, metadata="ü", leader_epoch=7)
    plan = json.loads(move("plan -o json"))
    assert (plan["topics"][0]["offsets"], plan["groups"], target.offsets(topic)) == (9, [topic], None)
    assert "Moved 1 topic and 1 group" in move("finish")
    move.assert_equal()
    found = target.committed(topic, topic)
    assert (found.offset, found.metadata, found.leader_epoch, target.offsets(topic)) == (
        3,
        "ü",
        None,
        (1, 10),
    )
    with sync.Admin(target.grpc) as admin:
        assert dict(admin.get_topic(topic).configs) == {
            "max.message.bytes": "9000000",
            "min.insync.replicas": "2",
            "retention.ms": "3600000000",
        }


@pytest.mark.ci
def test_schemas_keep_their_ids(move, source, target, topic, tmp_path):
    theirs, ours = Rest(source.http), Rest(target.http)
    source.write(topic, "a=1")
    first = theirs.add(topic, record("a"))
    (tmp_path / "client.properties").write_text(f"schema.registry.url=http://{source.http}")
    assert (
        "1 to copy" in move(f"plan --source-config {tmp_path}/client.properties")
        and ours("GET /subjects") == []
    )
    move(f"copy --once --source-registry http://{source.http}")
    assert ours(f"GET /subjects/{topic}/versions/latest")["id"] == first
    theirs.add(topic, record("a", "b"))
    source.write("_schemas", "a=1")
    with confluent.consumer(source, "karapace") as reader:
        reader.subscribe(["_schemas"])
        confluent.poll(reader, 1)
        move(f"finish --source-registry http://{source.http} --topic _schemas")
    assert ours("GET /schemas") == theirs("GET /schemas")
    theirs.add(topic, record("a", "b", "c"))
    assert "1 to copy" in move(f"plan --source-registry http://{source.http}")
    assert "1 copied" in move(f"finish --source-registry http://{source.http}")


@pytest.mark.ci
def test_copy_follows_until_finish_has_run_beside_it(move, source, target, topic):
    source.write(topic, "a=1")
    with move.following() as copy:
        wait_until(lambda: target.offsets(topic) == (0, 1))
        source.run(f"topic create {topic}-new {COMPACTED}")
        source.run(f"topic add-partitions {topic} -n 1")
        source.write(topic, "b=1", partition=1)
        source.write(f"{topic}-new", "c=1")
        source.commit(topic, topic, 1)
        wait_until(lambda: target.offsets(f"{topic}-new") == (0, 1))
        move("finish")
        assert copy.wait(30) == 0 and "lag 0" in copy.stderr.read()
    move.assert_equal(partition=1)
    late = pb.GroupSnapshot(group_id=topic, partitions=[{"topic": topic, "offset": 0}])
    with pytest.raises(OdradekError, match="not being restored"):
        target.call(pb.RestoreGroupRequest(group=late, only_while_restoring=True))


@pytest.mark.ci
def test_topics_move_in_rounds(move, source, target, topic):
    for name in (topic, f"{topic}-later"):
        source.write(name, "a=1")
        source.commit(topic, name, 1)
        source.commit(f"{topic}-deleted", name, 1)
    move("copy --once")
    source.run(f"group delete {topic}-deleted")
    move("finish --exclude *-later")
    target.write(topic, "b=1")
    target.commit(topic, topic, 2)
    assert "Moved 1 topic" in move("finish")
    assert [target.committed(topic, name).offset for name in (topic, f"{topic}-later")] == [2, 1]
    assert target.committed(f"{topic}-deleted", topic).offset < 0
    assert "Nothing is left" in move("finish")
    source.write(topic, "forgotten=1")
    target.trim(topic, 2)
    assert "the source has later records" in move("plan", 1)


@pytest.mark.ci
def test_topics_that_the_target_cannot_take_stop_alone(move, source, target, topic):
    source.run(f"topic create {topic} {topic}.a {topic}-good")
    target.run(f"topic create {topic} {topic}_a")
    for verb in ("plan", "copy --once", "finish"):
        said = move(verb, 1)
        assert f"{topic}: the target has another" in said and f"{topic}.a: the target refuses it" in said
    assert target.offsets(f"{topic}-good") == (0, 0)


@pytest.mark.ci
@pytest.mark.parametrize("protocol", ["classic", "consumer", "share"])
def test_finish_waits_for_the_members_of_its_topics(move, source, target, topic, protocol):
    def member(side):
        settings = {"bootstrap.servers": side.bootstrap, "group.id": topic}
        of_consumer = {"group.protocol": protocol, "auto.offset.reset": "earliest"}
        client = (
            ShareConsumer(settings) if protocol == "share" else confluent.Consumer(settings | of_consumer)
        )
        client.subscribe([topic])
        return client

    def next_key(client):
        found = wait_until(lambda: client.poll(0.1) or None)  # a share consumer returns an empty list
        client.commit_sync() if protocol == "share" else client.commit(asynchronous=False)
        return (found[0] if protocol == "share" else found).key()

    source.run(f"config set group:{topic} share.auto.offset.reset=earliest")
    source.write(topic, "a=1")
    source.write(f"{topic}-unread", "a=1")
    with member(source) as client:
        assert next_key(client) == b"a"
        assert f"group '{topic}' has members" in move("finish", 1)
        move(f"finish --exclude {topic}")
    source.write(topic, "b=1")
    move("finish")
    with member(target) as client:
        assert next_key(client) == b"b"
    assert any(one.name == topic for one in target.snapshot().settings) == (protocol != "classic")


@pytest.mark.ci
@pytest.mark.parametrize("reason", ["producers still write", "still change"])
def test_finish_sees_what_changes_while_it_runs(move, source, topic, monkeypatch, reason):
    async def disturbed(self, step=Finishing._copy_state):
        await step(self)
        source.write(topic, "b=1") if "write" in reason else source.commit(topic, topic, 1)

    source.write(topic, "a=1")
    monkeypatch.setattr(Finishing, "_copy_state", disturbed)
    assert reason in move("finish", 1)


@pytest.mark.ci
def test_copy_leaves_the_groups_to_finish_until_that_is_given_up(move, source, target, topic, monkeypatch):
    source.write(topic, "a=1")
    source.commit(topic, topic, 1)
    monkeypatch.setattr(
        Finishing, "_compare_offsets", lambda self: self._migration.refuse([Problem("interrupted")])
    )
    move("finish", 1)
    source.commit(topic, topic, 0)
    for expected in (1, 0):
        move("copy --once")
        assert target.committed(topic, topic).offset == expected
        source.write(topic, "b=1")


@pytest.mark.ci
def test_acls_follow_the_source_until_their_topic_has_moved(move, topic, tmp_path):
    def principals():
        return sorted(one.principal for one in move.target.snapshot().acls)

    secured = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
    }
    with Side(tmp_path / "a", secured) as move.source, Side(tmp_path / "b", secured) as target:
        source = move.source
        source.start(), target.start()
        source.write(topic, "a=1")
        for side, who in (source, "stays"), (source, "revoked"), (source, "denied --deny"), (target, "own"):
            side.run(f"acl add User:{who} --operation read --topic {topic}")
        source.run("quota set --user stays producer_byte_rate=1000")
        assert "the target has no authorizer" in move("plan", 1)
        assert "the target has no authorizer" in move("copy --once", 1)
        assert move.target.offsets(topic) is None
        move.target = target
        move("copy --once")
        assert principals() == ["User:denied", "User:own", "User:revoked", "User:stays"]
        source.run(f"acl delete User:revoked --operation read --topic {topic}")
        move("finish")
        assert principals() == ["User:denied", "User:own", "User:stays"]
        assert target.snapshot().quotas == source.snapshot().quotas
        source.run(f"acl delete User:stays --operation read --topic {topic}")
        source.run(f"acl add * --deny --operation write --topic {topic}")
        source.run("acl add wide --operation read --topic *")
        source.run(f"acl add * --deny --operation read --topic {topic}")
        source.write(f"{topic}-later", "a=1")
        move("finish")
        assert principals() == ["User:denied", "User:own", "User:stays", "User:wide", "User:wide"]


def test_mistakes_are_named(move, source, target, topic, tmp_path, capsys):
    assert "no topic like" in move("copy", 3)
    target.run(f"migrate copy {HOST}:{free_port()}", 4)
    assert "cannot reach the source" in capsys.readouterr().err
    for text, said in (
        ("security.protocol=TLS", "must be one of"),
        ("\ufeffsecurity.protocol=sasl_ssl \r\nsasl.mechanism=PLAIN\r\n", "username and password"),
        ("security.protocol=SSL\nssl.truststore.location=/no/store", "/no/store"),
        ("sasl.username=me", "librdkafka"),
        ("# Zug\udce4nge\nssl.key.password=b\udce4r", "client.properties: line 2 is not UTF-8"),
    ):
        (tmp_path / "client.properties").write_text(text, errors="surrogateescape")
        assert said in move(f"plan --source-config {tmp_path}/client.properties", 2)
