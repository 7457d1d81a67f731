"""Sending, receiving and deleting the messages of SQS through boto3."""

import asyncio
from contextlib import closing
from hashlib import md5, sha256

import pytest
from botocore.exceptions import ClientError
from tests.support.clients.aws import ACCOUNT, aws_client

from odradek.node.queues.publishing.outcomes import CopyOutcome, CopyStatus
from odradek.node.queues.publishing.sender import MessageSender
from odradek.node.queues.receiving.service import ReceiveService
from odradek.node.queues.receiving.spec import TooManyInFlightError

ci = pytest.mark.ci
MIB = 1024 * 1024
TRACE = "Root=1-5759e988-bd862e3fe1be46a994272793;Parent=53995c3f42cd8ad8;Sampled=1"


def text(value, data_type="String"):
    return {"DataType": data_type, "StringValue": value}


def create(sqs, name, **attributes):
    if name.endswith(".fifo"):
        attributes["FifoQueue"] = "true"
    return sqs.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"]


def receive(sqs, url, **parameters):
    defaults = {"MaxNumberOfMessages": 10, "MessageSystemAttributeNames": ["All"]}
    return sqs.receive_message(QueueUrl=url, **defaults | parameters).get("Messages", [])


def bodies(messages):
    return [message["Body"] for message in messages]


def refusal(action, **parameters):
    """Return the code and the message of the error that a call ends with."""
    with pytest.raises(ClientError) as caught:
        action(**parameters)
    error = caught.value.response["Error"]
    return f"{error['Code']}: {error['Message']}"


def failures(result):
    return {entry["Id"]: (entry["Code"], entry["SenderFault"]) for entry in result["Failed"]}


@pytest.fixture
def url(sqs, name):
    return create(sqs, name)


@pytest.fixture
def fifo_url(sqs, name):
    return create(sqs, f"{name}.fifo")


@pytest.fixture
def own_sqs(own_broker):
    with closing(aws_client("sqs", own_broker.aws_endpoint_url)) as client:
        yield client


def test_a_message_is_sent_received_and_deleted(sqs, url):
    body = "grüß <&>\r\n\U0001f600"
    attributes = {"kind": text("order"), "image": {"DataType": "Binary.gif", "BinaryValue": b"\x00\xff"}}
    sent = sqs.send_message(QueueUrl=url, MessageBody=body, MessageAttributes=attributes)
    (message,) = receive(sqs, url, MessageAttributeNames=["All"], VisibilityTimeout=0)
    assert message["MessageId"] == sent["MessageId"]
    assert message["Body"] == body
    assert message["MD5OfBody"] == sent["MD5OfMessageBody"] == md5(body.encode()).hexdigest()
    assert message["MessageAttributes"] == attributes
    assert message["MD5OfMessageAttributes"] == sent["MD5OfMessageAttributes"]
    assert "SequenceNumber" not in sent
    sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
    assert receive(sqs, url) == []


@ci
def test_a_receiver_gets_the_attributes_that_it_names(sqs, url):
    sent = sqs.send_message(
        QueueUrl=url,
        MessageBody="x",
        MessageGroupId="tenant",
        MessageAttributes={"timestamp": text("01493147359900.0", "Number"), "other": text("v")},
        MessageSystemAttributes={"AWSTraceHeader": text(TRACE)},
    )
    assert sent["MD5OfMessageSystemAttributes"] == "5ae4d5d7636402d80f4eb6d213245a88"
    (first,) = receive(sqs, url, MessageAttributeNames=["time.*"], VisibilityTimeout=0)
    assert first["MessageAttributes"] == {"timestamp": text("1493147359900", "Number")}
    assert first["MD5OfMessageAttributes"] == "235c5c510d26fb653d073faed50ae77c"
    system = first["Attributes"]
    first_received = system.pop("ApproximateFirstReceiveTimestamp")
    assert int(first_received) >= int(system.pop("SentTimestamp")) > 10**12
    assert system == {
        "ApproximateReceiveCount": "1",
        "AWSTraceHeader": TRACE,
        "MessageGroupId": "tenant",
        "SenderId": "ANONYMOUS",
    }
    (second,) = receive(
        sqs,
        url,
        AttributeNames=["ApproximateReceiveCount"],
        MessageSystemAttributeNames=["ApproximateFirstReceiveTimestamp", "SequenceNumber"],
    )
    assert second.keys() == {"MessageId", "ReceiptHandle", "Body", "MD5OfBody", "Attributes"}
    assert second["Attributes"] == {
        "ApproximateReceiveCount": "2",
        "ApproximateFirstReceiveTimestamp": first_received,
    }


