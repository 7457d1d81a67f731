"""Each gRPC method under an authorizer: allowed, denied, not visible."""

import asyncio
from dataclasses import replace

import pytest
from google.protobuf.json_format import ParseDict
from grpc import StatusCode
from tests.support.security.kafka_permissions import AUTHORIZER, batch, grant, revoke
from tests.unit.node.api.grpc import cluster
from tests.unit.node.api.kafka.handlers.conftest import CONTEXT, Kafka

from odradek.common.slices import finish
from odradek.node.api.grpc import services
from odradek.node.api.grpc.methods import Call, Shape
from odradek.node.api.grpc.refusal import RefusalError
from odradek.testing import Broker
from odradek.v1 import log_service_pb2

METHODS = {method.name: method for servicer in services.servicers() for method in servicer.methods}
REQUESTS = {
    rpc.name: getattr(module.pb, rpc.input_type.name)
    for name, module in vars(services).items()
    if name.endswith("_service")
    for service in module.pb.DESCRIPTOR.services_by_name.values()
    for rpc in service.methods
}
T, G, X = {"topic": "t"}, {"group_id": "g"}, {"transactional_id": "x"}
START = T | {"position": {"edge": "EDGE_EARLIEST"}}
TOPIC = {"resource": {"type": "CONFIG_RESOURCE_TYPE_TOPIC", "name": "t"}}
ACL = {"principal": "User:bob", "operation": 3, "resource_type": 2, "resource_name": "t"}
PUBLISH = T | {"records": [{}]}
WRITE_X, READ_G, READ_T = "WRITE TRANSACTIONAL_ID x", "READ GROUP g", "READ TOPIC t"
# The method, the permissions that it needs, and a request.
ROWS = [
    ("Publish", "WRITE TOPIC t", PUBLISH),
    ("Publish", "WRITE TOPIC new, CREATE TOPIC new", PUBLISH | {"topic": "new"}),
    ("Publish", f"WRITE TOPIC t, {WRITE_X}", PUBLISH | {"transaction": X}),
    ("PublishStream", "WRITE TOPIC t", PUBLISH),
    ("Consume", READ_T, {"credit": 1, "subscribe": {"topics": ["t"]}}),
    ("Consume", READ_T, {"credit": 1, "subscribe": {"topic_pattern": "t"}}),
    ("Consume", f"{READ_T}, {READ_G}", {"credit": 1, "subscribe": {"topics": ["t"]} | G}),
    ("Consume", f"{READ_T}, {READ_G}", {"credit": 1, "assign": {"partitions": [START]} | G}),
    (
        "Produce",
        "WRITE TOPIC t",
        log_service_pb2.ProduceRequest(partitions=[T | {"record_batch": bytes(batch())}]),
    ),
    ("Fetch", READ_T, {"partitions": [T]}),
    ("Metadata", "DESCRIBE TOPIC t", {"topics": ["t"]}),
    ("ListOffsets", "DESCRIBE TOPIC t", {"partitions": [START]}),
    ("InitProducerId", "WRITE TOPIC t", {}),
    ("InitTransactions", WRITE_X, X),
    ("SendOffsets", f"{WRITE_X}, {READ_G}, {READ_T}", G | {"transaction": X, "offsets": [T]}),
    ("CommitTransaction", WRITE_X, {"transaction": X}),
    ("AbortTransaction", WRITE_X, {"transaction": X}),
    ("ListTransactions", "", {}),
    ("GetTransaction", "DESCRIBE TRANSACTIONAL_ID x", X),
    ("TerminateTransaction", WRITE_X, X),
    ("ListTopics", "", {}),
    ("GetTopic", "DESCRIBE TOPIC t", {"name": "t"}),
    ("CreateTopic", "CREATE TOPIC new", {"name": "new"}),
    ("DeleteTopic", "DELETE TOPIC t", {"name": "t"}),
    ("ListPartitions", "DESCRIBE TOPIC t", T),
    ("CreatePartitions", "ALTER TOPIC t", T | {"partition_count": 2}),
    ("DeleteRecords", "DELETE TOPIC t", {"before": [T]}),
    ("ListConfigs", "DESCRIBE_CONFIGS TOPIC t", TOPIC),
    ("UpdateConfigs", "ALTER_CONFIGS TOPIC t", TOPIC | {"changes": [{"name": "retention.ms", "value": "9"}]}),
    ("ListGroups", "", {}),
    ("GetGroup", "DESCRIBE GROUP g", G),
    ("DeleteGroup", "DELETE GROUP g", G),
    ("ListGroupOffsets", "DESCRIBE GROUP g", G),
    ("SetGroupOffsets", f"{READ_G}, {READ_T}", G | {"positions": [START]}),
    ("DeleteGroupOffsets", f"DELETE GROUP g, {READ_T}", G | {"partitions": [T]}),
    ("RemoveGroupMember", READ_G, G | {"member_id": "m"}),
    ("GetCluster", "", {}),
    ("GetQuorum", "DESCRIBE CLUSTER", {}),
    ("ListReassignments", "DESCRIBE CLUSTER", {}),
    ("AlterReassignments", "ALTER CLUSTER", {"changes": [T]}),
    ("ElectLeaders", "ALTER CLUSTER", {"partitions": [T]}),
    ("ListLogDirs", "DESCRIBE CLUSTER", {"node_id": 1}),
    ("UnregisterNode", "ALTER CLUSTER", {"node_id": 9}),
    ("ListUsers", "DESCRIBE CLUSTER", {}),
    ("SetUser", "ALTER CLUSTER", {"name": "bob", "password": "secret"}),
    ("DeleteUser", "ALTER CLUSTER", {"name": "bob"}),
    ("ListAcls", "DESCRIBE CLUSTER", {}),
    ("CreateAcls", "ALTER CLUSTER", {"acls": [ACL]}),
    ("DeleteAcls", "ALTER CLUSTER", {"acls": [ACL]}),
    ("ListQuotas", "DESCRIBE_CONFIGS CLUSTER", {}),
    (
        "UpdateQuotas",
        "ALTER_CONFIGS CLUSTER",
        {"entity": {"user": "bob"}, "values": {"producer_byte_rate": 9}},
    ),
]
DENIED = "AUTHORIZATION_FAILED"


