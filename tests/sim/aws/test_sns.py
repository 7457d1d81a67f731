"""How SNS's topics copy messages to queues, on one node and on several."""

import json
import typing
from dataclasses import replace

import pytest
from tests.sim.aws.staged_sqs import ARN, StagedSqs
from tests.sim.health.checks import CheckedStage
from tests.sim.settings.stage import Stage
from tests.support.in_process.sqs_queues import run_on

from odradek.common.slices import finish
from odradek.node.aws.call import AwsCall
from odradek.node.aws.errors import AwsError
from odradek.node.aws.shapes import MessageAttributeValue
from odradek.node.aws.sns import fanout
from odradek.node.aws.sns.actions import SNS
from odradek.node.aws.sns.service import SnsCounts
from odradek.node.aws.sns.shapes import PublishBatchRequestEntry, Tag
from odradek.node.aws.sqs.shapes import SendMessageBatchRequestEntry
from odradek.node.definitions.aws.exporting import sns_entries
from odradek.node.queues.publishing.outcomes import CopyOutcome, CopyStatus
from odradek.node.requests.api import Operation, Resource
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER
from odradek.node.security.authorization.acls import ALL_OPERATIONS, DENY

pytestmark = pytest.mark.ci

TOPIC = "arn:aws:sns:us-east-1:000000000000:"
WITH_ACLS = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS"}


class StagedSns:
    """A client of one node, by default of node 1, which names topics and queues without their ARNs."""

    def __init__(self, stage, node=None, user=None):
        self._stage = stage
        self._node = node or stage.node
        self._user = user
        self.sqs = StagedSqs(stage, node, user)

    @property
    def counts(self):
        return self._node.broker._node.sns.counts

    def __call__(self, action, **fields):
        return run_on(self._stage, self._run(action, fields), self._node)

    def begin(self, action, **fields):
        return self._node.machine.loop.create_task(self._run(action, fields))

    async def _run(self, action, fields):
        node = self._node.broker._node
        context = replace(node.queues.ports.router.own, client_host="10.0.0.9")
        if self._user:
            context = replace(context, principal=f"User:{self._user}", is_node=False)
        place = "http://h", "us-east-1", "000000000000"
        call = AwsCall(context, node.queues.ports, node.queues, action, *place, "id", sns=node.sns)
        handler = SNS.actions[action]
        return await handler(call, typing.get_type_hints(handler)["request"](**fields))

    def create(self, topic, *queues, **attributes):
        """Create a topic, and queues with raw subscriptions."""
        self("CreateTopic", name=topic, attributes={"FifoTopic": str(topic.endswith(".fifo")), **attributes})
        for queue in queues:
            self.sqs.create(queue)
            self.subscribe(topic, queue)

    def subscribe(self, topic, queue, dead=None, **attributes):
        attributes.setdefault("RawMessageDelivery", "true")
        if dead:
            attributes["RedrivePolicy"] = json.dumps({"deadLetterTargetArn": ARN + dead})
        fields = {"protocol": "sqs", "endpoint": ARN + queue, "attributes": attributes}
        return self("Subscribe", topic_arn=TOPIC + topic, **fields).subscription_arn

    def publish(self, topic, message, unique=None, group="g", **fields):
        if topic.endswith(".fifo"):
            fields |= {"message_group_id": group, "message_deduplication_id": unique}
        return self("Publish", topic_arn=TOPIC + topic, message=message, **fields)

    def drain(self, queue):
        bodies = []
        while messages := self.sqs("ReceiveMessage", queue, max_number_of_messages=10).messages:
            for message in messages:
                bodies.append(message.body)
                self.sqs("DeleteMessage", queue, receipt_handle=message.receipt_handle)
        return bodies


@pytest.fixture
def stage():
    with Stage() as stage:
        yield stage


@pytest.fixture
def sns(stage):
    return StagedSns(stage)


