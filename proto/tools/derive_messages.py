"""Derives `odradek/proto/kafka/messages/*.py` from the message definitions inside a kafka-clients jar.

    python proto/tools/derive_messages.py kafka-clients-4.4.0.jar [TARGET_FOLDER]

Takes over facts only: names, types, version ranges, nullability, defaults, tags. Comments and descriptions
are dropped unread. The output depends on nothing but the jar and `OWN_FIELDS`, so that running it again changes
nothing.

`FAMILIES` says which API lives in which module, and `snake` how names look in Python.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
import textwrap
import zipfile
from pathlib import Path
from typing import Any

TARGET = Path(__file__).resolve().parents[1] / "odradek" / "proto" / "kafka" / "messages"
FOLDER = "common/message/"

OWN_APIS = {
    10000: "OpenRaftStream",
    10001: "PollController",
    10002: "AnswerController",
    10003: "ReadIndex",
    10004: "FindQuorum",
    10005: "UpdateShareState",
    10006: "ManageSharePartition",
    10007: "ReportOffsets",
    10008: "RestoreShareGroup",
    10009: "RestoreMetadata",
    10010: "RetireNode",
    10011: "ExportShard",
    10012: "ReportTraffic",
    10013: "ChangeTopology",
    10014: "AwaitMetadata",
    10015: "CloseConnections",
    10016: "AppendRestored",
    10017: "RevokeTasks",
    10018: "WatchQueues",
    10019: "BatchedShareHeartbeat",
    10020: "ForwardReplies",
    10021: "OpenLink",
    10022: "UpdateShareStates",
    10023: "CompactQueue",
    10024: "CountQueues",
    10028: "ReadShareGroups",
    10026: "WakeShareMember",
    10029: "RaiseEpochs",
    10031: "RestoreCommits",
    10033: "ReceiveRecords",
    10034: "ChangeInFlight",
    10035: "AppendUnique",
    10036: "DescribeMove",
    10037: "ChangeAccessKey",
    10040: "AwaitClients",
    10041: "ChangeTier",
    10043: "ProbeStore",
    10045: "ReportTiers",
    10047: "ReadObject",
}
"""Odradek's own requests, whose messages are written by hand."""
OWN_MODULES = {
    10033: "receiving",
    10034: "receiving",
    10035: "deduplication",
    10036: "move_tasks",
    10037: "access_keys",
    10040: "amqp_clients",
    10041: "tiers",
    10043: "tiers",
    10045: "tiers",
    10047: "tiers",
}
"""The modules of those that are not in `messages/between_nodes`."""

FAMILIES: dict[str, list[int | str]] = {
    "acls": [29, 30, 31],
    "api_versions": [18],
    "classic_group": [11, 12, 13, 14, 15, 16, 42],
    "cluster": [57, 60, 64, 94],
    "configs": [32, 33, 44, 74],
    "consumer_group": [68, 69],
    "consumer_protocol": ["ConsumerProtocolSubscription", "ConsumerProtocolAssignment"],
    "controller": [56, 58, 62, 63, 67, 70],
    "coordinator": [10],
    "delegation_tokens": [38, 39, 40, 41],
    "fetch": [1],
    "header": ["RequestHeader", "ResponseHeader"],
    "list_offsets": [2, 23],
    "log_dirs": [34, 35, 73],
    "metadata": [3, 75],
    "offsets": [8, 9, 47],
    "produce": [0],
    "quotas": [48, 49],
    "raft": [52, 53, 54, 55, 59, 80, 81, 82],
    "reassignment": [43, 45, 46],
    "sasl": [17, 36],
    "scram": [50, 51],
    "share": [76, 77, 78, 79, 90, 91, 92],
    "share_state": [83, 84, 85, 86, 87],
    "streams": [88, 89, 93],
    "telemetry": [71, 72],
    "topics": [19, 20, 21, 37],
    "transactions": [22, 24, 25, 26, 27, 28, 61, 65, 66],
}

