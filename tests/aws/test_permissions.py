"""Each action of SQS and SNS needs exactly the permissions of the manual's table."""

import json
from base64 import b64encode
from typing import NamedTuple
from uuid import uuid4

import pytest
from botocore import xform_name
from botocore.exceptions import ClientError
from tests.aws.secured import acl, code_of, secured_broker
from tests.support.clients.aws import ACCOUNT, REGION

from odradek.node.aws.sns.actions import _NOT_SERVED, SNS
from odradek.node.aws.sqs.actions import SQS
from odradek.proto.aws.names import queue_arn, topic_arn

pytestmark = pytest.mark.ci

DENIED = {"sqs": "AccessDenied", "sns": "AuthorizationError"}
EVERYTHING = ("all topic s*", "all group s*")


def arn(queue):
    return queue_arn(REGION, ACCOUNT, queue)


def redrive(queue):
    return json.dumps({"deadLetterTargetArn": arn(queue), "maxReceiveCount": 1})


class Need(NamedTuple):
    """A request, and its rights. `@` stands for "real" in the names of what exists, and for "none" in others."""

    service: str
    action: str
    rights: tuple[str, ...]
    parameters: dict
    answer: str | None = None
    """The error of a permitted request, where it names a message or a task that does not exist."""


def sqs(action, *rights, answer=None, **parameters):
    return Need("sqs", action, rights, parameters, answer)


def sns(action, *rights, **parameters):
    return Need("sns", action, rights, parameters)


QUEUE = {"QueueUrl": "@-queue"}
TOPIC = topic_arn(REGION, ACCOUNT, "@-topic")
SUBSCRIPTION = f"{TOPIC}:ID"
HANDLE = {"ReceiptHandle": "unknown"}
DESCRIBE = "describe topic sqs.@-queue"
SEND = "write topic sqs.@-queue"
RECEIVE = ("read topic sqs.@-queue", "read group sqs.@-queue")
CONFIGURE = ("alter_configs topic sqs.@-queue", DESCRIBE)
SEND_DEAD_LETTERS = "write topic sqs.@-letters"
RECEIVE_DEAD_LETTERS = ("read topic sqs.@-letters", "read group sqs.@-letters")
DESCRIBE_TOPIC = "describe topic sns.@-topic"
CONFIGURE_TOPIC = ("alter_configs topic sns.@-topic", DESCRIBE_TOPIC)
SUBSCRIBE = ("read topic sns.@-topic", SEND)

