"""Each call that changes a topic or a group does what its caller meant, or is refused and changes nothing.

A row of `TABLE` has the APIs that it tries, the call, and the outcome for an AMQP queue, for a queue of
`odradek queue create`, and for the schemas' topic. An SQS queue has the outcome of the AMQP queue, unless the row names
another. An outcome is an error, or the changes that the call makes. `metadata/guards` has the rules.

On another user's exclusive queue, a call must be denied although the ACLs allow it, unless its row names an outcome.
`security/authorization/exclusive_queues` has that rule. `test_reading` has the table of the calls that only read.
"""

from typing import NamedTuple
from unittest.mock import MagicMock, patch

import pytest
from tests.sim.amqp.staged import listening
from tests.sim.aws.staged_sqs import StagedSqs
from tests.sim.guards import calls
from tests.sim.guards.calls import GROUP, TOPIC, other_group, other_topic, own
from tests.sim.guards.clients import RPCS, Clients, Refused
from tests.sim.guards.reading import READING_TABLE
from tests.sim.guards.secured import SECURED, USUAL_ACLS, grant
from tests.sim.guards.targets import (
    DELAY_S,
    OTHER_TOPIC,
    AmqpQueue,
    ExclusiveQueue,
    NativeQueue,
    SchemasTopic,
    SqsQueue,
)
from tests.sim.settings.stage import Stage

from odradek.node.api.http import routes
from odradek.node.api.kafka.table import TABLE as KAFKA_APIS
from odradek.node.api.management.routes import ROUTES as MANAGEMENT_ROUTES
from odradek.node.api.registry.routes import ROUTES as REGISTRY_ROUTES
from odradek.node.aws.errors import AwsError
from odradek.node.groups.commands import DeleteGroup
from odradek.node.groups.shard import GroupShard
from odradek.node.metadata.image import ResourceType
from odradek.proto.schemas.worker import SchemaWorker


class Row(NamedTuple):
    apis: str
    what: str
    call: calls.Call
    amqp: str | dict
    native: str | dict
    schemas: str | dict
    sqs: str | dict | None = None
    exclusive: str | dict | None = None


def serves(values):
    return {"served": " ".join(sorted(values.split()))}


def sets(settings):
    return dict(one.split("=") for one in settings.split())


UNTOUCHED = {
    AmqpQueue: "delayed later waiting",
    ExclusiveQueue: "delayed later waiting",
    NativeQueue: "delayed later waiting",
    SqsQueue: "delayed later waiting",
    SchemasTopic: "later stored",
}

# Changes. A queue serves its waiting and its delayed message and a later one, unless the row says otherwise.
SAME = {}
ADDED = serves("waiting delayed later new")
TAKEN = serves("delayed later")
EMPTIED = serves("later")
NO_QUEUE = {"served": "no queue", "group": None}
TOPIC_GONE = {"partitions": None, "served": ""}
AMQP_GONE = TOPIC_GONE | NO_QUEUE
NO_CONFIGS = NO_QUEUE | dict.fromkeys(
    (
        "errors.deadletterqueue.copy.record.enable",
        "errors.deadletterqueue.topic.name",
        "odradek.share.backoff.ms",
        "share.auto.offset.reset",
        "share.isolation.level",
    )
)
DEFAULT_TIMES = dict.fromkeys(("message.timestamp.after.max.ms", "message.timestamp.before.max.ms"))
CLASSIC = {"group": "classic"}
SHARE = {"group": "share"}
SECOND = {"other_group": "share"}

# Errors.
CONFIG = "INVALID_CONFIG"
EXISTS = "TOPIC_ALREADY_EXISTS"
GENERATION = "ILLEGAL_GENERATION"
INTERNAL = "INVALID_TOPIC_EXCEPTION"
INVALID = "INVALID_REQUEST"
LOCKED = "bad_request"
NO_GROUP = "GROUP_ID_NOT_FOUND"
NO_MEMBER = "UNKNOWN_MEMBER_ID"
NO_MESSAGE = "RESOURCE_NOT_FOUND"
NO_OBJECT = "Object Not Found"
NO_SUBJECT = "40401"
NOT_NEEDED = "ELECTION_NOT_NEEDED"
POLICY = "POLICY_VIOLATION"
PROTOCOL = "INCONSISTENT_GROUP_PROTOCOL"
UNFETCHABLE = "UNKNOWN_SERVER_ERROR"
"""With a message. Java's share consumer logs this error, and would throw for another that it does not know."""

TXN = "INIT_PRODUCER_ID, ADD_PARTITIONS_TO_TXN, PRODUCE"
ALTER = "INCREMENTAL_ALTER_CONFIGS"
DELETE_QUEUE = "DELETE /api/queues/VHOST/NAME"
PURGE_QUEUE = f"{DELETE_QUEUE}/contents"
KEY_IDS = "confluent.key.schema.validation=true"
RETENTION = "retention.ms=1 segment.ms=1"
TIERED = "remote.storage.enable=true"
QUEUE_ONLY = "odradek.queue.enable=true"