def test_a_subscription_changes_in_place_and_outlives_its_queue_and_a_restart(stage, sns):
    sns.create("t", "q")
    arn = sns.subscribe("t", "q")
    sns.publish("t", "first")
    for name, value in ("FilterPolicyScope", "MessageBody"), ("FilterPolicy", '{"a": [1]}'):
        sns("SetSubscriptionAttributes", subscription_arn=arn, attribute_name=name, attribute_value=value)
    sns.publish("t", "filtered")
    assert sns.drain("q") == ["first"]
    sns.sqs("DeleteQueue", "q")
    stage.restart()
    sns.sqs.create("q")
    for message in '{"a": 1}', '{"a": 2}':
        sns.publish("t", message)
    sns("Unsubscribe", subscription_arn=arn)
    sns.publish("t", '{"a": [1]}')
    assert sns.drain("q") == ['{"a": 1}']


def test_a_queue_at_another_node_counts_the_copies_that_are_dropped():
    with CheckedStage(brokers=2) as stage:
        sns = StagedSns(stage)
        sns.create("t")
        sns.sqs.create("small", MaximumMessageSize="1024")
        sns.subscribe("t", "small")
        stage.reassign("sqs.small", 2)
        for _ in range(3):
            sns.publish("t", "x" * 1025)
        stage.wait(1)
        assert stage.admin("describe_queue", "sqs.small").counts.discards == {"refused": 3}


def test_a_copy_that_its_queue_cannot_take_is_a_dead_letter_or_is_dropped(sns, caplog):
    sns.create("t", "healthy")
    sns.sqs.create("small", MaximumMessageSize="1024")
    sns.sqs.create("dead")
    sns.subscribe("t", "small", dead="dead")
    sns.subscribe("t", "missing")
    sns.publish("t", "x" * 1025)
    assert sns.drain("healthy") == sns.drain("dead") == ["x" * 1025]
    assert sns.counts == SnsCounts(published=1, delivered=1, dead_lettered=1, dropped=1)
    assert "for the queue missing is dropped: The queue does not exist" in caplog.text

    many = {f"a{number}": MessageAttributeValue(data_type="String", string_value="v") for number in range(11)}
    sns.publish("t", "many", message_attributes=many)
    sns.publish("t", "\x00\uffff")
    assert [json.loads(body)["Message"] for body in sns.drain("dead")] == ["many", "\x00\uffff"]
    assert sns.drain("healthy") == sns.drain("small") == []


def test_a_topic_config_of_one_queue_does_not_stop_the_publisher(stage, sns):
    sns.create("t", "healthy", "small")
    stage.configure("TOPIC", "sqs.small", {"max.message.bytes": "2000"})
    sns.publish("t", "x" * 2000)
    sns.publish("t", "short")
    assert sns.drain("healthy") == ["x" * 2000, "short"]
    assert sns.drain("small") == ["short"]
    with pytest.raises(AwsError, match="which is 2000") as refusal:
        sns.sqs("SendMessage", "small", message_body="x" * 2000)
    assert refusal.value.type.is_senders_fault


def test_fifo_and_standard_queues_drop_what_a_fifo_topic_repeats(stage, sns):
    sns.create("t.fifo", "q.fifo", "standard")
    first = sns.publish("t.fifo", "one", "1")
    second = sns.publish("t.fifo", "two", "2")
    assert first.sequence_number < second.sequence_number
    assert sns.drain("q.fifo") == sns.drain("standard") == ["one", "two"]
    stage.wait(200)
    stage.restart()
    assert sns.publish("t.fifo", "again", "1", group="other") == first
    stage.wait(130)
    assert sns.publish("t.fifo", "later", "1") != first
    assert sns.drain("q.fifo") == sns.drain("standard") == ["later"]


def test_the_ids_of_two_topics_clash_only_in_a_fifo_queue(sns):
    numbers = set()
    for topic in "a.fifo", "b.fifo":
        sns.create(topic, "q.fifo", "standard", FifoThroughputScope="MessageGroup")
        numbers.add(sns.publish(topic, topic, "same").sequence_number)
    assert len(numbers) == 2
    sns.publish("a.fifo", "other group", "same", group="other")
    for _ in range(2):
        sns.sqs("SendMessage", "standard", message_body="direct")
    assert sns.drain("q.fifo") == ["a.fifo"]
    assert sns.drain("standard") == ["a.fifo", "b.fifo", "other group", "direct", "direct"]


