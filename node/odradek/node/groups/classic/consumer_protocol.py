"""Encodes and decodes the subscriptions and assignments that consumers exchange in JoinGroup and SyncGroup.

It writes version 0, which every client reads. It reads only the leading fields that all versions share (KIP-429,
KIP-792 and KIP-881 append to them). The coordinator itself reads only the subscribed topics, whose offsets must not
expire or be deleted.

Source: ConsumerProtocolSubscription.json, ConsumerProtocolAssignment.json.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Mapping, Sequence

from odradek.common.slices import Steps, collect, finish, in_order
from odradek.proto.kafka.source import ELEMENTS_PER_STEP

CONSUMER_PROTOCOL_TYPE = "consumer"
_SHORT = struct.Struct(">h")
_INT = struct.Struct(">i")
_HEAD = struct.Struct(">hi")
_NO_USER_DATA = _INT.pack(-1)

Assignment = Mapping[str, Sequence[int]]
"""Partition numbers by topic."""


class MalformedAssignmentError(ValueError):
    """A member's assignment is not in the format of the consumer protocol."""


def encode_subscription(topics: Iterable[str]) -> Steps[bytes]:
    names = yield from collect(map(_string, (yield from in_order(set(topics)))))
    return b"".join([_HEAD.pack(0, len(names)), *names, _NO_USER_DATA])


def encode_assignment(assignment: Assignment, user_data: bytes | None = None) -> Steps[bytes]:
    """Encode one member's assignment. Only that member reads `user_data`, which is the last field."""
    out = [_HEAD.pack(0, len(assignment))]
    for topic, partitions in (yield from in_order(assignment.items())):
        out.append(_string(topic))
        out.append(struct.pack(f">i{len(partitions)}i", len(partitions), *partitions))
        yield
    out.append(_NO_USER_DATA if user_data is None else _INT.pack(len(user_data)) + user_data)
    return b"".join(out)


def decode_assignment(data: bytes) -> Steps[dict[str, list[int]]]:
    """Decode an assignment into partitions by topic. Empty bytes assign nothing. Raises MalformedAssignmentError."""
    if not data:
        return {}
    try:
        _, count = _HEAD.unpack_from(data, 0)
        position = _HEAD.size
        assignment: dict[str, list[int]] = {}
        for _ in range(count):
            (length,) = _SHORT.unpack_from(data, position)
            position += _SHORT.size
            if length < 0 or position + length > len(data):
                raise MalformedAssignmentError(f"a topic of {length} bytes at {position}")
            topic = str(data[position : position + length], "utf-8")
            position += length
            (number,) = _INT.unpack_from(data, position)
            position += _INT.size
            if not 0 <= number <= (len(data) - position) // _INT.size:
                raise MalformedAssignmentError(f"{number} partitions at {position}")
            partitions = struct.unpack_from(f">{number}i", data, position)
            position += number * _INT.size
            assignment.setdefault(topic, []).extend(partitions)
            yield
        return assignment
    except (struct.error, UnicodeDecodeError) as error:
        raise MalformedAssignmentError(str(error)) from None


def _string(text: str) -> bytes:
    data = text.encode()
    return _SHORT.pack(len(data)) + data


def subscribed_topics(metadata: bytes) -> frozenset[str] | None:
    """Return the topics in a member's subscription, or None if the metadata is not a subscription."""
    return finish(subscribed_topics_steps(metadata))


def subscribed_topics_steps(metadata: bytes) -> Steps[frozenset[str] | None]:
    if len(metadata) < _HEAD.size:
        return None
    version, count = _HEAD.unpack_from(metadata, 0)
    position = _HEAD.size
    if version < 0 or count < 0 or count > (len(metadata) - position) // _SHORT.size:
        return None
    topics: set[str] = set()
    for number in range(1, count + 1):
        if number % ELEMENTS_PER_STEP == 0:
            yield
        if position + _SHORT.size > len(metadata):
            return None
        (length,) = _SHORT.unpack_from(metadata, position)
        position += _SHORT.size
        if length < 0 or position + length > len(metadata):
            return None
        try:
            topics.add(str(metadata[position : position + length], "utf-8"))
        except UnicodeDecodeError:
            return None
        position += length
    return frozenset(topics)