OWN_FIELDS: dict[str, list[dict[str, Any]]] = {
    "AssignReplicasToDirsRequest": [
        {"name": "AreDamaged", "type": "bool", "versions": "0+", "taggedVersions": "0+", "tag": 10_000},
    ],
    "BrokerHeartbeatRequest": [
        {"name": "LeaseMs", "type": "int32", "versions": "0+", "taggedVersions": "0+", "tag": 10_000},
        {
            "name": "UnwritableLogDirs",
            "type": "[]uuid",
            "versions": "0+",
            "taggedVersions": "0+",
            "tag": 10_001,
        },
        {"name": "SlowLogDirs", "type": "[]uuid", "versions": "0+", "taggedVersions": "0+", "tag": 10_002},
        {"name": "SyncMs", "type": "int32", "versions": "0+", "taggedVersions": "0+", "tag": 10_003},
        {
            "name": "UnreachableNodes",
            "type": "[]int32",
            "versions": "0+",
            "taggedVersions": "0+",
            "tag": 10_004,
        },
        {"name": "BoundClients", "type": "int32", "versions": "0+", "taggedVersions": "0+", "tag": 10_005},
        {"name": "SetAsideId", "type": "int64", "versions": "0+", "taggedVersions": "0+", "tag": 10_006},
    ],
    "BrokerHeartbeatResponse": [
        {"name": "SetAsideId", "type": "int64", "versions": "0+", "taggedVersions": "0+", "tag": 10_000},
        {"name": "SetAsideReason", "type": "string", "versions": "0+", "taggedVersions": "0+", "tag": 10_001},
        {"name": "OthersSyncMs", "type": "int32", "versions": "0+", "taggedVersions": "0+", "tag": 10_002},
    ],
    "BrokerRegistrationRequest": [
        {
            "name": "ShortenedTopics",
            "type": "[]uuid",
            "versions": "0+",
            "taggedVersions": "0+",
            "tag": 10_000,
        },
        {
            "name": "CoordinatorSettings",
            "type": "[]string",
            "versions": "0+",
            "taggedVersions": "0+",
            "tag": 10_001,
        },
        {
            "name": "FirstProcessId",
            "type": "int32",
            "versions": "0+",
            "taggedVersions": "0+",
            "tag": 10_002,
            "default": "-1",
        },
        # The partition of each element of `ShortenedTopics`, or -1 for all. Without it, all are meant.
        {
            "name": "ShortenedPartitions",
            "type": "[]int32",
            "versions": "0+",
            "taggedVersions": "0+",
            "tag": 10_003,
        },
        {"name": "HasHttp", "type": "bool", "versions": "0+", "taggedVersions": "0+", "tag": 10_004},
        {
            "name": "DefaultReplicationFactor",
            "type": "int32",
            "versions": "0+",
            "taggedVersions": "0+",
            "tag": 10_005,
        },
        {
            "name": "SetsMinInsyncReplicas",
            "type": "bool",
            "versions": "0+",
            "taggedVersions": "0+",
            "tag": 10_006,
        },
    ],
    "BrokerRegistrationResponse": [
        {
            "name": "CoordinatorShards",
            "type": "int32",
            "versions": "0+",
            "taggedVersions": "0+",
            "tag": 10_000,
        },
    ],
    # If `InflatedBytes` is not 0, the response inside is a zlib stream of so many bytes.
    "EnvelopeRequest": [
        {"name": "AcceptsDeflated", "type": "bool", "versions": "0+", "taggedVersions": "0+", "tag": 10_000},
    ],
    "EnvelopeResponse": [
        {"name": "InflatedBytes", "type": "int32", "versions": "0+", "taggedVersions": "0+", "tag": 10_000},
        {"name": "ClockUs", "type": "int64", "versions": "0+", "taggedVersions": "0+", "tag": 10_001},
    ],
    # For the gRPC API: see `queues/limits/gate` in the node.
    "ProduceRequest": [
        {"name": "CanDivide", "type": "bool", "versions": "9+", "taggedVersions": "9+", "tag": 10_000},
    ],
    # Only for a node, or a gRPC call: see `gateway/repeated_batches` in the node.
    "ProduceResponse.PartitionProduceResponse": [
        {"name": "IsDuplicate", "type": "bool", "versions": "9+", "taggedVersions": "9+", "tag": 10_000},
    ],
    # See `gateway/consume/first_start` in the node.
    "OffsetCommitRequest": [
        {"name": "IsStart", "type": "bool", "versions": "8+", "taggedVersions": "8+", "tag": 10_000},
    ],
    # The numbers of transactions: see `transactions/states` in the node.
    "AddPartitionsToTxnRequest": [
        {"name": "IncludeNumbers", "type": "bool", "versions": "4+", "taggedVersions": "4+", "tag": 10_000},
    ],
    "AddPartitionsToTxnResponse": [
        {"name": "Numbers", "type": "[]int32", "versions": "4+", "taggedVersions": "4+", "tag": 10_000},
    ],
    "WriteTxnMarkersRequest": [
        {"name": "AreNumbered", "type": "bool", "versions": "1+", "taggedVersions": "1+", "tag": 10_000},
    ],
    # For a follower that gets records from below it: the fields of `storage/log/purge_point`.
    "FetchResponse.PartitionData": [
        {"name": "PurgePoint", "type": "[]int64", "versions": "12+", "taggedVersions": "12+", "tag": 10_000},
        # Only with `IncludeOutcomes`.
        {
            "name": "OpenTransactions",
            "type": "[]OpenTransaction",
            "versions": "12+",
            "taggedVersions": "12+",
            "tag": 10_001,
            "fields": [
                {"name": "ProducerId", "type": "int64", "versions": "12+"},
                {"name": "FirstOffset", "type": "int64", "versions": "12+"},
            ],
        },
    ],
    # Tells the deletion of a queue from that of unused groups, which spares queues.
    "DeleteGroupsRequest": [
        {"name": "DeletesQueues", "type": "bool", "versions": "2+", "taggedVersions": "2+", "tag": 10_000},
    ],
    # For the gRPC API. The responses have these fields only on request, so no Kafka client gets them.
    "DescribeGroupsRequest": [
        {
            "name": "IncludeGenerations",
            "type": "bool",
            "versions": "5+",
            "taggedVersions": "5+",
            "tag": 10_000,
        },
        # Asks for `GroupType` and `Rebalances`, which come even with GROUP_ID_NOT_FOUND if the group is not classic.
        {
            "name": "IncludeRebalances",
            "type": "bool",
            "versions": "5+",
            "taggedVersions": "5+",
            "tag": 10_001,
        },
    ],
    "DescribeGroupsResponse.DescribedGroup": [
        {"name": "GroupType", "type": "string", "versions": "5+", "taggedVersions": "5+", "tag": 10_000},
        {
            "name": "Rebalances",
            "type": "[]Rebalance",
            "versions": "5+",
            "taggedVersions": "5+",
            "tag": 10_001,
            "fields": [
                {"name": "GroupType", "type": "string", "versions": "5+"},
                {"name": "Epoch", "type": "int32", "versions": "5+"},
                {"name": "StartedMs", "type": "int64", "versions": "5+"},
                {"name": "DurationMs", "type": "int64", "versions": "5+"},
                {"name": "IsInProgress", "type": "bool", "versions": "5+"},
                {"name": "Cause", "type": "string", "versions": "5+"},
                {"name": "Reason", "type": "string", "versions": "5+"},
                {"name": "FurtherCauses", "type": "int32", "versions": "5+"},
                {"name": "WaitedFor", "type": "string", "versions": "5+"},
                {"name": "WaitedClient", "type": "string", "versions": "5+"},
                {"name": "WaitedMs", "type": "int64", "versions": "5+"},
                {"name": "Moved", "type": "int32", "versions": "5+"},
                {
                    "name": "Moves",
                    "type": "[]Move",
                    "versions": "5+",
                    "fields": [
                        {"name": "Name", "type": "string", "versions": "5+"},
                        {"name": "Partitions", "type": "[]int32", "versions": "5+"},
                        {"name": "FromMember", "type": "string", "versions": "5+"},
                        {"name": "ToMember", "type": "string", "versions": "5+"},
                    ],
                },
            ],
        },
    ],
    "DescribeGroupsResponse": [
        {"name": "Generations", "type": "[]int32", "versions": "5+", "taggedVersions": "5+", "tag": 10_000},
    ],
    "ListGroupsRequest": [
        {"name": "IncludeShards", "type": "bool", "versions": "3+", "taggedVersions": "3+", "tag": 10_000},
        # Groups with a lower id may be left out, because they were on earlier pages of gRPC's list.
        {"name": "FirstGroupId", "type": "string", "versions": "3+", "taggedVersions": "3+", "tag": 10_001},
    ],
    "ListGroupsResponse": [
        {
            "name": "Shards",
            "type": "[]int32",
            "versions": "3+",
            "taggedVersions": "3+",
            "tag": 10_000,
            "nullableVersions": "3+",
            "default": "null",
        },
    ],
    # Asks for the first record from this offset on, instead of a time. Offset -1 answers that there is none. With the
    # timestamp "latest", a node that skips the field answers as for a record without a timestamp.
    "ListOffsetsRequest.ListOffsetsPartition": [
        {
            "name": "UnreadFrom",
            "type": "int64",
            "versions": "6+",
            "taggedVersions": "6+",
            "tag": 10_000,
            "default": "-1",
        },
        # Asks for the first time ("earliest") or the largest ("latest") in the header of the batch with this offset.
        {
            "name": "BatchAt",
            "type": "int64",
            "versions": "6+",
            "taggedVersions": "6+",
            "tag": 10_001,
            "default": "-1",
        },
    ],
    # Asks for `LeaderRunId` and `CompactionId`, which `PartitionSnapshot` in backup_service.proto explains.
    "ListOffsetsRequest": [
        {"name": "IncludeIds", "type": "bool", "versions": "6+", "taggedVersions": "6+", "tag": 10_000},
        # A follower asks for `Producers`, with the local start offset.
        {"name": "IncludeProducers", "type": "bool", "versions": "6+", "taggedVersions": "6+", "tag": 10_001},
    ],
    "ListOffsetsResponse.ListOffsetsPartitionResponse": [
        {"name": "LeaderRunId", "type": "int64", "versions": "6+", "taggedVersions": "6+", "tag": 10_000},
        {"name": "CompactionId", "type": "int64", "versions": "6+", "taggedVersions": "6+", "tag": 10_001},
        # For a topic with tiered storage: a producer snapshot as of the offset.
        {"name": "Producers", "type": "bytes", "versions": "6+", "taggedVersions": "6+", "tag": 10_002},
    ],
    "FetchRequest": [
        # Asks for `AbortedTransactions` at any isolation level, and for `OpenTransactions`.
        {
            "name": "IncludeOutcomes",
            "type": "bool",
            "versions": "12+",
            "taggedVersions": "12+",
            "tag": 10_000,
        },
        # Waits for a first record, but reads none and answers only with the offsets.
        {"name": "OmitRecords", "type": "bool", "versions": "12+", "taggedVersions": "12+", "tag": 10_001},
    ],
    # For the share consumers that a node runs itself: see `queues/leader/sessions` in the node.
    "ShareFetchRequest": [
        {"name": "IsUnordered", "type": "bool", "versions": "2+", "taggedVersions": "2+", "tag": 10_000},
        {"name": "StreamNumber", "type": "int64", "versions": "2+", "taggedVersions": "2+", "tag": 10_001},
        {"name": "RiskFilter", "type": "int8", "versions": "2+", "taggedVersions": "2+", "tag": 10_002},
        # Asks for the response's ReadyCount, and for no wait unless a message is ready.
        {"name": "IsCounted", "type": "bool", "versions": "2+", "taggedVersions": "2+", "tag": 10_003},
        # See `queues/leader/priorities` in the node.
        {"name": "Priority", "type": "int64", "versions": "2+", "taggedVersions": "2+", "tag": 10_010},
        {"name": "HasMoreCredit", "type": "bool", "versions": "2+", "taggedVersions": "2+", "tag": 10_011},
        # See `queues/leader/portions` in the node.
        {"name": "Consumers", "type": "int32", "versions": "2+", "taggedVersions": "2+", "tag": 10_012},
        {"name": "IsUndivided", "type": "bool", "versions": "2+", "taggedVersions": "2+", "tag": 10_013},
        # See `queues/limits/credit` in the node.
        {
            "name": "Capacity",
            "type": "int32",
            "versions": "2+",
            "taggedVersions": "2+",
            "tag": 10_004,
            "default": "-1",
        },
    ],
    "ShareFetchResponse": [
        {
            "name": "ReadyCount",
            "type": "int64",
            "versions": "2+",
            "taggedVersions": "2+",
            "tag": 10_000,
            "default": "-1",
        },
    ],
    "ShareFetchResponse.PartitionData": [
        # No node reads it. Nodes of 0.6.0 send it, so its tag is taken.
        {"name": "HasRecords", "type": "bool", "versions": "2+", "taggedVersions": "2+", "tag": 10_000},
        {
            "name": "LockEpoch",
            "type": "int32",
            "versions": "2+",
            "taggedVersions": "2+",
            "tag": 10_001,
            "default": "-1",
        },
        {"name": "Risk", "type": "int8", "versions": "2+", "taggedVersions": "2+", "tag": 10_002},
        # An earlier leader may have delivered the records below this offset without counting that.
        {
            "name": "MaybeDeliveredEnd",
            "type": "int64",
            "versions": "2+",
            "taggedVersions": "2+",
            "tag": 10_003,
        },
    ],
    "ShareAcknowledgeRequest": [
        {"name": "IsUnordered", "type": "bool", "versions": "2+", "taggedVersions": "2+", "tag": 10_000},
        {"name": "StreamNumber", "type": "int64", "versions": "2+", "taggedVersions": "2+", "tag": 10_001},
    ],
    "ShareAcknowledgeRequest.AcknowledgementBatch": [
        {
            "name": "DelayMs",
            "type": "int64",
            "versions": "2+",
            "taggedVersions": "2+",
            "tag": 10_000,
            "default": "-1",
        },
        {"name": "Reason", "type": "string", "versions": "2+", "taggedVersions": "2+", "tag": 10_001},
        {"name": "OwnType", "type": "int8", "versions": "2+", "taggedVersions": "2+", "tag": 10_002},
        {"name": "ReclaimedCount", "type": "int16", "versions": "2+", "taggedVersions": "2+", "tag": 10_003},
        {"name": "ReclaimedEpoch", "type": "int32", "versions": "2+", "taggedVersions": "2+", "tag": 10_004},
        {"name": "Rank", "type": "int64", "versions": "2+", "taggedVersions": "2+", "tag": 10_005},
    ],
    "DescribeShareGroupOffsetsRequest": [
        {"name": "IncludeCounts", "type": "bool", "versions": "1+", "taggedVersions": "1+", "tag": 10_000},
        {"name": "OnlyStored", "type": "bool", "versions": "1+", "taggedVersions": "1+", "tag": 10_001},
    ],
    # Changes only the partitions in which the group has no state yet. The group may then have members.
    "AlterShareGroupOffsetsRequest": [
        {"name": "OnlyMissing", "type": "bool", "versions": "0+", "taggedVersions": "0+", "tag": 10_000},
        # Does not create the group.
        {"name": "OnlyExisting", "type": "bool", "versions": "0+", "taggedVersions": "0+", "tag": 10_001},
    ],
    # With `IncludeCounts`: where the deleted queue of the group's name ended in each partition.
    "DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseTopic": [
        {
            "name": "EndsAtDeletion",
            "type": "[]int64",
            "versions": "1+",
            "taggedVersions": "1+",
            "tag": 10_000,
        },
    ],
    # An encoded `ShareCounts` of `between_nodes`. Empty if the partition's leader did not answer.
    "DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponsePartition": [
        {"name": "Counts", "type": "bytes", "versions": "1+", "taggedVersions": "1+", "tag": 10_000},
    ],
    # See `AlterConfigOp` in the node's `controller/configs/configs`.
    "IncrementalAlterConfigsRequest.AlterableConfig": [
        {"name": "OnlyMissing", "type": "bool", "versions": "1+", "taggedVersions": "1+", "tag": 10_000},
        {"name": "OnlyKey", "type": "string", "versions": "1+", "taggedVersions": "1+", "tag": 10_001},
    ],
    # Changes the resource only if it has the config of this name.
    "AlterConfigsRequest.AlterConfigsResource": [
        {"name": "OnlyWith", "type": "string", "versions": "2+", "taggedVersions": "2+", "tag": 10_000},
    ],
    "ShareGroupHeartbeatRequest": [
        # A member that joins does not create the group.
        {"name": "OnlyExisting", "type": "bool", "versions": "1+", "taggedVersions": "1+", "tag": 10_000},
        # For a single active consumer: see `groups/share/single_active` in the node.
        {"name": "Activation", "type": "int8", "versions": "1+", "taggedVersions": "1+", "tag": 10_001},
        {"name": "Priority", "type": "int64", "versions": "1+", "taggedVersions": "1+", "tag": 10_002},
        {"name": "YieldedTerm", "type": "int32", "versions": "1+", "taggedVersions": "1+", "tag": 10_003},
    ],
    "ShareGroupHeartbeatResponse": [
        # With OnlyExisting: the topics in which the group has a start offset.
        {"name": "TopicIds", "type": "[]uuid", "versions": "1+", "taggedVersions": "1+", "tag": 10_000},
        {"name": "ActiveTerm", "type": "int32", "versions": "1+", "taggedVersions": "1+", "tag": 10_001},
        {"name": "MustYield", "type": "bool", "versions": "1+", "taggedVersions": "1+", "tag": 10_002},
    ],
    # Whether it is the one consumer that gets the messages of a queue with a single active consumer.
    "ShareGroupDescribeResponse.Member": [
        {"name": "IsActive", "type": "bool", "versions": "1+", "taggedVersions": "1+", "tag": 10_000},
    ],
    # For TerminateTransaction: the request may abort only the transaction that began at this time.
    "InitProducerIdRequest": [
        {
            "name": "ChosenStartMs",
            "type": "int64",
            "versions": "2+",
            "taggedVersions": "2+",
            "tag": 10_000,
            "default": "-1",
        },
    ],
    "ListTransactionsRequest": [
        {"name": "IncludeShards", "type": "bool", "versions": "0+", "taggedVersions": "0+", "tag": 10_000},
    ],
    "ListTransactionsResponse": [
        {"name": "Shards", "type": "[]int32", "versions": "0+", "taggedVersions": "0+", "tag": 10_000},
    ],
}
"""What nodes tell each other beyond Kafka's definitions, by message or structure. Always tagged, with tags from 10,000
on: a node of an earlier release skips such a field. A tag is never given to another field."""

