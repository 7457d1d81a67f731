"""A definitions file declares SQS's queues and SNS's topics."""

import json
import subprocess
import sys
from contextlib import closing

import pytest
from tests.aws.secured import secured_broker
from tests.support.clients.aws import aws_client
from tests.support.processes.hosts import queue_broker

pytestmark = pytest.mark.ci

EVENTS = "arn:aws:sns:us-east-1:000000000000:events"
FILE = """
sns_topics:
  - name: events
    attributes: {DisplayName: Events}
    tags: {team: shop}
    subscriptions:
      - queue: jobs
        attributes:
          RawMessageDelivery: true
          FilterPolicy: {price: [{numeric: [">", 9.5]}]}
          RedrivePolicy: {deadLetterTargetArn: dead}
  - name: pay.fifo
    subscriptions: [{queue: "arn:aws:sqs:eu-west-1:123456789012:pay.fifo"}]
sqs_queues:
  - name: jobs
    attributes:
      VisibilityTimeout: 60
      RedrivePolicy: {deadLetterTargetArn: dead, maxReceiveCount: 5}
    tags: {cost: 7}
  - name: dead
    attributes:
      RedriveAllowPolicy: {redrivePermission: byQueue, sourceQueueArns: [jobs]}
  - name: pay.fifo
    attributes: {ContentBasedDeduplication: true}
"""


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "definitions.yaml"
    path.write_text(FILE)
    return path


def outcomes(admin, definitions, **options):
    return {
        (one.kind, one.name): one.outcome for one in admin.import_definitions(definitions, **options).items
    }


def attribute(sqs, queue, name):
    return sqs.get_queue_attributes(QueueUrl=queue, AttributeNames=[name])["Attributes"][name]


def assert_routes(sqs, sns):
    for price in "9", "10":
        attributes = {"price": {"DataType": "Number", "StringValue": price}}
        sns.publish(TopicArn=EVENTS, Message=price, MessageAttributes=attributes)
    received = sqs.receive_message(QueueUrl="jobs", MaxNumberOfMessages=10)["Messages"]
    assert [one["Body"] for one in received] == ["10"]


def test_a_start_creates_them_and_applies_edits_but_keeps_what_clients_have_changed(file):
    with queue_broker(definitions=file) as broker:
        with closing(aws_client("sns", broker.aws_endpoint_url)) as sns:
            sqs = aws_client("sqs", broker.aws_endpoint_url)
            assert_routes(sqs, sns)
        assert attribute(sqs, "jobs", "VisibilityTimeout") == "60"
        assert attribute(sqs, "pay.fifo", "ContentBasedDeduplication") == "true"
        assert sqs.list_queue_tags(QueueUrl="jobs")["Tags"] == {"cost": "7"}
        sqs.set_queue_attributes(QueueUrl="jobs", Attributes={"VisibilityTimeout": "5"})
        sqs.close()
        for text, expected in (FILE, "5"), (FILE.replace("60", "90"), "90"):
            file.write_text(text)
            broker.restart()
            with closing(aws_client("sqs", broker.aws_endpoint_url)) as sqs:
                assert attribute(sqs, "jobs", "VisibilityTimeout") == expected


