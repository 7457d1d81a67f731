"""Converts between the values that `Admin` takes and the messages of the gRPC API."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from odradek.client.records import TopicPartition
from odradek.client.runtime.lazy import LazyModule
from odradek.client.topic_descriptions import ConfigResource, enum_text, value_of
from odradek.v1 import config_service_pb2 as config_pb
from odradek.v1 import record_pb2
from odradek.v1 import topic_service_pb2 as topic_pb

if TYPE_CHECKING:
    from odradek.client import descriptions
    from odradek.client.descriptions import Acl
    from odradek.v1 import security_service_pb2 as security_pb
else:
    descriptions = LazyModule("odradek.client.descriptions")
    security_pb = LazyModule("odradek.v1.security_service_pb2")


def config_texts(configs: Mapping[str, str | int] | None) -> dict[str, str]:
    return {name: str(value) for name, value in (configs or {}).items()}


def assignment_messages(assignments: Iterable[Sequence[int]]) -> list[topic_pb.ReplicaAssignment]:
    return [topic_pb.ReplicaAssignment(node_ids=list(nodes)) for nodes in assignments]


def partition_messages(partitions: Iterable[TopicPartition]) -> list[record_pb2.TopicPartition]:
    return [record_pb2.TopicPartition(topic=topic, partition=partition) for topic, partition in partitions]


def resource_message(resource: ConfigResource) -> config_pb.ConfigResource:
    return config_pb.ConfigResource(type=f"CONFIG_RESOURCE_TYPE_{resource.type.upper()}", name=resource.name)


def acl_of(message: security_pb.Acl) -> Acl:
    return value_of(
        descriptions.Acl,
        message,
        **{name: enum_text(message, name) for name in ("operation", "resource_type")},
    )


def acl_message(acl: Acl) -> security_pb.Acl:
    named = acl._replace(
        operation=f"ACL_OPERATION_{acl.operation.upper()}",
        resource_type=f"ACL_RESOURCE_TYPE_{acl.resource_type.upper()}",
    )
    return security_pb.Acl(**named._asdict())