# fmt: off
NEEDS = [
    sqs("CreateQueue", "create topic sqs.@-new", QueueName="@-new"),
    sqs("CreateQueue", "create topic sqs.@-other", SEND_DEAD_LETTERS,
        QueueName="@-other", Attributes={"RedrivePolicy": redrive("@-letters")}),
    sqs("GetQueueUrl", DESCRIBE, QueueName="@-queue"),
    sqs("GetQueueAttributes", DESCRIBE, **QUEUE, AttributeNames=["All"]),
    sqs("ListQueueTags", DESCRIBE, **QUEUE),
    sqs("ListDeadLetterSourceQueues", DESCRIBE, **QUEUE),
    sqs("SetQueueAttributes", *CONFIGURE, **QUEUE, Attributes={"DelaySeconds": "0"}),
    sqs("SetQueueAttributes", *CONFIGURE, *RECEIVE, SEND_DEAD_LETTERS,
        **QUEUE, Attributes={"RedrivePolicy": redrive("@-letters")}),
    sqs("AddPermission", *CONFIGURE, **QUEUE, Label="a", AWSAccountIds=[ACCOUNT], Actions=["SendMessage"]),
    sqs("RemovePermission", *CONFIGURE, **QUEUE, Label="kept"),
    sqs("TagQueue", *CONFIGURE, **QUEUE, Tags={"a": "b"}),
    sqs("UntagQueue", *CONFIGURE, **QUEUE, TagKeys=["a"]),
    sqs("SendMessage", SEND, **QUEUE, MessageBody="a"),
    sqs("SendMessageBatch", SEND, **QUEUE, Entries=[{"Id": "a", "MessageBody": "a"}]),
    sqs("ReceiveMessage", *RECEIVE, **QUEUE),
    sqs("DeleteMessage", *RECEIVE, **QUEUE, **HANDLE, answer="ReceiptHandleIsInvalid"),
    sqs("DeleteMessageBatch", *RECEIVE, **QUEUE, Entries=[{"Id": "a", **HANDLE}]),
    sqs("ChangeMessageVisibility", *RECEIVE, **QUEUE, **HANDLE, VisibilityTimeout=1, answer="ReceiptHandleIsInvalid"),
    sqs("ChangeMessageVisibilityBatch", *RECEIVE, **QUEUE, Entries=[{"Id": "a", **HANDLE, "VisibilityTimeout": 1}]),
    sqs("PurgeQueue", *RECEIVE, **QUEUE),
    sqs("DeleteQueue", "delete topic sqs.@-doomed", QueueUrl="@-doomed"),
    sqs("StartMessageMoveTask", *RECEIVE_DEAD_LETTERS, SEND, SourceArn=arn("@-letters"), DestinationArn=arn("@-queue")),
    sqs("CancelMessageMoveTask", *RECEIVE_DEAD_LETTERS, TaskHandle="TASK", answer="ResourceNotFoundException"),
    sqs("ListMessageMoveTasks", DESCRIBE, SourceArn=arn("@-queue")),
    sns("CreateTopic", "create topic sns.@-new", Name="@-new"),
    sns("GetTopicAttributes", DESCRIBE_TOPIC, TopicArn=TOPIC),
    sns("ListTagsForResource", DESCRIBE_TOPIC, ResourceArn=TOPIC),
    sns("ListSubscriptionsByTopic", DESCRIBE_TOPIC, TopicArn=TOPIC),
    sns("GetSubscriptionAttributes", DESCRIBE_TOPIC, SubscriptionArn=SUBSCRIPTION),
    sns("SetTopicAttributes", *CONFIGURE_TOPIC, TopicArn=TOPIC, AttributeName="DisplayName", AttributeValue="a"),
    sns("AddPermission", *CONFIGURE_TOPIC, TopicArn=TOPIC, Label="a", AWSAccountId=[ACCOUNT], ActionName=["Publish"]),
    sns("RemovePermission", *CONFIGURE_TOPIC, TopicArn=TOPIC, Label="a"),
    sns("TagResource", *CONFIGURE_TOPIC, ResourceArn=TOPIC, Tags=[{"Key": "a", "Value": "b"}]),
    sns("UntagResource", *CONFIGURE_TOPIC, ResourceArn=TOPIC, TagKeys=["a"]),
    sns("Publish", "write topic sns.@-topic", TopicArn=TOPIC, Message="a"),
    sns("PublishBatch", "write topic sns.@-topic",
        TopicArn=TOPIC, PublishBatchRequestEntries=[{"Id": "a", "Message": "a"}]),
    sns("Subscribe", *SUBSCRIBE, TopicArn=TOPIC, Protocol="sqs", Endpoint=arn("@-queue")),
    sns("SetSubscriptionAttributes", *SUBSCRIBE, SEND_DEAD_LETTERS, SubscriptionArn=SUBSCRIPTION,
        AttributeName="RedrivePolicy", AttributeValue=json.dumps({"deadLetterTargetArn": arn("@-letters")})),
    sns("Unsubscribe", *SUBSCRIBE, SubscriptionArn=SUBSCRIPTION),
    sns("DeleteTopic", "delete topic sns.@-doomed", TopicArn=topic_arn(REGION, ACCOUNT, "@-doomed")),
]
# fmt: on
LISTINGS = {("sqs", "ListQueues"), ("sns", "ListTopics"), ("sns", "ListSubscriptions")}


