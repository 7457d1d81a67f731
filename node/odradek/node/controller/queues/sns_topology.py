"""Turns changes of SNS's topics and subscriptions into metadata records, as pure functions.

A row of revision 0 is new. If its topic, or a subscription of its queue, is there already, it changes nothing, and the
caller compares the two. A row of a later revision replaces only the revision before it. If that is gone, it is refused
with RESOURCE_NOT_FOUND, and the caller applies its change to the current row. Each change may be repeated.
"""

from __future__ import annotations

from odradek.common.slices import Steps
from odradek.node.controller.item_error import ItemError
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.records import Record
from odradek.node.metadata.sns_tables import (
    SnsRow,
    SnsSubscriptionRecord,
    SnsTopicRecord,
    subscription_of_queue,
    subscriptions_of,
)
from odradek.proto.kafka.errors import ErrorCode


def change_topic(image: MetadataImage, asked: SnsTopicRecord) -> Steps[list[Record]]:
    """Raises ItemError. A topic is removed with its subscriptions."""
    current = image.sns_topics.get(asked.key)
    if not asked.is_removed and asked.revision == 0:
        return [] if current else [asked]
    if current and current.created_ms != asked.created_ms:
        current = None
    if not asked.is_removed:
        return _replace(current, asked)
    if current is None:
        return []
    records: list[Record] = [SnsTopicRecord(name=asked.name, is_removed=True)]
    for subscription in subscriptions_of(image.sns_subscription_index, asked.name):
        records.append(_removal(subscription))
        yield
    return records


def change_subscription(image: MetadataImage, asked: SnsSubscriptionRecord) -> list[Record]:
    """Raises ItemError, also for a new subscription whose topic has just been deleted."""
    current = image.sns_subscriptions.get(asked.key)
    if asked.is_removed:
        return [_removal(current)] if current else []
    if asked.revision > 0:
        return _replace(current, asked)
    if asked.topic not in image.sns_topics:
        raise ItemError(ErrorCode.RESOURCE_NOT_FOUND, f"the topic '{asked.topic}' was deleted")
    if current or subscription_of_queue(image.sns_subscription_index, asked.topic, asked.queue):
        return []
    return [asked]


def _replace(current: SnsRow | None, asked: SnsRow) -> list[Record]:
    if current == asked:
        return []
    if current is None or current.revision != asked.revision - 1:
        raise ItemError(ErrorCode.RESOURCE_NOT_FOUND, "another client has changed or deleted it")
    return [asked]


def _removal(row: SnsSubscriptionRecord) -> SnsSubscriptionRecord:
    return SnsSubscriptionRecord(topic=row.topic, subscription_id=row.subscription_id, is_removed=True)