def test_an_export_makes_the_same_cluster_and_an_import_updates_it(file):
    with queue_broker(grpc=True) as broker, broker.admin() as admin:
        assert set(outcomes(admin, file, validate_only=True).values()) == {"create"}
        assert "sqs_queues" not in admin.export_definitions()
        assert set(outcomes(admin, file).values()) == {"create"}
        exported = json.loads(admin.export_definitions())
        assert exported["topics"] == exported["queues"] == exported["native_queues"] == []
        for same in file, exported:
            assert set(outcomes(admin, same).values()) == {"unchanged"}
        file.write_text(
            FILE.replace("9.5", "1").replace("shop", "mall").replace("Events", "E").replace("7", "8")
        )
        changed = {key for key, outcome in outcomes(admin, file).items() if outcome == "update"}
        assert changed == {("SNS topic", "events"), ("SQS queue", "jobs")}
        assert set(outcomes(admin, file).values()) == {"unchanged"}
        shorter = {"sqs_queues": [{"name": "jobs", "attributes": {"MessageRetentionPeriod": 60}}]}
        assert set(outcomes(admin, shorter).values()) == {"blocking"}
    with queue_broker(grpc=True, definitions=exported) as broker, broker.admin() as admin:
        assert json.loads(admin.export_definitions()) == exported
        with closing(aws_client("sqs", broker.aws_endpoint_url)) as sqs:
            sqs.delete_queue(QueueUrl="dead")
        assert "RedrivePolicy" not in admin.export_definitions()


@pytest.mark.parametrize(
    ("right", "wrong", "place", "note"),
    [
        ("Timeout: 60", "Timeout: -1", "sqs_queues[0]", "Invalid value for the parameter VisibilityTimeout"),
        ("Timeout: 60", "Timeout: [1]", "sqs_queues[0]", "'VisibilityTimeout' cannot be"),
        ("VisibilityTimeout", "Visibility", "sqs_queues[0]", "Unknown Attribute Visibility"),
        ("tags: {cost", "tag: {cost", "sqs_queues[0]", "did you mean 'tags'"),
        ("dead, max", "deat, max", "sqs_queues[0]", "'deat' is neither"),
        ("dead, max", "pay.fifo, max", "sqs_queues[0]", "same type"),
        ("Arns: [jobs]", "Arns: [other]", "sqs_queues[0]", "does not allow jobs"),
        ("queue: jobs", "queue: job", "sns_topics[0]", "subscriptions[0]: the SQS queue 'job' is neither"),
        ("queue: jobs", "queue: pay.fifo", "sns_topics[0]", "FIFO SQS Queues can not be subscribed"),
        ("numeric", "numerical", "sns_topics[0]", "subscriptions[0]: invalid FilterPolicy"),
        ("{DisplayName: Events}", "{FifoTopic: true}", "sns_topics[0]", "FifoTopic must be"),
    ],
)
def test_a_mistake_blocks_with_its_place(aws_broker, file, right, wrong, place, note):
    file.write_text(FILE.replace(right, wrong))
    with aws_broker.admin() as admin:
        first = admin.import_definitions(file).obstacles[0]
        assert first.place == place
        assert note in first.note
        assert '"pay.fifo"' not in admin.export_definitions()


@pytest.mark.in_process
def test_the_subscriptions_of_a_start_need_no_acls(file, tmp_path):
    settings = {"odradek.definitions": str(file)}
    with secured_broker(tmp_path, settings) as secured:
        root = secured.user(name="root")
        assert {one.principal for one in secured.node.image.sns_subscriptions.values()} == {""}
        assert_routes(root.client(), root.client("sns"))


@pytest.mark.in_process
def test_a_policy_that_denies_blocks_an_import_with_logins(tmp_path):
    entries = [{"name": "a", "attributes": {"Policy": {"Statement": [{"Effect": "Deny"}]}}}]
    file = {"sqs_queues": entries, "sns_topics": entries}
    with secured_broker(tmp_path) as secured:
        obstacles = secured.admin.import_definitions(file).obstacles
    assert ["would not enforce" in one.note for one in obstacles] == [True, True]


def test_a_node_without_these_sections_does_not_load_their_code():
    program = (
        "import sys; from odradek.testing import BrokerThread\n"
        "with BrokerThread(grpc=True, definitions={'queues': [{'name': 'q'}]}) as it, it.admin() as admin:\n"
        "    admin.export_definitions()\n"
        "print([name for name in sys.modules if name.startswith('odradek.node.aws')])"
    )
    assert subprocess.run([sys.executable, "-c", program], capture_output=True, check=True).stdout == b"[]\n"