# fmt: off
TABLE = (
    # Kafka: records and transactions
    Row("PRODUCE", "plain", calls.produce,                                      ADDED, ADDED, INTERNAL,
            exclusive=ADDED),
    Row("PRODUCE", "idempotent, twice", calls.produce_idempotently,             ADDED, ADDED, INTERNAL,
            exclusive=ADDED),
    Row(f"{TXN}, END_TXN", "commit", calls.commit_transaction,                  POLICY, ADDED, INTERNAL,
            exclusive=POLICY),
    Row("END_TXN", "abort", calls.abort_transaction,                            POLICY, SAME, INTERNAL,
            exclusive=POLICY),
    Row("END_TXN", "without records", calls.commit_empty_transaction,           SAME, SAME, SAME, exclusive=SAME),
    Row("PRODUCE", "until the timeout", calls.leave_transaction_open,           POLICY, SAME, INTERNAL,
            exclusive=POLICY),
    Row("WRITE_TXN_MARKERS", "abort", calls.abort_by_marker,                    POLICY, SAME, INTERNAL,
            exclusive=POLICY),
    Row("WRITE_TXN_MARKERS", "no transaction", calls.write_stray_marker,        SAME, SAME, SAME),
    Row("DELETE_RECORDS", "", calls.delete_records,                             TAKEN, TAKEN, INTERNAL),
    # Kafka: topics
    Row("CREATE_TOPICS", "", calls.create_topic,                                EXISTS, EXISTS, INTERNAL,
            exclusive=EXISTS),
    Row("DELETE_TOPICS", "by name", calls.delete_topic_by_name,                 AMQP_GONE, TOPIC_GONE, INTERNAL),
    Row("DELETE_TOPICS", "by id", calls.delete_topic_by_id,                     AMQP_GONE, TOPIC_GONE, INTERNAL),
    Row("CREATE_PARTITIONS", "", calls.create_partitions,           "INVALID_PARTITIONS", {"partitions": 2}, INTERNAL),
    Row("ALTER_PARTITION_REASSIGNMENTS", "", calls.move_partition,              SAME, SAME, SAME),
    Row("ALTER_REPLICA_LOG_DIRS", "", calls.move_to_log_dir,                    SAME, SAME, SAME),
    Row("ELECT_LEADERS", "unclean", calls.elect_unclean_leader,                 NOT_NEEDED, NOT_NEEDED, NOT_NEEDED),
    # Kafka: configs of the topic
    Row(ALTER, "compaction", calls.alter(TOPIC, "cleanup.policy=compact"),      CONFIG, CONFIG, CONFIG),
    Row(ALTER, "tiered storage", calls.alter(TOPIC, TIERED),                    CONFIG, CONFIG, CONFIG),
    Row(ALTER, "retention.ms", calls.alter(TOPIC, RETENTION),                   CONFIG, sets(RETENTION), CONFIG),
    Row(ALTER, "retention.bytes", calls.alter(TOPIC, "retention.bytes=1000000"),
                                                                    CONFIG, sets("retention.bytes=1000000"), CONFIG),
    Row(ALTER, "default retention", calls.alter(TOPIC, "retention.bytes"),      CONFIG, SAME, CONFIG),
    Row(ALTER, "no queue", calls.alter(TOPIC, "odradek.queue.enable=false"),    CONFIG, CONFIG, CONFIG),
    Row(ALTER, "restore", calls.alter(TOPIC, "internal.restore.id=any"),        CONFIG, CONFIG, CONFIG),
    Row(ALTER, "unfinished", calls.alter(TOPIC, "odradek.queue.keep.unfinished=false"),
            sets("odradek.queue.keep.unfinished=false"), sets("odradek.queue.keep.unfinished=false"), CONFIG),
    Row(ALTER, "schema ids", calls.alter(TOPIC, KEY_IDS),
            sets(KEY_IDS), sets(KEY_IDS), CONFIG, sqs=CONFIG),
    Row(ALTER, "timestamps", calls.alter(TOPIC, "message.timestamp.type=LogAppendTime"),
            sets("message.timestamp.type=LogAppendTime"), sets("message.timestamp.type=LogAppendTime"), SAME),
    Row("ALTER_CONFIGS", "topic", calls.replace(TOPIC, "segment.ms=1"),         CONFIG, CONFIG, CONFIG),
    Row("ALTER_CONFIGS", "tiered storage", calls.replace(TOPIC, TIERED),        CONFIG, CONFIG, CONFIG),
    Row("ALTER_CONFIGS", "topic of a queue", calls.replace(TOPIC, QUEUE_ONLY),  CONFIG, DEFAULT_TIMES, CONFIG),
    Row("ALTER_CONFIGS", "whole topic", calls.write_back(TOPIC, "segment.ms=1"),
                                                                    sets("segment.ms=1"), sets("segment.ms=1"), CONFIG),
    # Kafka: configs of the group
    Row(ALTER, "bindings", calls.alter(GROUP, "odradek.share.bindings=other:a"),
            CONFIG, sets("odradek.share.bindings=other:a"), sets("odradek.share.bindings=other:a")),
    Row(ALTER, "dead letters", calls.alter(GROUP, "errors.deadletterqueue.topic.name=dlq.b"),
            CONFIG, sets("errors.deadletterqueue.topic.name=dlq.b"), sets("errors.deadletterqueue.topic.name=dlq.b")),
    Row(ALTER, "start", calls.alter(GROUP, "share.auto.offset.reset=latest"),
            CONFIG, sets("share.auto.offset.reset=latest"), sets("share.auto.offset.reset=latest")),
    Row(ALTER, "Kafka's limit", calls.alter(GROUP, "share.delivery.count.limit=2"),
            CONFIG, sets("share.delivery.count.limit=2"), sets("share.delivery.count.limit=2")),
    Row(ALTER, "locks", calls.alter(GROUP, "share.partition.max.record.locks=100"),
            CONFIG, sets("share.partition.max.record.locks=100"), sets("share.partition.max.record.locks=100")),
    Row(ALTER, "own limit", calls.alter(GROUP, "odradek.share.max.deliveries=2"),
            *[sets("odradek.share.max.deliveries=2")] * 3, sqs=CONFIG),
    Row("ALTER_CONFIGS", "group", calls.replace(GROUP, "share.session.timeout.ms=50000"),
                                                                CONFIG, CONFIG, sets("share.session.timeout.ms=50000")),
    Row("ALTER_CONFIGS", "nothing", calls.replace(GROUP, ""),                   CONFIG, CONFIG, SAME),
    Row("ALTER_CONFIGS", "whole group", calls.write_back(GROUP, "share.session.timeout.ms=50000"),
            *[sets("share.session.timeout.ms=50000")] * 3),
    # Kafka: defaults of the cluster
    Row(ALTER, "default time", calls.set_defaults("log.retention.ms=1 log.roll.ms=1"),      SAME, SAME, SAME),
    Row(ALTER, "default size", calls.set_defaults("log.retention.bytes=1 log.roll.ms=1"),   SAME, SAME, SAME),
    Row(ALTER, "default compaction", calls.set_defaults("log.cleanup.policy=compact"),      INVALID, INVALID, INVALID),
    Row(ALTER, "default compression", calls.set_defaults("compression.type=gzip"),          SAME, SAME, SAME),
    # Kafka: groups
    Row("DELETE_GROUPS", "", calls.delete_group,                                POLICY, POLICY, NO_GROUP),
    Row("OFFSET_COMMIT", "", calls.commit_offset,                               NO_GROUP, NO_GROUP, CLASSIC),
    Row("ADD_OFFSETS_TO_TXN, TXN_OFFSET_COMMIT", "", calls.commit_offset_in_transaction,
                                                                                GENERATION, GENERATION, CLASSIC),
    Row("OFFSET_DELETE", "", calls.delete_offset,                               NO_GROUP, NO_GROUP, NO_GROUP),
    Row("JOIN_GROUP", "", calls.join_group,                                     PROTOCOL, PROTOCOL, CLASSIC),
    Row("SYNC_GROUP", "", calls.sync_group,                                     NO_MEMBER, NO_MEMBER, NO_MEMBER),
    Row("HEARTBEAT", "", calls.heartbeat,                                       NO_MEMBER, NO_MEMBER, NO_MEMBER),
    Row("LEAVE_GROUP", "", calls.leave_group,                                   NO_MEMBER, NO_MEMBER, NO_MEMBER),
    Row("CONSUMER_GROUP_HEARTBEAT", "", calls.join_as_consumer,             NO_GROUP, NO_GROUP, {"group": "consumer"}),
    Row("STREAMS_GROUP_HEARTBEAT", "", calls.join_as_streams,               NO_GROUP, NO_GROUP, {"group": "streams"}),
    # Kafka: share groups
    Row("SHARE_GROUP_HEARTBEAT", "own", calls.subscribe(own),                   SAME, SAME, SHARE),
    Row("SHARE_GROUP_HEARTBEAT", "other group", calls.subscribe(other_group),   INVALID, SECOND, SECOND,
            exclusive=INVALID),
    Row("SHARE_GROUP_HEARTBEAT", "other topic", calls.subscribe(other_topic),   INVALID, SAME, SHARE),
    Row("SHARE_FETCH, SHARE_ACKNOWLEDGE", "own", calls.fetch_and_accept(own),   TAKEN, TAKEN, SHARE),
    Row("SHARE_FETCH", "other topic", calls.fetch_and_accept(other_topic),      UNFETCHABLE, SAME, SHARE),
    Row("ALTER_SHARE_GROUP_OFFSETS", "end", calls.reset_share_offset(own, 3),   POLICY, EMPTIED, SHARE),
    Row("ALTER_SHARE_GROUP_OFFSETS", "start", calls.reset_share_offset(own, 0),
                                                            POLICY, serves("finished waiting delayed later"), SHARE),
    Row("ALTER_SHARE_GROUP_OFFSETS", "other group", calls.reset_share_offset(other_group, 0), INVALID, SECOND, SECOND),
    Row("ALTER_SHARE_GROUP_OFFSETS", "other topic", calls.reset_share_offset(other_topic, 0), INVALID, SAME, SHARE),
    Row("DELETE_SHARE_GROUP_OFFSETS", "", calls.delete_share_offsets,           POLICY, POLICY, NO_GROUP),
    # gRPC: records and transactions
    Row("Publish", "", calls.publish,                                           ADDED, ADDED, INTERNAL,
            exclusive=ADDED),
    Row("PublishStream", "", calls.publish_stream,                              ADDED, ADDED, INTERNAL,
            exclusive=ADDED),
    Row("Produce", "", calls.produce_batch,                                     ADDED, ADDED, INTERNAL,
            exclusive=ADDED),
    Row("Consume", "", calls.consume,                                           PROTOCOL, PROTOCOL, CLASSIC),
    Row("InitTransactions, CommitTransaction", "", calls.end_transaction("CommitTransaction"), POLICY, ADDED, INTERNAL,
            exclusive=POLICY),
    Row("AbortTransaction", "", calls.end_transaction("AbortTransaction"),      POLICY, SAME, INTERNAL,
            exclusive=POLICY),
    Row("TerminateTransaction", "", calls.terminate_transaction,                POLICY, SAME, INTERNAL,
            exclusive=POLICY),
    Row("SendOffsets", "", calls.send_offsets,                                  GENERATION, GENERATION, CLASSIC),
    # gRPC: topics, configs and groups
    Row("CreateTopic", "", calls.rpc("CreateTopic", lambda it: {"name": it.topic}),         EXISTS, EXISTS, INTERNAL,
            exclusive=EXISTS),
    Row("DeleteTopic", "", calls.rpc("DeleteTopic", lambda it: {"name": it.topic}),   AMQP_GONE, TOPIC_GONE, INTERNAL),
    Row("CreatePartitions", "", calls.rpc("CreatePartitions", lambda it: {"topic": it.topic, "partition_count": 2}),
                                                                    "INVALID_PARTITIONS", {"partitions": 2}, INTERNAL),
    Row("DeleteRecords", "", calls.trim,                                        TAKEN, TAKEN, INTERNAL),
    Row("AlterReassignments", "", calls.alter_reassignments,                    SAME, SAME, SAME),
    Row("ElectLeaders", "", calls.elect_leaders,                                NOT_NEEDED, NOT_NEEDED, NOT_NEEDED),
    Row("UpdateConfigs", "topic", calls.update_config(TOPIC, "retention.ms", "1"),
                                                                                CONFIG, sets("retention.ms=1"), CONFIG),
    Row("UpdateConfigs", "group", calls.update_config(GROUP, "odradek.share.bindings", "other:a"),
            CONFIG, sets("odradek.share.bindings=other:a"), sets("odradek.share.bindings=other:a")),
    Row("DeleteGroup", "", calls.rpc("DeleteGroup", lambda it: {"group_id": it.group}), INVALID, POLICY, NO_GROUP),
    Row("SetGroupOffsets", "", calls.set_group_offsets,                         INVALID, INVALID, CLASSIC,
            exclusive=INVALID),
    Row("DeleteGroupOffsets", "", calls.delete_group_offsets,                   NO_GROUP, NO_GROUP, NO_GROUP),
    Row("RemoveGroupMember", "", calls.rpc("RemoveGroupMember", lambda it: {"group_id": it.group, "member_id": "m"}),
                                                                                NO_MEMBER, NO_MEMBER, NO_MEMBER),
    # gRPC: queues
    Row("CreateQueue", "own", calls.create_queue(own, max_deliveries=2),
            sets("odradek.share.max.deliveries=2"), sets("odradek.share.max.deliveries=2"), CONFIG, sqs=INVALID),
    Row("CreateQueue", "other group", calls.create_queue(other_group),          INVALID, SECOND, CONFIG),
    Row("CreateQueue", "dead letters", calls.create_queue(own, dead_letter_topic="dlq.all"), INVALID, SAME, CONFIG),
    Row("BindQueue", "", calls.of_queue("BindQueue", add=["a"]),                          INVALID, POLICY, NO_GROUP),
    Row("DeleteQueue", "", calls.of_queue("DeleteQueue"),                       INVALID, NO_CONFIGS, NO_GROUP),
    Row("Receive", "own", calls.receive(own),                                   SAME, SAME, SHARE),
    Row("Receive", "other group", calls.receive(other_group),                   INVALID, SECOND, SECOND),
    Row("Receive", "other topic", calls.receive(other_topic),                   INVALID, SAME, SHARE),
    Row("PurgeQueue", "", calls.of_queue("PurgeQueue"),                         EMPTIED, EMPTIED, NO_GROUP),
    Row("RedriveQueue", "", calls.of_queue("RedriveQueue"),                     SAME, SAME, NO_GROUP, sqs=POLICY),
    Row("CancelMessage", "", calls.of_message("CancelMessage", 1),              TAKEN, TAKEN, NO_GROUP),
    Row("RedriveMessage", "finished", calls.of_message("RedriveMessage", 0),    NO_MESSAGE, NO_MESSAGE, NO_GROUP,
            sqs=POLICY),
    Row("DropMessage", "waiting", calls.of_message("DropMessage", 1),           NO_MESSAGE, NO_MESSAGE, NO_GROUP,
            sqs=POLICY),
    Row("SetPolicy", "expiry", calls.rpc("SetPolicy", lambda it: {"policy": {
            "name": it.name, "pattern": f"^({it.name}|{it.topic})$", "definition": '{"expires": 1000}'}}),
                                                                                AMQP_GONE, SAME, SAME, sqs=SAME,
            exclusive=AMQP_GONE),
    Row("DeletePolicy", "", calls.rpc("DeletePolicy", lambda it: {"name": it.topic}), *["RESOURCE_NOT_FOUND"] * 3,
            exclusive="RESOURCE_NOT_FOUND"),
    # gRPC: restores and migrations
    Row("RestoreRecords", "", calls.restore_records,                            POLICY, POLICY, POLICY),
    Row("RaiseLeaderEpochs", "", calls.raise_leader_epochs,                     POLICY, POLICY, POLICY),
    Row("RestoreGroup", "consumers", calls.restore_consumer_group,              NO_GROUP, NO_GROUP, CLASSIC),
    Row("RestoreGroup", "own state", calls.restore_share_group,                 SAME, SAME, SHARE),
    Row("RestoreGroup", "migration", calls.migrate_share_group,                 POLICY, POLICY, POLICY),
    Row("RestoreSettings", "", calls.restore_settings,                          CONFIG, CONFIG, CONFIG),
    Row("RestoreQueueNotes", "", calls.restore_end_of_queue,                    SAME, SAME, SAME),
    Row("RestoreAmqp", "", calls.restore_amqp_queue,                            POLICY, INVALID, INVALID, sqs=INVALID),
    Row("RestoreAws", "", calls.restore_sqs_queue,                              POLICY, POLICY, POLICY),
    # HTTP: the console calls the methods of gRPC
    Row("POST /odradek.v1.METHOD", "group", calls.post("GroupService/DeleteGroup", lambda it: {"groupId": it.group}),
                                                                                INVALID, POLICY, NO_GROUP),
    Row("POST /odradek.v1.METHOD", "topic", calls.post("TopicService/DeleteTopic", lambda it: {"name": it.topic}),
                                                                                AMQP_GONE, TOPIC_GONE, INTERNAL),
    # HTTP: the schema registry
    Row("POST /subjects/SUBJECT/versions, PUT /config/SUBJECT?, DELETE /config/SUBJECT?", "", calls.register_schema,
                                                                                SAME, SAME, serves("stored new later"),
            exclusive=SAME),
    Row("PUT /mode/SUBJECT?, DELETE /mode/SUBJECT?", "", calls.change_mode,     SAME, SAME, SAME, exclusive=SAME),
    Row("DELETE /subjects/SUBJECT", "", calls.delete_subject,                   NO_SUBJECT, NO_SUBJECT, EMPTIED,
            exclusive=NO_SUBJECT),
    Row("DELETE /subjects/SUBJECT/versions/VERSION", "", calls.delete_version,  NO_SUBJECT, NO_SUBJECT, EMPTIED,
            exclusive=NO_SUBJECT),
    # HTTP: the management API
    Row(DELETE_QUEUE, "", calls.manage(DELETE_QUEUE),                   AMQP_GONE, NO_OBJECT, NO_OBJECT, sqs=NO_OBJECT,
            exclusive=LOCKED),
    Row(PURGE_QUEUE, "", calls.manage(PURGE_QUEUE),                     EMPTIED, NO_OBJECT, NO_OBJECT, sqs=NO_OBJECT,
            exclusive=LOCKED),
    Row("ImportDefinitions", "", calls.import_definitions,                      SAME, SAME, SAME, exclusive=SAME),
    Row(", ".join(calls.DEFINITIONS_ROUTES), "", calls.post_definitions,        SAME, SAME, SAME, exclusive=SAME),
    Row(", ".join(calls.OTHER_VHOST_ROUTES), "", calls.manage_other_queue,      SAME, SAME, SAME, exclusive=SAME),
)
# fmt: on

