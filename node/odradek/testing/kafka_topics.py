"""The topics of a Kafka request, for faults that concern one topic. Pure.

A request may be refused in part, for one topic: `without_topic` and `only_topic` divide it, `add` joins the
answers.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple, TypeVar

from odradek.node.api.kafka.table import TABLE
from odradek.proto.kafka.api import APIS
from odradek.proto.kafka.schema import ZERO_UUID, Message

M = TypeVar("M", bound=Message)
TopicName = Callable[[bytes], str | None]
"""The name of a topic id."""


class TopicArray(NamedTuple):
    """Where requests name topics. `name` and `id`: fields of an element; `name` "" where the elements are names."""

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
"""The APIs whose requests are about topics that each have an answer of their own."""


def topics_of(api: str, request: Message, topic_name: TopicName) -> list[str]:
    """The topics that a request names, also by their ids."""
    return [
        name
        for array in TOPICS.get(api, ())
        for one in getattr(request, array.array) or ()
        if (name := _name_of(array, one, topic_name)) is not None
    ]


def only_topic(api: str, request: M, topic: str, topic_name: TopicName) -> M:
    """The request as if it were for this topic alone."""
    return _filtered(api, request, lambda array, one: _name_of(array, one, topic_name) == topic)


def without_topic(api: str, request: M, topic: str, topic_name: TopicName) -> M:
    """The request as if it had not named the topic. A Fetch does not wait, for its answer is there already."""
    rest = _filtered(api, request, lambda array, one: _name_of(array, one, topic_name) != topic)
    if api == "Fetch":
        rest.max_wait_ms = 0  # type: ignore[attr-defined]
    return rest


def add(response: Message, more: Message) -> None:
    """Append the slots of `more`, an answer of the same class, to those of `response`."""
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
