"""Turns the changes of tiered storage into metadata records, and says when a topic may get it. Pure.

Each request of a broker may be repeated or come late. That does no harm, because only the present leader changes a
partition's objects, the first offset only rises, and the controller gives each begun object a new token.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping, Sequence
from random import Random
from typing import Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.controller.item_error import ItemError
from odradek.node.metadata.image import MetadataImage, ResourceType, TopicImage
from odradek.node.metadata.records import ConfigRecord, Record, RemoveTopicRecord
from odradek.node.metadata.remote_objects import RemoteObject
from odradek.node.metadata.tiers import (
    NO_TIER,
    REMOTE_STORAGE_ENABLE,
    RemoteStorageRecord,
    TierChangeRecord,
    TierImage,
    is_tiered,
)
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.tier_changes import TierChange

_TOKEN_BYTES: Final = 8


class AskedChange(NamedTuple):
    """A broker's request to change the row of a partition. `TierChange` says which fields count."""

    topic_id: bytes
    partition: int
    leader_epoch: int
    change: int
    offset: int = 0
    packed_object: bytes = b""


class StoreProbe(NamedTuple):
    """The result of having all brokers test the store: its URL, or the problem."""

    url: str = ""
    problem: str = ""
    broker_epochs: Mapping[int, int] = {}
    """The registrations that have passed."""


NOT_PROBED: Final = StoreProbe(problem="the brokers have not tested the store yet: try again")


def store_refusal(image: MetadataImage, probe: StoreProbe) -> str | None:
    """Return why no topic may get tiered storage now, or None.

    While a topic has it, no probe is needed, because a broker with another URL does not start."""
    if image.url_in_use():
        return None
    if probe.problem:
        return f"{REMOTE_STORAGE_ENABLE}=true is refused: {probe.problem}"
    if probe.broker_epochs != {one.broker_id: one.epoch for one in image.brokers.values()}:
        return f"{REMOTE_STORAGE_ENABLE}=true is refused: a broker has started during the test of the store: try again"
    return None


def consequences(
    image: MetadataImage, records: Sequence[Record], probe: StoreProbe, now_ms: int
) -> Steps[list[Record]]:
    """Return the records that must share an entry with these, which may delete topics or change their configs."""
    following: list[Record] = []
    # Even under the same URL, the store may be a new one. So the record also clears the mark.
    is_new_store = bool(probe.url) and not image.url_in_use()
    for record in records:
        yield
        if isinstance(record, RemoveTopicRecord):
            following += yield from _clear(image, image.topics_by_id[record.topic_id], now_ms)
        elif isinstance(record, ConfigRecord) and record.resource_type == ResourceType.TOPIC:
            changes = {change.name: change.value for change in record.changes}
            if is_tiered(changes) and is_new_store:
                following.append(RemoteStorageRecord(url=probe.url))
                is_new_store = False
            elif REMOTE_STORAGE_ENABLE in changes and not is_tiered(changes):
                following += yield from _clear(image, image.topic(record.resource_name), now_ms)
    return following


def _clear(image: MetadataImage, topic: TopicImage | None, now_ms: int) -> Steps[list[Record]]:
    records: list[Record] = []
    if topic is None or not image.is_tiered(topic.name):
        return records
    for index in range(len(topic.partitions)):
        if (topic.topic_id, index) in image.tiers:
            clear = TierChangeRecord(
                topic_id=topic.topic_id, partition=index, change=TierChange.CLEAR, time_ms=now_ms
            )
            records.append(clear)
        yield
    return records


def change_tier(image: MetadataImage, request: AskedChange, random: Random, now_ms: int) -> list[Record]:
    """Decide on a broker's request. Raises ItemError if it does not fit the metadata any more."""
    if request.change == TierChange.MARK:
        # The first mark stays. Its record is repeated for a broker whose snapshot is from release 0.6.0, and lacks it.
        return [RemoteStorageRecord(url=image.remote_storage_url, mark=image.store_mark or request.topic_id)]
    tier = image.tiers.get((request.topic_id, request.partition), NO_TIER)
    record = TierChangeRecord(
        topic_id=request.topic_id, partition=request.partition, change=request.change, time_ms=now_ms
    )
    if request.change == TierChange.FORGET:
        record.offset = request.offset
        is_earliest = bool(tier.dropped) and tier.dropped[0].objects.first.pack() == request.packed_object
        return [record] if is_earliest else []

    _check_leader(image, request)
    if request.change == TierChange.TRIM:
        record.offset = request.offset
        return [record] if request.offset > tier.first_offset else []
    if request.change == TierChange.BEGIN:
        try:
            new = RemoteObject.unpack(request.packed_object)
        except struct.error:
            raise ItemError(ErrorCode.INVALID_REQUEST, "the description of the object is cut short") from None
        if not tier.end_offset <= new.base_offset < new.end_offset:
            raise ItemError(ErrorCode.OFFSET_OUT_OF_RANGE, f"uploads go on at offset {tier.end_offset}")
        record.packed_object = new._replace(token=random.randbytes(_TOKEN_BYTES)).pack()
        return [record]
    if request.change == TierChange.STORE:
        return [record] if _is_begun(tier, request.packed_object) else []
    raise ItemError(ErrorCode.INVALID_REQUEST, f"{request.change} is no change that a broker may ask for")


def _check_leader(image: MetadataImage, request: AskedChange) -> None:
    topic = image.topics_by_id.get(request.topic_id)
    if topic is None or not 0 <= request.partition < len(topic.partitions):
        raise ItemError(ErrorCode.UNKNOWN_TOPIC_ID, "the topic was deleted")
    if not image.is_tiered(topic.name):
        raise ItemError(ErrorCode.INVALID_CONFIG, f"topic '{topic.name}' has no tiered storage")
    if topic.partitions[request.partition].leader_epoch != request.leader_epoch:
        raise ItemError(ErrorCode.FENCED_LEADER_EPOCH, "the partition has a later leader")


def _is_begun(tier: TierImage, packed_object: bytes) -> bool:
    """Whether the object waits to be stored. False if it is stored already; raises ItemError if it was dropped."""
    if tier.begun is not None and tier.begun.pack() == packed_object:
        return True
    if tier.stored and tier.stored.last.pack() == packed_object:
        return False
    raise ItemError(ErrorCode.OFFSET_OUT_OF_RANGE, "the object was dropped during its upload")
