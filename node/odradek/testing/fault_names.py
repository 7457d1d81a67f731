"""Validates the API names and error names that a test gives for a fault.

An unknown name is rejected with similar names as soon as the test sets the fault. Kafka's
APIs are named as in Kafka ("Produce"), calls of gRPC by service and method ("RecordService/Publish"). Kafka's
name also stands for the gRPC calls that do the same work.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from difflib import get_close_matches
from functools import cache
from importlib import import_module
from typing import Any, Final

from odradek.proto.kafka.errors import ErrorCode
from odradek.testing.kafka_topics import CLIENT_APIS, TOPICS

_SERVICES: Final = (
    "record_service",
    "queue_service",
    "log_service",
    "transaction_service",
    "topic_service",
    "config_service",
    "group_service",
    "cluster_service",
    "security_service",
    "backup_service",
)
_PACKAGE: Final = "odradek.v1."

KAFKA_NAMES: Final[Mapping[str, str]] = {
    "LogService/Produce": "Produce",
    "RecordService/Publish": "Produce",
    "RecordService/PublishStream": "Produce",
    "LogService/Fetch": "Fetch",
    "RecordService/Consume": "Fetch",
    "QueueService/Receive": "ShareFetch",
    "LogService/Metadata": "Metadata",
    "LogService/ListOffsets": "ListOffsets",
    "LogService/InitProducerId": "InitProducerId",
    "TransactionService/InitTransactions": "InitProducerId",
    "TransactionService/SendOffsets": "TxnOffsetCommit",
    "TransactionService/CommitTransaction": "EndTxn",
    "TransactionService/AbortTransaction": "EndTxn",
    "TransactionService/ListTransactions": "ListTransactions",
    "TransactionService/GetTransaction": "DescribeTransactions",
    "TopicService/CreateTopic": "CreateTopics",
    "TopicService/DeleteTopic": "DeleteTopics",
    "TopicService/CreatePartitions": "CreatePartitions",
    "TopicService/DeleteRecords": "DeleteRecords",
    "GroupService/ListGroups": "ListGroups",
    "GroupService/GetGroup": "DescribeGroups",
    "GroupService/DeleteGroup": "DeleteGroups",
    "GroupService/ListGroupOffsets": "OffsetFetch",
    "GroupService/SetGroupOffsets": "OffsetCommit",
    "GroupService/DeleteGroupOffsets": "OffsetDelete",
    "ConfigService/ListConfigs": "DescribeConfigs",
    "ConfigService/UpdateConfigs": "IncrementalAlterConfigs",
    "ClusterService/GetQuorum": "DescribeQuorum",
    "ClusterService/ListLogDirs": "DescribeLogDirs",
    "ClusterService/ElectLeaders": "ElectLeaders",
    "ClusterService/ListReassignments": "ListPartitionReassignments",
    "ClusterService/AlterReassignments": "AlterPartitionReassignments",
    "SecurityService/ListAcls": "DescribeAcls",
    "SecurityService/CreateAcls": "CreateAcls",
    "SecurityService/DeleteAcls": "DeleteAcls",
    "SecurityService/ListQuotas": "DescribeClientQuotas",
    "SecurityService/UpdateQuotas": "AlterClientQuotas",
    "SecurityService/ListUsers": "DescribeUserScramCredentials",
    "SecurityService/SetUser": "AlterUserScramCredentials",
    "SecurityService/DeleteUser": "AlterUserScramCredentials",
    "SecurityService/CreateToken": "CreateDelegationToken",
    "SecurityService/ListTokens": "DescribeDelegationToken",
    "SecurityService/RenewToken": "RenewDelegationToken",
    "SecurityService/DeleteToken": "ExpireDelegationToken",
}
"""The Kafka API whose faults also affect a gRPC method. `grpc_faults` adds those of the requests inside a stream."""


def api_named(name: str, *, has_grpc: bool, takes_topic: bool = False) -> str:
    """Validate the Kafka API or gRPC method that a fault names, and return its canonical name. Raises ValueError.

    `has_grpc`: the broker has a gRPC listener. `takes_topic`: the fault is for one topic, so the API must name
    topics."""
    plain = name.removeprefix("/").removeprefix(_PACKAGE)
    if "/" not in plain and plain in CLIENT_APIS:
        if takes_topic and plain not in TOPICS:
            raise ValueError(f"requests of {plain} name no topic: leave out topic=")
        return plain
    known = list(CLIENT_APIS)
    methods = grpc_methods() if has_grpc or "/" in plain else {}
    if plain in methods:
        if not has_grpc:
            raise ValueError(
                f"{plain} is a gRPC call, and this broker has no gRPC listener: create it with grpc=True"
            )
        if takes_topic and not methods[plain]:
            raise ValueError(f"requests of {plain} name no topic: leave out topic=")
        return plain
    raise ValueError(f"{name!r} is not an API of this broker{_meant(plain, [*known, *methods])}")


def error_named(name: str) -> ErrorCode:
    """Look up a Kafka error code by its name. Raises ValueError."""
    found = ErrorCode.__members__.get(name)
    if found is None or found is ErrorCode.NONE:
        names = [one for one in ErrorCode.__members__ if one != ErrorCode.NONE.name]
        raise ValueError(f"{name!r} is not an error of Kafka{_meant(name.upper(), names)}")
    return found


@cache
def grpc_methods() -> dict[str, bool]:
    """Map the name of every gRPC method to whether its messages contain topic names. Imports protobuf."""
    methods: dict[str, bool] = {}
    for module in _SERVICES:
        file = import_module(f"odradek.v1.{module}_pb2").DESCRIPTOR
        for service in file.services_by_name.values():
            for method in service.methods:
                seen: set[str] = set()
                has_topics = _names_topics(method.input_type, seen) or _names_topics(method.output_type, seen)
                methods[f"{service.name}/{method.name}"] = has_topics
    return methods


def _names_topics(descriptor: Any, seen: set[str]) -> bool:
    if descriptor.full_name in seen:
        return False
    seen.add(descriptor.full_name)
    for field in descriptor.fields:
        if field.name == "sequences":  # names topics, but only in transactional calls
            continue
        if field.message_type is None:
            if field.name in ("topic", "topics"):
                return True
        elif _names_topics(field.message_type, seen):
            return True
    return False


def _meant(name: str, known: Iterable[str]) -> str:
    """Build the "did you mean" part of an error message from the known names that resemble `name`."""
    lower = {one.lower(): one for one in known}
    method = {one.rpartition("/")[2]: one for one in lower}
    near = get_close_matches(name.lower(), lower, n=3, cutoff=0.6)
    near += [
        method[one] for one in get_close_matches(name.lower().rpartition("/")[2], method, n=2, cutoff=0.8)
    ]
    found = list(dict.fromkeys(lower[one] for one in near))
    return f"; did you mean {' or '.join(found)}?" if found else ""
