"""`odradek queue`, `odradek doctor`, the Python client and the metrics, for the queues of SQS and the topics of SNS."""

import json
import shlex
from contextlib import closing
from types import SimpleNamespace
from urllib.request import ProxyHandler, build_opener

import pytest
from tests.support.clients.aws import ACCOUNT, REGION, aws_client
from tests.support.processes.hosts import queue_broker
from tests.support.processes.servers import HOST, free_port

from odradek.client.cli import exits
from odradek.client.connection import admin_calls
from odradek.client.descriptions import Acl
from odradek.client.doctor.queue_rules import queue_findings
from odradek.client.errors import AccessDeniedError, InvalidRequestError
from odradek.node.api.grpc.queues import aws_descriptions, sqs_redrive
from odradek.node.cli import main
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER
from odradek.proto.aws.names import queue_arn

pytestmark = pytest.mark.ci

AUTHORIZER = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
FILTER = {"kind": ["mail"]}
ATTRIBUTES = {
    "kind": {"DataType": "String", "StringValue": "mail"},
    "seal": {"DataType": "Binary", "BinaryValue": b"\xff"},
}


def arn(name):
    return queue_arn(REGION, ACCOUNT, name)


@pytest.fixture
def shop():
    """A topic feeds `jobs`, of whose three messages one is ready, one is received, and one has gone to `failed`."""
    http = f"{HOST}:{free_port()}"
    with (
        queue_broker(grpc=True, settings=AUTHORIZER | {"odradek.http.listener": http}) as broker,
        closing(aws_client("sqs", broker.aws_endpoint_url, reconnects=False)) as sqs,
        closing(aws_client("sns", broker.aws_endpoint_url, reconnects=False)) as sns,
    ):
        sqs.create_queue(QueueName="failed")
        redrive = json.dumps({"deadLetterTargetArn": arn("failed"), "maxReceiveCount": 1})
        attributes = {"RedrivePolicy": redrive, "VisibilityTimeout": "3600"}
        jobs = sqs.create_queue(QueueName="jobs", Attributes=attributes)["QueueUrl"]
        topic = sns.create_topic(Name="events")["TopicArn"]
        rules = {"FilterPolicy": json.dumps(FILTER), "RawMessageDelivery": "true"}
        sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=arn("jobs"), Attributes=rules)
        for body in "first", "second", "third":
            sns.publish(TopicArn=topic, Message=body, MessageAttributes=ATTRIBUTES)
        sqs.receive_message(QueueUrl=jobs, VisibilityTimeout=0)
        sqs.receive_message(QueueUrl=jobs)
        yield SimpleNamespace(broker=broker, sqs=sqs, sns=sns, jobs=jobs, topic=topic, http=http)


@pytest.fixture
def odradek(shop, tmp_path, monkeypatch, capsys):
    """Run a command, and return what it has printed, with single spaces."""
    monkeypatch.setenv("ODRADEK_CONFIG", str(tmp_path / "profiles.toml"))

    def run(line, code=exits.OK):
        ended = main([*shlex.split(line), "-s", shop.broker.grpc_servers])
        said = "".join(capsys.readouterr())
        assert ended == code, said
        return " ".join(said.split())

    return run


def test_the_command_shows_purges_and_deletes_a_queue(shop, odradek):
    assert "- sqs.jobs SQS,dead-letters=sqs.failed" in odradek("queue list")
    described = odradek("queue describe sqs.jobs")
    assert described.startswith("sqs.jobs: 1 ready, 1 in progress, 0 delayed")
    assert "dead letters: to queue sqs.failed after 1 receive" in described
    assert """fed by: SNS topic 'events', raw, attributes {"kind": ["mail"]}""" in described
    (data,) = json.loads(odradek("queue describe sqs.failed -o json"))
    assert data["sqs"]["dead_letter_sources"] == ["sqs.jobs"]
    assert data["sqs"]["visibility_timeout_ms"] == 30_000

    assert odradek("queue peek sqs.jobs").endswith("0 kind=mail seal=/w== third")
    (received,) = json.loads(odradek("queue peek sqs.jobs --in-progress -o json"))
    assert received["sqs"]["receive_count"] == 1
    dead_letter = odradek("queue peek sqs.failed --full")
    assert "receives: 1" in dead_letter
    assert "dead letter of: sqs.jobs attribute kind (String): mail" in dead_letter

    purged = odradek("queue purge sqs.jobs -y")
    assert purged == "sqs.jobs: 2 purged QUEUE READY BACKING OFF DELAYED IN PROGRESS sqs.jobs 1 0 0 1"
    assert "deleted, with its messages" in odradek("queue delete sqs.jobs -y")
    assert len(shop.sqs.list_queues()["QueueUrls"]) == 1
    assert "events standard sqs.jobs (missing) raw" in odradek("queue sns-topics")
    assert "fed by" not in odradek("queue describe sqs.failed")