SPECIFIERS = {"bool": "boolean", "bytes": "octets", "records": "record_batches"}
PYTHON_TYPES = {"bool": "bool", "string": "str", "bytes": "bytes", "uuid": "bytes", "float64": "float"}

Facts = dict[str, Any]


def snake(name: str) -> str:
    """Kafka's camel case as Python writes it: `ThrottleTimeMs` is `throttle_time_ms`."""
    name = re.sub(r"([A-Z]+)([A-Z][a-z])", r"\1_\2", name)
    return re.sub(r"([a-z\d])([A-Z])", r"\1_\2", name).lower()


def read_definitions(jar: Path) -> dict[str, Facts]:
    """The live definitions of requests, responses, headers and data by message name."""
    found = {}
    with zipfile.ZipFile(jar) as archive:
        for path in sorted(archive.namelist()):
            if path.startswith(FOLDER) and path.endswith(".json"):
                lines = archive.read(path).decode().splitlines()
                text = "\n".join(line for line in lines if not line.lstrip().startswith("//"))
                definition = json.loads(re.sub(r'(?m)\s//[^"\n]*$', "", text))
                if definition["validVersions"] != "none":
                    name = definition["name"]
                    definition["fields"] += OWN_FIELDS.get(name, [])
                    for inner in structures(definition):
                        inner["fields"] += OWN_FIELDS.get(f"{name}.{inner['name']}", [])
                    found[name] = definition
    return found