def test_every_action_has_an_entry():
    served = {
        (table.name, action) for table in (SQS, SNS) for action in table.actions if action not in _NOT_SERVED
    }
    assert {(need.service, need.action) for need in NEEDS} | LISTINGS == served
    assert len(SQS.actions) == 23


class World:
    """The queues and topics whose names begin with "real", and a user whose ACLs change."""

    def __init__(self, secured):
        self.secured = secured
        owner = secured.user(*EVERYTHING)
        self.sqs = owner.client("sqs")
        self.sns = owner.client("sns")
        self.user = secured.user()
        self.clients = {service: self.user.client(service) for service in DENIED}
        for name in "letters", "doomed":
            self.sqs.create_queue(QueueName=f"real-{name}")
        self.sqs.create_queue(QueueName="real-queue", Attributes={"RedrivePolicy": redrive("real-letters")})
        self.sqs.add_permission(QueueUrl="real-queue", Label="kept", AWSAccountIds=[ACCOUNT], Actions=["*"])
        self.sns.create_topic(Name="real-doomed")
        self.topic = self.sns.create_topic(Name="real-topic")["TopicArn"]

    def subscribe(self):
        return self.sns.subscribe(TopicArn=self.topic, Protocol="sqs", Endpoint=arn("real-queue"))[
            "SubscriptionArn"
        ]

    def grant(self, rights, denied=()):
        admin = self.secured.admin
        if before := admin.list_acls(self.user.principal):
            admin.delete_acls(before)
        acls = [acl(self.user.name, right.replace("@", "real")) for right in rights]
        for right in denied:
            acls += [
                acl(self.user.name, right.replace("@", one))._replace(deny=True) for one in ("real", "none")
            ]
        if acls:
            admin.create_acls(acls)

    def ask(self, need, prefix):
        """Return the code and the message of the request's error, or None."""
        task = json.dumps({"taskId": str(uuid4()), "sourceArn": arn(f"{prefix}-letters")})
        text = (
            json.dumps(need.parameters)
            .replace("@", prefix)
            .replace("TASK", b64encode(task.encode()).decode())
        )
        if SUBSCRIPTION in need.parameters.values():
            text = text.replace(":ID", ":" + self.subscribe().rpartition(":")[2])
        try:
            getattr(self.clients[need.service], xform_name(need.action))(**json.loads(text))
        except ClientError as error:
            return error.response["Error"]["Code"], error.response["Error"]["Message"].replace(prefix, "@")
        return None


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    with secured_broker(tmp_path_factory.mktemp("secured")) as secured:
        yield World(secured)


@pytest.mark.parametrize("need", NEEDS, ids=lambda need: f"{need.service}.{need.action}")
def test_an_action_needs_its_rights_and_no_others(world, need):
    for missing in need.rights:
        other_ways = ["delete topic sns.@-topic"] if need.action == "Unsubscribe" else []
        world.grant(EVERYTHING, denied=[missing, *other_ways])
        code, message = world.ask(need, "real")
        assert code == DENIED[need.service]
        assert f"lacks {missing.split()[0].upper()} on this {missing.split()[1]}" in message
        assert missing.split()[2] in message
    world.grant([])
    refusal = world.ask(need, "real")
    assert refusal[0] == DENIED[need.service]
    assert world.ask(need, "none") == refusal, "the refusal tells whether the name exists"
    world.grant(need.rights)
    answer = world.ask(need, "real")
    assert (answer and answer[0]) == need.answer


def test_listings_have_only_what_the_client_may_describe(world):
    world.subscribe()
    sqs = world.clients["sqs"]
    sns = world.clients["sns"]

    def listed():
        sources = sqs.list_dead_letter_source_queues(QueueUrl="real-letters").get("queueUrls", [])
        lists = sqs.list_queues()["QueueUrls"], sources, sns.list_topics()["Topics"]
        return [*map(len, lists), len(sns.list_subscriptions()["Subscriptions"])]

    world.grant(["describe topic sqs.@-letters"])
    assert listed() == [1, 0, 0, 0]
    world.grant(["describe topic sqs.@-letters", DESCRIBE, DESCRIBE_TOPIC])
    assert listed() == [2, 1, 1, 1]


