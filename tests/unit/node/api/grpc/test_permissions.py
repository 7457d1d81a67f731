"""Each gRPC method under an authorizer: allowed, denied, not visible."""

import asyncio

import pytest
from tests.support.in_process.handlers import Kafka
from tests.support.in_process.queue_worker import REJECT, Queue
from tests.support.security.grpc_permissions import (
    DENIED,
    METHODS,
    PUBLISH,
    READ_G,
    READ_T,
    REQUESTS,
    ROWS,
    START,
    TOPIC,
    G,
    Q,
    Stream,
    X,
    begin,
    call,
)
from tests.support.security.kafka_permissions import AUTHORIZER, grant, revoke
from tests.support.waiting import until
from tests.unit.node.api.grpc.cluster import ThreeNodes

from odradek.node.api.grpc.refusal import StatusError
from odradek.testing import Broker

#: The methods whose rows `make test` tries. CI tries the others.
BASIC = {"Publish", "Consume", "Receive", "CreateTopic", "SetUser", "InitTransactions"}


@pytest.fixture
async def node():
    async with Broker(settings=AUTHORIZER, grpc=False) as broker:
        kafka = Kafka(broker, 0)
        await kafka.create("t")
        await call(kafka.node, {}, "SetGroupOffsets", G | {"positions": [START]})
        await begin(kafka.node, "x", "t")
        await call(kafka.node, {}, "CreateQueue", Q)
        yield kafka.node


def test_each_method_has_a_row():
    assert {row[0] for row in ROWS} == set(METHODS)


def case(name, needs, fields):
    return pytest.param(
        name, needs, fields, id=f"{name} {needs}", marks=() if name in BASIC else pytest.mark.ci
    )


@pytest.mark.parametrize(("name", "needs", "fields"), [case(*row) for row in ROWS])
async def test_a_call_needs_each_permission_of_its_row_and_no_other(node, name, needs, fields):
    needs = list(filter(None, needs.split(", ")))
    for number, missing in enumerate(needs):
        user = await grant(node, f"user{number}", *needs, f"!{missing}")
        assert DENIED in str(await call(node, user, name, fields)), missing
    assert DENIED not in str(await call(node, await grant(node, "allowed", *needs), name, fields))


async def test_no_call_tells_whether_a_hidden_topic_exists(node):
    user = await grant(node, "alice", "ALL GROUP *", "ALL TRANSACTIONAL_ID *")
    rows = [row for row in ROWS if "TOPIC t" in row[1] and "pattern" not in str(row[2])]
    existing = [str(await call(node, user, name, fields)) for name, _, fields in rows]
    await call(node, {}, "DeleteTopic", {"name": "t"})
    assert existing == [str(await call(node, user, name, fields)) for name, _, fields in rows]
    assert all(DENIED in one for one in existing)


async def test_listings_have_only_what_the_client_may_describe(node):
    await call(node, {}, "CreateTopic", {"name": "secret"})
    await call(node, {}, "UpdateConfigs", TOPIC | {"changes": [{"name": "retention.ms", "value": "987654"}]})
    for group in "g", "secret":
        await call(
            node, {}, "SetGroupOffsets", {"group_id": group, "positions": [START | {"topic": "secret"}]}
        )
    await begin(node, "secret", "secret")
    await begin(node, "y", "secret")
    await call(node, {}, "CreateQueue", {"queue": "secret-queue"})
    user = await grant(node, "alice", READ_T, READ_G, "DESCRIBE TRANSACTIONAL_ID y", "DESCRIBE GROUP q")
    for name, fields, visible, hidden in [
        ("ListTopics", {}, '"t"', "secret"),
        ("ListTopics", {"include_configs": True}, "min_in_sync_replicas: -1", "987654"),
        ("ListPartitions", {}, '"t"', "secret"),
        ("Metadata", {}, '"t"', "secret"),
        ("GetTopic", {"name": "t"}, '"t"', "987654"),
        ("ListGroups", {}, '"g"', "secret"),
        ("ListGroupLags", {}, '"t"', "secret"),
        ("ListGroupOffsets", G, '"t"', "secret"),
        ("ListTransactions", {}, '"y"', "secret"),
        ("GetTransaction", {"transactional_id": "y"}, '"y"', "secret"),
        ("GetCluster", {}, "topic_count: 1", "PLAINTEXT"),
        ("ListQueues", {}, '"q"', "secret"),
        ("ListQueues", {"include_details": True}, 'name: "q"', "secret"),
        ("ListQueues", {"include_details": True}, 'name: "q"', "dlq.q"),
        ("DescribeQueue", Q, '"q"', "dlq.q"),
        ("DescribeQueue", Q, "a topic that this user may not describe", 'topic: "q"'),
    ]:
        assert hidden in str(await call(node, {}, name, fields)), name
        shown = str(await call(node, user, name, fields))
        assert visible in shown and hidden not in shown, name