def structures(definition: Facts) -> list[Facts]:
    """Every structure of a message as {name, fields}, outermost first, common structures last."""
    found: list[Facts] = []

    def visit(fields: list[Facts]) -> None:
        inner = [field for field in fields if field.get("fields")]
        found.extend({"name": field["type"].removeprefix("[]"), "fields": field["fields"]} for field in inner)
        for field in inner:
            visit(field["fields"])

    visit(definition["fields"])
    for common in definition.get("commonStructs", []):
        found.append(common)
        visit(common["fields"])
    return found


def default_of(field: Facts, kind: str) -> str | None:
    """The Python literal of a default that is not its type's own, else None."""
    if "default" not in field:
        return None
    raw = str(field["default"])
    if raw == "null":
        return None if kind == "records" else "None"
    if kind == "bool":
        return "True" if raw.lower() == "true" else None
    if kind == "string":
        return repr(raw).replace("'", '"') if raw else None
    if kind == "float64":
        return repr(float(raw))
    value = int(raw, 0)
    return str(value) if value else None


def write_field(message: str, field: Facts) -> str:
    kind: str = field["type"]
    element = kind.removeprefix("[]")
    python = PYTHON_TYPES.get(element, "int" if element.islower() else f"{message}.{element}")
    arguments = [f'"{field["versions"]}"']
    if kind.startswith("[]"):
        specifier = "array"
        python = f"list[{python}]"
        arguments.insert(0, SPECIFIERS.get(element, element) if element.islower() else f'"{element}"')
    elif element.islower():
        specifier = SPECIFIERS.get(kind, kind)
    else:
        specifier = "struct"
        arguments.insert(0, f'"{element}"')
    if "nullableVersions" in field:
        arguments.append(f'nullable="{field["nullableVersions"]}"')
        python += " | None"
    if kind == "records":
        python = "Buffer | None"
    default = default_of(field, kind)
    if default is not None:
        arguments.append(f"default={default}")
    if "taggedVersions" in field:
        assert field["taggedVersions"] == field["versions"], (message, field["name"])
        arguments.append(f"tag={field['tag']}")
    if "flexibleVersions" in field:
        arguments.append(f'flexible="{field["flexibleVersions"]}"')
    return f"{snake(field['name'])}: {python} = {specifier}({', '.join(arguments)})"