@ci
def test_a_message_carries_the_trace_of_its_request(aws_broker, url):
    with closing(aws_client("sqs", aws_broker.aws_endpoint_url)) as traced:
        traced.meta.events.register(
            "before-send.sqs.SendMessage",
            lambda request, **_: request.headers.update({"X-Amzn-Trace-Id": TRACE}),
        )
        sent = traced.send_message(QueueUrl=url, MessageBody="x")
        assert "MD5OfMessageSystemAttributes" not in sent
        assert receive(traced, url)[0]["Attributes"]["AWSTraceHeader"] == TRACE


@ci
def test_an_invalid_message_is_refused(sqs, name):
    url = create(sqs, name, MaximumMessageSize="1024")
    cases = {
        "MissingParameter: The request must contain the parameter MessageBody": {"MessageBody": ""},
        "InvalidMessageContents: Invalid binary character '#x8'": {"MessageBody": "a\x08"},
        "shorter than 1024 bytes": {"MessageBody": "ä" * 509, "MessageAttributes": {"k": text("v")}},
        "Value 901 for parameter DelaySeconds": {"DelaySeconds": 901},
        "Value -1 for parameter DelaySeconds": {"DelaySeconds": -1},
        "Value a b for parameter MessageGroupId": {"MessageGroupId": "a b"},
        "Value  for parameter MessageGroupId": {"MessageGroupId": ""},
        "not valid for this queue type": {"MessageDeduplicationId": "a"},
        "attributes [11] exceeds": {"MessageAttributes": {f"a{n}": text("v") for n in range(11)}},
        "InvalidParameterValue: Can't cast": {"MessageAttributes": {"a": text("v", "Number")}},
        "list values": {"MessageAttributes": {"a": {"DataType": "String", "StringListValues": ["v"]}}},
        "system attribute name 'a' is invalid": {"MessageSystemAttributes": {"a": text("v")}},
        "of type 'String'": {"MessageSystemAttributes": {"AWSTraceHeader": text("1", "Number")}},
        "at most 4096 bytes": {"MessageSystemAttributes": {"AWSTraceHeader": text("v" * 4097)}},
    }
    for expected, parameters in cases.items():
        assert expected in refusal(sqs.send_message, QueueUrl=url, **{"MessageBody": "x"} | parameters)
    assert receive(sqs, url) == []
    sqs.send_message(
        QueueUrl=url,
        MessageBody="ä" * 508,
        MessageAttributes={"k": text("v")},
        MessageSystemAttributes={"AWSTraceHeader": text(TRACE)},
    )


@ci
def test_an_invalid_receive_is_refused(sqs, url):
    ranges = {"MaxNumberOfMessages": (0, 11), "WaitTimeSeconds": (-1, 21), "VisibilityTimeout": (-1, 43201)}
    for parameter, values in (ranges | {"ReceiveRequestAttemptId": ("a b",)}).items():
        for value in values:
            found = refusal(sqs.receive_message, QueueUrl=url, **{parameter: value})
            assert found.startswith(
                f"InvalidParameterValue: Value {value} for parameter {parameter} is invalid."
            )


