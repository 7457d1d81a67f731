"""The permissions that each Kafka API needs in Kafka 4.4, and functions that grant and revoke them."""

from typing import NamedTuple

from odradek.node.requests.api import Operation, Resource
from odradek.node.security.authorization import acls
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import TRANSACTIONAL, build_batch
from odradek.proto.kafka.records import Record
from odradek.proto.kafka.schema import Struct, parse_versions, resolve

AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
DENIALS = {error for error in ErrorCode if error.name.endswith("AUTHORIZATION_FAILED")}
ID = object()
"""Stands for the id of topic t."""


def acl(text, principal="User:alice", host="*"):
    """From "READ TOPIC t", "!ALL GROUP app-*" (denies, on a prefix) or "ALTER CLUSTER"."""
    operation, resource, name = [*text.removeprefix("!").split(), acls.CLUSTER_NAME][:3]
    is_prefix = name.endswith("*") and name != "*"
    pattern = (acls.PREFIXED, name[:-1]) if is_prefix else (acls.LITERAL, name)
    number = acls.ALL_OPERATIONS if operation == "ALL" else Operation[operation].value
    permission = acls.DENY if text.startswith("!") else acls.ALLOW
    return acls.AclBinding(Resource[resource].value, *pattern, principal, host, number, permission)


async def grant(node, name, *texts):
    """Returns the fields of this user's request context."""
    made = [acl(text, f"User:{name}") for text in texts]
    await node.controller.run(lambda image: acls.create(image, made))
    return {"principal": f"User:{name}"}


async def revoke(node, name):
    everything = acls.AclBindingFilter(acls.ANY, acls.ANY, None, f"User:{name}", None, acls.ANY, acls.ANY)
    await node.controller.run(lambda image: acls.delete(image, [everything]))


def in_version(cls, value, version, topic_id):
    """The structure with those of the fields that this version has."""
    if isinstance(value, list):
        return [in_version(cls, one, version, topic_id) for one in value]
    if not isinstance(value, dict):
        return topic_id if value is ID else value
    assert value.keys() <= {field.name for field in cls.FIELDS}, (cls, value)
    fields = {
        field.name: in_version(
            resolve(cls, field) if field.kind in ("array", "struct") else None,
            value[field.name],
            version,
            topic_id,
        )
        for field in cls.FIELDS
        if field.name in value and version in parse_versions(field.versions)
    }
    return cls(**fields)


def denials_in(structure):
    found = set()
    for field in structure.FIELDS:
        value = getattr(structure, field.name)
        if field.name in ("error_code", "partition_error_code") and value in DENIALS:
            found.add(ErrorCode(value).name.removesuffix("_AUTHORIZATION_FAILED"))
        for inner in value if isinstance(value, list) else ():
            found |= denials_in(inner) if isinstance(inner, Struct) else set()
    return found


class Row(NamedTuple):
    """The request is served with the permissions that it `needs`, and denied if one of them is missing."""

    api: str
    needs: str
    fields: dict = {}
    versions: range = range(99)
    error: str = ""
    """Of a denial, if it is not that of the missing permission's resource."""


def topics(partitions="partitions", name="name", index="partition_index", ids=False, **more):
    return [{name: "t", partitions: [{index: 0, **more} if index else 0]} | ({"topic_id": ID} if ids else {})]


def batch(**producer):
    return build_batch([Record(0, 1, b"k", b"v")], **producer)


def produce(**producer):
    data = topics("partition_data", index="index", ids=True, records=batch(**producer))
    return {"acks": 1, "timeout_ms": 1000, "topic_data": data}


def resources(kind, name):
    return {"resources": [{"resource_type": kind, "resource_name": name}]}


FETCH = {"topics": topics(name="topic", index="partition", ids=True), "max_wait_ms": 0}
MARKERS = {"markers": [{"producer_id": 7, "topics": topics("partition_indexes", index=None)}]}
OFFSETS = topics("partition_indexes", index=None)
OFFSETS_BY_ID = topics("partition_indexes", index=None, ids=True)
TXN, GROUP = {"transactional_id": "x"}, {"group_id": "g"}
ADDED = topics(index=None)
CREATION = {"resource_type": 2, "resource_name": "n", "principal": "User:n", "host": "*"}
ANY_ACL = {"resource_type_filter": 2, "resource_name_filter": "n", "operation": 1, "permission_type": 1}
MOVE = {"dirs": [{"path": "/nowhere", "topics": ADDED}]}
QUORUM = {"topics": [{"topic_name": "__cluster_metadata", "partitions": [{}]}]}
QUOTA = {"entries": [{"entity": [{"entity_type": "user", "entity_name": "n"}]}]}
WRITE_X, READ_G, READ_T = "WRITE TRANSACTIONAL_ID x", "READ GROUP g", "READ TOPIC t"
NODE = "CLUSTER_ACTION CLUSTER"
TOPOLOGY = {"subtopologies": [{"source_topics": ["t"], "state_changelog_topics": [{"name": "log"}]}]}
SHARED = GROUP | {"member_id": "m", "topics": [{"topic_id": ID, "partitions": [{}]}]}
ACCEPTED = [{"topic_id": ID, "partitions": [{"acknowledgement_batches": [{"acknowledge_types": [1]}]}]}]
ACKNOWLEDGED = SHARED | {"share_session_epoch": 1, "is_unordered": True, "topics": ACCEPTED}
SOON = {"timeout_ms": 9000}