def write_message(definition: Facts) -> str:
    name = definition["name"]
    arguments = []
    if "apiKey" in definition:
        arguments.append(f"key={definition['apiKey']}")
    arguments.append(f'versions="{definition["validVersions"]}"')
    if definition["flexibleVersions"] != "none":
        arguments.append(f'flexible="{definition["flexibleVersions"]}"')
    if definition.get("latestVersionUnstable"):
        arguments.append("latest_unstable=True")
    is_request = definition["type"] == "request"
    base = f"Request[{name.removesuffix('Request')}Response]" if is_request else "Message"
    lines = [f"class {name}({base}, {', '.join(arguments)}):"]
    lines += [f"    {write_field(name, field)}" for field in definition["fields"]]
    for structure in structures(definition):
        lines += ["", f"    class {structure['name']}(Struct):"]
        lines += [f"        {write_field(name, field)}" for field in structure["fields"]]
    if len(lines) == 1:
        lines.append("    pass")
    return "\n".join(lines) + "\n"


def write_docstring(messages: list[str], source: str) -> str:
    names = ", ".join(dict.fromkeys(re.sub("(Request|Response)$", "", name) for name in messages))
    first = textwrap.fill(f'"""Derived from {source}: the Kafka messages for {names}.', 120)
    return f'{first}\n\nWritten by `proto/tools/derive_messages.py` in the notation of `schema`. Do not edit.\n"""'