def test_a_standard_queue_deduplicates_only_while_a_fifo_topic_feeds_it(stage, sns):
    sns.create("a.fifo", "q")
    sns.create("b.fifo", "q", "q.fifo")
    sns.create("standard", "q")
    sns("DeleteTopic", topic_arn=TOPIC + "a.fifo")
    assert dict(stage.node.broker._node.image.sns_fifo_sources) == {"sqs.q": 1}
    sns("Unsubscribe", subscription_arn=sns.subscribe("b.fifo", "q"))
    assert not stage.node.broker._node.image.sns_fifo_sources


def test_a_program_finds_the_arn_that_it_has_built_in_the_answers(sns):
    arn = "arn:aws:sns:eu-west-1:123456789012:t.fifo"
    sns.create("t.fifo")
    sns.sqs.create("q")
    subscription = sns("Subscribe", topic_arn=arn, protocol="sqs", endpoint=ARN + "q").subscription_arn
    assert sns("GetSubscriptionAttributes", subscription_arn=subscription).attributes["TopicArn"] == arn
    sns("Publish", topic_arn=arn, message="m", message_group_id="g", message_deduplication_id="1")
    sns.publish("t.fifo", "a duplicate from another region", "1")
    assert [json.loads(body)["TopicArn"] for body in sns.drain("q")] == [arn]


def test_a_missing_topic_is_reported_before_a_bad_endpoint(sns):
    with pytest.raises(AwsError, match="Topic does not exist"):
        sns("Subscribe", topic_arn=TOPIC + "t", protocol="sqs", endpoint="no ARN")


def test_a_large_fan_out_is_stored_in_rounds(sns, monkeypatch):
    def store_messages(call, outgoing):
        rounds.append(len(outgoing))
        return original(call, outgoing)

    rounds = []
    original = fanout.store_messages
    queues = [f"q{number}" for number in range(12)]
    sns.create("t", *queues)
    monkeypatch.setattr(fanout, "store_messages", store_messages)
    entries = [PublishBatchRequestEntry(id=text, message=text * 120_000) for text in "ab"]
    assert not sns("PublishBatch", topic_arn=TOPIC + "t", publish_batch_request_entries=entries).failed
    assert rounds == [18, 6]
    assert all(sns.sqs.counts(queue) == (2, 0, 0) for queue in queues)


def test_a_fan_out_goes_on_when_its_publisher_disconnects(stage, sns, monkeypatch):
    def store_messages(call, outgoing):
        publishing.cancel()
        return original(call, outgoing)

    original = fanout.store_messages
    sns.create("t", "a", "b", "c")
    monkeypatch.setattr(fanout, "_ROUND_COPIES", 1)
    monkeypatch.setattr(fanout, "store_messages", store_messages)
    publishing = sns.begin("Publish", topic_arn=TOPIC + "t", message="m")
    assert sns.sqs("ReceiveMessage", "c", wait_time_seconds=20).messages
    assert publishing.cancelled()
    assert sns.drain("a") + sns.drain("b") + sns.drain("c") == ["m", "m"]
    assert not stage.node.broker.node.sns.unattended

    monkeypatch.setattr(fanout, "_UNATTENDED_MAX", 0)
    publishing = sns.begin("Publish", topic_arn=TOPIC + "t", message="m")
    stage.wait(1)
    assert sns.drain("a") + sns.drain("b") + sns.drain("c") == ["m"]


