"""Defines the keys and values of Kafka's records in `__consumer_offsets`, as far as the view has them.

A key begins with its type and a value with its version, as int16. Offsets and classic groups have version 3, the last
that is not flexible, because Burrow and other monitors read no later one.

Source: `common/message/*.json` of Kafka's group coordinator.
"""

from __future__ import annotations

import struct
from typing import Final

from odradek.common.slices import Steps
from odradek.node.groups.commands import CommittedOffset
from odradek.proto.kafka.codec import encode_steps
from odradek.proto.kafka.schema import Message, Struct, array, int32, int64, octets, string

OFFSET_COMMIT: Final = 1
_INT16: Final = struct.Struct(">h")
_OFFSET_HEAD: Final = struct.Struct(">hqih")
_EXPIRING_OFFSET_HEAD: Final = struct.Struct(">hqh")


class GroupMetadataValue(Message, key=2, versions="3"):
    """A classic group. Its key is the group id."""

    class Member(Struct):
        member_id: str = string("0+")
        instance_id: str | None = string("0+", nullable="0+", default=None)
        client_id: str = string("0+")
        client_host: str = string("0+")
        rebalance_timeout_ms: int = int32("0+")
        session_timeout_ms: int = int32("0+")
        subscription: bytes = octets("0+")
        assignment: bytes = octets("0+")

    protocol_type: str = string("0+")
    generation: int = int32("0+")
    protocol: str | None = string("0+", nullable="0+", default=None)
    leader: str | None = string("0+", nullable="0+", default=None)
    state_timestamp_ms: int = int64("0+")
    members: list[GroupMetadataValue.Member] = array(Member, "0+")


def key_of(kind: int | None, *names: str) -> bytes:
    """Encode a key that consists of names. That of an offset goes on with the partition, as int32."""
    encoded = [name.encode("utf-8", "surrogateescape") for name in names]
    return _INT16.pack(kind) + b"".join(_INT16.pack(len(name)) + name for name in encoded)


def value_of(value: Message) -> Steps[bytes]:
    version = value.INFO.versions.last
    return b"".join([_INT16.pack(version), *(yield from encode_steps(value, version))])


def offset_value(committed: CommittedOffset) -> bytes:
    """Encode an OffsetCommitValue without the codec, as there may be millions. Only version 1 has an expiry."""
    offset, leader_epoch, metadata, committed_ms, expires_ms, _ = committed
    text = metadata.encode("utf-8", "surrogateescape")
    if expires_ms < 0:
        return _OFFSET_HEAD.pack(3, offset, leader_epoch, len(text)) + text + committed_ms.to_bytes(8)
    head = _EXPIRING_OFFSET_HEAD.pack(1, offset, len(text))
    return head + text + committed_ms.to_bytes(8) + expires_ms.to_bytes(8)