READ_NOTHING_OF_A_QUEUE = """
    API_VERSIONS DESCRIBE_ACLS DESCRIBE_CLIENT_QUOTAS DESCRIBE_CLUSTER DESCRIBE_DELEGATION_TOKEN DESCRIBE_QUORUM
    DESCRIBE_TRANSACTIONS DESCRIBE_USER_SCRAM_CREDENTIALS LIST_TRANSACTIONS
    GetCluster GetHistory GetQuorum GetTransaction ListAccessKeys ListAcls ListFeatures ListNodes ListPolicies
    ListQuotas ListTokens ListTransactions ListUsers
    /console/decode /console/encode /console/session /console/settings
"""
"""So do the registry's routes for GET, `ONLY_READ_SCHEMAS`, and the management API's `GET_NOTHING_OF_A_QUEUE`."""
GET_NOTHING_OF_A_QUEUE = """
    aliveness-test/VHOST cluster-name feature-flags whoami vhost-limits vhost-limits/VHOST
    health/checks/alarms health/checks/local-alarms health/checks/is-in-service health/checks/ready-to-serve-clients
    health/checks/virtual-hosts exchanges exchanges/VHOST exchanges/VHOST/NAME exchanges/VHOST/NAME/bindings/destination
    bindings/VHOST/e/SOURCE/e/EXCHANGE bindings/VHOST/e/SOURCE/e/EXCHANGE/KEY
    policies policies/VHOST policies/VHOST/NAME
"""
ONLY_READ_SCHEMAS = {"POST /subjects/SUBJECT", "POST /compatibility/subjects/SUBJECT/versions/VERSION?"}
CHANGE_NO_TOPIC_OR_GROUP = """
    ADD_RAFT_VOTER ALTER_CLIENT_QUOTAS ALTER_USER_SCRAM_CREDENTIALS CREATE_ACLS CREATE_DELEGATION_TOKEN DELETE_ACLS
    EXPIRE_DELEGATION_TOKEN GET_TELEMETRY_SUBSCRIPTIONS PUSH_TELEMETRY REMOVE_RAFT_VOTER RENEW_DELEGATION_TOKEN
    RETIRE_NODE SASL_AUTHENTICATE SASL_HANDSHAKE UNREGISTER_BROKER UNREGISTER_CONTROLLER UPDATE_FEATURES
    AddVoter CreateAcls CreateToken DeleteAcls DeleteToken DeleteUser DisconnectUser InitProducerId RemoveVoter
    RenewToken ReserveProducerIds RestoreUsers RetireNode SetMigrationNotes SetUser UnregisterController UnregisterNode
    CreateAccessKey DeleteAccessKey RestoreCommits RestoreSchemas UpdateQuotas UpgradeFeatures
    /console/login /console/logout
"""
ONLY_CREATE_MISSING_TOPICS = "METADATA"
ONLY_OF_NODES = """
    ALLOCATE_PRODUCER_IDS ALTER_PARTITION ANSWER_CONTROLLER APPEND_RESTORED ASSIGN_REPLICAS_TO_DIRS AWAIT_METADATA
    BROKER_HEARTBEAT BROKER_REGISTRATION CHANGE_TOPOLOGY
    CLOSE_CONNECTIONS COMPACT_QUEUE ENVELOPE EXPORT_SHARD FIND_QUORUM
    CHANGE_TIER PROBE_STORE REPORT_TIERS READ_OBJECT
    AWAIT_CLIENTS CHANGE_ACCESS_KEY COUNT_QUEUES DESCRIBE_MOVE FORWARD_REPLIES RAISE_EPOCHS READ_SHARE_GROUPS
    MANAGE_SHARE_PARTITION POLL_CONTROLLER READ_INDEX REPORT_OFFSETS REPORT_TRAFFIC RESTORE_METADATA
    RESTORE_COMMITS RESTORE_SHARE_GROUP REVOKE_TASKS BATCHED_SHARE_HEARTBEAT UPDATE_RAFT_VOTER UPDATE_SHARE_STATE
    APPEND_UNIQUE UPDATE_SHARE_STATES WAKE_SHARE_MEMBER WATCH_QUEUES RECEIVE_RECORDS CHANGE_IN_FLIGHT
"""
SETTINGS = {
    "odradek.http.api": "read-write",
    "odradek.remote.storage.url": "s3://bucket",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 1000,
}