class Stream:
    """One request. The client ends the stream at the first response, or with `stays` never."""

    def __init__(self, request, *, is_consume, stays=False):
        self.requests, self.responses, self.stays = asyncio.Queue(), asyncio.Queue(), stays
        self.read = self.requests.get
        for one in [request] if is_consume else [request, None]:
            self.requests.put_nowait(one)

    async def write(self, response):
        self.responses.put_nowait(response)
        if not self.stays:
            self.requests.put_nowait(None)


@pytest.fixture
async def node():
    async with Broker(settings=AUTHORIZER, grpc=False) as broker:
        kafka = Kafka(broker, 0)
        await kafka.create("t")
        await call(kafka.node, {}, "SetGroupOffsets", G | {"positions": [START]})
        await begin(kafka.node, "x", "t")
        yield kafka.node


async def begin(node, name, topic):
    begun = await call(node, {}, "InitTransactions", {"transactional_id": name})
    published = REQUESTS["Publish"](topic=topic, records=[{}], transaction=begun.transaction)
    assert (await call(node, {}, "Publish", published)).offsets


async def call(node, user, name, fields):
    """The response, or the refusal."""
    method = METHODS[name]
    request = ParseDict(fields, REQUESTS[name]()) if isinstance(fields, dict) else fields
    if name == "Produce":
        request = finish(method.parse(request.SerializeToString()))
    elif method.shape is not Shape.UNARY and not isinstance(request, Stream):
        request = Stream(request, is_consume=name == "Consume")
    try:
        response = await method.call(Call(node, replace(CONTEXT, **user, listener="GRPC")), request)
    except RefusalError as refusal:
        assert (DENIED in refusal.reason) == (refusal.status is StatusCode.PERMISSION_DENIED), refusal
        return refusal
    return log_service_pb2.FetchResponse.FromString(response) if name == "Fetch" else response


def test_each_method_has_a_row():
    assert {row[0] for row in ROWS} == set(METHODS)


@pytest.mark.parametrize(("name", "needs", "fields"), ROWS, ids=[f"{row[0]} {row[1]}" for row in ROWS])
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
    user = await grant(node, "alice", READ_T, READ_G, "DESCRIBE TRANSACTIONAL_ID y")
    for name, fields, visible, hidden in [
        ("ListTopics", {}, '"t"', "secret"),
        ("ListPartitions", {}, '"t"', "secret"),
        ("Metadata", {}, '"t"', "secret"),
        ("GetTopic", {"name": "t"}, '"t"', "987654"),
        ("ListGroups", {}, '"g"', "secret"),
        ("ListGroupOffsets", G, '"t"', "secret"),
        ("ListTransactions", {}, '"y"', "secret"),
        ("GetTransaction", {"transactional_id": "y"}, '"y"', "secret"),
        ("GetCluster", {}, "topic_count: 1", "PLAINTEXT"),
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


async def test_the_node_that_carries_a_request_out_decides_for_the_client_of_another(monkeypatch):
    monkeypatch.setattr(cluster, "SETTINGS", cluster.SETTINGS | AUTHORIZER)
    async with cluster.Cluster() as three:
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
                assert not isinstance(await call(node, user, name, fields), RefusalError), name
            for name, fields in [
                ("DeleteGroup", G),
                ("ListLogDirs", {"node_id": 1}),
                ("CreateTopic", {"name": "u"}),
                ("InitTransactions", X),
            ]:
                assert DENIED in str(await call(node, user, name, fields)), name