def consume(node, user, **subscribe):
    stream = Stream(REQUESTS["Consume"](credit=9, subscribe=subscribe), is_consume=True, stays=True)
    return stream, asyncio.create_task(call(node, user, "Consume", stream))


async def assigned(stream):
    while not (response := await stream.responses.get()).HasField("assigned"):
        pass
    return [one.topic for one in response.assigned.partitions]


async def test_a_pattern_follows_the_acls_and_a_stream_ends_when_it_loses_one(node):
    await call(node, {}, "CreateTopic", {"name": "u"})
    stream, ended = consume(node, await grant(node, "alice", READ_T), topic_pattern=".*")
    async with asyncio.timeout(10):
        assert await assigned(stream) == ["t"]
        await grant(node, "alice", "READ TOPIC u")
        assert await assigned(stream) == ["t", "u"]
        await revoke(node, "alice")
        assert (await ended).reason == "TOPIC_AUTHORIZATION_FAILED"


@pytest.mark.ci
async def test_dead_letters_in_an_earlier_topic_need_read_on_it(node):
    queue = Queue(node)
    await queue.publish(b"secret")
    worker = await queue.worker()
    await worker.settle(REJECT, (await worker.message(1)).id)
    await worker.close()
    await until(lambda: queue.counts(), lambda found: found == {"dead": 1})
    await queue.create(dead_letter_topic="")
    user, dead = (
        await grant(node, "alice", "READ GROUP q", "READ TOPIC q"),
        Q | {"state": "MESSAGE_STATE_DEAD"},
    )
    assert isinstance(await call(node, user, "PeekQueue", dead), StatusError)
    await grant(node, "alice", "READ TOPIC dlq.q")
    assert "secret" in str(await call(node, user, "PeekQueue", dead))


async def test_a_receive_stream_ends_when_it_loses_a_permission(node):
    user = await grant(node, "alice", "READ GROUP q", "READ TOPIC q")
    stream = Stream(REQUESTS["Receive"](credit=0, join=Q), is_consume=True, stays=True)
    ended = asyncio.create_task(call(node, user, "Receive", stream))
    async with asyncio.timeout(10):
        await stream.responses.get()
        await grant(node, "alice", "!READ TOPIC q")
        assert (await ended).reason == "TOPIC_AUTHORIZATION_FAILED"


@pytest.mark.ci
async def test_the_node_that_carries_a_request_out_decides_for_the_client_of_another():
    async with ThreeNodes(AUTHORIZER) as three:
        nodes = [client.node for client in three.clients.values()]
        await call(nodes[0], {}, "CreateTopic", {"name": "t", "replication_factor": 3})
        active = next(node for node in nodes if node.controller.is_active)
        user = await grant(active, "alice", "ALL TOPIC t", READ_G)
        await three.everywhere(lambda node: len(node.image.acls) == 2)
        for node in nodes:
            for name, fields in (
                ("Publish", PUBLISH),
                ("Consume", {"credit": 1, "subscribe": {"topics": ["t"]} | G}),
            ):
                assert not isinstance(await call(node, user, name, fields), StatusError), name
            for name, fields in [
                ("DeleteGroup", G),
                ("ListLogDirs", {"node_id": 1}),
                ("CreateTopic", {"name": "u"}),
                ("InitTransactions", X),
            ]:
                assert DENIED in str(await call(node, user, name, fields)), name
