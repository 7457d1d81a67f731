"""Access keys, TLS, quotas and the audit log on the AWS listener, through boto3."""

import http.client
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime
from urllib.parse import urlsplit

import pytest
from botocore.exceptions import ClientError, ConnectionClosedError
from tests.aws.secured import acl, code_of, secured_broker
from tests.support.waiting import wait_until

from odradek.client.descriptions import Acl, ConfigResource, QuotaEntity
from odradek.node.api.aws import throttle
from odradek.node.quotas.rules import QuotaType
from odradek.node.security.findings import SETTING

ALL = ("all topic sqs.*", "all group sqs.*")


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    with secured_broker(tmp_path_factory.mktemp("secured")) as broker:
        yield broker


def test_a_key_acts_as_its_user(secured, name):
    user = secured.user(*ALL)
    assert user.client("sts").get_caller_identity()["Arn"].endswith(f":user/{user.name}")
    sqs = user.client(region_name="eu-west-1")
    url = sqs.create_queue(QueueName=name)["QueueUrl"]
    assert url.startswith("https://")
    body = "x" * 900_000
    sqs.send_message(QueueUrl=url, MessageBody=body)
    (message,) = sqs.receive_message(QueueUrl=url, AttributeNames=["SenderId"])["Messages"]
    assert (message["Body"], message["Attributes"]) == (body, {"SenderId": user.name})


@pytest.mark.ci
@pytest.mark.parametrize(("service", "action"), [("sqs", "list_queues"), ("sts", "get_caller_identity")])
def test_a_wrong_key_is_refused_and_audited(secured, service, action):
    user = secured.user()
    other = secured.user()
    for key, secret, code in (
        (user.key, other.secret, "SignatureDoesNotMatch"),
        ("ODRK" + "A" * 16, user.secret, "InvalidClientTokenId"),
        (user.secret, user.key, "InvalidClientTokenId"),
    ):
        assert code_of(getattr(secured.client(service, key, secret), action)) == code
    wait_until(lambda: all(secured.audited("login_failed", one) for one in (user.principal, "")))
    assert user.secret not in str(secured.audited("login_failed", ""))


@pytest.mark.ci
def test_one_connection_is_checked_at_each_request(secured):
    user = secured.user()
    sqs = user.client()
    assert code_of(sqs.list_queues) is None
    sqs.meta.events.register(
        "before-send", lambda request, **_: request.headers.pop("Authorization") and None
    )
    assert code_of(sqs.list_queues) == "MissingAuthenticationToken"


@pytest.mark.ci
def test_a_key_ends_with_its_user(secured):
    user = secured.user()
    kept = secured.user()
    sqs = user.client()
    secured.admin.set_user(user.name, "another password")
    assert code_of(sqs.list_queues) is None
    secured.admin.delete_user(user.name)
    secured.admin.set_user(user.name, "password")
    assert code_of(sqs.list_queues) == "InvalidClientTokenId"
    assert code_of(kept.client().list_queues) is None


@pytest.mark.ci
def test_a_deleted_subscriber_keeps_the_denial_that_stops_its_copies(secured, name):
    shop = secured.user(*ALL, "all topic sns.*")
    topic = shop.client("sns").create_topic(Name=name)["TopicArn"]
    partner = secured.user(f"all topic sqs.{name}", f"all group sqs.{name}")
    secured.admin.create_acls([acl("*", f"read topic sns.{name}")])
    sqs = partner.client()
    url = sqs.create_queue(QueueName=name)["QueueUrl"]
    queue = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    partner.client("sns").subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue)
    colleague = secured.user(f"all topic sqs.{name}", f"all group sqs.{name}")
    secured.admin.create_acls(
        [Acl(one.principal, "read", "topic", f"sns.{name}", deny=True) for one in (partner, colleague)]
    )
    secured.admin.delete_user(partner.name)
    shop.client("sns").publish(TopicArn=topic, Message="withheld")
    assert not colleague.client().receive_message(QueueUrl=url).get("Messages")


@pytest.mark.ci
@pytest.mark.parametrize("loss", ["key", "user", "topic", "group", "connection"])
@pytest.mark.in_process
def test_a_long_poll_ends_with_its_access(secured, name, loss):
    owner = secured.user(*ALL).client()
    url = owner.create_queue(QueueName=name)["QueueUrl"]
    user = secured.user(f"read topic sqs.{name}", f"read group sqs.{name}")
    with ThreadPoolExecutor() as threads:
        poll = threads.submit(code_of, user.client().receive_message, QueueUrl=url, WaitTimeSeconds=20)
        wait_until(lambda: secured.node.queues.receiving.waiting > 0)
        secured.user(*ALL)  # other keys and ACLs change
        assert secured.node.queues.receiving.waiting
        if loss == "connection":
            assert [node.closed for node in secured.admin.disconnect_user(user.name)] == [1]
            assert isinstance(poll.exception(), ConnectionClosedError)
        elif loss == "key":
            secured.admin.delete_access_key(user.key)
            assert poll.result() == "InvalidClientTokenId"
        elif loss == "user":
            secured.admin.delete_user(user.name)
            assert poll.result() == "InvalidClientTokenId"
        else:
            secured.admin.delete_acls([acl(user.name, f"read {loss} sqs.{name}")])
            assert poll.result() == "AccessDenied"
    owner.send_message(QueueUrl=url, MessageBody="kept")
    assert len(owner.receive_message(QueueUrl=url)["Messages"]) == 1


