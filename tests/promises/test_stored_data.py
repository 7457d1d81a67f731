"""Data and backups that an earlier release has stored open whole. Never write an archive of a release again.

`sample_data` describes `stored/release-N.tar.xz`. `stored/format-N.tar.xz` is the data directory of a node with data
format N. Each has the content of the one before, and:

1. topics, records and a group's offsets, after a kill
2. a clean stop
3. a transaction, which committed the same offsets again
4. a user, and a compacted topic whose tombstone is gone
5. the purge point of that topic
6. the feature level 6
7. a record in the journal
8. a consumer group and a streams group, with their settings and rebalances
9. a share group with a dead letter and delayed records
10. a reserve, and a journal with its tag
"""

import asyncio
from contextlib import closing
from unittest.mock import Mock

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion
from tests.promises import sample_data
from tests.promises.sample_data import KEEPING, unpack
from tests.support.clients import confluent
from tests.support.clients.compacted import configure, put, read_table
from tests.support.clients.kafka_messages import ask
from tests.support.in_process.handlers import CONTEXT, Kafka
from tests.support.in_process.share_members import ShareMember, counts, manage, peek
from tests.support.in_process.storage_kit import Storage, append
from tests.support.processes.servers import HOST, Odradek, Server, free_port
from tests.support.security.kafka_permissions import AUTHORIZER, acl, grant, revoke
from tests.support.security.logins import SCRAM
from tests.support.security.sasl_client import Client
from tests.support.waiting import wait_until

from odradek.client.descriptions import ConfigChange, ConfigResource
from odradek.common.clock import wall_ms
from odradek.common.slices import finish
from odradek.node.cli import main
from odradek.node.controller.topics.default_replicas import has_one_rule
from odradek.node.dataplane.internal_topics import InternalTopics
from odradek.node.groups.shard import GroupShard
from odradek.node.requests.router import after
from odradek.node.security.authorization import acls
from odradek.node.server.joining import _refuse_id_of_another_host
from odradek.proto.kafka.api import ApiKey, request_class
from odradek.proto.kafka.config_types import ConfigError
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.metadata import MetadataRequest
from odradek.storage.disk.os_disk import OsDisk
from odradek.storage.log.purge_point import read_purge_point
from odradek.testing import Broker, BrokerThread

RELEASES = sorted(path.name.removesuffix(".tar.xz") for path in sample_data.FOLDER.glob("release-*"))
SINCE_0_5 = RELEASES[RELEASES.index("release-0.5.0") :]
SINCE_0_6 = RELEASES[RELEASES.index("release-0.6.0") :]
SINCE_0_7 = RELEASES[RELEASES.index("release-0.7.0") :]
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
KEY_LOGINS = {
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,AWS:SASL_PLAINTEXT",
    "super.users": "User:ANONYMOUS;User:alice",
}
SCRAM_LOGINS = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,GRPC:PLAINTEXT,AMQP:PLAINTEXT",
    "sasl.enabled.mechanisms": "SCRAM-SHA-256",
    "listener.name.plaintext.scram-sha-256.sasl.jaas.config": f"{SCRAM};",
}


def permit_exchanges(broker):
    """Take the upgrade step of data with ACLs and routes from release 0.4.0, whose exchanges route nothing before."""
    with broker.admin() as admin:
        admin.update_configs(
            ConfigResource.cluster(), [ConfigChange("odradek.amqp.authorization", "exchange")]
        )


def restore(location, broker):
    """The samples get older, and some of their topics have a retention time."""
    return main(["backup", "restore", str(location), "--drop-expired", "-s", broker.grpc_servers])


@pytest.mark.parametrize(
    "form",
    ["killed", pytest.param("stopped", marks=pytest.mark.ci), pytest.param("backup", marks=pytest.mark.ci)],
)
@pytest.mark.parametrize("release", RELEASES)
def test_the_data_of_a_release_comes_back(release, form, tmp_path, monkeypatch):
    unpack(release, tmp_path)
    monkeypatch.setenv("ODRADEK_CONFIG", str(tmp_path / "profiles.toml"))
    data = None if form == "backup" else tmp_path / form
    with BrokerThread(settings=sample_data.SETTINGS | SCRAM_LOGINS, data=data, grpc=True) as broker:
        if form == "backup":
            assert main(["backup", "verify", str(tmp_path / form)]) == 0
            assert restore(tmp_path / form, broker) == 0
        if form == "stopped":  # without its snapshots, the node would just replay the Raft log
            assert all(group.snapshot_index for group in broker.broker._server._node.quorum.groups)
        sample_data.check(broker)
        began_before_0_6 = release in ("release-0.3.0", "release-0.4.0", "release-0.5.0") and form != "backup"
        assert has_one_rule(broker.broker._server._node.image) != began_before_0_6
        if release != "release-0.3.0":
            sample_data.check_format_11(broker, has_deletions=form != "backup")
            if release == "release-0.4.0":
                permit_exchanges(broker)
            sample_data.check_format_14(broker)
            assert sample_data.migration_notes(broker) == ({} if form == "backup" else sample_data.NOTES)
        if release not in ("release-0.3.0", "release-0.4.0"):
            sample_data.check_format_17(broker)
            sample_data.check_format_18(broker)
            sample_data.check_format_19(broker)
            sample_data.check_format_20(broker)
        assert broker.run(topics_seen_by(broker.broker, "alice", "alice-secret")) == "orders"


