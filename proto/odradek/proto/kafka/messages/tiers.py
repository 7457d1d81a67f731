"""The requests between nodes for tiered storage. They are written by hand."""

from __future__ import annotations

from enum import IntEnum

from odradek.proto.kafka.schema import Message, Request, int8, int16, int32, int64, octets, string, uuid


class ChangeTierResponse(Message, key=10041, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    error_message: str | None = string("0+", nullable="0+", default=None)
    metadata_offset: int = int64("0+")
    """A node that has applied the metadata up to here has the change."""


class ChangeTierRequest(Request[ChangeTierResponse], key=10041, versions="0", flexible="0+"):
    """Asks the controller to change a partition's objects. Only the present leader may, except for FORGET."""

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