async def _parse_here(worker, function, *arguments):
    return function(*arguments)


def _clients_of(stage):
    # The registry's child process cannot run in virtual time.
    with patch.object(SchemaWorker, "run", _parse_here), listening(stage):
        clients = Clients(stage)
        if clients.node.access.is_enabled:
            grant(clients, "*", *USUAL_ACLS)
        stage.create(OTHER_TOPIC)
        yield clients


@pytest.fixture(scope="module")
def clients():
    yield from _clients_of(Stage(SETTINGS))


@pytest.fixture(scope="module")
def clients_of_cluster():
    """Two brokers, which pass the requests for groups on to a node that is only a controller."""
    yield from _clients_of(Stage(SETTINGS, brokers=2))


@pytest.fixture(scope="module")
def strangers():
    yield from _clients_of(Stage(SETTINGS | SECURED))


def error_of(row, target):
    try:
        row.call(target)
    except Refused as refusal:
        return refusal.reason
    return None


def check(clients, row):
    outcomes = {AmqpQueue: row.amqp, NativeQueue: row.native, SchemasTopic: row.schemas}
    outcomes[SqsQueue] = row.amqp if row.sqs is None else row.sqs
    used = check_outcomes(clients, row, outcomes)
    assert used >= set(row.apis.split(", "))


