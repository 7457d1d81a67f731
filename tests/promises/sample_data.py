"""The data that each release stores in `stored/release-N.tar.xz`: how it is written, and what must come back."""

import json
import shutil
import tarfile
from contextlib import closing, suppress
from datetime import timedelta
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pytest
from tests.support.clients import amqp_admin as amqp
from tests.support.clients.aws import aws_client
from tests.support.clients.repeated_commits import DONE, LOST, Committer, commit_again
from tests.support.clients.schema_registry import Rest
from tests.support.security.kafka_permissions import AUTHORIZER
from tests.support.waiting import wait_until

from odradek.client import InvalidRecordError, QueueFullError, TopicPartition
from odradek.client.connection.cluster import ClusterConnection
from odradek.client.descriptions import Acl, ConfigChange, ConfigResource, QuotaEntity
from odradek.client.filling.calls import Calls
from odradek.client.policies import AmqpPolicy
from odradek.node.cli import main
from odradek.node.controller.topics.default_replicas import has_one_rule
from odradek.proto.kafka.record_batch import Record, build_batch
from odradek.testing import BrokerThread
from odradek.v1.backup_service_pb2 import (
    GetSnapshotRequest,
    RaiseLeaderEpochsRequest,
    RestoreCommitsRequest,
    RestoreRecordsRequest,
    RestoreSettingsRequest,
    SetMigrationNotesRequest,
)
from odradek.v1.log_service_pb2 import FetchRequest

FOLDER = Path(__file__).with_name("stored")
KEEPING = {"offsets.retention.minutes": "2147483647"}
SETTINGS = AUTHORIZER | KEEPING
KEY_SECRET = {"delegation.token.secret.key": "sample"}
SQS_ARN = "arn:aws:sqs:us-east-1:000000000000:"
SNS_ARN = "arn:aws:sns:us-east-1:000000000000:sales"
FIFO_SEND = {"QueueUrl": "pay.fifo", "MessageGroupId": "g", "MessageDeduplicationId": "1"}
ORDERS = TopicPartition("orders", 0)
ACL = Acl("User:alice", "read", "topic", "ord", prefixed=True)
QUOTA = QuotaEntity(user="alice"), {"producer_byte_rate": 1e6}
NOTES = {"brokers of-kafka": '[["kafka", 9092]]'}
POLICY = AmqpPolicy("short", "^newest$", {"max-length": 2}, virtual_host="rules")
VHOST = {"name": "typed", "metadata": {"description": "Shop", "tags": ["eu"], "default_queue_type": "quorum"}}
COPIED = Committer("sink-0-3", producer_id=7_000, producer_epoch=2)
LATECOMER = {"topic_pattern": "later-.*", "group_id": "latecomer", "offset_reset": "latest"}
HASHED_TO_LEFT = [0, 2]
"""Of the keys 0 to 9. Another hash would move keys to other queues in an upgrade."""
CONFIGS = [
    (ConfigResource.topic("orders"), "max.message.bytes", "50000"),
    (ConfigResource.group("billing"), "consumer.session.timeout.ms", "50000"),
    (ConfigResource.cluster(), "log.cleaner.backoff.ms", "50000"),
]


def unpack(name, folder):
    with tarfile.open(FOLDER / f"{name}.tar.xz") as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)  # which came with Python 3.11.4
        archive.extractall(folder)


def store(release, folder):
    """Store the same data three times: as a kill leaves it, after Raft snapshots and a stop, and as a backup."""
    with BrokerThread(settings=SETTINGS | KEY_SECRET, data=folder / "stopped", grpc=True) as broker:
        fill(broker)
        fill_format_11(broker)
        fill_format_14(broker)
        fill_format_17(broker)
        fill_format_18(broker)
        fill_format_19(broker)
        fill_format_20(broker)
        fill_format_21(broker)
        fill_format_22(broker)
        fill_format_23(broker)
        fill_format_24(broker)
        broker.run(_call(broker, SetMigrationNotesRequest(notes=NOTES)))
        for verb in "create", "unwatch":  # the note of the backup would name a temporary folder
            assert main(["backup", verb, str(folder / "backup"), "-s", broker.grpc_servers]) == 0
        groups = broker.broker._server._node.quorum.groups

        async def copy_and_take_snapshots():
            shutil.copytree(folder / "stopped", folder / "killed")
            for group in groups:
                group.take_snapshot()

        broker.run(copy_and_take_snapshots())
        wait_until(lambda: all(group.snapshot_index for group in groups), 30, "the snapshots")
    with tarfile.open(FOLDER / f"release-{release}.tar.xz", "w:xz") as archive:
        archive.add(folder, ".")