# fmt: off
ROWS = [
    Row("PRODUCE", "WRITE TOPIC t", produce()),
    Row("PRODUCE", f"{WRITE_X}, WRITE TOPIC t",
        produce(producer_id=7, producer_epoch=0, base_sequence=0, attributes=TRANSACTIONAL) | TXN),
    Row("FETCH", READ_T, FETCH),
    Row("FETCH", NODE, FETCH | {"replica_id": 2, "replica_state": {"replica_id": 2}}, error="TOPIC"),
    Row("LIST_OFFSETS", "DESCRIBE TOPIC t", {"replica_id": -1, "topics": topics(timestamp=-1)}),
    Row("LIST_OFFSETS", NODE, {"replica_id": 2, "include_producers": True, "topics": topics(timestamp=-4)},
        range(8, 99)),
    Row("OFFSET_FOR_LEADER_EPOCH", "DESCRIBE TOPIC t", {"topics": topics(name="topic", index="partition")}),
    Row("DELETE_RECORDS", "DELETE TOPIC t", {"topics": topics()}),
    Row("SHARE_FETCH", f"{READ_G}, {READ_T}", SHARED | {"max_records": 1}),
    Row("SHARE_ACKNOWLEDGE", f"{READ_G}, {READ_T}", ACKNOWLEDGED, range(2, 99)),
    Row("SHARE_ACKNOWLEDGE", f"{READ_G}, {READ_T}", ACKNOWLEDGED | {"share_session_epoch": -1}, range(1, 2)),
    Row("DESCRIBE_PRODUCERS", READ_T, {"topics": OFFSETS}),
    Row("INIT_PRODUCER_ID", WRITE_X, TXN | {"transaction_timeout_ms": 1000}, range(6)),
    Row("INIT_PRODUCER_ID", "IDEMPOTENT_WRITE CLUSTER", {"transactional_id": None}, range(6)),
    Row("INIT_PRODUCER_ID", "WRITE TOPIC t", {"transactional_id": None}, range(6), error="CLUSTER"),
    Row("ADD_PARTITIONS_TO_TXN", f"{WRITE_X}, WRITE TOPIC t",
        {"v3_and_below_transactional_id": "x", "v3_and_below_topics": ADDED}, range(4)),
    Row("ADD_PARTITIONS_TO_TXN", NODE, {"transactions": [TXN | {"topics": ADDED}]}, range(4, 6)),
    Row("ADD_OFFSETS_TO_TXN", f"{WRITE_X}, {READ_G}", TXN | GROUP),
    Row("TXN_OFFSET_COMMIT", f"{WRITE_X}, {READ_G}, {READ_T}", TXN | GROUP | {"topics": topics(ids=True)}),
    Row("END_TXN", WRITE_X, TXN),
    Row("WRITE_TXN_MARKERS", "ALTER CLUSTER", MARKERS),
    Row("WRITE_TXN_MARKERS", NODE, MARKERS),
    Row("DESCRIBE_TRANSACTIONS", "DESCRIBE TRANSACTIONAL_ID x", {"transactional_ids": ["x"]}),
    Row("LIST_TRANSACTIONS", ""),
    Row("FIND_COORDINATOR", "DESCRIBE GROUP g", {"key": "g", "coordinator_keys": ["g"]}),
    Row("FIND_COORDINATOR", "DESCRIBE TRANSACTIONAL_ID x",
        {"key": "x", "key_type": 1, "coordinator_keys": ["x"]}, range(1, 9)),
    Row("JOIN_GROUP", READ_G, GROUP),
    Row("SYNC_GROUP", READ_G, GROUP | {"protocol_type": "consumer", "protocol_name": "range"}),
    Row("HEARTBEAT", READ_G, GROUP),
    Row("LEAVE_GROUP", READ_G, GROUP | {"members": [{"member_id": "m"}]}),
    Row("DESCRIBE_GROUPS", "DESCRIBE GROUP g", {"groups": ["g"]}),
    Row("LIST_GROUPS", ""),
    Row("DELETE_GROUPS", "DELETE GROUP g", {"groups_names": ["g"]}),
    Row("CONSUMER_GROUP_HEARTBEAT", f"{READ_G}, DESCRIBE TOPIC t", GROUP | {"subscribed_topic_names": ["t"]}),
    Row("CONSUMER_GROUP_DESCRIBE", "DESCRIBE GROUP g", {"group_ids": ["g"]}),
    Row("STREAMS_GROUP_HEARTBEAT", f"{READ_G}, DESCRIBE TOPIC t, DESCRIBE TOPIC log", GROUP | {"topology": TOPOLOGY}),
    Row("STREAMS_GROUP_DESCRIBE", "DESCRIBE GROUP g", {"group_ids": ["g"]}),
    Row("SHARE_GROUP_HEARTBEAT", f"{READ_G}, DESCRIBE TOPIC t", GROUP | {"subscribed_topic_names": ["t"]}),
    Row("SHARE_GROUP_DESCRIBE", "DESCRIBE GROUP g", {"group_ids": ["g"]}),
    Row("DESCRIBE_SHARE_GROUP_OFFSETS", "DESCRIBE GROUP g, DESCRIBE TOPIC t",
        {"groups": [GROUP | {"topics": topics(name="topic_name", index=None)}]}),
    Row("ALTER_SHARE_GROUP_OFFSETS", f"READ GROUP q, {READ_T}", {"group_id": "q", "topics": topics(name="topic_name")}),
    Row("DELETE_SHARE_GROUP_OFFSETS", f"DELETE GROUP q, {READ_T}", {"group_id": "q", "topics": [{"topic_name": "t"}]}),
    Row("OFFSET_COMMIT", f"{READ_G}, {READ_T}", GROUP | {"topics": topics(ids=True)}),
    Row("OFFSET_FETCH", "DESCRIBE GROUP g, DESCRIBE TOPIC t",
        GROUP | {"topics": OFFSETS, "groups": [GROUP | {"topics": OFFSETS_BY_ID}]}),
    Row("OFFSET_DELETE", f"DELETE GROUP g, {READ_T}", GROUP | {"topics": topics()}),
    Row("METADATA", "DESCRIBE TOPIC t", {"topics": [{"name": "t"}]}),
    Row("METADATA", "DESCRIBE TOPIC t", {"topics": [{"name": None, "topic_id": ID}]}, range(12, 99)),
    Row("METADATA", "DESCRIBE TOPIC auto, CREATE TOPIC auto", {"topics": [{"name": "auto"}]}, range(9, 10)),
    Row("DESCRIBE_TOPIC_PARTITIONS", "DESCRIBE TOPIC t", {"topics": [{"name": "t"}]}),
    Row("CREATE_TOPICS", "CREATE TOPIC n", {"topics": [{"name": "n"}]}),
    Row("CREATE_TOPICS", "CREATE CLUSTER", {"topics": [{"name": "n"}]}, error="TOPIC"),
    Row("CREATE_PARTITIONS", "ALTER TOPIC t", {"topics": [{"name": "t"}]}),
    *(
        Row(api, f"{operation} {resource}", resources(kind, name))
        for api, operation in [("DESCRIBE_CONFIGS", "DESCRIBE_CONFIGS"), ("ALTER_CONFIGS", "ALTER_CONFIGS"),
                               ("INCREMENTAL_ALTER_CONFIGS", "ALTER_CONFIGS")]
        for kind, name, resource in [(2, "t", "TOPIC t"), (32, "g", "GROUP g"),
                                     (4, "", "CLUSTER"), (8, "1", "CLUSTER"), (16, "m", "CLUSTER")]
    ),
    Row("LIST_CONFIG_RESOURCES", "DESCRIBE_CONFIGS CLUSTER"),
    Row("API_VERSIONS", ""),
    Row("DESCRIBE_CLUSTER", ""),
    Row("UPDATE_FEATURES", "ALTER CLUSTER"),
    Row("UNREGISTER_BROKER", "ALTER CLUSTER", {"broker_id": 9}),
    Row("UNREGISTER_CONTROLLER", "ALTER CLUSTER", {"controller_id": 9}),
    Row("RETIRE_NODE", "ALTER CLUSTER", {"node_id": 9}),
    Row("ELECT_LEADERS", "ALTER CLUSTER", {"topic_partitions": [{"topic": "t", "partitions": [0]}]}),
    Row("ALTER_PARTITION_REASSIGNMENTS", "ALTER CLUSTER"),
    Row("LIST_PARTITION_REASSIGNMENTS", "DESCRIBE CLUSTER"),
    Row("ALTER_REPLICA_LOG_DIRS", "ALTER CLUSTER", MOVE),
    Row("DESCRIBE_LOG_DIRS", "DESCRIBE CLUSTER", versions=range(3, 99)),  # earlier responses have no error
    Row("DESCRIBE_QUORUM", "DESCRIBE CLUSTER", QUORUM),
    Row("ADD_RAFT_VOTER", "ALTER CLUSTER", {"cluster_id": "other"}),
    Row("REMOVE_RAFT_VOTER", "ALTER CLUSTER", {"cluster_id": "other"}),
    Row("SASL_HANDSHAKE", ""),
    Row("SASL_AUTHENTICATE", ""),
    Row("DESCRIBE_USER_SCRAM_CREDENTIALS", "DESCRIBE CLUSTER"),
    Row("ALTER_USER_SCRAM_CREDENTIALS", "ALTER CLUSTER", {"deletions": [{"name": "n", "mechanism": 1}]}),
    Row("ALTER_USER_SCRAM_CREDENTIALS", "ALTER CLUSTER", {"upsertions": [{"name": "n", "mechanism": 1}]}),
    Row("CREATE_DELEGATION_TOKEN", ""),
    Row("CREATE_DELEGATION_TOKEN", "CREATE_TOKENS USER User:n",
        {"owner_principal_type": "User", "owner_principal_name": "n"}, range(3, 9), error="DELEGATION_TOKEN"),
    Row("RENEW_DELEGATION_TOKEN", ""),
    Row("EXPIRE_DELEGATION_TOKEN", ""),
    Row("DESCRIBE_DELEGATION_TOKEN", ""),
    Row("DESCRIBE_ACLS", "DESCRIBE CLUSTER", ANY_ACL),
    Row("CREATE_ACLS", "ALTER CLUSTER", {"creations": [CREATION | {"operation": 3, "permission_type": 3}]}),
    Row("DELETE_ACLS", "ALTER CLUSTER", {"filters": [ANY_ACL]}),
    Row("DESCRIBE_CLIENT_QUOTAS", "DESCRIBE_CONFIGS CLUSTER"),
    Row("ALTER_CLIENT_QUOTAS", "ALTER_CONFIGS CLUSTER", QUOTA),
    Row("GET_TELEMETRY_SUBSCRIPTIONS", ""),
    Row("PUSH_TELEMETRY", ""),
    Row("DELETE_TOPICS", "DELETE TOPIC t",
        SOON | {"topics": [{"name": None, "topic_id": ID}], "topic_names": ["t"]}),
    Row("DELETE_TOPICS", "DELETE TOPIC t", SOON | {"topics": [{"name": "t"}]}, range(6, 9)),
]
# fmt: on
BETWEEN_NODES = [
    "ENVELOPE",
    "BROKER_REGISTRATION",
    "BROKER_HEARTBEAT",
    "ALTER_PARTITION",
    "ALLOCATE_PRODUCER_IDS",
    "ASSIGN_REPLICAS_TO_DIRS",
    "UPDATE_RAFT_VOTER",
    "FIND_QUORUM",
    "POLL_CONTROLLER",
    "ANSWER_CONTROLLER",
    "READ_INDEX",
    "UPDATE_SHARE_STATE",
    "UPDATE_SHARE_STATES",
    "MANAGE_SHARE_PARTITION",
    "REPORT_OFFSETS",
    "REPORT_TRAFFIC",
    "EXPORT_SHARD",
    "RESTORE_COMMITS",
    "RESTORE_SHARE_GROUP",
    "RESTORE_METADATA",
    "CHANGE_ACCESS_KEY",
    "DESCRIBE_MOVE",
    "CHANGE_TOPOLOGY",
    "AWAIT_METADATA",
    "AWAIT_CLIENTS",
    "CHANGE_TIER",
    "PROBE_STORE",
    "REPORT_TIERS",
    "READ_OBJECT",
    "APPEND_RESTORED",
    "APPEND_UNIQUE",
    "RAISE_EPOCHS",
    "CLOSE_CONNECTIONS",
    "REVOKE_TASKS",
    "FORWARD_REPLIES",
    "COMPACT_QUEUE",
    "COUNT_QUEUES",
    "READ_SHARE_GROUPS",
    "BATCHED_SHARE_HEARTBEAT",
    "WAKE_SHARE_MEMBER",
    "WATCH_QUEUES",
    "RECEIVE_RECORDS",
    "CHANGE_IN_FLIGHT",
]
