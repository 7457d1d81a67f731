"""Defines the records that store the state of share partitions in a coordinator shard."""

from __future__ import annotations

from odradek.proto.kafka.messages.between_nodes import SharePartitionUpdate
from odradek.proto.kafka.schema import Message, Struct, array, int64, string, uuid


class ShareStateRecord(Message, key=16, versions="0", flexible="0+"):
    """Changes a share group's state in some partitions."""

    group_id: str = string("0+")
    updates: list[SharePartitionUpdate] = array(SharePartitionUpdate, "0+")


class QueueEnd(Struct):
    """Where a queue ended in each partition of a topic when it was deleted."""

    topic_id: bytes = uuid("0+")
    offsets: list[int] = array(int64, "0+")


class ShareStateTombstone(Message, key=17, versions="0", flexible="0+"):
    """Removes a share group's state in these topics, or with null in all."""

    group_id: str = string("0+")
    topic_ids: list[bytes] | None = array(uuid, "0+", nullable="0+", default=None)
    ends: list[QueueEnd] = array(QueueEnd, "0+", tag=0)
    """They are kept until a later tombstone names their topic."""