def fill(broker):
    broker.create_topic("orders", 2)
    with broker.producer(transactional_id="shop", compression="zstd") as producer:
        for value in b"deleted", b"first", b"aborted", b"second":
            with suppress(InterruptedError), producer.transaction():
                producer.publish("orders", value, b"key", headers=[("h", b"1")], partition=0, timestamp_ms=7)
                if value == b"aborted":
                    raise InterruptedError
    broker.create_queue("jobs", backoff_ms=0, topic_configs={"odradek.queue.max.delay.ms": 10**13})
    with broker.producer() as producer:
        for value in b"accepted", b"rejected":
            producer.publish("jobs", value, partition=0)
        producer.publish("jobs", b"delayed", partition=0, delay=timedelta(days=36_500))
        with broker.queue_consumer("jobs") as worker:
            assert worker.accept(worker.receive(30_000))
            assert worker.reject(worker.receive(30_000))
        producer.publish("jobs", b"ready", partition=0)
    with broker.admin() as admin:
        wait_until(lambda: admin.describe_queue("jobs").counts.dead == 1, 30, "the dead letter")
        admin.update_configs(
            ConfigResource.topic(admin.describe_queue("jobs").dead_letter_topic),
            [ConfigChange("retention.ms", -1)],
        )
        admin.delete_records({ORDERS: 2})
        admin.set_group_offsets("billing", {ORDERS: 3})
        for resource, name, value in CONFIGS:
            admin.update_configs(resource, [ConfigChange(name, value)])
        admin.set_user("alice", "alice-secret")
        admin.create_acls([ACL])
        admin.update_quotas(*QUOTA)


def check(broker):
    records = broker.records("orders", committed=True)
    assert [(record.offset, record.value) for record in records] == [(2, b"first"), (6, b"second")]
    assert (records[0].key, list(records[0].headers), records[0].timestamp_ms) == (b"key", [("h", b"1")], 7)
    with broker.admin() as admin:
        assert admin.get_topic("orders").partition_count == 2
        assert [place.offset for place in admin.list_group_offsets("billing")] == [3]
        for resource, name, value in CONFIGS:
            assert [config.value for config in admin.list_configs(resource, [name])] == [value]
        assert admin.list_acls() == [ACL]
        assert admin.list_quotas() == [QUOTA]
        wait_until(lambda: admin.describe_queue("jobs").counts.ready == 1, 30, "the index of the queue")
        for state, value in {"ready": b"ready", "delayed": b"delayed", "dead": b"rejected"}.items():
            assert [message.record.value for message in admin.peek_queue("jobs", state)] == [value]


def fill_format_11(broker):
    """Store arrivals, changes of single messages, an expiry out of turn, and the deletions of a queue and a topic."""
    broker.create_queue("mails", topic_configs={"odradek.queue.max.delay.ms": 10**13, "retention.ms": 10**13})
    broker.create_queue("deleted")
    broker.create_queue("waiting", bindings=["wanted"])
    with broker.producer() as producer, broker.admin() as admin:
        publish = partial(producer.publish, "mails", partition=0, timestamp_ms=7)
        publish(b"ready")
        publish(b"delayed", delay=timedelta(days=50 * 365))  # by its timestamp it would be due
        admin.cancel_message("mails", publish(b"cancelled", delay=1).message_id)
        publish(b"expired", ttl=0.001)
        dropped = publish(b"dropped", ttl=0.001)
        wait_until(lambda: admin.describe_queue("mails").counts.dead == 2, 30, "the dead letters")
        admin.drop_message("mails", dropped.message_id)
        admin.update_configs(ConfigResource.topic("deleted"), [ConfigChange("retention.ms", -1)])
        producer.publish("deleted", b"before")
        admin.delete_queue("deleted")
        producer.publish("deleted", b"after")
        admin.delete_topic("waiting")