def check_outcomes(clients, row, outcomes):
    """Return the APIs that the call has used."""
    targets = [kind(clients) for kind in outcomes]
    defaults = set(clients.node.image.config(ResourceType.BROKER, ""))
    before = [target.metadata() | {"served": UNTOUCHED[type(target)]} for target in targets]
    clients.used.clear()
    errors = [error_of(row, target) for target in targets]
    used = set(clients.used)
    for target in targets:
        target.add_later()
    clients.stage.wait(DELAY_S)
    after = [target.metadata() | {"served": target.served()} for target in targets]
    if added := clients.node.image.config(ResourceType.BROKER, "").keys() - defaults:
        clients.stage.configure("BROKER", "", dict.fromkeys(added))
    for target in targets:
        target.remove()

    found = [_outcome(*each) for each in zip(errors, before, after, strict=True)]
    assert found == list(outcomes.values()), found
    return used


def _outcome(error, before, after):
    """Return the error or the changes, or both if a refused call has made some. Configs go with their topic."""
    names = {*before, *after} if after["partitions"] else after
    changes = {name: after.get(name) for name in names if before.get(name) != after.get(name)}
    return (error, changes) if error and changes else error or changes


def rows(*apis, basic=()):
    """Run a test for the rows of these APIs, or for all. `make test` runs only those of the APIs in `basic`."""
    chosen = []
    for row in TABLE:
        api = row.apis.rpartition(", ")[2]
        if not apis or api in apis:
            marks = () if api in basic else pytest.mark.ci
            chosen.append(pytest.param(row, id=f"{api} {row.what}".strip(), marks=marks))
    return pytest.mark.parametrize("row", chosen)