def test_a_command_that_does_not_fit_says_what_to_do(odradek):
    for line, code, advice in (
        ("queue describe jobs", exits.NOT_FOUND, "the SQS queue of that name is 'sqs.jobs'"),
        ("topic describe jobs", exits.NOT_FOUND, "has the topic 'sqs.jobs'"),
        ("topic describe sns.events", exits.NOT_FOUND, "odradek queue sns-topics"),
        ("queue peek sqs.jobs --dead", exits.OK, "odradek queue peek sqs.failed"),
        ("queue purge sqs.jobs --dead -y", exits.OK, "odradek queue purge sqs.failed"),
        ("queue redrive sqs.jobs --limit 1", exits.USAGE, "--limit does not apply"),
        ("queue redrive sqs.failed --copy", exits.USAGE, "--copy does not apply"),
        ("queue redrive sqs.jobs sqs.jobs/0@0", exits.FAILED, "and no ids"),
        ("queue drop sqs.jobs sqs.jobs/0@0", exits.FAILED, "purge that queue"),
        ("queue create sqs.jobs", exits.OK, "SetQueueAttributes"),
        ("queue create sqs.other", exits.OK, "CreateQueue"),
    ):
        assert advice in odradek(line, code), line


@pytest.mark.parametrize("name", ["sqs.jobs", "sqs.failed"])
def test_a_redrive_moves_the_dead_letters_back(shop, odradek, name):
    assert odradek(f"queue redrive {name}") == "sqs.failed: 1 sent back"
    (task,) = shop.sqs.list_message_move_tasks(SourceArn=arn("failed"))["Results"]
    assert task["Status"] == "COMPLETED"
    received = shop.sqs.receive_message(QueueUrl=shop.jobs, MaxNumberOfMessages=10)["Messages"]
    assert [one["Body"] for one in received] == ["third", "first"]
    assert odradek(f"queue redrive {name}") == "sqs.failed: 0 sent back"


def test_a_redrive_says_why_it_cannot_start_or_end(shop, odradek):
    with shop.broker.admin() as admin:
        for option in {"limit": 1}, {"copy": True}:
            with pytest.raises(InvalidRequestError, match=f"{next(iter(option))} does not apply"):
                admin.redrive_queue("sqs.jobs", **option)
    other = shop.sqs.create_queue(QueueName="other")["QueueUrl"]
    assert "has no dead-letter queue" in odradek("queue redrive sqs.other", exits.FAILED)
    redrive = json.dumps({"deadLetterTargetArn": arn("failed"), "maxReceiveCount": 1})
    shop.sqs.set_queue_attributes(QueueUrl=other, Attributes={"RedrivePolicy": redrive})
    assert "redrive 'sqs.failed' to return" in odradek("queue redrive sqs.other", exits.FAILED)
    shop.sqs.send_message(QueueUrl="failed", MessageBody="sent directly")
    said = odradek("queue redrive sqs.failed", exits.FAILED)
    assert "after 1 of 2 messages: the next message is no dead letter" in said


@pytest.mark.in_process
def test_a_redrive_leaves_a_task_running_that_waits_for_a_received_message(shop, odradek, monkeypatch):
    monkeypatch.setattr(sqs_redrive, "_WAIT_S_MAX", 0.1)
    shop.sqs.receive_message(QueueUrl="failed", VisibilityTimeout=3600)
    assert "0 sent back a move task goes on with 1 more" in odradek("queue redrive sqs.jobs")
    assert "another task moves" in odradek("queue redrive sqs.jobs", exits.FAILED)


@pytest.mark.parametrize(
    ("operation", "kind", "name"),
    [("read", "topic", "sqs.failed"), ("read", "group", "sqs.failed"), ("write", "topic", "sqs.jobs")],
)
def test_a_redrive_needs_the_permissions_of_a_move_task(shop, operation, kind, name):
    everything = Acl(principal="User:*", operation="all", resource_type=kind, resource_name=name)
    with shop.broker.admin() as admin:
        admin.create_acls([everything, everything._replace(operation=operation, deny=True)])
        for queue in "sqs.jobs", "sqs.failed":
            with pytest.raises(AccessDeniedError, match=name):
                admin.redrive_queue(queue)
    assert not shop.sqs.list_message_move_tasks(SourceArn=arn("failed")).get("Results")


def test_a_producer_that_names_a_queue_is_sent_to_its_topic(shop, odradek, tmp_path):
    lines = tmp_path / "lines"
    lines.write_text("hello\n")
    assert "has the topic 'sqs.jobs'" in odradek(f"produce jobs {lines}", exits.FAILED)
    odradek(f"produce sqs.failed {lines}")
    received = shop.sqs.receive_message(QueueUrl="failed", MaxNumberOfMessages=10)["Messages"]
    assert [one["Body"] for one in received] == ["first", "hello"]


