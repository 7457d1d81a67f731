"""Backups, restores and a standby have SQS's queues with the state of their messages, and SNS's topics."""

import io
import json
from contextlib import ExitStack, closing, redirect_stderr, redirect_stdout

import pytest
from botocore.exceptions import ClientError
from tests.aws.secured import acl, secured_broker
from tests.support.clients.aws import aws_client
from tests.support.processes.hosts import queue_broker

from odradek.client.backup.location.archive import BackupError
from odradek.client.backup.restoring.aws import RestoredAws
from odradek.client.filling.calls import Calls
from odradek.node.cli import main
from odradek.v1 import backup_service_pb2 as pb

pytestmark = pytest.mark.ci

QUEUES = "arn:aws:sqs:us-east-1:000000000000:"
EVENTS = "arn:aws:sns:us-east-1:000000000000:events"
REDRIVE = json.dumps({"deadLetterTargetArn": QUEUES + "dead", "maxReceiveCount": 2})


def odradek(broker, *words, succeeds=True):
    """Run a command, and return what it has printed."""
    printed = io.StringIO()
    with redirect_stdout(printed), redirect_stderr(printed):
        code = main([*map(str, words), "-s", broker.grpc_servers])
    assert (code == 0) == succeeds, printed.getvalue()
    return printed.getvalue()


class Site:
    def __init__(self, stack):
        self.broker = stack.enter_context(queue_broker(grpc=True))
        self.sqs = stack.enter_context(closing(aws_client("sqs", self.broker.aws_endpoint_url)))
        self.sns = stack.enter_context(closing(aws_client("sns", self.broker.aws_endpoint_url)))

    def receive(self, queue, hidden_s=3600):
        """Return the receive count of each body."""
        answer = self.sqs.receive_message(
            QueueUrl=queue, MaxNumberOfMessages=10, VisibilityTimeout=hidden_s, AttributeNames=["All"]
        )
        return {
            one["Body"]: int(one["Attributes"]["ApproximateReceiveCount"])
            for one in answer.get("Messages", [])
        }

    def send_first(self, queue):
        return self.sqs.send_message(
            QueueUrl=queue, MessageBody="first", MessageGroupId="g", MessageDeduplicationId="1"
        )["MessageId"]

    def names(self):
        return [url.rpartition("/")[2] for url in self.sqs.list_queues().get("QueueUrls", [])]

    def fill(self):
        sqs = self.sqs
        sqs.create_queue(QueueName="dead")
        sqs.create_queue(QueueName="jobs", Attributes={"RedrivePolicy": REDRIVE}, tags={"team": "shop"})
        sqs.create_queue(QueueName="pay.fifo", Attributes={"FifoQueue": "true"})
        sqs.create_queue(QueueName="pay_fifo")
        sqs.send_message(QueueUrl="jobs", MessageBody="done")
        (done,) = sqs.receive_message(QueueUrl="jobs")["Messages"]
        sqs.delete_message(QueueUrl="jobs", ReceiptHandle=done["ReceiptHandle"])
        sqs.send_message(QueueUrl="jobs", MessageBody="in flight")
        assert self.receive("jobs", hidden_s=600) == {"in flight": 1}
        sqs.send_message(QueueUrl="jobs", MessageBody="delayed", DelaySeconds=300)
        sqs.send_message(QueueUrl="jobs", MessageBody="ready")
        self.first_id = self.send_first("pay.fifo")
        self.sns.create_topic(
            Name="events", Attributes={"DisplayName": "E"}, Tags=[{"Key": "a", "Value": "b"}]
        )
        attributes = {"FilterPolicy": '{"kind": ["job"]}', "RawMessageDelivery": "true"}
        self.sns.subscribe(TopicArn=EVENTS, Protocol="sqs", Endpoint=QUEUES + "jobs", Attributes=attributes)

    def publish(self, kind):
        attributes = {"kind": {"DataType": "String", "StringValue": kind}}
        self.sns.publish(TopicArn=EVENTS, Message=kind, MessageAttributes=attributes)

    def described(self):
        found = {}
        for name in self.names():
            found[name] = self.sqs.get_queue_attributes(QueueUrl=name, AttributeNames=["All"])["Attributes"]
            found[name]["tags"] = self.sqs.list_queue_tags(QueueUrl=name).get("Tags")
        for arn in (one["TopicArn"] for one in self.sns.list_topics()["Topics"]):
            found[arn] = self.sns.get_topic_attributes(TopicArn=arn)["Attributes"]
            found[arn]["tags"] = self.sns.list_tags_for_resource(ResourceArn=arn)["Tags"]
        for arn in (one["SubscriptionArn"] for one in self.sns.list_subscriptions()["Subscriptions"]):
            found[arn] = self.sns.get_subscription_attributes(SubscriptionArn=arn)["Attributes"]
        return found

    def assert_continues(self, source):
        assert self.described() == source.described()
        assert self.send_first("pay.fifo") == source.first_id
        assert self.receive("pay.fifo") == {"first": 1}
        self.publish("job")
        self.publish("other")
        assert self.receive("jobs") == {"ready": 1, "job": 1}
        self.broker.advance_clock(301)
        assert self.receive("jobs") == {"delayed": 1}
        self.broker.advance_clock(300)
        assert self.receive("jobs", hidden_s=0) == {"in flight": 2}
        assert self.receive("jobs") == {}
        assert (
            self.sqs.receive_message(QueueUrl="dead", WaitTimeSeconds=20)["Messages"][0]["Body"]
            == "in flight"
        )