def check_format_11(broker, has_deletions=True):
    def values(queue, state):
        return [message.record.value for message in admin.peek_queue(queue, state)]

    with broker.producer() as producer, broker.admin() as admin:
        wait_until(lambda: admin.describe_queue("mails").counts.delayed == 1, 30, "the index of the queue")
        for state, value in {"ready": b"ready", "delayed": b"delayed", "dead": b"expired"}.items():
            assert values("mails", state) == [value]
        assert {record.timestamp_ms for record in broker.records("mails")} == {7}
        if has_deletions:
            admin.create_queue("deleted")
            assert values("deleted", "ready") == [b"after"]
            for route in "other", "wanted":
                producer.publish("waiting", route.encode(), route=route)
            wait_until(lambda: values("waiting", "ready") == [b"wanted"], 30, "the queue's new topic")


def fill_format_14(broker):
    """Store AMQP's exchanges, queues, an alias, bindings, and messages with properties, and a priority."""
    with amqp.channel_of(broker, virtual_host="shop") as client:
        amqp.exchange(client, "front", "fanout")
        amqp.exchange(client, "tasks", "topic")
        client.call(1, "Exchange.Bind", source="front", destination="tasks")
        amqp.declare(client, "tasks", {"x-max-priority": 5, "x-dead-letter-exchange": "amq.headers"})
        amqp.declare(client, "failed tasks")
        amqp.declare(client, "jobs", {"x-odradek-queue": "jobs"})
        amqp.bind(client, "tasks", "tasks", "task.*")
        amqp.bind(client, "amq.headers", "failed tasks", arguments={"kind": "mail"})
        amqp.publish(client, "front", "task.a", b"finished")
        assert amqp.take(client, "tasks") == [b"finished"]
        amqp.publish(client, "front", "task.b", b"plain", headers={"kind": "mail"})
        amqp.publish(client, "front", "task.c", b"urgent", priority=5)


def check_format_14(broker):
    with amqp.channel_of(broker, virtual_host="shop") as client:
        assert amqp.get(client, "tasks").body == b"urgent"
        plain = amqp.get(client, "tasks", no_ack=False)
        assert (plain.body, plain["exchange"], plain["routing_key"]) == (b"plain", "front", "task.b")
        client.send(1, "Basic.Reject", delivery_tag=plain["delivery_tag"], requeue=False)
        assert wait_until(lambda: amqp.get(client, "failed tasks"), 30, "the dead letter").body == b"plain"
        amqp.publish(client, "front", "task.d", b"new")
        assert amqp.take(client, "tasks") == [b"new"]
        assert amqp.take(client, "jobs") == [b"ready"]


