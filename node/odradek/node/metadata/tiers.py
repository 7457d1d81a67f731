"""Defines what the metadata holds of tiered storage: the store's URL, and a row for each partition with objects.

An object is *begun* before its upload, *stored* after it, and finally *dropped*. It leaves its row once it has been
deleted from the store, so a row may outlive its topic. All of this needs level 23 of `odradek.data.version`.

Invariants: the stored objects are in the order of their offsets and do not overlap; each ends after the first offset;
an object that was dropped is never begun or stored again.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final, NamedTuple, Self

from odradek.node.metadata.remote_objects import NO_OBJECTS, ObjectList, RemoteObject
from odradek.proto.kafka.schema import Message, Struct, array, int8, int32, int64, octets, string, uuid
from odradek.proto.tier_changes import TierChange

REMOTE_STORAGE_ENABLE: Final = "remote.storage.enable"

TierKey = tuple[bytes, int]
"""A partition's topic id and index."""


def is_tiered(configs: Mapping[str, str | None]) -> bool:
    """Whether a topic with these configs of its own has tiered storage. The setting has no default on the brokers."""
    return (configs.get(REMOTE_STORAGE_ENABLE) or "").strip().lower() == "true"


class DroppedObjects(NamedTuple):
    """Objects that have left their partition at one time, and wait to be deleted from the store."""

    dropped_ms: int
    objects: ObjectList


@dataclass(frozen=True, slots=True)
class TierImage:
    """The row of one partition. Read the first offset with `Replicas.first_offset`, which also knows the local log."""

    first_offset: int = 0
    """Retention or DeleteRecords has deleted the records below it, in both tiers."""
    stored: ObjectList = NO_OBJECTS
    begun: RemoteObject | None = None
    dropped: tuple[DroppedObjects, ...] = ()
    """The earliest come first."""

    @property
    def end_offset(self) -> int:
        """The offset below which the local log is needed no more. The next upload begins there."""
        return self.stored.last.end_offset if self.stored else self.first_offset

    def first_with(self, local_start: int) -> int:
        """Return the partition's first offset, given the start of its local log."""
        return self.first_offset if self.stored else max(self.first_offset, local_start)


NO_TIER: Final = TierImage()


class RemoteStorageRecord(Message, versions="0", flexible="0+"):
    """Sets the URL of the store that all brokers have probed, and later the id of its mark (`tiers/marked_store`)."""

    url: str = string("0+")
    mark: bytes = octets("0+", tag=0)


class TierChangeRecord(Message, versions="0", flexible="0+"):
    """Changes the row of a partition. `TierChange` says which fields each kind of change uses."""

    topic_id: bytes = uuid("0+")
    partition: int = int32("0+")
    change: int = int8("0+")
    offset: int = int64("0+")
    packed_object: bytes = octets("0+")
    time_ms: int = int64("0+")


class TierRecord(Message, versions="0", flexible="0+"):
    """Holds the whole row of a partition, in a snapshot."""

    class Dropped(Struct):
        dropped_ms: int = int64("0+")
        pages: list[bytes] = array(octets, "0+")
        size: int = int64("0+")

    topic_id: bytes = uuid("0+")
    partition: int = int32("0+")
    first_offset: int = int64("0+")
    stored_pages: list[bytes] = array(octets, "0+")
    stored_size: int = int64("0+")
    begun: bytes = octets("0+")
    dropped: list[Dropped] = array("Dropped", "0+")

    @classmethod
    def of(cls, key: TierKey, tier: TierImage) -> Self:
        return cls(
            topic_id=key[0],
            partition=key[1],
            first_offset=tier.first_offset,
            stored_pages=list(tier.stored.pages),
            stored_size=tier.stored.size,
            begun=b"" if tier.begun is None else tier.begun.pack(),
            dropped=[
                cls.Dropped(dropped_ms=one.dropped_ms, pages=list(one.objects.pages), size=one.objects.size)
                for one in tier.dropped
            ],
        )

    def image(self) -> TierImage:
        return TierImage(
            first_offset=self.first_offset,
            stored=ObjectList(tuple(self.stored_pages), self.stored_size),
            begun=RemoteObject.unpack(self.begun) if self.begun else None,
            dropped=tuple(
                DroppedObjects(one.dropped_ms, ObjectList(tuple(one.pages), one.size)) for one in self.dropped
            ),
        )


def changed_tier(tier: TierImage, record: TierChangeRecord) -> TierImage:
    """Apply a committed change, which `controller/tiers` has found to fit the row."""
    match TierChange(record.change):
        case TierChange.BEGIN:
            new = RemoteObject.unpack(record.packed_object)
            assert new.base_offset >= tier.end_offset, f"{new} begins below {tier.end_offset}"
            first_offset = tier.first_offset if tier.stored else new.base_offset
            return replace(_without_begun(tier, record.time_ms), first_offset=first_offset, begun=new)
        case TierChange.STORE:
            assert tier.begun is not None, f"{record} stores an object that was not begun"
            return replace(tier, stored=tier.stored.appended(tier.begun), begun=None)
        case TierChange.TRIM:
            if tier.begun is not None and tier.begun.end_offset <= record.offset:
                tier = _without_begun(tier, record.time_ms)
            gone, kept = tier.stored.split(record.offset)
            return replace(_with_dropped(tier, gone, record.time_ms), first_offset=record.offset, stored=kept)
        case TierChange.CLEAR:
            tier = _with_dropped(_without_begun(tier, record.time_ms), tier.stored, record.time_ms)
            return TierImage(dropped=tier.dropped)
        case TierChange.FORGET:
            earliest, *later = tier.dropped
            _, left = earliest.objects.split(record.offset)
            rest = [earliest._replace(objects=left)] if left else []
            return replace(tier, dropped=(*rest, *later))
        case TierChange.MARK:
            raise AssertionError(f"{record} is no change of a row")


def _without_begun(tier: TierImage, now_ms: int) -> TierImage:
    if tier.begun is None:
        return tier
    return replace(_with_dropped(tier, NO_OBJECTS.appended(tier.begun), now_ms), begun=None)


def _with_dropped(tier: TierImage, objects: ObjectList, now_ms: int) -> TierImage:
    if not objects:
        return tier
    return replace(tier, dropped=(*tier.dropped, DroppedObjects(now_ms, objects)))
