"""The permissions that each gRPC method needs, and calls of the methods as a given user."""

import asyncio
from dataclasses import replace
from importlib import import_module

from google.protobuf.json_format import ParseDict
from grpc import StatusCode
from tests.support.in_process.handlers import CONTEXT
from tests.support.security.kafka_permissions import batch

from odradek.common.slices import finish
from odradek.node.api.grpc import services
from odradek.node.api.grpc.methods import GrpcCall, MethodType
from odradek.node.api.grpc.refusal import StatusError
from odradek.v1 import log_service_pb2
from odradek.v1.record_service_pb2 import ConsumeResponse

METHODS = {method.name: method for servicer in services.servicers() for method in servicer.methods}
REQUESTS = {
    rpc.name: getattr(module.pb, rpc.input_type.name)
    for module in (import_module(one.module) for one in services.SERVICES)
    for service in module.pb.DESCRIPTOR.services_by_name.values()
    for rpc in service.methods
}
T, G, X = {"topic": "t"}, {"group_id": "g"}, {"transactional_id": "x"}
START = T | {"position": {"edge": "EDGE_EARLIEST"}}
TOPIC = {"resource": {"type": "CONFIG_RESOURCE_TYPE_TOPIC", "name": "t"}}
GROUP = {"resource": {"type": "CONFIG_RESOURCE_TYPE_GROUP", "name": "g"}}
LOGGERS = {"resource": {"type": "CONFIG_RESOURCE_TYPE_LOGGERS", "name": "1"}}
ACL = {"principal": "User:bob", "operation": 3, "resource_type": 2, "resource_name": "t"}
PUBLISH = T | {"records": [{}]}
WRITE_X, READ_G, READ_T = "WRITE TRANSACTIONAL_ID x", "READ GROUP g", "READ TOPIC t"
Q, READ_Q = {"queue": "q"}, "READ GROUP q, READ TOPIC q"
OWN_VHOST = "ALTER_CONFIGS TOPIC amqp.*, DELETE TOPIC amqp.*, READ TOPIC amqp.*, WRITE TOPIC amqp.*, READ GROUP amqp.*"
# The method, the permissions that it needs, and a request.
ROWS = [
    ("Publish", "WRITE TOPIC t", PUBLISH),
    ("Publish", "WRITE TOPIC new, CREATE TOPIC new", PUBLISH | {"topic": "new"}),
    ("Publish", f"WRITE TOPIC t, {WRITE_X}", PUBLISH | {"transaction": X}),
    ("PublishStream", "WRITE TOPIC t", PUBLISH),
    ("Consume", READ_T, {"credit": 1, "subscribe": {"topics": ["t"]}}),
    ("Consume", READ_T, {"credit": 1, "subscribe": {"topic_pattern": "t"}}),
    ("Consume", f"{READ_T}, {READ_G}", {"credit": 1, "subscribe": {"topics": ["t"]} | G}),
    (
        "Consume",
        f"{READ_G}, {READ_T}",
        {"credit": 1, "subscribe": {"topics": ["t"], "group_protocol": 2} | G},
    ),
    ("Consume", f"{READ_T}, {READ_G}", {"credit": 1, "assign": {"partitions": [START]} | G}),
    ("ReadRecords", READ_T, T),
    ("Receive", READ_Q, {"credit": 1, "join": Q}),
    ("Receive", f"{READ_T}, READ GROUP r", {"credit": 1, "join": {"queue": "r", "topics": ["t"]}}),
    ("CreateQueue", READ_Q, Q),
    (
        "CreateQueue",
        "READ GROUP n, ALTER_CONFIGS GROUP n, READ TOPIC n, CREATE TOPIC n, CREATE TOPIC dlq.n",
        {"queue": "n"},
    ),
    (
        "CreateQueue",
        f"READ GROUP o, ALTER_CONFIGS GROUP o, {READ_T}, ALTER_CONFIGS TOPIC t",
        T | {"queue": "o", "dead_letter_topic": ""},
    ),
    ("BindQueue", f"{READ_Q}, ALTER_CONFIGS GROUP q", Q | {"add": ["#"]}),
    ("DeleteQueue", "DELETE GROUP q", Q),
    ("DescribeQueue", "DESCRIBE GROUP q, DESCRIBE TOPIC q", Q),
    ("ListQueues", "", {}),
    ("ListExchanges", "", {}),
    ("ListSnsTopics", "", {}),
    ("ExportDefinitions", "", {}),
    ("ImportDefinitions", "", {"content": "e30="}),  # each entry needs permissions of its own
    ("ListPolicies", "", {}),
    ("ListPolicies", "DESCRIBE TOPIC amqp.*", {"virtual_host": "/"}),
    ("SetPolicy", OWN_VHOST, {"policy": {"name": "p", "pattern": "^p$", "definition": '{"expires": 9}'}}),
    ("DeletePolicy", OWN_VHOST, {"name": "p"}),
    ("PeekQueue", READ_Q, Q),
    ("PeekQueue", f"{READ_Q}, READ TOPIC dlq.q", Q | {"state": "MESSAGE_STATE_DEAD"}),
    ("PurgeQueue", READ_Q, Q),
    ("CancelMessage", READ_Q, Q | {"message_id": "q/0@0"}),
    ("DropMessage", READ_Q, Q | {"message_id": "q/0@0"}),
    ("RedriveMessage", READ_Q, Q | {"message_id": "q/0@0"}),
    ("RedriveMessage", f"{READ_Q}, WRITE TOPIC q", Q | {"message_id": "q/0@0", "copy": True}),
    ("RedriveQueue", READ_Q, Q),
    ("RedriveQueue", f"{READ_Q}, WRITE TOPIC q", Q | {"copy": True}),
    (
        "Produce",
        "WRITE TOPIC t",
        log_service_pb2.ProduceRequest(partitions=[T | {"record_batch": bytes(batch())}]),
    ),
    ("Fetch", READ_T, {"partitions": [T]}),
    ("Metadata", "DESCRIBE TOPIC t", {"topics": ["t"]}),
    ("ListOffsets", "DESCRIBE TOPIC t", {"partitions": [START]}),
    ("ListOffsets", "DESCRIBE TOPIC t", {"partitions": [START], "ask_leaders": True}),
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
    ("ListConfigs", "DESCRIBE_CONFIGS GROUP g", GROUP),
    ("UpdateConfigs", "ALTER_CONFIGS GROUP g", GROUP | {"changes": [{"name": "x", "operation": 2}]}),
    ("ListConfigs", "DESCRIBE_CONFIGS CLUSTER", LOGGERS),
    ("UpdateConfigs", "ALTER_CONFIGS CLUSTER", LOGGERS | {"changes": [{"name": "odradek", "operation": 2}]}),
    ("ListGroups", "", {}),
    ("GetGroup", "DESCRIBE GROUP g", G),
    ("DeleteGroup", "DELETE GROUP g", G),
    ("ListGroupLags", "DESCRIBE GROUP g, DESCRIBE TOPIC t", {"group_ids": ["g"], "topic": "t"}),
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
    ("ListNodes", "DESCRIBE CLUSTER", {}),
    ("GetHistory", "DESCRIBE CLUSTER", {}),
    ("AddVoter", "ALTER CLUSTER", {"node_id": 9}),
    ("RemoveVoter", "ALTER CLUSTER", {"node_id": 9}),
    ("RetireNode", "ALTER CLUSTER", {"node_id": 1}),
    ("UnregisterController", "ALTER CLUSTER", {"node_id": 9}),
    ("ListFeatures", "", {}),
    ("UpgradeFeatures", "ALTER CLUSTER", {}),
    ("GetSnapshot", "ALTER CLUSTER", {}),
    ("ReserveProducerIds", "ALTER CLUSTER", {"count": 1}),
    ("RestoreRecords", "ALTER CLUSTER", T),
    ("RestoreGroup", "ALTER CLUSTER", {"group": G}),
    (
        "RestoreSettings",
        "ALTER CLUSTER, ALTER_CONFIGS TOPIC t",
        {"resources": [{"resource_type": 2, "name": "t"}]},
    ),
    ("SetMigrationNotes", "ALTER CLUSTER", {}),
    ("RestoreQueueNotes", "ALTER CLUSTER", {}),
    ("RaiseLeaderEpochs", "ALTER CLUSTER", {}),
    ("RestoreAmqp", "ALTER CLUSTER", {}),
    ("RestoreAws", "ALTER CLUSTER", {}),
    ("RestoreCommits", "ALTER CLUSTER", {}),
    ("RestoreSchemas", "ALTER CLUSTER", {}),
    ("RestoreUsers", "ALTER CLUSTER", {}),
    ("ListUsers", "DESCRIBE CLUSTER", {}),
    ("SetUser", "ALTER CLUSTER", {"name": "bob", "password": "secret"}),
    ("DeleteUser", "ALTER CLUSTER", {"name": "bob"}),
    ("DisconnectUser", "ALTER CLUSTER", {"name": "bob"}),
    ("CreateAccessKey", "ALTER CLUSTER", {"user": "bob"}),
    ("ListAccessKeys", "", {}),
    ("ListAccessKeys", "DESCRIBE CLUSTER", {"user": "bob"}),
    ("DeleteAccessKey", "ALTER CLUSTER", {"key_id": "k"}),
    ("CreateToken", "", {}),
    ("CreateToken", "CREATE_TOKENS USER User:bob", {"owner": "User:bob"}),
    ("ListTokens", "", {}),
    ("RenewToken", "", {"token_id": "t"}),
    ("DeleteToken", "", {"token_id": "t"}),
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
        is_encoded = isinstance(response, bytes)  # the records of Consume; the queue has no messages
        self.responses.put_nowait(ConsumeResponse.FromString(response) if is_encoded else response)
        if not self.stays:
            self.requests.put_nowait(None)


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
    elif method.type is not MethodType.UNARY and not isinstance(request, Stream):
        request = Stream(request, is_consume=name in ("Consume", "Receive"))
    try:
        response = await method.call(GrpcCall(node, replace(CONTEXT, **user, listener="GRPC")), request)
    except StatusError as refusal:
        assert (DENIED in refusal.reason) == (refusal.status is StatusCode.PERMISSION_DENIED), refusal
        return refusal
    return log_service_pb2.FetchResponse.FromString(response) if name == "Fetch" else response
