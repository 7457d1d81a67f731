"""No queue or share group reads a tiered topic, whichever came first. `test_table` has the queues that came first."""

import pytest
from tests.sim.amqp.client import Closed
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.aws.staged_sqs import StagedSqs
from tests.sim.guards.clients import Clients, Refused
from tests.sim.settings.stage import Stage

from odradek.node.queues.errors import QueueError

SMALL_DISK = {"internal.segment.bytes": 100, "local.retention.bytes": 1}
ENABLE = {"remote.storage.enable": "true"}
DEAD_LETTER_TOPIC = "errors.deadletterqueue.topic.name"
CAUSE = r"remote\.storage\.enable=true"


@pytest.fixture(scope="module")
def clients():
    stage = Stage({"odradek.remote.storage.url": "s3://bucket"})
    with listening(stage):
        for name in "events", "dlq.events", "amqp.events", "sqs.events":
            stage.create(name, ENABLE)
        yield Clients(stage)


def metadata(clients):
    image = clients.node.image
    groups = clients.stage.ask("LIST_GROUPS").groups
    return set(image.topics_by_name), dict(image.configs), set(image.declared_queues), groups


def set_config(clients, kind, name, config, value):
    resource = {"resource_type": kind, "resource_name": name, "configs": [{"name": config, "value": value}]}
    clients.kafka("INCREMENTAL_ALTER_CONFIGS", resources=[resource])


def reset(clients, group, topic, offset):
    topics = [{"topic_name": topic, "partitions": [{"start_offset": offset}]}]
    clients.kafka("ALTER_SHARE_GROUP_OFFSETS", group_id=group, topics=topics)


def subscribe(clients, group, topic):
    clients.kafka("SHARE_GROUP_HEARTBEAT", group_id=group, member_id="m", subscribed_topic_names=[topic])


def fetch(clients, name, epoch):
    topics = [{"topic_id": clients.stage.topic_ids[name], "partitions": [{}]}]
    member = {"group_id": name, "member_id": "m", "share_session_epoch": epoch}
    limits = {"max_wait_ms": 500, "min_bytes": 1, "max_bytes": 1, "max_records": 1, "batch_size": 1}
    return clients.kafka("SHARE_FETCH", topics=topics, **member, **limits).responses[0].partitions[0]


def start_offset(clients, group):
    response = clients.kafka("DESCRIBE_SHARE_GROUP_OFFSETS", groups=[{"group_id": group, "topics": None}])
    return response.groups[0].topics[0].partitions[0].start_offset


@pytest.mark.parametrize(
    "call",
    [
        lambda it: it.grpc("CreateQueue", queue="events"),
        lambda it: it.grpc("CreateQueue", queue="new", topic="events"),
        lambda it: it.grpc("CreateQueue", queue="new", topic_configs=ENABLE),
        lambda it: it.grpc("CreateQueue", queue="new", dead_letter_topic="dlq.events"),
        lambda it: set_config(it, 32, "new", DEAD_LETTER_TOPIC, "dlq.events"),
        lambda it: set_config(it, 2, "events", "odradek.queue.enable", "true"),
        lambda it: set_config(it, 2, "dlq.events", "errors.deadletterqueue.group.enable", "true"),
        lambda it: subscribe(it, "new", "events"),
        lambda it: reset(it, "new", "events", 0),
    ],
)
def test_a_queue_or_a_share_group_on_a_tiered_topic_is_refused_and_leaves_nothing(clients, call):
    before = metadata(clients)
    with pytest.raises(Refused, match=CAUSE):
        call(clients)
    assert metadata(clients) == before


def test_no_declared_queue_takes_over_a_tiered_topic(clients):
    before = metadata(clients)
    with pytest.raises(Closed, match=r"no AMQP queue has the name 'amqp\.events'"):
        StagedClient(clients.stage).declare("events")
    with pytest.raises(QueueError, match=r"no SQS queue has the name 'sqs\.events'"):
        StagedSqs(clients.stage).create("events")
    assert metadata(clients) == before


def test_no_group_keeps_a_topic_from_tiers_by_naming_it_for_dead_letters(clients):
    """Naming a topic needs no permission on it. Only its own setting makes it a dead-letter topic."""
    set_config(clients, 32, "mailers", DEAD_LETTER_TOPIC, "dlq.mail")
    clients.grpc("CreateTopic", name="dlq.mail", configs=ENABLE)
    assert clients.stage.node.broker._node.image.is_tiered("dlq.mail")


def test_an_earlier_share_group_gets_errors_and_keeps_its_progress(clients, caplog):
    stage = clients.stage
    stage.create("old", SMALL_DISK)
    stage.write("old", times=8)
    reset(clients, "old", "old", 1)
    subscribe(clients, "old", "old")
    assert fetch(clients, "old", epoch=0).acquired_records[0].first_offset == 1

    stage.configure("TOPIC", "old", ENABLE)
    stage.until(lambda: len(stage.files("old", ".log")) == 1)
    with pytest.raises(Refused, match=CAUSE):
        fetch(clients, "old", epoch=1)
    assert "share group 'old' cannot fetch: topic 'old' has tiered storage" in caplog.text
    with pytest.raises(Refused, match=CAUSE):
        clients.grpc("Receive", {"join": {"queue": "old"}, "credit": 10})
    for call in "PeekQueue", "PurgeQueue":
        with pytest.raises(Refused, match=CAUSE):
            clients.grpc(call, queue="old")
    (described,) = clients.grpc("DescribeQueue", queue="old").queue.partitions
    assert "has tiered storage" in described.error.message

    stage.wait(60)
    assert start_offset(clients, "old") == 1