def test_a_queue_that_is_deleted_during_a_publish_leaves_a_dead_letter(stage, sns, monkeypatch):
    async def store_messages(call, outgoing):
        await sns.sqs.begin("DeleteQueue", "q")
        monkeypatch.undo()
        return await fanout.store_messages(call, outgoing)

    sns.create("t")
    sns.sqs.create("q")
    sns.sqs.create("dead")
    sns.subscribe("t", "q", dead="dead")
    monkeypatch.setattr(fanout, "store_messages", store_messages)
    sns.publish("t", "m")
    assert sns.drain("dead") == ["m"]


def test_a_repeated_publish_completes_a_partial_fan_out():
    with Stage({"default.replication.factor": 1}, brokers=2) as stage:
        sns = StagedSns(stage)
        sns.sqs.create_here("near.fifo")
        StagedSqs(stage, stage.other).create_here("far.fifo")
        sns.create("t.fifo", "near.fifo", "far.fifo")
        stage.stop(stage.other)
        with pytest.raises(AwsError, match="may not be stored"):
            sns.publish("t.fifo", "one", "1")
        stage.start(stage.other)
        sns.publish("t.fifo", "one", "1")
        assert sns.drain("near.fifo") == sns.drain("far.fifo") == ["one"]
        assert sns.counts.delivered == 2


@pytest.mark.parametrize("status", [CopyStatus.FAILED, CopyStatus.THROTTLED])
def test_a_batch_fails_as_a_whole_if_its_queue_fails_one_entry(stage, sns, monkeypatch, status):
    sns.create("t", "q")
    sender = type(stage.node.broker.node.queues.sender)
    send = sender.send

    async def send_only_the_first(self, copies):
        return [*await send(self, copies[:1]), CopyOutcome(status, reason="not now")]

    monkeypatch.setattr(sender, "send", send_only_the_first)
    entries = [PublishBatchRequestEntry(id=name, message=name) for name in "ab"]
    with pytest.raises(AwsError, match="not now"):
        sns("PublishBatch", topic_arn=TOPIC + "t", publish_batch_request_entries=entries)
    assert sns.counts.published == 0
    entries = [SendMessageBatchRequestEntry(id=name, message_body=name) for name in "ab"]
    with pytest.raises(AwsError, match="not now"):
        sns.sqs("SendMessageBatch", "q", entries=entries)


def test_clients_of_several_nodes_do_not_undo_each_other():
    with Stage(brokers=3) as stage:
        clients = [StagedSns(stage, node) for node in stage.cluster.brokers]
        clients[0].create("t")
        tasks = []
        for number, sns in enumerate(clients * 3):
            tasks.append(sns.begin("Subscribe", topic_arn=TOPIC + "t", protocol="sqs", endpoint=ARN + "q"))
            tasks.append(sns.begin("TagResource", resource_arn=TOPIC + "t", tags=[Tag(key=f"t{number}")]))
        stage.until(lambda: all(task.done() for task in tasks))
        assert len({task.result().subscription_arn for task in tasks[::2]}) == 1
        for sns in clients:
            assert len(sns("ListTagsForResource", resource_arn=TOPIC + "t").tags) == 9


def test_a_node_without_its_lease_routes_nothing_and_waits_for_the_next_one():
    with Stage(brokers=2) as stage:
        sns = StagedSns(stage)
        sns.create("t")
        stage.node.broker._node.lease.drop()
        sns.publish("t", "one")
        stage.cluster.voters[0].freeze()
        stage.node.broker._node.lease.drop()
        with pytest.raises(AwsError, match="lost contact"):
            sns.publish("t", "one")


def acl(user, operation, topic):
    return {
        "principal": f"User:{user}",
        "host": "*",
        "operation": int(operation),
        "permission_type": 3,
        "resource_type": int(Resource.TOPIC),
        "resource_name": topic,
        "resource_pattern_type": 3,
    }


def grant(stage, *right):
    assert not stage.ask("CREATE_ACLS", creations=[acl(*right)]).results[0].error_code


def revoke(stage, *right):
    fields = {
        name.removeprefix("resource_") if "pattern" in name else name: value
        for name, value in acl(*right).items()
    }
    plain = "operation", "permission_type"
    found = {name if name in plain else f"{name}_filter": value for name, value in fields.items()}
    assert stage.ask("DELETE_ACLS", filters=[found]).filter_results[0].matching_acls