def test_a_fifo_queue_shows_as_delayed_what_a_receive_has_passed(shop, odradek):
    attributes = {"FifoQueue": "true", "DelaySeconds": "900"}
    url = shop.sqs.create_queue(QueueName="pay.fifo", Attributes=attributes)["QueueUrl"]
    shop.sqs.send_message(QueueUrl=url, MessageBody="later", MessageGroupId="ann", MessageDeduplicationId="1")
    assert "Messages" not in shop.sqs.receive_message(QueueUrl=url)
    assert odradek("queue describe sqs.pay.fifo").startswith(
        "sqs.pay.fifo: 0 ready, 0 in progress, 1 delayed"
    )
    assert odradek("queue peek sqs.pay.fifo --delayed").endswith("ann later")
    assert "later" not in odradek("queue peek sqs.pay.fifo --backing-off")


def test_a_running_move_task_is_shown(shop, odradek):
    shop.sqs.receive_message(QueueUrl="failed", VisibilityTimeout=3600)  # the task waits for this message
    shop.sqs.start_message_move_task(SourceArn=arn("failed"))
    assert "move task: 0 of 1 moved back to their queues" in odradek("queue describe sqs.failed")


@pytest.mark.in_process
def test_doctor_advises_in_the_terms_of_sqs(shop):
    def findings(name):
        with shop.broker.admin() as admin:
            queue = admin.describe_queue(name)
        now_ms = queue.counts.last_failure_ms
        return str(list(queue_findings(queue, now_ms)))

    assert "They went to the queue sqs.failed" in findings("sqs.jobs")
    assert "has waited" not in findings("sqs.jobs")
    shop.broker.advance_clock(700)
    assert "for a receiver (ready: 1, in progress: 1)" in findings("sqs.jobs")
    assert "has 1 dead letter of sqs.jobs" in findings("sqs.failed")
    assert "receiver" not in findings("sqs.failed")


@pytest.mark.parametrize("limit", [(admin_calls, "PAGE_SIZE", 1), (aws_descriptions, "_PAGE_BYTES_MAX", 0)])
def test_topics_are_listed_over_pages_as_far_as_acls_allow(shop, monkeypatch, limit):
    monkeypatch.setattr(*limit)
    shop.sns.create_topic(Name="unused")
    shop.sns.subscribe(TopicArn=shop.topic, Protocol="sqs", Endpoint=arn("failed"))
    with shop.broker.admin() as admin:
        events, unused = admin.list_sns_topics()
        filters = {one.queue: one.filter_policy for one in events.subscriptions}
        assert filters == {"sqs.failed": {}, "sqs.jobs": FILTER}
        assert admin.describe_queue("sqs.failed").sqs.subscriptions == events.subscriptions[:1]

        admin.create_acls([Acl("User:alice", "describe", "topic", one) for one in ("sns.events", "sqs.jobs")])
        assert admin.list_sns_topics() == [unused]
        failed = admin.describe_queue("sqs.failed").sqs
        assert failed.subscriptions == ()
        assert failed.dead_letter_sources == ()
        assert admin.describe_queue("sqs.jobs").sqs.dead_letter_queue == ""


def test_metrics_count_requests_copies_and_messages(shop):
    shop.sns.publish(TopicArn=shop.topic, Message="filtered")
    url = shop.sqs.create_queue(QueueName="pay.fifo", Attributes={"FifoQueue": "true"})["QueueUrl"]
    for _ in range(3):
        shop.sqs.send_message(QueueUrl=url, MessageBody="a", MessageGroupId="a", MessageDeduplicationId="a")
    with pytest.raises(shop.sqs.exceptions.QueueDoesNotExist):
        shop.sqs.get_queue_url(QueueName="missing")
    with build_opener(ProxyHandler({})).open(f"http://{shop.http}/metrics", timeout=30) as response:
        lines = response.read().decode().splitlines()
    jobs = 'queue="sqs.jobs",topic="sqs.jobs",partition="0"'
    expected = {
        'odradek_aws_requests_total{service="sns",action="Publish",outcome="ok"} 4',
        'odradek_aws_requests_total{service="sqs",action="GetQueueUrl",outcome="refused"} 1',
        'odradek_listener_connections{listener="AWS"} 2',
        "odradek_sqs_duplicate_messages_total 2",
        "odradek_sqs_waiting_polls 0",
        "odradek_sqs_queues 3",
        "odradek_amqp_queues 0",
        "odradek_sns_subscriptions 1",
        "odradek_sns_published_messages_total 4",
        'odradek_sns_copies_total{outcome="delivered"} 3',
        'odradek_sns_copies_total{outcome="filtered"} 1',
        f'odradek_queue_messages{{{jobs},state="ready"}} 1',
        f'odradek_queue_messages{{{jobs},state="in_progress"}} 1',
        f'odradek_queue_messages{{{jobs},state="backing_off"}} 0',
    }
    assert expected - set(lines) == set()