def test_a_client_that_may_only_use_a_name_can_repeat_its_creation(world):
    world.grant([SEND, "write topic sns.@-topic", "write topic sqs.none"])
    assert code_of(world.clients["sqs"].create_queue, QueueName="real-queue") is None
    assert code_of(world.clients["sns"].create_topic, Name="real-topic") is None
    assert code_of(world.clients["sqs"].create_queue, QueueName="none") == "AccessDenied"


def test_moving_dead_letters_back_needs_write_on_their_queues_and_does_not_name_hidden_ones(world):
    world.sqs.create_queue(QueueName="shared")
    world.sqs.create_queue(QueueName="hidden", Attributes={"RedrivePolicy": redrive("shared")})
    rights = ["read topic sqs.shared", "read group sqs.shared"]
    world.grant(rights)
    with pytest.raises(ClientError, match="AccessDenied") as refusal:
        world.clients["sqs"].start_message_move_task(SourceArn=arn("shared"))
    assert "hidden" not in str(refusal.value)
    world.grant([*rights, "write topic sqs.hidden"])
    world.clients["sqs"].start_message_move_task(SourceArn=arn("shared"))


def test_a_policy_that_restricts_is_refused_and_one_that_lets_sns_send_is_not(world):
    condition = {"ArnEquals": {"aws:SourceArn": world.topic}}
    usual = {"Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage", "Condition": condition}
    denying = {"Policy": json.dumps({"Statement": [usual, usual | {"Effect": "Deny"}]})}
    world.sqs.create_queue(QueueName="guarded", Attributes={"Policy": json.dumps({"Statement": usual})})
    of_topic = {"TopicArn": world.topic, "AttributeName": "Policy"}
    for call, parameters in [
        (world.sqs.create_queue, {"QueueName": "denying", "Attributes": denying}),
        (world.sqs.set_queue_attributes, {"QueueUrl": "guarded", "Attributes": denying}),
        (world.sns.create_topic, {"Name": "denying", "Attributes": denying}),
        (world.sns.set_topic_attributes, of_topic | {"AttributeValue": denying["Policy"]}),
    ]:
        with pytest.raises(ClientError, match=r"Invalid.*Deny.*odradek acl add"):
            call(**parameters)
    default = world.sns.get_topic_attributes(TopicArn=world.topic)["Attributes"]["Policy"]
    world.sns.set_topic_attributes(**of_topic, AttributeValue=default)
    world.sqs.delete_queue(QueueUrl="guarded")


def test_one_team_subscribes_its_queue_to_the_topic_of_another(world):
    shop = world.secured.user("all topic sns.shop-*").client("sns")
    billing = world.secured.user(
        "all topic sqs.billing-*", "all group sqs.billing-*", "read topic sns.shop-orders"
    )
    sqs = billing.client("sqs")
    topic = shop.create_topic(Name="shop-orders")["TopicArn"]
    url = sqs.create_queue(QueueName="billing-orders")["QueueUrl"]
    subscription = {"TopicArn": topic, "Protocol": "sqs", "Endpoint": arn("billing-orders")}
    assert code_of(shop.subscribe, **subscription) == "AuthorizationError"
    made = billing.client("sns").subscribe(**subscription, Attributes={"RawMessageDelivery": "true"})
    shop.publish(TopicArn=topic, Message="shared")
    world.secured.admin.delete_acls([acl(billing.name, "read topic sns.shop-orders")])
    shop.publish(TopicArn=topic, Message="withheld")
    shop.unsubscribe(SubscriptionArn=made["SubscriptionArn"])
    shop.publish(TopicArn=topic, Message="private")
    received = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10)["Messages"]
    assert [message["Body"] for message in received] == ["shared"]
    assert code_of(billing.client("sns").subscribe, **subscription) == "AuthorizationError"
    assert shop.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"] == []