def exported_subscribers(stage):
    node = stage.node.broker.node
    (topic,) = finish(sns_entries(node.call_ports, node.image, lambda name: True))
    return [one["queue"] for one in topic["subscriptions"]]


RIGHTS = (Operation.READ, "sns.t"), (Operation.WRITE, "sqs.q"), (Operation.WRITE, "sqs.dead")


def subscriber_of(sns, arn):
    attributes = sns("GetSubscriptionAttributes", subscription_arn=arn).attributes
    return attributes["SubscriptionPrincipal"].rpartition("/")[2]


def restart_with(stage, settings):
    stage.cluster.settings_of[stage.node.node_id] |= settings
    stage.restart()


def test_a_subscription_is_checked_when_it_is_made_and_outlives_its_subscriber_in_an_administrators_queue():
    with Stage(WITH_ACLS) as stage:
        admin = StagedSns(stage)
        team = StagedSns(stage, user="team")
        admin.create("t")
        admin.sqs.create("q")
        admin.sqs.create("dead")
        for right in RIGHTS:
            with pytest.raises(AwsError, match=right[1]):
                team.subscribe("t", "q", dead="dead")
            grant(stage, "team", *right)
        arn = team.subscribe("t", "q", dead="dead")
        for right in RIGHTS:
            revoke(stage, "team", *right)
        admin.publish("t", "kept")
        assert admin.drain("q") == ["kept"]
        assert exported_subscribers(stage) == ["q"]
        assert subscriber_of(admin, arn) == "team"
        admin.sqs("DeleteQueue", "q")
        admin.publish("t", "letter")
        assert admin.drain("dead") == ["letter"]


@pytest.mark.parametrize("creator", ["partner", "ANONYMOUS"])
def test_a_partner_gets_copies_only_while_it_may_read_the_topic(creator):
    with CheckedStage(WITH_ACLS) as stage:
        admin = StagedSns(stage)
        admin.create("t")
        grant(stage, "operator", ALL_OPERATIONS, "*")
        grant(stage, "partner", Operation.READ, "sns.t")
        for queue in "q", "dead":
            grant(stage, "partner", ALL_OPERATIONS, f"sqs.{queue}")
            StagedSqs(stage, user=creator).create(queue)
        StagedSns(stage, user="partner").subscribe("t", "q", dead="dead")
        revoke(stage, "partner", Operation.READ, "sns.t")
        admin.publish("t", "withheld")
        assert admin.drain("q") == admin.drain("dead") == exported_subscribers(stage) == []
        stage.wait(1)
        assert stage.admin("describe_queue", "sqs.q").counts.discards == {"refused": 1}
        grant(stage, "partner", Operation.READ, "sns.t")
        admin.publish("t", "permitted")
        assert admin.drain("q") == ["permitted"]


def test_no_administrator_stands_in_for_a_subscriber_who_may_read_every_queue():
    with Stage(WITH_ACLS) as stage:
        admin = StagedSns(stage)
        admin.create("t")
        StagedSqs(stage).create("q")
        for user in "operator", "partner":
            grant(stage, user, ALL_OPERATIONS, "*")
        StagedSns(stage, user="partner").subscribe("t", "q")
        denial = acl("partner", Operation.READ, "sns.t") | {"permission_type": DENY}
        assert not stage.ask("CREATE_ACLS", creations=[denial]).results[0].error_code
        admin.publish("t", "withheld")
        assert admin.drain("q") == []


def test_an_owner_of_the_queue_stands_in_for_a_subscriber_who_has_left():
    with Stage(WITH_ACLS) as stage:
        admin = StagedSns(stage)
        grant(stage, "operator", ALL_OPERATIONS, "*")
        for user, topic in ("shop", "sns.t"), ("shop", "sqs.q"), ("worker", "sqs.q"):
            grant(stage, user, Operation.READ, topic)
        StagedSns(stage, user="operator").create("t", "q")
        revoke(stage, "operator", ALL_OPERATIONS, "*")
        admin.publish("t", "kept")
        revoke(stage, "shop", Operation.READ, "sns.t")
        admin.publish("t", "withheld")
        assert admin.drain("q") == ["kept"]