@pytest.mark.ci
@pytest.mark.in_process
def test_a_wrong_clock_learns_the_real_time_and_a_skipped_one_does_not_count(tmp_path, monkeypatch):
    with secured_broker(tmp_path) as secured:
        sqs = secured.user().client()
        secured.broker.advance_clock(timedelta(days=2))
        assert code_of(sqs.list_queues) is None
        monkeypatch.setattr(
            "botocore.auth.get_current_datetime", lambda: datetime.now(UTC) - timedelta(hours=1)
        )
        with pytest.raises(ClientError, match=r"SignatureDoesNotMatch.*Signature expired") as refusal:
            sqs.list_queues()
    told = parsedate_to_datetime(refusal.value.response["ResponseMetadata"]["HTTPHeaders"]["date"])
    assert abs(told - datetime.now(UTC)) < timedelta(minutes=10)


@pytest.mark.ci
@pytest.mark.in_process
def test_a_large_body_without_a_key_takes_no_memory(secured, monkeypatch):
    reserved = []
    monkeypatch.setattr(
        "odradek.node.runtime.memory_limit.MemoryClaim.reserve",
        lambda _, size, *rest: not reserved.append(size),
    )
    stranger = secured.client("sqs", "ODRK" + "A" * 16, "secret")
    assert code_of(stranger.send_message, QueueUrl="q", MessageBody="x" * 10**6) == "InvalidClientTokenId"
    address = urlsplit(secured.url).netloc
    with closing(http.client.HTTPSConnection(address, context=secured.ca.client_context())) as connection:
        connection.request("POST", "/", iter([b"x" * 50_000] * 10))
        assert b"MissingAuthenticationToken" in connection.getresponse().read()
    assert reserved == []


@pytest.mark.ci
def test_a_node_without_the_secret_says_what_to_set(tmp_path):
    with secured_broker(tmp_path, {"delegation.token.secret.key": ""}) as secured:
        sqs = secured.client("sqs", "test", "test")
        with pytest.raises(ClientError, match=r"InvalidClientTokenId.*delegation\.token\.secret\.key"):
            sqs.list_queues()


@pytest.mark.ci
def test_a_certificate_names_the_user_of_a_listener_without_keys(tmp_path):
    settings = {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,AWS:SSL",
        "ssl.client.auth": "required",
    }
    with secured_broker(tmp_path, settings) as secured:
        sts = secured.client("sts", "any", "any", client_cert=secured.ca.issue("CN=ann").pem_file())
        assert sts.get_caller_identity()["UserId"] == "CN=ann"


@pytest.mark.ci
def test_changes_and_denials_are_audited(secured, name):
    user = secured.user(f"create topic sqs.{name}", f"write topic sqs.{name}")
    sqs = user.client()
    url = sqs.create_queue(QueueName=name, Attributes={"DelaySeconds": "7"})["QueueUrl"]
    sqs.send_message(QueueUrl=url, MessageBody="not a change")
    assert code_of(sqs.delete_queue, QueueUrl=url) == "AccessDenied"
    wait_until(lambda: len(secured.audited("change", user.principal)) >= 2)
    assert [
        (one["api"], one["request"], one["errors"]) for one in secured.audited("change", user.principal)
    ] == [
        ("CreateQueue", {"queue_name": name, "attributes": ["DelaySeconds"]}, []),
        ("DeleteQueue", {"queue_url": url}, ["AccessDenied"]),
    ]
    (denied,) = secured.audited("denied", user.principal)
    assert (denied["listener"], denied["operation"], denied["resource_name"]) == (
        "AWS",
        "DELETE",
        f"sqs.{name}",
    )


@pytest.mark.ci
@pytest.mark.in_process
def test_each_quota_throttles_only_its_own_actions_and_user(secured, name, monkeypatch):
    monkeypatch.setattr(throttle, "DELAY_MS_MAX", 1)
    free = secured.user(*ALL).client()
    url = free.create_queue(QueueName=name)["QueueUrl"]

    def limited(quota, rate):
        user = secured.user(*ALL)
        secured.admin.update_quotas(QuotaEntity(user=user.name), {quota: rate})
        return user.client()

    message = {"QueueUrl": url, "MessageBody": "x" * 5000}
    producer = limited("producer_byte_rate", 1)
    assert [code_of(producer.send_message, **message) for _ in range(2)] == [None, "Throttling"]
    free.send_message(**message)
    assert producer.receive_message(QueueUrl=url)["Messages"]

    consumer = limited("consumer_byte_rate", 1)
    (received,) = consumer.receive_message(QueueUrl=url)["Messages"]
    assert code_of(consumer.receive_message, QueueUrl=url) == "Throttling"
    consumer.delete_message(QueueUrl=url, ReceiptHandle=received["ReceiptHandle"])

    creator = limited("controller_mutation_rate", 0.001)
    codes = [code_of(creator.create_queue, QueueName=name + suffix) for suffix in ("", "", "a", "b")]
    assert codes == [None, None, None, "Throttling"]

    busy = limited("request_percentage", 1e-6)
    assert "Throttling" in (code_of(busy.list_queues) for _ in range(1000))
    assert secured.node.quotas.throttled_ms[QuotaType.PRODUCE]


@pytest.mark.ci
def test_doctor_notes_attributes_without_effect(secured, name):
    sqs = secured.user(*ALL).client()
    policy = json.dumps({"Version": "2012-10-17", "Statement": []})
    sqs.create_queue(QueueName=f"{name}a", Attributes={"Policy": policy, "KmsMasterKeyId": "alias/mine"})
    sqs.create_queue(QueueName=f"{name}b", Attributes={"SqsManagedSseEnabled": "false"})
    (report,) = secured.admin.list_configs(ConfigResource.node(1), [SETTING])
    assert [one["problem"] for one in json.loads(report.value) if one["check"] == "aws-attribute"] == [
        f"The attribute {attribute} is stored, but has no effect, on sqs.{name}a."
        for attribute in ("Policy", "KmsMasterKeyId")
    ]