def write_family(members: list[Facts], source: str) -> str:
    body = "\n\n".join(write_message(definition) for definition in members)
    used = set(re.findall(r"\b([a-z_0-9]+)\(", body)) | set(re.findall(r"array\(([a-z0-9]+),", body))
    used |= set(re.findall(r"\b(Buffer|Message|Request|Struct)\b", body))
    names = "\n".join(f"    {name}," for name in sorted(used))
    return (
        f"{write_docstring([definition['name'] for definition in members], source)}\n\n"
        "from __future__ import annotations\n\n"
        f"from odradek.proto.kafka.schema import (\n{names}\n)\n\n\n{body}"
    )


def write_index(definitions: dict[str, Facts], family_of: dict[int, str], source: str) -> str:
    requests = {d["apiKey"]: d for d in definitions.values() if d["type"] == "request"}
    members, rows = [], []
    for key, definition in sorted(requests.items()):
        name = definition["name"].removesuffix("Request")
        first, _, last = definition["validVersions"].partition("-")
        flexible = definition["flexibleVersions"].removesuffix("+")
        unstable = bool(definition.get("latestVersionUnstable"))
        flexible = "NO_VERSION" if flexible == "none" else flexible
        members.append(f"    {snake(name).upper()} = {key}")
        rows.append(
            f'    {key}: ("{name}", "{family_of[key]}", {first}, {last or first}, {flexible}, {unstable}),'
        )
    for key, name in OWN_APIS.items():
        members.append(f"    {snake(name).upper()} = {key}")
        module = OWN_MODULES.get(key, "between_nodes")
        rows.append(f'    {key}: ("{name}", "{module}", 0, 0, 0, False),')
    return (
        f'"""Derived from {source}: the key, name and version range of every Kafka API.\n\n'
        "`api` needs these without importing the messages. Written by `proto/tools/derive_messages.py`. Do not edit.\n"
        '"""\n\nfrom enum import IntEnum\n\nfrom odradek.proto.kafka.schema import NO_VERSION\n\n\n'
        "class ApiKey(IntEnum):\n"
        '    """Where a key has two names, the first is its `name`, which metrics and the audit log show."""\n\n'
        + "\n".join(members)
        + "\n\n\n"
        "# key: name, family module, first version, last version, first flexible version, last one unstable\n"
        "INDEX: dict[int, tuple[str, str, int, int, int, bool]] = {\n" + "\n".join(rows) + "\n}\n"
    )


