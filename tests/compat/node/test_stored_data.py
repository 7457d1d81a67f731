"""Data that an earlier release has stored opens whole: records, topics, offsets of groups, producers.

`stored/format-N.tar.xz` is the data directory of a node, written by the last release with data format N. That node was
stopped, started, given ten more records, and killed. The data of format 2 is the same after a start and a clean stop.
That of format 3 has a transaction too, which committed the same offsets again. That of format 4 also has a user, and a
compacted topic whose tombstone is gone. That of format 5 has the purge point of that topic. That of format 6 has the
feature level 6. That of format 7 has a record in the journal. That of format 8 has a consumer group and a streams
group, with their settings and rebalances. That of format 9 has a share group with a dead letter and delayed records.
That of format 10 has a reserve, and a journal with its tag.
`make_stored.py` makes the file of a format from that of the one before.
"""

from __future__ import annotations

import asyncio
import tarfile
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion
from tests.compat.node.make_stored import KEEPING, new_consumer, unpack
from tests.compat.node.reading import read_all
from tests.support.clients import confluent
from tests.support.clients.compacted import configure, put, read_table
from tests.support.clients.kafka_messages import ask
from tests.support.clients.large_requests import Request
from tests.support.in_process.handlers import CONTEXT, Kafka
from tests.support.in_process.share_members import ShareMember, counts, manage, peek
from tests.support.processes.servers import HOST, Odradek, Server, free_port
from tests.support.security.kafka_permissions import AUTHORIZER, acl, grant, revoke
from tests.support.security.logins import SCRAM
from tests.support.security.sasl_client import Client
from tests.support.waiting import wait_until

from odradek.common.slices import finish
from odradek.node.cli import main
from odradek.node.controller.features import DATA_VERSION
from odradek.node.groups.shard import GroupShard
from odradek.node.requests.router import after
from odradek.node.security.authorization import acls
from odradek.proto.kafka.api import ApiKey, request_class
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.cluster import UpdateFeaturesRequest
from odradek.proto.kafka.messages.metadata import MetadataRequest
from odradek.storage.disk.os_disk import OsDisk
from odradek.storage.log.purge_point import read_purge_point
from odradek.testing import Broker

FOLDER = Path(__file__).parent / "stored"
STORED = sorted(FOLDER.glob("format-*.tar.xz"), key=lambda path: (len(path.name), path.name))
#: `make test` takes the formats of the two releases.
MOSTLY_LONG = [
    one if one.name in ("format-1.tar.xz", "format-4.tar.xz") else pytest.param(one, marks=pytest.mark.long)
    for one in STORED
]
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")


@pytest.mark.parametrize(
    "archive", [*STORED[:5], *MOSTLY_LONG[5:]], ids=lambda archive: archive.name.partition(".")[0]
)
def test_data_of_an_earlier_release_opens_whole_and_takes_a_user(archive: Path, tmp_path: Path) -> None:
    with tarfile.open(archive) as stored:
        stored.extractall(tmp_path / "data", filter="data")
    with Server(Odradek(), tmp_path, {"offsets.retention.minutes": "2147483647"}) as node:
        node.start()
        check(node)
        node.stop()
        node.start()  # reads what this release has made of it
        check(node)
        admin, scram = confluent.admin(node), ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
        upsertion = UserScramCredentialUpsertion("alice", scram, b"secret", b"salt")
        admin.alter_user_scram_credentials([upsertion])["alice"].result(30)
        node.kill()
        node.start()
        admin = confluent.admin(node)
        assert list(admin.describe_user_scram_credentials().result(30)) == ["alice"]
        check(node)


@pytest.mark.parametrize("archive", MOSTLY_LONG, ids=lambda archive: archive.name.partition(".")[0])
def test_a_topic_of_an_earlier_release_is_compacted(archive: Path, tmp_path: Path) -> None:
    with tarfile.open(archive) as stored:
        stored.extractall(tmp_path / "data", filter="data")
    with Server(Odradek(), tmp_path, {"log.cleaner.backoff.ms": "20"}) as node:
        node.start()
        old = read_table(node, "orders", 1)
        put(node, "orders", [(old[0][1], b"new")], partition=1)
        configure(node, "orders", {"cleanup.policy": "compact", "max.compaction.lag.ms": "1"})
        wanted = sorted(
            {key: (offset, key, value) for offset, key, value in [*old, (35, old[0][1], b"new")]}.values()
        )
        wait_until(lambda: read_table(node, "orders", 1) == wanted, 30, node.log_tail)
        assert len(old) == 35 and 1 < len(wanted) < 36