@ci
def test_a_batch_is_refused_as_a_whole(sqs, url):
    actions = (
        (sqs.send_message_batch, "MessageBody"),
        (sqs.delete_message_batch, "ReceiptHandle"),
        (sqs.change_message_visibility_batch, "ReceiptHandle"),
    )
    cases = {
        "EmptyBatchRequest": [],
        "TooManyEntriesInBatchRequest": list("abcdefghijk"),
        "BatchEntryIdsNotDistinct": ["a", "b", "a"],
        "InvalidBatchEntryId": ["a", "b" * 81],
    }
    for action, field in actions:
        for code, ids in cases.items():
            entries = [{"Id": entry_id, field: "x"} for entry_id in ids]
            assert refusal(action, QueueUrl=url, Entries=entries).startswith(
                f"AWS.SimpleQueueService.{code}:"
            )
    large = [{"Id": "a", "MessageBody": "x" * MIB}, {"Id": "b", "MessageBody": "x"}]
    assert f"You have sent {MIB + 1} bytes" in refusal(sqs.send_message_batch, QueueUrl=url, Entries=large)
    assert receive(sqs, url) == []
    assert "Failed" not in sqs.send_message_batch(QueueUrl=url, Entries=large[:1])
    assert bodies(receive(sqs, url)) == ["x" * MIB]


@ci
def test_the_entries_of_a_batch_fail_one_by_one(sqs, url):
    entries = [{"Id": f"e{n}", "MessageBody": body} for n, body in enumerate(["a", "\x01", "", "b"])]
    sent = sqs.send_message_batch(QueueUrl=url, Entries=entries)
    assert failures(sent) == {"e1": ("InvalidMessageContents", True), "e2": ("EmptyValue", True)}
    first, second = receive(sqs, url)
    ids = {entry["Id"]: entry["MessageId"] for entry in sent["Successful"]}
    assert ids == {"e0": first["MessageId"], "e3": second["MessageId"]}

    deleted = sqs.delete_message_batch(
        QueueUrl=url,
        Entries=[
            {"Id": "bad", "ReceiptHandle": "x"},
            {"Id": "good", "ReceiptHandle": first["ReceiptHandle"]},
        ],
    )
    assert deleted["Successful"] == [{"Id": "good"}]
    assert failures(deleted) == {"bad": ("ReceiptHandleIsInvalid", True)}

    changed = sqs.change_message_visibility_batch(
        QueueUrl=url,
        Entries=[
            {"Id": "long", "ReceiptHandle": second["ReceiptHandle"], "VisibilityTimeout": 43201},
            {"Id": "gone", "ReceiptHandle": first["ReceiptHandle"], "VisibilityTimeout": 0},
            {"Id": "good", "ReceiptHandle": second["ReceiptHandle"]},
        ],
    )
    assert changed["Successful"] == [{"Id": "good"}]
    assert failures(changed) == dict.fromkeys(["long", "gone"], ("InvalidParameterValue", True))
    assert bodies(receive(sqs, url)) == ["b"]


@ci
def test_a_receipt_handle_is_for_one_message_of_one_queue(sqs, url, name):
    sqs.send_message(QueueUrl=url, MessageBody="x")
    handle = receive(sqs, url)[0]["ReceiptHandle"]
    other = create(sqs, f"{name}-other")
    assert "not valid for this queue" in refusal(sqs.delete_message, QueueUrl=other, ReceiptHandle=handle)
    with pytest.raises(sqs.exceptions.ReceiptHandleIsInvalid):
        sqs.delete_message(QueueUrl=url, ReceiptHandle=handle[::-1])
    sqs.delete_message(QueueUrl=url, ReceiptHandle=handle)
    sqs.delete_message(QueueUrl=url, ReceiptHandle=handle)
    found = refusal(sqs.change_message_visibility, QueueUrl=url, ReceiptHandle=handle, VisibilityTimeout=1)
    assert "Message does not exist or is not available" in found