@pytest.mark.ci
@pytest.mark.parametrize("form", ["killed", "stopped"])
@pytest.mark.parametrize("release", SINCE_0_5)
def test_epochs_and_commits_of_another_cluster_come_back(release, form, tmp_path):
    """The node has no logins here, because the repeated commit is sent without one."""
    unpack(release, tmp_path)
    with BrokerThread(settings=sample_data.SETTINGS, data=tmp_path / form, grpc=True) as broker:
        sample_data.check_format_21(broker)


@pytest.mark.ci
@pytest.mark.parametrize("form", ["killed", "stopped", "backup"])
@pytest.mark.parametrize("release", SINCE_0_5)
def test_sqs_queues_sns_topics_and_access_keys_come_back(release, form, tmp_path, monkeypatch):
    """The broker's clock starts at the time of the recording, because SQS keeps no message for more than 14 days."""
    unpack(release, tmp_path)
    monkeypatch.setenv("ODRADEK_CONFIG", str(tmp_path / "profiles.toml"))
    behind_ms = wall_ms() - sample_data.recorded_ms(tmp_path)
    monkeypatch.setattr("odradek.testing.clock.wall_ms", lambda: wall_ms() - behind_ms)
    settings = sample_data.SETTINGS | sample_data.KEY_SECRET | KEY_LOGINS
    with BrokerThread(
        settings=settings, data=None if form == "backup" else tmp_path / form, grpc=True
    ) as broker:
        if form == "backup":
            assert restore(tmp_path / form, broker) == 0
        sample_data.check_format_22(broker)


@pytest.mark.ci
@pytest.mark.parametrize("number", [11, 13, 14, 16, 17, 18, 19, 20, 21])
def test_the_sample_data_of_a_format_opens_whole(number, tmp_path):
    """These archives have only what `sample_data` wrote, after a kill. In format 13, Raft's log ends with zeros."""
    unpack(f"format-{number}", tmp_path)
    with BrokerThread(settings=sample_data.SETTINGS, data=tmp_path, grpc=True) as broker:
        sample_data.check(broker)
        sample_data.check_format_11(broker)
        if number in (14, 16):
            permit_exchanges(broker)
        if number >= 14:
            sample_data.check_format_14(broker)
        if number >= 17:
            sample_data.check_format_17(broker)
        if number >= 18:
            sample_data.check_format_18(broker)
        if number >= 19:
            sample_data.check_format_19(broker)
        if number >= 20:
            sample_data.check_format_20(broker)
        if number >= 21:
            sample_data.check_format_21(broker)


@pytest.mark.ci
@pytest.mark.parametrize("form", ["killed", "backup"])
@pytest.mark.parametrize("archive", ["format-23", *SINCE_0_6])
def test_what_format_23_adds_comes_back(archive, form, tmp_path, monkeypatch):
    """`format-23` has only what `fill_format_23` wrote. Release 0.5.0 may ignore that, so it needs no level."""
    unpack(archive, tmp_path)
    monkeypatch.setenv("ODRADEK_CONFIG", str(tmp_path / "profiles.toml"))
    data = None if form == "backup" else tmp_path / form
    with BrokerThread(settings=sample_data.SETTINGS, data=data, grpc=True) as broker:
        if form == "backup":
            assert restore(tmp_path / form, broker) == 0
        sample_data.check_format_23(broker)


@pytest.mark.ci
@pytest.mark.parametrize("archive", SINCE_0_7)
def test_what_format_24_adds_comes_back(archive, tmp_path):
    unpack(archive, tmp_path)
    with BrokerThread(settings=sample_data.SETTINGS, data=tmp_path / "killed", grpc=True) as broker:
        sample_data.check_format_24(broker)


