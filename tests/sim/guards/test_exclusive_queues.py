"""Who keeps access to an exclusive queue, and the ways around its owner's right that the tables cannot show."""

import pytest
from tests.sim.amqp.client import Closed
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.guards.clients import Clients, Refused
from tests.sim.guards.secured import SECURED, USUAL_ACLS, grant
from tests.sim.guards.targets import OTHER_TOPIC, ExclusiveQueue
from tests.sim.settings.stage import Stage

from odradek.node.partition.deletions import TopicDeletions
from odradek.proto.kafka.errors import ErrorCode

DENIED = "another user's exclusive queue"


@pytest.fixture(scope="module")
def clients():
    with listening(Stage(SECURED)) as stage:
        clients = Clients(stage)
        grant(clients, "*", *USUAL_ACLS)
        grant(clients, "admin", "ALTER CLUSTER")
        stage.create(OTHER_TOPIC)
        yield clients
        stage.wait(1)  # for the streams to close


def amqp(clients, user):
    return StagedClient(clients.stage, user=user, pause_s=0.05)


def owner_of(clients, name):
    """Return the connection whose new exclusive queue has one message."""
    owner = amqp(clients, "owner")
    owner.declare(name, exclusive=True)
    owner.publish("", name, b"private")
    return owner


def fetch(clients, name, **session):
    topics = [{"topic": f"amqp.{name}", "partitions": [{"partition_max_bytes": 1 << 20}]}]
    return clients.stage.ask("FETCH", 12, topics=topics, **session)


def error_of(response):
    partition = response.responses[0].partitions[0]
    assert not partition.records
    return ErrorCode(partition.error_code).name


@pytest.mark.parametrize("user", ["owner", "guest"])
def test_its_user_and_a_super_user_can_look_into_it(clients, user):
    target = ExclusiveQueue(clients)
    (message,) = Clients(clients.stage, user).grpc("PeekQueue", queue=target.group).messages
    assert message.record.value == b"waiting"


def test_an_administrator_can_delete_it_but_not_read_it(clients):
    target = ExclusiveQueue(clients)
    admin = Clients(clients.stage, "admin")
    with pytest.raises(Refused, match=DENIED):
        admin.grpc("ReadRecords", topic=target.topic)
    admin.grpc("DeleteTopic", name=target.topic)
    assert target.served() == "no queue"


def test_amqp_takes_replies_and_binds_an_exchange_of_its_name_but_locks_it(clients):
    owner = owner_of(clients, "replies")
    other = amqp(clients, "other")
    other.publish("", "replies", b"reply")
    other.declare_exchange("replies", "fanout")
    other.declare("copies")
    other.bind("copies", "replies")
    other.call("Exchange.Delete", exchange="replies")
    other.declare_exchange("replies", "fanout")
    clients.manage("DELETE /api/exchanges/VHOST/NAME", NAME="replies")
    for client in other, amqp(clients, "owner"), amqp(clients, "guest"):
        with pytest.raises(Closed, match="RESOURCE_LOCKED"):
            client.get("replies")
    assert [owner.get("replies").body for _ in range(2)] == [b"private", b"reply"]


def test_a_connection_that_has_fetched_its_name_before_loses_that_permission(clients):
    assert error_of(fetch(clients, "awaited")) == "UNKNOWN_TOPIC_OR_PARTITION"
    owner_of(clients, "awaited")
    assert error_of(fetch(clients, "awaited")) == "TOPIC_AUTHORIZATION_FAILED"


def test_a_fetch_session_cannot_read_it_between_its_end_and_the_deletion_of_its_log(clients, monkeypatch):
    owner = owner_of(clients, "ending")
    session_id = fetch(clients, "ending", session_epoch=0).session_id
    monkeypatch.setattr(TopicDeletions, "_purge_all", lambda *_: (_ for _ in ()))
    owner.close()
    clients.stage.until(lambda: not clients.node.image.topic("amqp.ending"))
    response = fetch(clients, "ending", session_id=session_id, session_epoch=1)
    assert error_of(response) == "UNKNOWN_TOPIC_OR_PARTITION"