@rows(basic=("DELETE_GROUPS", "DeleteGroup"))
def test_a_call_does_what_was_meant_or_is_refused(clients, row):
    check(clients, row)


def test_another_users_exclusive_queue_denies_each_call_whose_row_names_no_outcome(strangers):
    target = ExclusiveQueue(strangers)
    strangers.stage.wait(DELAY_S)  # its group comes a while after it
    before = target.metadata()
    errors = {(row.apis, row.what): error_of(row, target) for row in TABLE if row.exclusive is None}
    assert {call: error for call, error in errors.items() if "AUTHORIZATION_FAILED" not in str(error)} == {}
    target.add_later()
    assert target.metadata() == before
    assert target.served() == UNTOUCHED[ExclusiveQueue]


@pytest.mark.ci
@pytest.mark.parametrize(
    "row",
    [row for row in TABLE if row.exclusive is not None],
    ids=lambda row: f"{row.apis[:30]} {row.what}".strip(),
)
def test_another_users_exclusive_queue_has_the_outcome_that_a_row_names(strangers, row):
    check_outcomes(strangers, row, {ExclusiveQueue: row.exclusive})


@rows(
    "DELETE_GROUPS",
    "DeleteGroup",
    "DeleteQueue",
    "DELETE_SHARE_GROUP_OFFSETS",
    "ALTER_PARTITION_REASSIGNMENTS",
    "DeleteTopic",
)
def test_a_forwarded_call_has_the_same_outcome(clients_of_cluster, row):
    check(clients_of_cluster, row)