def derive(jar: Path, target: Path) -> list[Path]:
    """Writes all modules into `target`, formatted; returns them."""
    definitions = read_definitions(jar)
    source = jar.stem
    by_key: dict[int, list[Facts]] = {}
    for definition in definitions.values():
        if "apiKey" in definition:
            by_key.setdefault(definition["apiKey"], []).append(definition)
    family_of: dict[int, str] = {}
    written = []
    for family, members in FAMILIES.items():
        chosen: list[Facts] = []
        for member in members:
            if isinstance(member, int):
                family_of[member] = family
                # The response comes first, because the request names it.
                chosen += sorted(by_key[member], key=lambda definition: definition["type"] == "request")
            else:
                chosen.append(definitions[member])
        written.append(target / f"{family}.py")
        written[-1].write_text(write_family(chosen, source))
    missing = set(by_key) - set(family_of)
    if missing:
        raise SystemExit(f"no family for the API keys {sorted(missing)}")
    written.append(target / "index.py")
    written[-1].write_text(write_index(definitions, family_of, source))
    ruff = [sys.executable, "-m", "ruff"]
    files = [str(path) for path in written]
    settings = ["--isolated", "--target-version", "py311", "--line-length", "110"]
    subprocess.run([*ruff, "check", "--quiet", "--select", "I", "--fix", *settings[:3], *files], check=True)
    subprocess.run([*ruff, "format", "--quiet", *settings, *files], check=True)
    return written


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    derive(Path(sys.argv[1]), Path(sys.argv[2]) if len(sys.argv) > 2 else TARGET)
