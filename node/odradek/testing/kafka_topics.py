"""Finds the topics in a Kafka request, and splits the request by topic, for faults that concern one topic.

`only_topic` and `without_topic` split a request, and `add` joins the responses.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple, TypeVar

from odradek.node.api.kafka.table import TABLE
from odradek.proto.kafka.api import APIS
from odradek.proto.kafka.schema import ZERO_UUID, Message

M = TypeVar("M", bound=Message)
TopicName = Callable[[bytes], str | None]
"""Looks up the name of a topic by its id."""


class TopicArray(NamedTuple):
    """Names the fields of a Kafka request that hold its topics: the array, and each entry's topic name and topic id.
    `name` is "" for an array of plain strings."""

    array: str
    name: str = "name"
    id: str = ""


CLIENT_APIS: Final = [APIS[api.key].name for api in TABLE if not api.is_inter_broker]
"""Every API that clients may call, by Kafka's name."""

TOPICS: Final[Mapping[str, tuple[TopicArray, ...]]] = {
    "Produce": (TopicArray("topic_data", id="topic_id"),),
    "Fetch": (TopicArray("topics", "topic", "topic_id"),),
    "ListOffsets": (TopicArray("topics"),),
    "Metadata": (TopicArray("topics", id="topic_id"),),
    "OffsetCommit": (TopicArray("topics", id="topic_id"),),
    "CreateTopics": (TopicArray("topics"),),
    "DeleteTopics": (TopicArray("topics", id="topic_id"), TopicArray("topic_names", "")),
    "DeleteRecords": (TopicArray("topics"),),
    "OffsetForLeaderEpoch": (TopicArray("topics", "topic"),),
    "CreatePartitions": (TopicArray("topics"),),
    "ElectLeaders": (TopicArray("topic_partitions", "topic"),),
    "AlterPartitionReassignments": (TopicArray("topics"),),
    "OffsetDelete": (TopicArray("topics"),),
    "DescribeProducers": (TopicArray("topics"),),
    "DescribeTopicPartitions": (TopicArray("topics"),),
}
"""The topic arrays of each Kafka API whose response has a separate result for each topic."""


def topics_of(api: str, request: Message, topic_name: TopicName) -> list[str]:
    """The topics that a request names, also by their ids."""
    return [
        name
        for array in TOPICS.get(api, ())
        for one in getattr(request, array.array) or ()
        if (name := _name_of(array, one, topic_name)) is not None
    ]


def only_topic(api: str, request: M, topic: str, topic_name: TopicName) -> M:
    """Copy a request, keeping only the entries of one topic."""
    return _filtered(api, request, lambda array, one: _name_of(array, one, topic_name) == topic)


def without_topic(api: str, request: M, topic: str, topic_name: TopicName) -> M:
    """Copy a request without one topic. A Fetch gets no wait, because the topic's error is ready to be returned."""
    rest = _filtered(api, request, lambda array, one: _name_of(array, one, topic_name) != topic)
    if api == "Fetch":
        rest.max_wait_ms = 0  # type: ignore[attr-defined]
    return rest


def add(response: Message, more: Message) -> None:
    """Append the array entries of `more`, a response of the same class, to those of `response`."""
    for field in type(response).FIELDS:
        found = getattr(more, field.name)
        if field.kind == "array" and found:
            setattr(response, field.name, [*(getattr(response, field.name) or ()), *found])


def _filtered(api: str, request: M, keep: Callable[[TopicArray, Any], bool]) -> M:
    values = {field.name: getattr(request, field.name) for field in type(request).FIELDS}
    for array in TOPICS[api]:
        if values[array.array]:
            values[array.array] = [one for one in values[array.array] if keep(array, one)]
    return type(request)(**values)


def _name_of(array: TopicArray, element: Any, topic_name: TopicName) -> str | None:
    if array.name == "":
        return str(element)
    name: str | None = getattr(element, array.name)
    if name or not array.id:
        return name or None
    topic_id = getattr(element, array.id)
    return None if topic_id == ZERO_UUID else topic_name(topic_id)