@pytest.mark.parametrize("archive", MOSTLY_LONG, ids=lambda archive: archive.name.partition(".")[0])
def test_a_transaction_continues_the_records_and_offsets_of_an_earlier_release(
    archive: Path, tmp_path: Path
) -> None:
    with tarfile.open(archive) as stored:
        stored.extractall(tmp_path / "data", filter="data")
    with Server(Odradek(), tmp_path, {"offsets.retention.minutes": "2147483647"}) as node:
        node.start()
        producer, consumer = (
            confluent.producer(node, transactional_id="new"),
            confluent.consumer(node, "billing"),
        )
        producer.init_transactions(30)
        producer.begin_transaction()
        producer.produce("orders", b"new", partition=1)
        producer.send_offsets_to_transaction(
            [TopicPartition("orders", 0, 12)], consumer.consumer_group_metadata(), 30
        )
        producer.commit_transaction(30)
        node.kill()
        node.start()
        committed = consumer.committed([TopicPartition("orders", 0), TopicPartition("orders", 1)], timeout=30)
        consumer.assign([TopicPartition("orders", 1, 0)])
        assert confluent.poll(consumer, 36)[-1].value() == b"new"
        consumer.close()
        assert [place.offset for place in committed] == [12, 23]


def test_the_journal_is_used_once_the_level_is_raised_and_restores_what_a_log_lacks(tmp_path: Path) -> None:
    data = tmp_path / "data"
    unpack("format-6", tmp_path)
    with Server(Odradek(), tmp_path, {"offsets.retention.minutes": "2147483647"}) as node:
        node.start()
        check(node)
        put(node, "empty", [(b"key", b"before")])
        assert not list(data.glob(".odradek-journal.*")), "the earlier release can still open the directory"
        update = UpdateFeaturesRequest.FeatureUpdateKey(feature=DATA_VERSION, max_version_level=7)
        Request("UPDATE_FEATURES", feature_updates=[update], timeout_ms=30_000).send(node).checked()
        (segment,) = data.glob("empty-0/*.log")
        synced = segment.read_bytes()
        put(node, "empty", [(b"key", b"after")])
        node.kill()
        segment.write_bytes(synced)  # as a power cut would
        node.start()
        assert list(read_all(node, "empty", 0).values()) == [b"before", b"after"]
        put(node, "empty", [(b"key", b"last")])
        node.stop()
    assert b"last" in segment.read_bytes() and not list(data.glob(".odradek-journal.*"))


@pytest.mark.parametrize(("name", "topic", "index"), [("format-7", "empty", 2), ("format-10", "tagged", 0)])
def test_a_stored_journal_restores_what_a_log_lacks(tmp_path, name, topic, index):
    unpack(name, tmp_path)
    (segment,) = tmp_path.glob(f"data/{topic}-{index}/*.log")
    segment.write_bytes(b"")
    with Server(Odradek(), tmp_path, KEEPING) as node:
        node.start()
        assert list(read_all(node, topic, index).values()) == [b"in the journal"]


def test_groups_of_an_earlier_release_get_the_consumer_protocol_with_the_upgrade(
    tmp_path, capsys, monkeypatch
) -> None:
    """`groups-4.tar.xz` also has the stable classic group `shipping`, with a static member."""
    unpack("groups-4", tmp_path)
    monkeypatch.setenv("ODRADEK_CONFIG", str(tmp_path / "profiles.toml"))
    grpc = f"{HOST}:{free_port()}"
    joining = {"member_id": "new", "rebalance_timeout_ms": 1000, "subscribed_topic_names": ["orders"]}
    with Server(Odradek(), tmp_path, KEEPING | {"odradek.grpc.listener": grpc}) as node:
        node.start()
        check(node)
        (shipping,) = ask(node, ApiKey.DESCRIBE_GROUPS, 5, groups=["shipping"]).groups
        assert (shipping.group_state, [one.group_instance_id for one in shipping.members]) == (
            "Stable",
            ["dock"],
        )
        refused = ask(
            node, ApiKey.CONSUMER_GROUP_HEARTBEAT, 1, group_id="billing", topic_partitions=[], **joining
        )
        assert refused.error_code == ErrorCode.UNSUPPORTED_VERSION
        assert "odradek cluster features upgrade" in refused.error_message

        assert main(["cluster", "features", "upgrade", "--dry-run", "-s", grpc]) == 0
        assert "group.version: could be raised from 0 to 1" in capsys.readouterr().out
        assert main(["cluster", "features", "upgrade", "group.version", "--yes", "-s", grpc]) == 0
        out, err = capsys.readouterr()
        assert out == "group.version: raised from 0 to 1\nodradek.data.version: raised from 4 to 8\n"
        assert "no way back" in err
        assert main(["cluster", "features", "upgrade", "--yes", "-s", grpc]) == 0
        assert "streams.version: raised from 0 to 1" in capsys.readouterr().out

        member = new_consumer(node, "billing")
        member.subscribe(["orders"])
        found = sorted((one.partition(), one.offset()) for one in confluent.poll(member, 36))
        member.close()
        assert found == [(0, offset) for offset in range(11, 35)] + [(1, offset) for offset in range(23, 35)]
        joined = ask(
            node, ApiKey.CONSUMER_GROUP_HEARTBEAT, 1, group_id="shipping", topic_partitions=[], **joining
        )
        assert not joined.error_code
        node.kill()
        node.start()
        (mixed,) = ask(node, ApiKey.CONSUMER_GROUP_DESCRIBE, 1, group_ids=["shipping"]).groups
        held = {
            one.member_id: [of.partitions for of in one.assignment.topic_partitions] for one in mixed.members
        }
        assert held == {shipping.members[0].member_id: [[0, 1]], "new": []}
        fetched = ask(node, ApiKey.OFFSET_FETCH, 7, group_id="shipping", topics=None)
        assert fetched.topics[0].partitions[0].committed_offset == 13