@pytest.fixture
def stack(tmp_path, monkeypatch):
    monkeypatch.setenv("ODRADEK_CONFIG", str(tmp_path / "profiles.toml"))
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def source(stack):
    site = Site(stack)
    site.fill()
    return site


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "backups"


@pytest.mark.in_process
def test_a_restored_cluster_continues_with_receives_delays_and_ids(source, stack, folder, monkeypatch):
    monkeypatch.setattr("odradek.client.backup.restoring.aws._BYTES_AT_ONCE", 100)
    odradek(source.broker, "backup", "create", folder)
    (manifest,) = folder.glob("backups/*.backup")
    assert manifest.read_bytes().startswith(b"odradek-backup 6 ")
    target = Site(stack)
    assert "4 SQS queues, 1 SNS topic, 1 subscription" in odradek(target.broker, "backup", "restore", folder)
    target.assert_continues(source)


@pytest.mark.in_process
def test_chosen_queues_come_back_beside_the_others(source, folder):
    def restore(*words, **more):
        return odradek(source.broker, "backup", "restore", folder, "--topic", *words, **more)

    before = source.described()
    odradek(source.broker, "backup", "create", folder)
    assert "like sqs.NAME.fifo" in restore("sqs.pay.fifo", "--as", "sqs.plain", succeeds=False)
    assert "like sqs.NAME," in restore("sqs.jobs", "--as", "plain", succeeds=False)
    restore("sqs.jobs", "--as", "sqs.copy")
    assert source.described().items() >= before.items()
    source.publish("job")
    assert source.receive("copy") == {"ready": 1}

    for name in "copy", "jobs", "dead":
        source.sqs.delete_queue(QueueUrl=name)
    source.sns.delete_topic(TopicArn=EVENTS)
    assert "restore it with --topic sqs.dead" in restore("sqs.jobs")
    restore("sqs.dead")
    assert source.described() == before
    source.assert_continues(source)


@pytest.mark.in_process
def test_a_standby_serves_the_queues_and_topics_of_its_last_backup_after_its_promotion(source, stack, folder):
    def save_and_follow():
        odradek(source.broker, "backup", "create", folder)
        odradek(standby.broker, "standby", "follow", folder, "--once")

    standby = Site(stack)
    source.sqs.create_queue(QueueName="gone")
    gone = source.sns.create_topic(Name="gone")["TopicArn"]
    save_and_follow()
    for refused in (
        lambda: standby.sqs.create_queue(QueueName="jobs"),
        lambda: standby.sqs.create_queue(QueueName="other"),
        lambda: standby.sns.create_topic(Name="events"),
        lambda: standby.receive("jobs"),
    ):
        with pytest.raises(ClientError, match="odradek standby promote"):
            refused()
    source.sqs.delete_queue(QueueUrl="gone")
    source.sns.delete_topic(TopicArn=gone)
    source.sqs.create_queue(QueueName="new")
    source.sqs.set_queue_attributes(QueueUrl="jobs", Attributes={"VisibilityTimeout": "7"})
    save_and_follow()
    assert "5 SQS queues, 1 SNS topic" in odradek(standby.broker, "standby", "promote", folder)
    standby.assert_continues(source)
    standby.sqs.create_queue(QueueName="gone")


