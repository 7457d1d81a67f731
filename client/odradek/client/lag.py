"""The lag of groups, as `Admin.list_group_lags` returns it. The node computes it."""

from __future__ import annotations

from dataclasses import dataclass, fields
from typing import TYPE_CHECKING, Any, TypeVar

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from odradek.v1 import group_service_pb2 as pb


@dataclass(frozen=True)
class Lag:
    """How far a group is behind in a partition, a topic, or all its topics."""

    #: How many records the group has left to read, counted from its committed offset. In a partition where the group
    #: has never committed, all stored records count.
    records: int = 0
    #: How many of `records` are in partitions where the group has never committed. These records may not be a real
    #: backlog, because a consumer that starts at "latest" skips older records on purpose.
    uncertain_records: int = 0
    #: How many partitions are missing from `records`, because their leader did not respond.
    unknown_partitions: int = 0
    #: The age of the first unread record: 0 if all are read, None if unknown or not requested.
    age_ms: int | None = None
    #: The age of the oldest record that the group definitely still has to process. This age differs from `age_ms` only
    #: in partitions without a committed offset, where a consumer may have chosen to read only new records. In those
    #: partitions, records that were written before the group's last rebalance are ignored.
    certain_age_ms: int | None = None


@dataclass(frozen=True)
class PartitionLag:
    """The lag of a group in one partition. An offset is None if it is unknown or does not exist, like the
    `committed_offset` of a group that has never committed."""

    partition: int
    lag: Lag
    committed_offset: int | None
    high_watermark: int | None
    first_unread_offset: int | None = None


@dataclass(frozen=True)
class TopicLag:
    """The lag of a group in one topic, which its members read or for which it has committed offsets."""

    topic: str
    lag: Lag
    partitions: tuple[PartitionLag, ...] = ()
    #: Whether the group has members but none reads this topic. The group's total lag then excludes the topic.
    is_abandoned: bool = False


@dataclass(frozen=True)
class GroupLag:
    """How many records a group has left to read, in total and by topic. A topic is left out if you lack the permission
    to see it (Describe)."""

    group_id: str
    lag: Lag = Lag()
    topics: tuple[TopicLag, ...] = ()


_LagT = TypeVar("_LagT", Lag, PartitionLag, TopicLag)


def group_lag_of(message: pb.GroupLag) -> GroupLag:
    return GroupLag(message.group_id, _value_of(Lag, message.lag), tuple(map(_topic_lag_of, message.topics)))


def _topic_lag_of(message: pb.TopicLag) -> TopicLag:
    partitions = tuple(
        _value_of(PartitionLag, one, lag=_value_of(Lag, one.lag)) for one in message.partitions
    )
    return _value_of(TopicLag, message, lag=_value_of(Lag, message.lag), partitions=partitions)


def _value_of(cls: type[_LagT], message: Message, **given: Any) -> _LagT:
    for name in {one.name for one in fields(cls)} - given.keys():
        is_absent = message.DESCRIPTOR.fields_by_name[name].has_presence and not message.HasField(name)
        given[name] = None if is_absent else getattr(message, name)
    return cls(**given)