@rows(
    "OFFSET_COMMIT", "TXN_OFFSET_COMMIT", "JOIN_GROUP", "CONSUMER_GROUP_HEARTBEAT", "STREAMS_GROUP_HEARTBEAT"
)
def test_no_other_group_takes_the_name_of_an_amqp_queue_that_has_no_group_yet(clients, row):
    target = AmqpQueue(clients)

    async def lose_group():
        command = DeleteGroup(target.group)
        await clients.node.coordinators.write(
            GroupShard, target.group, GroupShard.delete_group, command
        ).wait()

    clients.run(lose_group())
    assert error_of(row, target) == row.amqp
    assert target.metadata()["group"] is None
    target.remove()


def test_another_share_group_cannot_fetch_from_an_amqp_queue(clients):
    target = AmqpQueue(clients)
    with pytest.raises(Refused, match="bind a second AMQP queue"):
        calls.fetch_and_accept(other_group)(target)
    target.remove()


@pytest.mark.ci
@pytest.mark.parametrize(
    "call",
    [
        calls.alter(TOPIC, "retention.ms=1"),
        calls.alter(GROUP, "odradek.share.ordered=true"),
        calls.commit_transaction,
        calls.create_partitions,
        calls.delete_group,
        calls.reset_share_offset(own, 0),
        calls.subscribe(other_group),
        calls.subscribe(other_topic),
    ],
)
def test_a_refusal_names_sqs_and_gives_no_advice_for_amqp(clients, call):
    target = SqsQueue(clients)
    with pytest.raises(Refused, match="is an SQS queue") as caught:
        call(target)
    assert "AMQP" not in str(caught.value)
    assert "x-" not in str(caught.value)
    target.remove()


