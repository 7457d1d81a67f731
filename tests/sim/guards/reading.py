"""The table of the calls that only read, which `test_reading` runs.

A row has the APIs that it tries, the call, and two outcomes: for a client that may read the queue, and for one that may
not, by its ACLs or because the queue is another user's exclusive one. An outcome is an error, or what the responses
show: the queue's `MESSAGES`, only its `NAME`, or `NOTHING`. It is the same for all kinds of queue, unless it is a dict.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

from tests.sim.guards import calls
from tests.sim.guards.calls import GROUP, TOPIC, of_queue, post, rpc
from tests.sim.guards.targets import AmqpQueue, ExclusiveQueue, NativeQueue, SqsQueue, Target

MESSAGES = "messages"
NAME = "name"
NOTHING = "nothing"
NOT_THE_GROUP = "GROUP_AUTHORIZATION_FAILED"
NOT_THE_TOPIC = "TOPIC_AUTHORIZATION_FAILED"
NO_ADMINISTRATOR = "CLUSTER_AUTHORIZATION_FAILED"
NO_GROUP = "GROUP_ID_NOT_FOUND"
OF_AMQP = {AmqpQueue: NAME, ExclusiveQueue: NAME, NativeQueue: NOTHING, SqsQueue: NOTHING}
ONLY_AMQP = OF_AMQP | dict.fromkeys((NativeQueue, SqsQueue), "Object Not Found")
EXPORTED = dict.fromkeys(OF_AMQP, NAME) | {ExclusiveQueue: NOTHING}

_Fields = Callable[[Target], dict[str, Any]]


class ReadingRow(NamedTuple):
    apis: str
    what: str
    call: calls.Call
    reader: str | dict
    other: str | dict


def _reads(apis: str, what: str, call: calls.Call, denial: str = NOT_THE_TOPIC) -> ReadingRow:
    return ReadingRow(apis, what, call, MESSAGES, denial)


def _kafka(api: str, fields: _Fields, version: int | None = None) -> calls.Call:
    return lambda target: target.clients.kafka(api, version, **fields(target))


def _shows(api: str, fields: _Fields, outcome: str | dict = NAME, version: int | None = None) -> ReadingRow:
    """Return the row of a Kafka API or a gRPC method that needs no Read."""
    call = _kafka(api, fields, version) if api.isupper() else rpc(api, fields)
    return ReadingRow(api, "", call, outcome, outcome)


def _gets(paths: str, outcome: str | dict) -> ReadingRow:
    routes = [f"GET /api/{path}" for path in paths.split()]

    def call(target: Target) -> None:
        for route in routes:
            name = "delays" if "exchanges" in route else target.name
            target.clients.manage(route, NAME=name, SOURCE="delays", QUEUE=target.name, KEY=target.name)

    return ReadingRow(", ".join(routes), "", call, outcome, outcome)


def last_offset(target: Target) -> int:
    topics = [{"name": target.topic, "partitions": [{"timestamp": -1}]}]
    response = target.clients.stage.ask("LIST_OFFSETS", 7, replica_id=-1, topics=topics)
    return response.topics[0].partitions[0].offset - 1


def _fetched(target: Target, **more: Any) -> dict[str, Any]:
    partitions = [{"fetch_offset": last_offset(target), "partition_max_bytes": 1 << 20}]
    return {
        "topics": [{"topic": target.topic, "topic_id": target.topic_id, "partitions": partitions}],
        **more,
    }


def _last(target: Target) -> list[dict[str, Any]]:
    return [{"topic": target.topic, "partition": 0, "offset": last_offset(target)}]


def _start(target: Target) -> list[dict[str, Any]]:
    return [{"topic": target.topic, "partition": 0, "position": {"edge": "EDGE_EARLIEST"}}]


def _assign(target: Target) -> None:
    partitions = [{"topic": target.topic, "partition": 0}]
    assign = {"partitions": partitions, "offset_reset": "OFFSET_RESET_EARLIEST"}
    target.clients.grpc("Consume", {"assign": assign, "credit": 10})


def _subscribe(target: Target) -> None:
    subscribe = {"topics": [target.topic], "offset_reset": "OFFSET_RESET_EARLIEST"}
    target.clients.grpc("Consume", {"subscribe": subscribe, "credit": 10})


def _configs(target: Target) -> dict[str, Any]:
    named = {TOPIC: target.topic, GROUP: target.group}
    return {"resources": [{"resource_type": kind, "resource_name": name} for kind, name in named.items()]}


def _named_topics(target: Target) -> dict[str, Any]:
    return {"topics": [{"name": target.topic}]}


def _group_ids(target: Target) -> dict[str, Any]:
    return {"group_ids": [target.group]}


def _groups(target: Target) -> dict[str, Any]:
    return {"groups": [{"group_id": target.group, "topics": None}]}


def _all(target: Target) -> dict[str, Any]:
    return {}


def _findings(target: Target) -> None:
    target.clients.http("POST /console/findings", {})


# fmt: off
READING_TABLE = (
    # Messages. `test_table` has the calls that take them.
    _reads("FETCH", "by name", _kafka("FETCH", _fetched, 12)),
    _reads("FETCH", "by id", _kafka("FETCH", _fetched)),
    _reads("FETCH", "in a session", _kafka("FETCH", lambda it: _fetched(it, session_epoch=0), 12)),
    ReadingRow("FETCH", "as a follower", _kafka("FETCH", lambda it: _fetched(it, replica_id=2), 12),
            NOT_THE_TOPIC, NOT_THE_TOPIC),
    _reads("Fetch", "", rpc("Fetch", lambda it: {"partitions": _last(it)})),
    _reads("Consume", "assigned", _assign),
    _reads("Consume", "without a group", _subscribe),
    _reads("ReadRecords", "", rpc("ReadRecords", lambda it: {"topic": it.topic})),
    _reads("PeekQueue", "", of_queue("PeekQueue"), NOT_THE_GROUP),
    _reads("POST /odradek.v1.METHOD", "records", post("RecordService/ReadRecords", lambda it: {"topic": it.topic})),
    _reads("POST /odradek.v1.METHOD", "queue", post("QueueService/PeekQueue", lambda it: {"queue": it.group}),
            NOT_THE_GROUP),
    # Kafka: topics
    ReadingRow("DESCRIBE_PRODUCERS", "",
            _kafka("DESCRIBE_PRODUCERS", lambda it: {"topics": [{"name": it.topic, "partition_indexes": [0]}]}),
            NAME, NOT_THE_TOPIC),
    _shows("METADATA", _named_topics),
    _shows("DESCRIBE_TOPIC_PARTITIONS", _named_topics),
    _shows("LIST_OFFSETS", lambda it: {"replica_id": -1, "topics": [{"name": it.topic, "partitions": [{}]}]}),
    _shows("OFFSET_FOR_LEADER_EPOCH", lambda it: {"topics": [{"topic": it.topic, "partitions": [{}]}]}),
    _shows("DESCRIBE_CONFIGS", _configs),
    _shows("LIST_CONFIG_RESOURCES", _all),
    _shows("DESCRIBE_LOG_DIRS", lambda it: {"topics": None}),
    _shows("LIST_PARTITION_REASSIGNMENTS", _all, NOTHING),
    # Kafka: groups
    _shows("FIND_COORDINATOR", lambda it: {"coordinator_keys": [it.group]}),
    _shows("LIST_GROUPS", _all),
    _shows("DESCRIBE_GROUPS", lambda it: {"groups": [it.group], "include_rebalances": True}, NO_GROUP),
    _shows("CONSUMER_GROUP_DESCRIBE", _group_ids, NO_GROUP),
    _shows("STREAMS_GROUP_DESCRIBE", _group_ids, NO_GROUP),
    _shows("SHARE_GROUP_DESCRIBE", _group_ids),
    _shows("DESCRIBE_SHARE_GROUP_OFFSETS", lambda it: _groups(it) | {"include_counts": True}),
    _shows("OFFSET_FETCH", _groups),
    # gRPC: topics and configs
    _shows("Metadata", lambda it: {"topics": [it.topic]}),
    _shows("ListOffsets", lambda it: {"partitions": _start(it)}),
    _shows("GetTopic", lambda it: {"name": it.topic}),
    _shows("ListTopics", _all),
    _shows("ListPartitions", lambda it: {"topic": it.topic}),
    _shows("ListLogDirs", lambda it: {"node_id": 1, "topics": [it.topic]}),
    _shows("ListReassignments", _all, NOTHING),
    _shows("ListConfigs", lambda it: {"resource": {"type": "CONFIG_RESOURCE_TYPE_TOPIC", "name": it.topic}}, NOTHING),
    _shows("GetSnapshot", _all, NO_ADMINISTRATOR),
    _shows("ExportDefinitions", _all, EXPORTED),
    # gRPC: groups and queues
    _shows("GetGroup", lambda it: {"group_id": it.group}),
    _shows("ListGroups", _all),
    _shows("ListGroupOffsets", lambda it: {"group_id": it.group}, NOTHING),
    _shows("ListGroupLags", _all),
    _shows("DescribeQueue", lambda it: {"queue": it.group}),
    _shows("ListQueues", lambda it: {"include_details": True}),
    _shows("ListExchanges", _all, OF_AMQP),
    _shows("ListSnsTopics", _all, NOTHING),
    # HTTP
    ReadingRow("POST /console/findings", "", _findings, NOTHING, NOTHING),
    _gets("queues queues/detailed queues/VHOST", OF_AMQP),
    _gets("queues/VHOST/NAME queues/VHOST/NAME/bindings", ONLY_AMQP),
    _gets("bindings bindings/VHOST exchanges/VHOST/NAME/bindings/source", OF_AMQP),
    _gets("bindings/VHOST/e/SOURCE/q/QUEUE bindings/VHOST/e/SOURCE/q/QUEUE/KEY", ONLY_AMQP),
    _gets("definitions definitions/VHOST", EXPORTED),
    _gets("overview vhosts vhosts/VHOST", NOTHING),
)
# fmt: on