@ci
def test_a_fifo_queue_requires_a_group_and_a_deduplication_id(sqs, fifo_url):
    valid = {"MessageBody": "x", "MessageGroupId": "g", "MessageDeduplicationId": "d"}
    for missing, code in (("MessageGroupId", "MissingParameter"), ("MessageDeduplicationId", "Invalid")):
        rest = {key: value for key, value in valid.items() if key != missing}
        found = refusal(sqs.send_message, QueueUrl=fifo_url, **rest)
        assert found.startswith(code)
        assert missing in found
        entries = [{"Id": "a"} | valid, {"Id": "b"} | rest]
        assert missing in refusal(sqs.send_message_batch, QueueUrl=fifo_url, Entries=entries)
    assert "queue type" in refusal(sqs.send_message, QueueUrl=fifo_url, DelaySeconds=1, **valid)
    too_long = valid | {"MessageDeduplicationId": "d" * 129}
    assert "1 to 128" in refusal(sqs.send_message, QueueUrl=fifo_url, **too_long)
    assert receive(sqs, fifo_url) == []


@ci
def test_a_duplicate_gets_the_ids_of_its_original_and_its_own_digest(sqs, name):
    url = create(sqs, f"{name}.fifo", ContentBasedDeduplication="true")
    content_id = sha256(b"a").hexdigest()
    first = sqs.send_message(QueueUrl=url, MessageBody="a", MessageGroupId="g")
    again = sqs.send_message(
        QueueUrl=url, MessageBody="b", MessageGroupId="g", MessageDeduplicationId=content_id
    )
    other = sqs.send_message(QueueUrl=url, MessageBody="a", MessageGroupId="g", MessageDeduplicationId="own")
    assert again["MessageId"] == first["MessageId"]
    assert again["SequenceNumber"] == first["SequenceNumber"] < other["SequenceNumber"]
    assert again["MD5OfMessageBody"] == md5(b"b").hexdigest()
    received = [message["Attributes"] for message in receive(sqs, url, ReceiveRequestAttemptId="try")]
    assert [one["MessageDeduplicationId"] for one in received] == [content_id, "own"]
    assert [one["SequenceNumber"] for one in received] == [first["SequenceNumber"], other["SequenceNumber"]]
    assert [one["MessageGroupId"] for one in received] == ["g", "g"]
    assert receive(sqs, url) == []
    assert bodies(receive(sqs, url, ReceiveRequestAttemptId="try")) == ["a", "a"]


@ci
@pytest.mark.in_process
def test_a_queue_gives_the_default_delay_and_visibility_timeout(own_broker, own_sqs):
    url = create(own_sqs, "q", DelaySeconds="300", VisibilityTimeout="1000")
    own_sqs.send_message(QueueUrl=url, MessageBody="default")
    own_sqs.send_message(QueueUrl=url, MessageBody="now", DelaySeconds=0)
    own_sqs.send_message(QueueUrl=url, MessageBody="late", DelaySeconds=900)
    assert bodies(receive(own_sqs, url)) == ["now"]
    own_broker.advance_clock(301)
    (message,) = receive(own_sqs, url, VisibilityTimeout=5000)
    assert message["Body"] == "default"
    own_broker.advance_clock(600)
    assert bodies(receive(own_sqs, url)) == ["late"]
    own_broker.advance_clock(100)
    assert bodies(receive(own_sqs, url)) == ["now"]
    found = refusal(
        own_sqs.change_message_visibility,
        QueueUrl=url,
        ReceiptHandle=message["ReceiptHandle"],
        VisibilityTimeout=43000,
    )
    assert "Total VisibilityTimeout for the message is beyond the limit" in found


@ci
@pytest.mark.in_process
def test_a_fifo_queue_keeps_its_delay_and_refuses_an_expired_handle(own_broker, own_sqs):
    url = create(own_sqs, "q.fifo", DelaySeconds="300", ContentBasedDeduplication="true")
    own_sqs.send_message(QueueUrl=url, MessageBody="x", MessageGroupId="g", DelaySeconds=0)
    assert receive(own_sqs, url) == []
    own_broker.advance_clock(301)
    handle = receive(own_sqs, url)[0]["ReceiptHandle"]
    own_broker.advance_clock(31)
    found = refusal(own_sqs.delete_message, QueueUrl=url, ReceiptHandle=handle)
    assert found.startswith("InvalidParameterValue")
    assert found.endswith("The receipt handle has expired.")
    deleted = own_sqs.delete_message_batch(QueueUrl=url, Entries=[{"Id": "a", "ReceiptHandle": handle}])
    assert failures(deleted) == {"a": ("ReceiptHandleIsInvalid", True)}


