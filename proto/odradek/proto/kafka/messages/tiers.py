"""The requests between nodes for tiered storage. They are written by hand."""

from __future__ import annotations

from enum import IntEnum
from typing import TypeAlias

from odradek.proto.kafka.schema import (
    Message,
    Request,
    Struct,
    array,
    int8,
    int16,
    int32,
    int64,
    octets,
    string,
    uuid,
)


class ChangeTierResponse(Message, key=10041, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    error_message: str | None = string("0+", nullable="0+", default=None)
    metadata_offset: int = int64("0+")
    """A node that has applied the metadata up to here has the change."""


class ChangeTierRequest(Request[ChangeTierResponse], key=10041, versions="0", flexible="0+"):
    """Asks the controller to change a partition's objects. Only the present leader may, except for FORGET and MARK."""

    topic_id: bytes = uuid("0+")
    partition: int = int32("0+")
    leader_epoch: int = int32("0+")
    change: int = int8("0+")
    """A `TierChange`."""
    offset: int = int64("0+")
    packed_object: bytes = octets("0+")
    """The object to begin or to store, or the first of those to forget."""


class ProbeStep(IntEnum):
    """What a broker does with the probes of one test of the store."""

    WRITE = 0
    """Write its own."""
    READ = 1
    """Read that of another broker, which shows that both use the same store."""
    DELETE = 2
    """Delete its own."""


class ProbeStoreResponse(Message, key=10043, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    error_message: str | None = string("0+", nullable="0+", default=None)
    url: str = string("0+")


class ProbeStoreRequest(Request[ProbeStoreResponse], key=10043, versions="0", flexible="0+"):
    """Asks a broker to write, read or delete a small object in the store of tiered storage."""

    step: int = int8("0+")
    test_id: bytes = uuid("0+")
    writer_id: int = int32("0+")
    """The broker whose probe is meant."""


class ReportTiersResponse(Message, key=10045, versions="0", flexible="0+"):
    class UnreadableOffsets(Struct):
        """Offsets of a partition whose records are lost. `end_offset` is exclusive."""

        topic_id: bytes = uuid("0+")
        partition: int = int32("0+")
        start_offset: int = int64("0+")
        end_offset: int = int64("0+")
        object_name: str = string("0+")
        """The first of the objects that are missing or corrupt. Empty if no object has these offsets."""
        reason: str = string("0+")

    class LeaderTiers(Struct):
        """What only the leader of a tiered partition knows. `PartitionTiers` of the gRPC API describes the fields."""

        topic_id: bytes = uuid("0+")
        partition: int = int32("0+")
        local_start_offset: int = int64("0+")
        local_bytes: int = int64("0+")
        waiting_bytes: int = int64("0+")
        waiting_ms: int = int64("0+")
        upload_error: str = string("0+")
        transaction_offset: int = int64("0+", default=-1)
        transaction_producer_id: int = int64("0+", default=-1)
        gaps: list[ReportTiersResponse.UnreadableOffsets] = array("UnreadableOffsets", "0+")

    error_code: int = int16("0+")
    partitions: list[LeaderTiers] = array("LeaderTiers", "0+")
    lost: list[UnreadableOffsets] = array("UnreadableOffsets", "0+")
    """The objects that this broker has found missing or corrupt, also in partitions that other brokers lead."""


class ReportTiersRequest(Request[ReportTiersResponse], key=10045, versions="0", flexible="0+"):
    """Asks a broker for the state of the partitions that it leads of these tiered topics, and for lost objects."""

    class UnwantedRecords(Struct):
        """The records below `end_offset`, for which the sender's disk has no room."""

        topic_id: bytes = uuid("0+")
        partition: int = int32("0+")
        end_offset: int = int64("0+")

    topic_ids: list[bytes] = array(uuid, "0+")
    unwanted: list[UnwantedRecords] = array("UnwantedRecords", "0+", tag=0)
    """What a follower asks its leader to upload and free before the local retention is over."""


class ReadObjectResponse(Message, key=10047, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    data: bytes = octets("0+")


class ReadObjectRequest(Request[ReadObjectResponse], key=10047, versions="0", flexible="0+"):
    """Asks a broker to read a range of a stored object, for a leader that gets no answer from the store."""

    topic_id: bytes = uuid("0+")
    partition: int = int32("0+")
    base_offset: int = int64("0+")
    token: bytes = octets("0+")
    position: int = int64("0+")
    size: int = int32("0+")


LeaderTiers: TypeAlias = ReportTiersResponse.LeaderTiers
UnreadableOffsets: TypeAlias = ReportTiersResponse.UnreadableOffsets
UnwantedRecords: TypeAlias = ReportTiersRequest.UnwantedRecords