def fill_format_17(broker):
    """Store dead letters that wait in another order than their offsets, a delivered message, and a temporary queue."""
    keeping = {"x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}
    with amqp.channel_of(broker, virtual_host="mail") as client, broker.admin() as admin:
        amqp.declare(client, "rejected", keeping | {"x-dead-letter-exchange": "amq.fanout"})
        amqp.declare(client, "backlog")
        amqp.declare(client, "temporary", auto_delete=True)
        amqp.publish(client, "", "temporary", b"kept")
        for number in range(100):
            amqp.publish(client, "", "backlog", b"%d" % number)
        held = amqp.get(client, "backlog", no_ack=False)
        client.send(1, "Basic.Reject", delivery_tag=held["delivery_tag"], requeue=True)
        tags = {}
        for body in b"a", b"b", b"c":
            amqp.publish(client, "", "rejected", body)
            tags[body] = amqp.get(client, "rejected", no_ack=False)["delivery_tag"]
        for body in b"c", b"a", b"b":
            client.send(1, "Basic.Reject", delivery_tag=tags[body], requeue=False)
        wait_until(lambda: len(admin.peek_queue("amqp-mail.rejected", "dead")) == 3, 30, "the dead letters")


def check_format_17(broker):
    with amqp.channel_of(broker, virtual_host="mail") as client:
        flags = [amqp.get(client, "backlog")["redelivered"] for _ in range(100)]
        assert (flags[0], flags[-1]) == (True, False)
        assert amqp.take(client, "temporary") == [b"kept"]
        amqp.declare(client, "letters")
        amqp.bind(client, "amq.fanout", "letters")
        letters = [wait_until(lambda: amqp.get(client, "letters"), 30, "a dead letter") for _ in range(3)]
        assert [letter.body for letter in letters] == [b"c", b"a", b"b"]


def fill_format_18(broker):
    """Store a queue whose finished messages are removed between two unfinished ones."""
    topic = "amqp-mail.gaps"
    with amqp.channel_of(broker, virtual_host="mail") as client:
        amqp.declare(client, "gaps", {"x-max-priority": 2})
        for body in b"first", b"second":
            amqp.publish(client, "", "gaps", body, priority=1)
            for _ in range(2):
                amqp.publish(client, "", "gaps", bytes(600_000), priority=2)
        for _ in range(4):
            assert amqp.get(client, "gaps").body == bytes(600_000)
        wait_until(lambda: len(broker.records(topic)) == 2, 60, "the compaction")


def check_format_18(broker):
    with amqp.channel_of(broker, virtual_host="mail") as client, broker.admin() as admin:
        assert [record.offset for record in broker.records("amqp-mail.gaps")] == [0, 3]
        counts = admin.describe_queue("amqp-mail.gaps").counts
        assert (counts.ready, counts.lost) == (2, 0)
        assert amqp.take(client, "gaps") == [b"first", b"second"]


def fill_format_19(broker):
    """Store a policy, a virtual host's metadata, a consistent-hash exchange, a single active consumer's queue, and a
    full, ordered queue."""
    with amqp.channel_of(broker, virtual_host="rules") as client, broker.admin() as admin:
        amqp.declare(client, "newest")
        admin.set_policy(POLICY)
        assert not admin.import_definitions({"vhosts": [VHOST]}).obstacles
        for body in b"dropped", b"old", b"kept":
            amqp.publish(client, "", "newest", body)
        amqp.exchange(client, "spread", "x-consistent-hash")
        for queue, weight in ("left", "1"), ("right", "2"):
            amqp.declare(client, queue)
            amqp.bind(client, "spread", queue, weight)
        amqp.declare(client, "single", {"x-single-active-consumer": True})
        amqp.publish(client, "", "single", b"first")
        admin.create_queue("payouts", ordered=True, max_length=3)
    with broker.producer() as producer:
        for value in b"a1", b"a2", b"b1":
            producer.publish("payouts", value, key=value[:1])


def check_format_19(broker):
    with amqp.channel_of(broker, virtual_host="rules") as client, broker.admin() as admin:
        assert admin.list_policies() == [POLICY]
        assert VHOST in json.loads(admin.export_definitions())["vhosts"]
        amqp.publish(client, "", "newest", b"new")
        assert amqp.take(client, "newest") == [b"kept", b"new"]
        for key in range(10):
            amqp.publish(client, "spread", str(key), b"%d" % key)
        left = list(map(int, amqp.take(client, "left")))
        assert left == HASHED_TO_LEFT, left
        client.call(1, "Basic.Qos", prefetch_count=1)
        amqp.publish(client, "", "single", b"second")
        for tag in "active", "standby":
            client.call(1, "Basic.Consume", queue="single", consumer_tag=tag)
        for body in b"first", b"second":
            delivery = client.expect(1, "Basic.Deliver")
            assert (delivery["consumer_tag"], delivery.body) == ("active", body)
            client.send(1, "Basic.Ack", delivery_tag=delivery["delivery_tag"])
    with broker.producer() as producer, pytest.raises(QueueFullError):
        producer.publish("payouts", b"refused")
    with broker.queue_consumer("payouts", credit=3) as worker:
        assert [worker.receive().value for _ in range(2)] == [b"a1", b"b1"]


def fill_format_20(broker):
    """Store a topic that validates schema ids, with a record from before it did, and the schema of its values."""
    broker.create_topic("invoices", 1)
    schema_id = Rest(broker.schema_registry_url).add("invoices-value", {"schema": '"string"'})
    with broker.producer() as producer, broker.admin() as admin:
        producer.publish("invoices", b"plain")
        change = ConfigChange("confluent.value.schema.validation", "true")
        admin.update_configs(ConfigResource.topic("invoices"), [change])
        producer.publish("invoices", schema_id.to_bytes(5) + b"\2a")


def check_format_20(broker):
    plain, framed = (record.value for record in broker.records("invoices"))
    assert plain == b"plain"
    with broker.producer() as producer:
        producer.publish("invoices", framed)
        with pytest.raises(InvalidRecordError, match="invoices-value"):
            producer.publish("invoices", plain)


def fill_format_21(broker):
    _fill_opening_epoch(broker)
    _fill_copied_commit(broker)


def check_format_21(broker):
    _check_opening_epoch(broker)
    _check_copied_commit(broker)


def _fill_opening_epoch(broker):
    """Store a topic with one restored record, whose source was in leader epoch 7."""
    with broker.admin() as admin:
        admin.create_topic(
            "moved", partition_count=1, configs={"internal.restore.id": "sample", "retention.ms": "-1"}
        )
    batch = bytes(build_batch([Record(0, 1_000, None, b"restored", ())]))
    for request in (
        RestoreRecordsRequest(topic="moved", restore_id="sample", record_batches=batch),
        RaiseLeaderEpochsRequest(
            topics=[{"name": "moved", "restore_id": "sample", "source_leader_epoch": 7}]
        ),
        RestoreSettingsRequest(
            resources=[{"resource_type": 2, "name": "moved", "values": {"retention.ms": "-1"}}]
        ),
    ):
        broker.run(_call(broker, request))


def _check_opening_epoch(broker):
    with broker.producer() as producer:
        producer.publish("moved", b"new")

    def fetch(offset):
        request = FetchRequest(partitions=[{"topic": "moved", "offset": offset, "last_fetched_epoch": 7}])
        return broker.run(_call(broker, request)).partitions[0]

    assert b"new" in fetch(1).record_batches
    assert fetch(2).diverging.end_offset == 1


def _fill_copied_commit(broker):
    """Store a commit of another cluster. It is dated in the year 2286, or it would expire in the archive."""
    with patch.object(broker.broker._server._node.coordinators, "_wall_ms", lambda: 10**13):
        broker.run(_call(broker, RestoreCommitsRequest(commits=[COPIED._asdict()], replaces=True)))


def _check_copied_commit(broker):
    assert commit_again(broker.bootstrap_servers, COPIED) is DONE
    assert commit_again(broker.bootstrap_servers, COPIED._replace(producer_epoch=3)) is LOST


def fill_format_22(broker):
    """Store SQS queues, an SNS topic and an access key. A tag has the key's secret, which nothing else reveals."""
    with broker.admin() as admin:
        key, secret = admin.create_access_key("alice")
    with closing(aws_client("sqs", broker.aws_endpoint_url)) as sqs:
        sqs.create_queue(QueueName="dead", tags={"key": key.key_id, "secret": secret})
        redrive = json.dumps({"deadLetterTargetArn": SQS_ARN + "dead", "maxReceiveCount": 2})
        sqs.create_queue(QueueName="work", Attributes={"RedrivePolicy": redrive})
        sqs.send_message(QueueUrl="work", MessageBody="lent")
        assert _receive(sqs, "work", hidden_s=1800) == [("lent", "1")]
        sqs.send_message(QueueUrl="work", MessageBody="delayed", DelaySeconds=900)
        sqs.create_queue(QueueName="pay.fifo", Attributes={"FifoQueue": "true"})
        sqs.send_message(MessageBody="first", **FIFO_SEND)
    with closing(aws_client("sns", broker.aws_endpoint_url)) as sns:
        sns.create_topic(Name="sales")
        attributes = {"FilterPolicy": '{"kind": ["paid"]}', "RawMessageDelivery": "true"}
        sns.subscribe(TopicArn=SNS_ARN, Protocol="sqs", Endpoint=SQS_ARN + "work", Attributes=attributes)


def check_format_22(broker):
    """The broker's clock must be that of the recording, and alice a super user who logs in with her key."""
    queues = broker.run(_call(broker, GetSnapshotRequest())).snapshot.aws.queues
    (login,) = [dict(one.tags) for one in queues if one.name == "dead"]
    with closing(aws_client("sns", broker.aws_endpoint_url, **login)) as sns:
        for kind in "paid", "open":
            attributes = {"kind": {"DataType": "String", "StringValue": kind}}
            sns.publish(TopicArn=SNS_ARN, Message=kind, MessageAttributes=attributes)
    with closing(aws_client("sqs", broker.aws_endpoint_url, **login)) as sqs:
        sqs.send_message(MessageBody="duplicate", **FIFO_SEND)
        assert _receive(sqs, "pay.fifo") == [("first", "1")]
        assert _receive(sqs, "work") == [("paid", "1")]
        broker.advance_clock(900)
        assert _receive(sqs, "work") == [("delayed", "1")]
        broker.advance_clock(900)
        assert _receive(sqs, "work", hidden_s=0) == [("lent", "2")]
        assert _receive(sqs, "work", wait_s=0) == []
        assert [body for body, _ in _receive(sqs, "dead")] == ["lent"]


def fill_format_23(broker):
    """Store counts of discards, a dead letter beyond its queue's limit, and a subscription that ACLs have checked."""
    broker.create_queue("thrown", partition_count=1, dead_letter_topic="", topic_configs={"retention.ms": -1})
    with broker.producer() as producer, broker.admin() as admin:
        sent = [producer.publish("thrown", value) for value in (b"rejected", b"cancelled", b"kept")]
        admin.cancel_message("thrown", sent[1].message_id)
        with broker.queue_consumer("thrown", credit=1) as worker:
            assert worker.reject(worker.receive(30_000))
    with amqp.channel_of(broker, virtual_host="limits") as client, broker.admin() as admin:
        amqp.declare(client, "full", {"x-max-length": 1, "x-overflow": "reject-publish"})
        letters = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "full"}
        amqp.declare(client, "source", letters | {"x-max-length": 0})
        for body in b"within", b"beyond":
            amqp.publish(client, "", "source", body)
        wait_until(lambda: admin.describe_queue("amqp-limits.full").counts.ready == 2, 30, "the dead letters")
    with closing(aws_client("sqs", broker.aws_endpoint_url)) as sqs:
        sqs.create_queue(QueueName="returns")
    with closing(aws_client("sns", broker.aws_endpoint_url)) as sns:
        arn = sns.create_topic(Name="returns")["TopicArn"]
        sns.subscribe(TopicArn=arn, Protocol="sqs", Endpoint=SQS_ARN + "returns")