@ci
def test_a_queue_gives_the_default_wait(sqs, name):
    url = create(sqs, name, ReceiveMessageWaitTimeSeconds="20")
    assert receive(sqs, url, WaitTimeSeconds=0) == []
    sqs.send_message(QueueUrl=url, MessageBody="x", DelaySeconds=1)
    assert bodies(receive(sqs, url)) == ["x"]


@ci
@pytest.mark.parametrize("suffix", ["", ".fifo"])
def test_the_records_of_another_producer_are_messages(aws_broker, sqs, name, suffix):
    url = create(sqs, name + suffix)
    topic = f"sqs.{name}{suffix}"
    with aws_broker.producer() as producer:
        producer.send(topic, b"plain", headers={"sqs.attribute.kind": b"order", "sqs.sent.at": b"x"})
        producer.send(topic, b"\xff\xfe", key=b"\xff")
        producer.send(topic, None)
    messages = receive(sqs, url, MessageAttributeNames=["All"], VisibilityTimeout=600)
    assert bodies(messages) == ["plain", "//4=", ""]
    assert messages[0]["MessageAttributes"] == {"kind": text("order")}
    assert messages[0]["Attributes"]["SenderId"] == ACCOUNT
    entries = [{"Id": one["MessageId"], "ReceiptHandle": one["ReceiptHandle"]} for one in messages]
    assert len(sqs.delete_message_batch(QueueUrl=url, Entries=entries)["Successful"]) == 3


@ci
@pytest.mark.parametrize(
    ("status", "code"),
    [
        (CopyStatus.FAILED, "ServiceUnavailable"),
        (CopyStatus.THROTTLED, "RequestThrottled"),
        (CopyStatus.QUEUE_GONE, "AWS.SimpleQueueService.NonExistentQueue"),
    ],
)
@pytest.mark.in_process
def test_a_request_fails_if_its_queue_fails_any_message(sqs, url, monkeypatch, status, code):
    async def send(self, copies):
        return [CopyOutcome(status if copy.entry[2] == b"lost" else CopyStatus.STORED) for copy in copies]

    monkeypatch.setattr(MessageSender, "send", send)
    lost = {"Id": "a", "MessageBody": "lost"}
    assert refusal(sqs.send_message, QueueUrl=url, MessageBody="lost").startswith(code)
    assert refusal(sqs.send_message_batch, QueueUrl=url, Entries=[lost]).startswith(code)
    partly = [lost, {"Id": "b", "MessageBody": "kept"}]
    assert refusal(sqs.send_message_batch, QueueUrl=url, Entries=partly).startswith(code)


@ci
@pytest.mark.parametrize("suffix", ["", ".fifo"])
@pytest.mark.in_process
def test_a_send_fails_if_its_queue_is_deleted_meanwhile(sqs, name, monkeypatch, suffix):
    url = create(sqs, name + suffix)
    send = MessageSender.send

    async def delete_and_send(self, copies):
        await asyncio.to_thread(sqs.delete_queue, QueueUrl=url)
        return await send(self, copies)

    monkeypatch.setattr(MessageSender, "send", delete_and_send)
    ids = {"MessageGroupId": "g", "MessageDeduplicationId": "d"} if suffix else {}
    with pytest.raises(sqs.exceptions.QueueDoesNotExist):
        sqs.send_message(QueueUrl=url, MessageBody="x", **ids)


@ci
@pytest.mark.in_process
def test_only_a_standard_queue_reports_too_many_messages_in_flight(sqs, url, fifo_url, monkeypatch):
    async def at_limit(*_):
        raise TooManyInFlightError("too many")

    monkeypatch.setattr(ReceiveService, "receive", at_limit)
    assert refusal(sqs.receive_message, QueueUrl=url) == "OverLimit: too many"
    assert receive(sqs, fifo_url) == []