async def test_groups_of_format_8_open_with_their_members_settings_and_rebalances(tmp_path: Path) -> None:
    unpack("format-8", tmp_path)
    async with Broker(
        settings=KEEPING | {"odradek.coordinator.shards": 8}, data=tmp_path / "data", grpc=False
    ) as broker:
        kafka = Kafka(broker, None)

        async def described(api, group_id):
            request = request_class(ApiKey[api])(group_ids=[group_id])
            return (await kafka.node.router.send(CONTEXT, request, after(10))).groups[0]

        (member,) = (await described("CONSUMER_GROUP_DESCRIBE", "packing")).members
        (held,) = member.assignment.topic_partitions
        assert (member.instance_id, held.topic_name, sorted(held.partitions)) == ("bench", "orders", [0, 1])
        counting = await described("STREAMS_GROUP_DESCRIBE", "counting")
        assert (counting.group_state, counting.topology.subtopologies[0].source_topics) == (
            "Stable",
            ["orders"],
        )
        assert [sorted(one.partitions) for one in counting.members[0].assignment.active_tasks] == [[0, 1]]
        node = kafka.node
        assert (
            node.coordinator_config.of_group(node.image, "consumer", "packing").session_timeout_ms == 60_000
        )
        fetched = await kafka.ask("OFFSET_FETCH", 7, group_id="packing", topics=None)
        assert fetched.topics[0].partitions[0].committed_offset == 14
        shards = [one.machine(GroupShard) for one in node.coordinators.state_machines()]
        causes = {
            name: [one.cause for one in group.rebalances]
            for shard in shards
            for name, group in shard.groups.items()
        }
        assert causes["packing"] == causes["counting"] == ["member_joined"]


async def test_a_share_group_of_format_9_opens_with_its_member_and_the_states_of_its_records(
    tmp_path: Path,
) -> None:
    unpack("format-9", tmp_path)
    async with Broker(
        settings=KEEPING | {"odradek.coordinator.shards": 8}, data=tmp_path / "data", grpc=False
    ) as broker:
        kafka = Kafka(broker, None)
        asked = request_class(ApiKey.SHARE_GROUP_DESCRIBE)(group_ids=["q"])
        (member,) = (await kafka.node.router.send(CONTEXT, asked, after(10))).groups[0].members
        assert (member.member_id, member.assignment.topic_partitions[0].topic_name) == ("worker", "t")
        await broker.advance_clock(20 * 365 * 86_400)  # between the two due times, whatever today is
        assert await counts(kafka, "start_offset ready delayed dead") == (1, 3, 1, 1)
        assert [bytes(one.value) for one in await peek(kafka, "DELAYED")] == [b"delayed"]
        assert [bytes(one.value) for one in await peek(kafka, "DEAD")] == [b"rejected"]
        worker = ShareMember(kafka, "worker")
        assert await worker.fetch(1) == [(6, 1)], "the urgent record"
        assert await worker.fetch() == [(1, 2), (5, 1)], "the released one, and the one that has become due"
        assert (await manage(kafka, "REDRIVE")).changed == 1
        assert await worker.fetch() == [(2, 1)]
        assert await worker.nothing()