def test_a_backup_by_an_older_command_brings_the_messages_back_into_queues(
    source, stack, folder, monkeypatch
):
    with source.broker.admin() as admin:
        admin.create_queue("sqs.own")
    with monkeypatch.context() as patch:
        real = Calls.snapshot

        async def without_aws(*arguments):
            snapshot = await real(*arguments)
            snapshot.ClearField("aws")
            return snapshot

        patch.setattr(Calls, "snapshot", without_aws)
        odradek(source.broker, "backup", "create", folder)
    target = Site(stack)
    assert "gets the default attributes" in odradek(target.broker, "backup", "restore", folder)
    assert target.names() == source.names()
    assert target.receive("jobs") == {"ready": 1}
    assert target.send_first("pay.fifo") == source.first_id


@pytest.mark.in_process
def test_a_queue_is_not_served_until_its_restore_ends(source, stack, folder, monkeypatch):
    async def interrupt(*_):
        raise OSError("interrupted")

    odradek(source.broker, "backup", "create", folder)
    target = Site(stack)
    with monkeypatch.context() as patch:
        patch.setattr("odradek.client.backup.restoring.groups.RestoredGroups.restore_states", interrupt)
        odradek(target.broker, "backup", "restore", folder, succeeds=False)
    assert target.names() == []
    for refused in lambda: target.receive("jobs"), lambda: target.sqs.create_queue(QueueName="jobs"):
        with pytest.raises(ClientError, match=r"ServiceUnavailable.*its restore"):
            refused()
    odradek(target.broker, "backup", "restore", folder)
    target.assert_continues(source)


def test_a_restore_keeps_a_subscription_without_its_subscriber_and_gives_a_copy_no_rights(
    stack, tmp_path, folder
):
    secured = stack.enter_context(secured_broker(tmp_path))
    root = secured.user(name="root")
    sqs = root.client()
    sns = root.client("sns")
    sqs.create_queue(QueueName="dead")
    sqs.create_queue(QueueName="jobs", Attributes={"RedrivePolicy": REDRIVE})
    sns.create_topic(Name="events")
    ann = secured.user("read topic sns.events", "write topic sqs.jobs")
    made = ann.client("sns").subscribe(TopicArn=EVENTS, Protocol="sqs", Endpoint=QUEUES + "jobs")
    odradek(secured.broker, "backup", "create", folder)
    secured.admin.delete_acls([acl(ann.name, "read topic sns.events")])
    sqs.delete_queue(QueueUrl="jobs")
    sns.delete_topic(TopicArn=EVENTS)
    odradek(secured.broker, "backup", "restore", folder, "--topic", "sqs.jobs")
    restored = sns.get_subscription_attributes(SubscriptionArn=made["SubscriptionArn"])["Attributes"]
    assert restored["SubscriptionPrincipal"].endswith(f"/{ann.name}")
    sns.publish(TopicArn=EVENTS, Message="delivered")
    assert len(sqs.receive_message(QueueUrl="jobs", MaxNumberOfMessages=10)["Messages"]) == 1

    printed = odradek(secured.broker, "backup", "restore", folder, "--topic", "sqs.jobs", "--as", "sqs.copy")
    assert "gets no RedrivePolicy" in printed
    assert (
        "RedrivePolicy" not in sqs.get_queue_attributes(QueueUrl="copy", AttributeNames=["All"])["Attributes"]
    )


def test_an_old_backup_warns_of_retention_and_can_lengthen_it():
    source = pb.ClusterSnapshot(time_ms=0)
    for name, retention_s, count in ("short", 60, 1), ("empty", 60, 0), ("long", 600, 1):
        source.topics.add(name=f"sqs.{name}", partitions=[{"high_watermark": count}])
        source.aws.queues.add(name=name, attributes={"MessageRetentionPeriod": str(retention_s)})
    restored = RestoredAws(source, pb.ClusterSnapshot(time_ms=100_000), {})
    (warning,) = restored.expiry_warnings()
    assert warning.endswith("SQS queues short")
    restored.keep_expired()
    assert [one.attributes["MessageRetentionPeriod"] for one in restored.rows.queues] == [
        "1209600",
        "60",
        "600",
    ]


def test_a_policy_that_denies_is_not_restored_from_an_open_cluster_into_a_secured_one():
    source = pb.ClusterSnapshot()
    source.aws.topics.add(name="t", attributes={"Policy": '{"Statement": {"Effect": "Deny"}}'})
    secured = pb.ClusterSnapshot(has_authorizer=True)
    with pytest.raises(BackupError, match="the Policy of t has a statement with the Effect Deny"):
        RestoredAws(source, secured, {})
    assert RestoredAws(source, pb.ClusterSnapshot(), {}).rows.topics
    source.has_authorizer = True
    assert RestoredAws(source, secured, {}).rows.topics