@pytest.mark.ci
@pytest.mark.parametrize("number", range(1, 11))
def test_each_format_opens_whole_and_takes_a_user_a_transaction_and_compaction(number, tmp_path):
    unpack(f"format-{number}", tmp_path / "data")
    with Server(Odradek(), tmp_path, KEEPING | {"log.cleaner.backoff.ms": "20"}) as node:
        node.start()
        check(node)
        node.stop()
        node.start()  # reads what this release has made of it
        check(node)
        old = read_table(node, "orders", 1)
        first_key = old[0][1]
        producer = confluent.producer(node, transactional_id="new")
        producer.init_transactions(30)
        producer.begin_transaction()
        producer.produce("orders", b"new", first_key, partition=1)
        with closing(confluent.consumer(node, "billing")) as consumer:
            offsets = [TopicPartition("orders", 0, 12)]
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 30)
        producer.commit_transaction(30)
        admin = confluent.admin(node)
        scram = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
        upsertion = UserScramCredentialUpsertion("alice", scram, b"secret", b"salt")
        admin.alter_user_scram_credentials([upsertion])["alice"].result(30)

        node.kill()
        node.start()
        admin = confluent.admin(node)
        assert list(admin.describe_user_scram_credentials().result(30)) == ["alice"]
        assert committed(node) == [12, 23]
        records = [*old, (35, first_key, b"new")]
        wait_until(lambda: read_table(node, "orders", 1) == records, 30, node.log_tail)
        configure(node, "orders", {"cleanup.policy": "compact", "max.compaction.lag.ms": "1"})
        newest = sorted({key: (offset, key, value) for offset, key, value in records}.values())
        wait_until(lambda: read_table(node, "orders", 1) == newest, 30, node.log_tail)


@pytest.mark.ci
def test_an_upgraded_node_uses_the_journal_which_restores_what_a_log_lacks(tmp_path):
    data = tmp_path / "data"
    unpack("format-6", tmp_path / "data")
    with Server(Odradek(), tmp_path, KEEPING) as node:
        node.start()
        check(node)
        put(node, "empty", [(b"key", b"before")])
        node.stop()
        node.start()
        (segment,) = data.glob("empty-0/*.log")
        synced = segment.read_bytes()
        put(node, "empty", [(b"key", b"after")])
        node.kill()
        segment.write_bytes(synced)  # as a power cut would
        node.start()
        assert values(node, "empty", 0) == [b"before", b"after"]
        put(node, "empty", [(b"key", b"last")])
        node.stop()
    assert b"last" in segment.read_bytes() and not list(data.glob(".odradek-journal.*"))


@pytest.mark.parametrize(("name", "topic", "index"), [("format-7", "empty", 2), ("format-10", "tagged", 0)])
@pytest.mark.ci
def test_a_stored_journal_restores_what_a_log_lacks(tmp_path, name, topic, index):
    unpack(name, tmp_path / "data")
    (segment,) = tmp_path.glob(f"data/{topic}-{index}/*.log")
    segment.write_bytes(b"")
    with Server(Odradek(), tmp_path, KEEPING) as node:
        node.start()
        assert values(node, topic, index) == [b"in the journal"]


@pytest.mark.ci
def test_groups_of_an_earlier_release_get_the_consumer_protocol_with_the_upgrade(
    tmp_path, capsys, monkeypatch
):
    """`groups-4.tar.xz` also has the stable classic group `shipping`, with a static member."""
    unpack("groups-4", tmp_path / "data")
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
        assert out == "group.version: raised from 0 to 1\n"
        assert "no way back" in err
        assert main(["cluster", "features", "upgrade", "--yes", "-s", grpc]) == 0
        assert "streams.version: raised from 0 to 1" in capsys.readouterr().out

        member = Consumer(
            {"bootstrap.servers": node.bootstrap, "group.id": "billing", "group.protocol": "consumer"}
        )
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


async def test_groups_of_format_8_open_with_their_members_settings_and_rebalances(tmp_path):
    unpack("format-8", tmp_path / "data")
    async with Broker(settings=KEEPING, data=tmp_path / "data", grpc=False) as broker:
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
    tmp_path,
):
    unpack("format-9", tmp_path / "data")
    async with Broker(settings=KEEPING, data=tmp_path / "data", grpc=False) as broker:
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


