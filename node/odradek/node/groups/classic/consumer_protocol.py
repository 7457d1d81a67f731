"""Encodes and decodes the subscriptions and assignments that consumers exchange in JoinGroup and SyncGroup.

It writes version 0, which every client reads. It reads only the leading fields that all versions share (KIP-429,
KIP-792 and KIP-881 append to them). The coordinator itself reads only the subscribed topics, whose offsets must not
expire or be deleted.

Source: ConsumerProtocolSubscription.json, ConsumerProtocolAssignment.json.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from odradek.common.slices import Steps, finish, in_order
from odradek.proto.kafka.codec import DecodeError, decode_steps, encode_steps
from odradek.proto.kafka.messages.consumer_protocol import (
    ConsumerProtocolAssignment,
    ConsumerProtocolSubscription,
)
from odradek.proto.kafka.schema import Message, Struct, array, int32, string

CONSUMER_PROTOCOL_TYPE = "consumer"
_VERSION = bytes(2)

Assignment = Mapping[str, Sequence[int]]
"""Partition numbers by topic."""


class MalformedAssignmentError(ValueError):
    """A member's assignment is not in the format of the consumer protocol."""


class _SubscribedTopics(Message, versions="0"):
    """A subscription up to its user data, which may be malformed."""

    topics: list[str] = array(string, "0+")


class _AssignedTopics(Message, versions="0"):
    """An assignment up to its user data, which may be malformed."""

    topics: list[_AssignedTopics.Topic] = array("Topic", "0+")

    class Topic(Struct):
        name: str = string("0+")
        partitions: list[int] = array(int32, "0+")


def encode_subscription(topics: Iterable[str]) -> Steps[bytes]:
    message = ConsumerProtocolSubscription(topics=(yield from in_order(set(topics))))
    return b"".join((yield from encode_steps(message, 0, bytearray(_VERSION))))


def encode_assignment(assignment: Assignment, user_data: bytes | None = None) -> Steps[bytes]:
    """Encode one member's assignment. Only that member reads `user_data`, which is the last field."""
    message = ConsumerProtocolAssignment(user_data=user_data)
    for topic, partitions in (yield from in_order(assignment.items())):
        message.assigned_partitions.append(message.TopicPartition(topic=topic, partitions=list(partitions)))
        yield
    return b"".join((yield from encode_steps(message, 0, bytearray(_VERSION))))


def decode_assignment(data: bytes) -> Steps[dict[str, list[int]]]:
    """Decode an assignment into partitions by topic. Empty bytes assign nothing. Raises MalformedAssignmentError."""
    if not data:
        return {}
    try:
        message = yield from decode_steps(_AssignedTopics, 0, data, len(_VERSION))
    except DecodeError as error:
        raise MalformedAssignmentError(str(error)) from None
    assignment: dict[str, list[int]] = {}
    for topic in message.topics:
        assignment.setdefault(topic.name, []).extend(topic.partitions)
        yield
    return assignment


def subscribed_topics(metadata: bytes) -> frozenset[str] | None:
    """Return the topics in a member's subscription, or None if the metadata is not a subscription."""
    return finish(subscribed_topics_steps(metadata))


def subscribed_topics_steps(metadata: bytes) -> Steps[frozenset[str] | None]:
    try:
        message = yield from decode_steps(_SubscribedTopics, 0, metadata, len(_VERSION))
    except DecodeError:
        return None
    return None if metadata[0] & 0x80 else frozenset(message.topics)  # no version is negative