async def test_users_acls_and_tokens_of_an_earlier_release_open_unchanged(tmp_path: Path) -> None:
    """`secured-4.tar.xz` has some of each in a snapshot, and changes behind it. Its tokens last a hundred years."""
    with tarfile.open(FOLDER / "secured-4.tar.xz") as stored:
        stored.extractall(tmp_path, filter="data")
    settings = AUTHORIZER | {
        "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-256",
        "listener.name.plaintext.scram-sha-256.sasl.jaas.config": f"{SCRAM};",
        "odradek.scram.users": "SCRAM-SHA-256=[name=admin,password=first],SCRAM-SHA-256=[name=gone,password=first]",
        "odradek.coordinator.shards": 8,
        "super.users": "User:admin",
        "delegation.token.secret.key": "token-secret",
        "connection.failed.authentication.delay.ms": 0,
    }
    of_alice = "TFFXjRhlUDfkAaXrdHrjKVKhXVG4aSWS+9o7wIAOMvYL5GP26t6z7Z8FLZ1ipFy9rEd3kAyHdVO+oo7Gh+E2EQ=="
    of_bob = "YjwqFU9QjKg+XJWTfLwWdOqk0wZAAggE9RsjTuq73Bxdcg8hgNec7Ug/RxM67NPsLffh6fWhKcnI3xejfwHTQg=="
    topics_by_login = {
        ("admin", "second", ""): "orders payroll public",
        ("alice", "alice-secret", ""): "orders public",
        ("iAgiLKNxT2qwWooRUAwOiQ", of_alice, ",tokenauth=true"): "orders public",
        ("bob", "bob-secret", ""): "orders",
        ("OTxOFOFmRs6HZjihYK9WmA", of_bob, ",tokenauth=true"): "orders",
        ("admin", "first", ""): None,
        ("gone", "first", ""): None,
    }
    wanted = [acl("READ TOPIC *"), acl("!ALL TOPIC payroll"), acl("READ TOPIC orders", "User:bob")]
    wanted += [acl("WRITE TOPIC orders", f"User:device{number}") for number in range(1, 150)]
    everything = acls.AclBindingFilter(acls.ANY, acls.ANY, None, None, None, acls.ANY, acls.ANY)

    async def seen_by(user, password, more):
        client = Client(*await asyncio.open_connection("127.0.0.1", broker._port))
        with closing(client.writer):
            if (await client.scram(user, password, more=more)).error_code:
                return None
            return " ".join(
                sorted(one.name for one in (await client.ask(MetadataRequest(topics=None))).topics)
            )

    async with Broker(settings=settings, data=tmp_path, grpc=False) as broker:
        for level in (4, 6):
            node = broker._server._node
            assert node.image.features[DATA_VERSION] == level
            assert sorted(finish(acls.find(node.image, everything))) == sorted(wanted)
            assert {login: await seen_by(*login) for login in topics_by_login} == topics_by_login
            await revoke(node, f"device{level}")
            node.data_format.on_acls_changed([wanted[-1].pattern])
            await (node.data_format._raising or asyncio.sleep(0))
            await grant(node, f"new{level}", "WRITE TOPIC orders")
            wanted.remove(acl("WRITE TOPIC orders", f"User:device{level}"))
            wanted.append(acl("WRITE TOPIC orders", f"User:new{level}"))
            await broker.restart()


def test_a_log_that_an_earlier_release_has_compacted_counts_as_purged(tmp_path: Path) -> None:
    with tarfile.open(STORED[3]) as stored:
        stored.extractall(tmp_path / "data", filter="data")
    with Server(Odradek(), tmp_path) as node:
        node.start()
        put(node, "table", [(b"new", b"1")])
    assert read_purge_point(OsDisk(), f"{tmp_path}/data/table-0").offset == 100


def check(node: Server) -> None:
    topics = confluent.admin(node).list_topics(timeout=30).topics
    for name in "__transaction_state", "t", "dlq.t", "tagged":
        topics.pop(name, None)
    if topics.pop("table", None):
        assert read_table(node, "table") == [(1, b"kept", b"1"), (98, b"hot", b"1")]
    assert {name: len(topic.partitions) for name, topic in topics.items()} == {
        "__consumer_offsets": 8,
        "orders": 2,
        "packed": 1,
        "empty": 3,
    }
    orders = {number: f"order {number}".encode() * 4 for number in range(70)}
    for partition, start in ((0, 7), (1, 0)):
        expected = {number // 2: orders[number] for number in range(partition, 70, 2) if number // 2 >= start}
        assert read_from(node, partition, start) == expected
    packed = [f"{codec} {number} ".encode() + b"x" * 50 for codec in CODECS for number in range(20)]
    assert list(read_all(node, "packed", 0).values()) == packed
    consumer = confluent.consumer(node, "billing")
    committed = consumer.committed([TopicPartition("orders", 0), TopicPartition("orders", 1)], timeout=30)
    consumer.close()
    assert [place.offset for place in committed] == [11, 23]


def read_from(node: Server, partition: int, start: int) -> dict[int, bytes]:
    """The records from the log start offset on, by offset."""
    consumer = confluent.consumer(node, "reader")
    place = TopicPartition("orders", partition, 0)
    assert consumer.get_watermark_offsets(place, timeout=30) == (start, 35)
    consumer.assign([TopicPartition("orders", partition, start)])
    messages = confluent.poll(consumer, 35 - start)
    consumer.close()
    return {int(message.offset() or 0): bytes(message.value() or b"") for message in messages}