async def test_users_acls_and_tokens_of_an_earlier_release_open_unchanged(tmp_path):
    """`secured-4.tar.xz` has some of each in a snapshot, and changes behind it. Its tokens last a hundred years."""
    unpack("secured-4", tmp_path)
    settings = {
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

    async with Broker(settings=AUTHORIZER | SCRAM_LOGINS | settings, data=tmp_path, grpc=False) as broker:
        for number in (4, 6):
            node = broker._server._node
            assert sorted(finish(acls.find(node.image, everything))) == sorted(wanted)
            assert {
                login: await topics_seen_by(broker, *login) for login in topics_by_login
            } == topics_by_login
            await revoke(node, f"device{number}")
            await grant(node, f"new{number}", "WRITE TOPIC orders")
            wanted.remove(acl("WRITE TOPIC orders", f"User:device{number}"))
            wanted.append(acl("WRITE TOPIC orders", f"User:new{number}"))
            await broker.restart()


@pytest.mark.ci
def test_a_log_that_an_earlier_release_has_compacted_counts_as_purged(tmp_path):
    unpack("format-4", tmp_path / "data")
    with Server(Odradek(), tmp_path) as node:
        node.start()
        put(node, "table", [(b"new", b"1")])
    assert read_purge_point(OsDisk(), f"{tmp_path}/data/table-0").offset == 100


def test_a_stored_purge_point_is_read(tmp_path):
    unpack("format-5", tmp_path)
    assert read_purge_point(OsDisk(), f"{tmp_path}/table-0").offset == 101


def test_the_mark_of_a_clean_stop_needs_no_checksum():
    storage = Storage()
    append(storage.open())
    storage.dirs.close()
    storage.disk.open("data/.kafka_cleanshutdown").truncate(0)  # as before format 10
    assert storage._start().dirs[0].last_stop.clean_names == {"t-0"}


async def test_data_without_a_stored_number_of_shards_has_eight(tmp_path):
    unpack("format-1", tmp_path)
    async with Broker(settings={"offsets.topic.num.partitions": 3}, data=tmp_path, grpc=False) as broker:
        assert broker._server._node.coordinators.shard_count == 8


def test_a_stored_topic_with_the_name_of_an_internal_one_stays_an_ordinary_topic():
    image = Mock(topic={"__consumer_offsets": Mock()}.get)
    assert InternalTopics(coordinators=Mock(), image=lambda: image, view=Mock()).names() == [
        "__transaction_state"
    ]


def test_a_process_that_was_registered_without_its_host_is_known_by_its_directory():
    node = Mock(
        node_id=1001, config=Mock(host_id=1), broker=lambda _: Mock(host_id=1001, directories=[b"own"])
    )
    _refuse_id_of_another_host(node, Mock(directory_ids={"data": b"own"}))
    with pytest.raises(ConfigError, match="another broker"):
        _refuse_id_of_another_host(node, Mock(directory_ids={"data": b"other"}))


def check(node):
    topics = confluent.admin(node).list_topics(timeout=30).topics
    assert len(topics.pop("__consumer_offsets").partitions) == 8
    for name in "__transaction_state", "t", "dlq.t", "tagged":
        topics.pop(name, None)
    if topics.pop("table", None):
        assert read_table(node, "table") == [(1, b"kept", b"1"), (98, b"hot", b"1")]
    assert {name: len(topic.partitions) for name, topic in topics.items()} == {
        "orders": 2,
        "packed": 1,
        "empty": 3,
    }
    orders = {number: f"order {number}".encode() * 4 for number in range(70)}
    for partition, start in ((0, 7), (1, 0)):
        expected = {number // 2: orders[number] for number in range(partition, 70, 2) if number // 2 >= start}
        assert {offset: value for offset, _, value in read_table(node, "orders", partition)} == expected
    packed = [f"{codec} {number} ".encode() + b"x" * 50 for codec in CODECS for number in range(20)]
    assert values(node, "packed", 0) == packed
    assert committed(node) == [11, 23]


def committed(node):
    with closing(confluent.consumer(node, "billing")) as consumer:
        places = consumer.committed([TopicPartition("orders", 0), TopicPartition("orders", 1)], timeout=30)
    return [place.offset for place in places]


def values(node, topic, partition):
    return [value for _, _, value in read_table(node, topic, partition)]


async def topics_seen_by(broker, user, password, more=""):
    """Log in with SCRAM and return the names of the topics, or None if the login fails."""
    client = Client(*await asyncio.open_connection(HOST, broker._port))
    with closing(client.writer):
        if (await client.scram(user, password, more=more)).error_code:
            return None
        response = await client.ask(MetadataRequest(topics=None))
    return " ".join(sorted(topic.name for topic in response.topics))