@pytest.mark.ci
def test_only_the_guarded_items_of_a_request_fail(clients):
    amqp = AmqpQueue(clients)
    native = NativeQueue(clients)
    names = [amqp.group, native.group]
    refused, deleted = clients.stage.ask("DELETE_GROUPS", groups_names=names, deletes_queues=True).results
    assert "use `odradek queue delete`" in refused.error_message
    assert not deleted.error_code
    topics = [{"topic_name": one.topic, "partitions": [{"start_offset": 0}]} for one in (amqp, native)]
    response = clients.stage.ask("ALTER_SHARE_GROUP_OFFSETS", group_id=amqp.other_group, topics=topics)
    assert [bool(one.partitions[0].error_code) for one in response.responses] == [True, False]
    amqp.remove()
    native.remove()


def test_a_new_queue_does_not_inherit_the_bindings_of_one_that_release_0_5_has_begun_to_delete(clients):
    target = NativeQueue(clients)
    clients.grpc("BindQueue", queue=target.group, add=["old", "#"])
    calls.alter(GROUP, "odradek.share.deleting=true")(target)
    calls.delete_group(target)
    clients.grpc("CreateQueue", queue=target.group, dead_letter_topic="dlq.all")
    target.add_later()
    assert target.served() == "later"
    target.remove()


@pytest.mark.ci
@pytest.mark.parametrize("kind", [AmqpQueue, ExclusiveQueue, NativeQueue])
def test_sqs_finds_no_other_kind_of_queue(clients, kind):
    """The actions of SQS and SNS have no rows: they name a queue, never a topic or a group."""
    target = kind(clients)
    for name in target.name, target.topic, target.group:
        with pytest.raises(AwsError, match="does not exist"):
            StagedSqs(clients.stage)("DeleteQueue", name)
    target.remove()


def test_every_api_has_a_row_or_needs_none(clients):
    kafka = {api.key.name for api in KAFKA_APIS}
    grpc = RPCS.keys()
    registry = {f"{verb} /{path}" for verb, path, _, _ in REGISTRY_ROUTES if verb != "GET"}
    management = {f"{one.method} /api/{one.path}" for one in MANAGEMENT_ROUTES}
    console = {"POST /odradek.v1.METHOD", *clients.apis._console._actions}
    with patch.object(routes, "Scrapes"):
        app = routes.create_app(MagicMock())
    monitoring = {route.path for route in app.routes if route.methods != {"GET", "HEAD"}}
    tried = {api for row in (*TABLE, *READING_TABLE) for api in row.apis.split(", ")}
    tried = {api.replace("POST /console/", "/console/") for api in tried}
    tried |= {f"GET /api/{path}" for path in GET_NOTHING_OF_A_QUEUE.split()}
    listed = (
        f"{READ_NOTHING_OF_A_QUEUE} {CHANGE_NO_TOPIC_OR_GROUP} {ONLY_CREATE_MISSING_TOPICS} {ONLY_OF_NODES}"
    )
    assert (
        kafka | grpc | registry | management | console | monitoring
        == tried | {*listed.split()} | ONLY_READ_SCHEMAS
    )
    assert {api.key.name for api in KAFKA_APIS if api.is_inter_broker} == {*ONLY_OF_NODES.split()}
