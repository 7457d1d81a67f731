"""What consumers of a classic group tell each other: subscriptions and assignments, as all Kafka clients write them.

Version 0 of both is written, which every client reads; of other versions the part that all share is read. Pure.
Source: ConsumerProtocolSubscription.json, ConsumerProtocolAssignment.json; see also `subscription`.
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
    """The bytes are no assignment."""


def encode_subscription(topics: Iterable[str]) -> Steps[bytes]:
    names = yield from collect(map(_string, (yield from in_order(set(topics)))))
    return b"".join([_HEAD.pack(0, len(names)), *names, _NO_USER_DATA])


def encode_assignment(assignment: Assignment, user_data: bytes | None = None) -> Steps[bytes]:
    """`user_data` is the last field. Only the member that gets the assignment reads it."""
    out = [_HEAD.pack(0, len(assignment))]
    for topic, partitions in (yield from in_order(assignment.items())):
        out.append(_string(topic))
        out.append(struct.pack(f">i{len(partitions)}i", len(partitions), *partitions))
        yield
    out.append(_NO_USER_DATA if user_data is None else _INT.pack(len(user_data)) + user_data)
    return b"".join(out)


def decode_assignment(data: bytes) -> Steps[dict[str, list[int]]]:
    """Partition numbers by topic; none at all for empty bytes. Raises MalformedAssignmentError."""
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
    """The topics, or None when the bytes are no subscription."""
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