def test_a_node_that_lacks_the_acls_refuses_to_publish_instead_of_withholding_copies():
    with Stage(WITH_ACLS) as stage:
        admin = StagedSns(stage)
        admin.create("t", "q")
        stage.node.broker._node.access.authorizer.is_current = False
        with pytest.raises(AwsError, match="not loaded the ACLs"):
            admin.publish("t", "m")


def test_an_unchecked_subscription_outlives_its_subscriber_only_once_acls_have_permitted_it():
    """Release 0.5.0 has stored all subscriptions as a cluster without an authorizer does."""
    with Stage() as stage:
        admin = StagedSns(stage)
        admin.create("t")
        for queue in "q", "of-root", "stopped":
            admin.sqs.create(queue)
        arn = StagedSns(stage, user="team").subscribe("t", "q")
        StagedSns(stage, user="root").subscribe("t", "of-root")
        StagedSns(stage, user="gone").subscribe("t", "stopped")
        restart_with(stage, WITH_ACLS | {"super.users": "User:ANONYMOUS;User:root"})
        restart_with(stage, WITH_ACLS)
        admin.publish("t", "first")
        for change in grant, revoke:
            for right in RIGHTS[:2]:
                change(stage, "team", *right)
        admin.publish("t", "second")
        assert admin.drain("of-root") == ["first", "second"]
        assert admin.drain("q") == ["second"]
        assert admin.drain("stopped") == []
        assert exported_subscribers(stage) == ["of-root", "q"]
        assert subscriber_of(admin, arn) == "team"
        admin.subscribe("t", "stopped")
        admin.publish("t", "taken over")
        assert admin.drain("stopped") == ["taken over"]


def test_a_queue_that_another_user_creates_anew_gets_copies_only_if_that_user_may_read_the_topic():
    with Stage(WITH_ACLS) as stage:
        admin = StagedSns(stage)
        admin.create("t")
        grant(stage, "team", Operation.READ, "sns.t")
        grant(stage, "team", Operation.WRITE, "sqs.q")
        for user in "owner", "stranger":
            grant(stage, user, Operation.CREATE, "sqs.q")
        StagedSqs(stage, user="owner").create("q")
        StagedSns(stage, user="team").subscribe("t", "q")
        for user, expected in ("owner", ["m"]), ("stranger", []):
            admin.sqs("DeleteQueue", "q")
            StagedSqs(stage, user=user).create("q")
            admin.publish("t", "m")
            assert admin.drain("q") == expected
        grant(stage, "stranger", Operation.READ, "sns.t")
        admin.publish("t", "m")
        revoke(stage, "stranger", Operation.READ, "sns.t")
        admin.publish("t", "after its creator has left")
        assert admin.drain("q") == ["m", "after its creator has left"]


def test_subscriptions_of_an_open_cluster_go_on_when_it_gets_acls():
    with Stage() as stage:
        anyone = StagedSns(stage, user="ANONYMOUS")
        anyone.create("t", "q")
        anyone.subscribe("t", "later")
        anyone.sqs.create("later")
        stage.cluster.settings_of[stage.node.node_id] |= WITH_ACLS | {"super.users": "User:admin"}
        stage.restart()
        admin = StagedSns(stage, user="admin")
        admin.publish("t", "m")
        assert admin.drain("q") == admin.drain("later") == ["m"]
        restart_with(stage, {"super.users": "User:admin;User:ANONYMOUS"})
        grant(stage, "partner", Operation.READ, "sqs.q")
        restart_with(stage, {"super.users": "User:admin"})
        admin.publish("t", "not for the partner")
        assert (admin.drain("q"), admin.drain("later")) == ([], ["not for the partner"])
