"""Builds a follower's Fetch and ListOffsets requests. Source: KIP-227, KIP-903 (the broker epoch), KIP-595."""

from __future__ import annotations

from struct import Struct
from typing import Final

from odradek.node.partition.partition import LocalPartition
from odradek.node.replication.config import ReplicationConfig
from odradek.node.replication.follower.session_handler import FetchRequestData
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchRequest, FetchResponse
from odradek.proto.kafka.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from odradek.proto.kafka.primitives import uvarint
from odradek.proto.kafka.timestamps import EARLIEST_LOCAL

__all__ = ["FetchRequest", "FetchResponse", "ListOffsetsRequest", "ListOffsetsResponse"]

FETCH_VERSION: Final = 17
BY_NAME_VERSION: Final = 12
LIST_OFFSETS_VERSION: Final = 8
READS_TO_LOG_END: Final = -3
"""The replica id with which a node reads above the high watermark without being a follower, like a future replica in
Kafka. Any other client that sends it is a consumer."""

ListedOffset = ListOffsetsResponse.ListOffsetsPartitionResponse

# The parts of a Fetch of FETCH_VERSION. An `x` is a zero: read_uncommitted, or no tagged fields.
_HEAD: Final = Struct(">iiixii")  # wait, least and most bytes, session id and epoch
_POSITION: Final = Struct(">16sBiiqiqixx")  # a topic with one partition
_FORGOTTEN: Final = Struct(">16sBix")
_TAIL: Final = Struct(">4siqx")
_ONE_PARTITION: Final = 2
_EMPTY: Final = b"\1"
_BEFORE_REPLICA_STATE: Final = _EMPTY + bytes((1, 1, 13))  # no rack; one tagged field, its tag and its size


def fetch_request(
    ask: FetchRequestData, node_id: int, broker_epoch: int, config: ReplicationConfig, max_bytes: int
) -> bytes:
    """Encode the body of a Fetch. Each partition repeats its topic, which is cheaper than grouping them."""
    session_id, session_epoch, mentioned, forgotten, wait_ms = ask
    head = _HEAD.pack(wait_ms, config.fetch_bytes_min, max_bytes, session_id, session_epoch)
    parts = [head, uvarint(len(mentioned) + 1)]
    for one in mentioned:
        position = one.leader_epoch, one.fetch_offset, one.last_epoch, one.log_start_offset
        parts.append(
            _POSITION.pack(one.topic_id, _ONE_PARTITION, one.index, *position, config.fetch_bytes_max)
        )
    parts.append(uvarint(len(forgotten) + 1) if forgotten else _EMPTY)
    for topic_id, index in forgotten:
        parts.append(_FORGOTTEN.pack(topic_id, _ONE_PARTITION, index))
    parts.append(_TAIL.pack(_BEFORE_REPLICA_STATE, node_id, broker_epoch))
    return b"".join(parts)


def batch_request(partition: LocalPartition, offset: int) -> FetchRequest:
    """Build a Fetch of `BY_NAME_VERSION` for the one batch that holds `offset`. It reports no follower's position."""
    asked = FetchRequest.FetchPartition(
        partition=partition.index,
        current_leader_epoch=partition.replica.leader_epoch,
        fetch_offset=offset,
        partition_max_bytes=1,
    )
    topic = FetchRequest.FetchTopic(topic=partition.topic, partitions=[asked])
    return FetchRequest(replica_id=READS_TO_LOG_END, max_bytes=1, topics=[topic])


def list_offsets_request(partition: LocalPartition, node_id: int, position: int) -> ListOffsetsRequest:
    """Build a request for the leader's log end offset (LATEST) or log start offset (EARLIEST_LOCAL).

    With the latter, the leader of a tiered log sends its producer state."""
    asked = ListOffsetsRequest.ListOffsetsPartition(
        partition_index=partition.index,
        current_leader_epoch=partition.replica.leader_epoch,
        timestamp=position,
    )
    topic = ListOffsetsRequest.ListOffsetsTopic(name=partition.topic, partitions=[asked])
    return ListOffsetsRequest(
        replica_id=node_id, topics=[topic], include_producers=position == EARLIEST_LOCAL
    )


def listed_offset(response: ListOffsetsResponse) -> ListedOffset | ErrorCode:
    """Return the answer, or the error, of the only partition in the response."""
    for topic in response.topics:
        for answered in topic.partitions:
            error = ErrorCode(answered.error_code)
            return answered if error is ErrorCode.NONE else error
    return ErrorCode.UNKNOWN_SERVER_ERROR