def check_format_23(broker):
    assert has_one_rule(broker.broker._server._node.image)  # the cluster has stored that when it began
    with broker.admin() as admin:
        counts = admin.describe_queue("thrown").counts
        assert (counts.ready, counts.discards) == (1, {"purged": 1, "rejected": 1})
    with amqp.channel_of(broker, virtual_host="limits") as client:
        assert amqp.take(client, "full") == [b"within", b"beyond"]
    subscriptions = broker.broker._server._node.image.sns_subscriptions.values()
    (row,) = [one for one in subscriptions if one.topic == "returns"]
    assert (row.principal, row.subscriber) == ("", "User:ANONYMOUS")


def fill_format_24(broker):
    """Store the first start of a group that begins at `latest`, and has no partition yet."""
    with broker.consumer(**LATECOMER) as consumer:
        assert not consumer.poll(timeout_ms=1000)


def check_format_24(broker):
    with broker.producer() as producer:
        producer.publish("later-1", b"while the group was away")
    with broker.consumer(**LATECOMER) as consumer:
        assert [one.value for one in consumer.poll(timeout_ms=30_000)] == [b"while the group was away"]


def _receive(sqs, queue, hidden_s=7200, wait_s=20):
    """Return the body and the receive count of each message."""
    answer = sqs.receive_message(
        QueueUrl=queue,
        MaxNumberOfMessages=10,
        VisibilityTimeout=hidden_s,
        WaitTimeSeconds=wait_s,
        AttributeNames=["All"],
    )
    return [(one["Body"], one["Attributes"]["ApproximateReceiveCount"]) for one in answer.get("Messages", [])]


def recorded_ms(folder):
    """Return the time at which an unpacked release was recorded, which is that of its backup."""
    (manifest,) = folder.glob("backup/backups/*.backup")
    return int(json.loads(manifest.read_text().partition("\n")[2])["snapshot"]["time_ms"])


async def _call(broker, request):
    async with ClusterConnection(broker.grpc_servers) as connection:
        return await Calls(connection, print).send(request)


def migration_notes(broker):
    return dict(broker.run(_call(broker, GetSnapshotRequest())).snapshot.migration_notes)
