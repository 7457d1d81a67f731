"""Defines the metadata records of SNS's topics and subscriptions. They are rows like those of `tables`.

They need level 22 of `odradek.data.version`. An SNS topic has no log: like an exchange, it only routes. `attributes`
and `tags` are JSON objects of strings, with AWS's names, and hold only what a client has set.

A row's `revision` counts its changes, so that two clients cannot undo each other's (`controller/queues/sns_topology`).
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.metadata.persistent_map import PersistentMap
from odradek.proto.aws.names import is_fifo_name, queue_key
from odradek.proto.kafka.schema import Message, boolean, int64, octets, string

SubscriptionKey = tuple[str, str]


class SnsTopicRecord(Message, versions="0", flexible="0+"):
    """An SNS topic. Its name ends with `.fifo` if it is a FIFO topic."""

    name: str = string("0+")
    revision: int = int64("0+")
    created_ms: int = int64("0+")
    """Tells it from an earlier topic of its name."""
    attributes: bytes = octets("0+")
    tags: bytes = octets("0+")
    is_removed: bool = boolean("0+")

    @property
    def key(self) -> str:
        return self.name


class SnsSubscriptionRecord(Message, versions="0", flexible="0+"):
    """The subscription of an SQS queue to an SNS topic. It ends with its topic, but outlives its queue."""

    topic: str = string("0+")
    subscription_id: str = string("0+")
    """A UUID, which is the last part of its ARN."""
    revision: int = int64("0+")
    queue: str = string("0+")
    """The name of the queue in SQS. A topic has at most one subscription for each."""
    endpoint: str = string("0+")
    """The queue's ARN as the client gave it, with any region and account."""
    attributes: bytes = octets("0+")
    principal: str = string("0+")
    """The subscriber, whose permissions each copy needs. Empty once ACLs have permitted the subscription."""
    client_host: str = string("0+")
    known_creators: bytes = octets("0+")
    """The accepted creators of its queue and its dead-letter queue, as a JSON object by the name of the queue."""
    is_removed: bool = boolean("0+")
    subscriber: str = string("0+", tag=0)
    """The user that has made or last changed it. Empty for a node, in an open cluster, and from release 0.5.0."""

    @property
    def key(self) -> SubscriptionKey:
        return self.topic, self.subscription_id


SnsRow = SnsTopicRecord | SnsSubscriptionRecord


class TopicSubscriptions(NamedTuple):
    """The subscriptions of one topic, by their id and by the name of their queue."""

    by_id: PersistentMap[str, SnsSubscriptionRecord]
    by_queue: PersistentMap[str, SnsSubscriptionRecord]


_NO_SUBSCRIPTIONS: Final = TopicSubscriptions(PersistentMap(), PersistentMap())
SubscriptionIndex = PersistentMap[str, TopicSubscriptions]
"""Has the subscriptions by topic. The maps of a topic stay the same objects until one of its subscriptions changes."""


def pack(entries: Mapping[str, str]) -> bytes:
    """Encode the attributes or tags of a row."""
    return json.dumps(entries, separators=(",", ":")).encode() if entries else b""


def unpack(packed: bytes) -> dict[str, str]:
    return json.loads(packed) if packed else {}


def subscriptions_of(index: SubscriptionIndex, topic: str) -> Collection[SnsSubscriptionRecord]:
    return index.get(topic, _NO_SUBSCRIPTIONS).by_id.values()


def subscription_of_queue(index: SubscriptionIndex, topic: str, queue: str) -> SnsSubscriptionRecord | None:
    return index.get(topic, _NO_SUBSCRIPTIONS).by_queue.get(queue)


def updated_subscription_index(
    index: SubscriptionIndex, changes: Mapping[SubscriptionKey, SnsSubscriptionRecord | None]
) -> Steps[SubscriptionIndex]:
    by_topic: dict[str, dict[str, SnsSubscriptionRecord | None]] = {}
    for (topic, subscription_id), row in changes.items():
        by_topic.setdefault(topic, {})[subscription_id] = row
        yield
    updated = {}
    for topic, rows in by_topic.items():
        updated[topic] = yield from _with_changes(index.get(topic, _NO_SUBSCRIPTIONS), rows)
    return (yield from index.updated_in_steps(updated))


def _with_changes(
    before: TopicSubscriptions, rows: Mapping[str, SnsSubscriptionRecord | None]
) -> Steps[TopicSubscriptions | None]:
    """Apply changes that are given by id. Returns None if no subscription is left."""
    of_queues: dict[str, SnsSubscriptionRecord | None] = {}
    for subscription_id, row in rows.items():
        if row is not None:
            of_queues[row.queue] = row
        elif removed := before.by_id.get(subscription_id):
            of_queues.setdefault(removed.queue, None)  # the queue may have a new one among these changes
        yield
    by_id = yield from before.by_id.updated_in_steps(rows)
    by_queue = yield from before.by_queue.updated_in_steps(of_queues)
    return TopicSubscriptions(by_id, by_queue) if by_id else None


def changed_fifo_sources(
    counts: Mapping[str, int],
    before: Mapping[SubscriptionKey, SnsSubscriptionRecord],
    changes: Mapping[SubscriptionKey, SnsSubscriptionRecord | None],
) -> Steps[dict[str, int | None]]:
    """Return the changes to `MetadataImage.sns_fifo_sources`, in which None removes a queue."""
    changed: dict[str, int] = {}
    for key, row in changes.items():
        for one, step in (before.get(key), -1), (row, 1):
            if one is not None and is_fifo_name(one.topic) and not is_fifo_name(one.queue):
                queue = queue_key(one.queue)
                changed[queue] = changed.get(queue, counts.get(queue, 0)) + step
        yield
    return {queue: count or None for queue, count in changed.items()}