def test_an_alias_whose_target_has_had_its_name_cannot_read_it(clients):
    clients.grpc("CreateQueue", queue="amqp.taken", topic=OTHER_TOPIC, dead_letter_topic="dlq.all")
    other = amqp(clients, "other")
    other.declare("alias", {"x-odradek-queue": "amqp.taken"})
    clients.grpc("DeleteQueue", queue="amqp.taken")
    owner = owner_of(clients, "taken")
    with pytest.raises(Closed, match=DENIED):
        other.get("alias")
    assert owner.get("taken").body == b"private"


def test_a_share_member_that_has_joined_its_group_before_gets_nothing(clients):
    member = {"group_id": "amqp.joined", "member_id": "m"}
    epoch = clients.kafka(
        "SHARE_GROUP_HEARTBEAT", subscribed_topic_names=["amqp.joined"], **member
    ).member_epoch
    clients.kafka("SHARE_FETCH", **member)
    owner = owner_of(clients, "joined")
    topics = [{"topic_id": clients.node.image.topic("amqp.joined").topic_id, "partitions": [{}]}]
    with pytest.raises(Refused, match="GROUP_AUTHORIZATION_FAILED"):
        clients.kafka("SHARE_FETCH", topics=topics, share_session_epoch=1, max_records=1, **member)
    with pytest.raises(Refused, match="GROUP_AUTHORIZATION_FAILED"):
        clients.kafka("SHARE_GROUP_HEARTBEAT", member_epoch=epoch, **member)
    assert owner.get("joined").body == b"private"


def test_a_pattern_passes_over_it(clients):
    owner_of(clients, "matched-private").declare("matched-shared")
    amqp(clients, "other").publish("", "matched-shared", b"public")
    pattern = r"amqp\.matched-.*"
    clients.received.clear()
    subscribe = {"topic_pattern": pattern, "offset_reset": "OFFSET_RESET_EARLIEST"}
    clients.grpc("Consume", {"subscribe": subscribe, "credit": 10})
    assert b"public" in clients.received
    assert b"private" not in clients.received
    member = {
        "group_id": "patterns",
        "member_id": "m",
        "rebalance_timeout_ms": 60_000,
        "topic_partitions": [],
    }
    assignment = clients.kafka(
        "CONSUMER_GROUP_HEARTBEAT", subscribed_topic_regex=pattern, **member
    ).assignment
    shared = clients.node.image.topic("amqp.matched-shared")
    assert [one.topic_id for one in assignment.topic_partitions] == [shared.topic_id]


@pytest.mark.ci
def test_the_node_that_gets_a_forwarded_call_denies_it():
    settings = SECURED | {"super.users": "User:ANONYMOUS"}
    with listening(Stage(settings, brokers=2)) as stage:
        acls = [{"resource_type": kind, "resource_name": "*", "resource_pattern_type": 3} for kind in (2, 3)]
        rule = {"principal": "User:*", "host": "*", "operation": 2, "permission_type": 3}
        Clients(stage).kafka("CREATE_ACLS", creations=[one | rule for one in acls])
        stage.wait(1)
        owner = StagedClient(stage, stage.other, user="owner")
        owner.declare("far", exclusive=True)
        owner.publish("", "far", b"private")
        stranger = Clients(stage, "other")
        for method, fields in (
            ("Fetch", {"partitions": [{"topic": "amqp.far"}]}),
            ("DeleteTopic", {"name": "amqp.far"}),
            ("DeleteGroup", {"group_id": "amqp.far"}),
        ):
            with pytest.raises(Refused, match="AUTHORIZATION_FAILED"):
                stranger.grpc(method, **fields)
        assert stranger.grpc("DescribeQueue", queue="amqp.far").queue.counts.ready == 1
