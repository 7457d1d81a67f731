"""Defines what a share partition stores besides its open records."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.messages.between_nodes import SharePartitionUpdate, ShareRange
from odradek.proto.kafka.schema import Message, Struct, array, boolean, int32, int64, uuid
from odradek.storage.log.retention import NEVER
from odradek.storage.queue.lanes import Cursor
from odradek.storage.queue.skipped import Skipped

CANCELLED_BASE: Final = 1 << 62
"""A stored range from here on is a page of `Skipped.cancelled`, with its bits in `due_ms`. As ranges, the pages are
written only when they change, and coordinators and backups keep them without knowing them."""
REMOVED_MAX: Final = 10_000
"""The most holes among the dead letters of a partition. Each write of its state has all of them."""
_CURSOR_FIELDS: Final = 1 + len(Cursor._fields)
"""A stored cursor is its lane and its fields."""


class DeadLetterRange(Struct):
    """The offsets of a dead-letter partition among which a share partition's `count` dead letters are.

    Its lists are replaced, never changed, because the copy in a compaction's snapshot shares them."""

    topic_id: bytes = uuid("0+")
    partition: int = int32("0+")
    series: int = int64("0+")
    """The value of their header `__dlq.errors.series`."""
    first: int = int64("0+")
    end: int = int64("0+")
    count: int = int64("0+")
    is_passed: bool = boolean("0+")
    """Whether a redrive has left these dead letters behind, because the log no longer has their records."""
    removed: list[int] = array(int64, "0+", tag=0)
    """The ascending offsets of the dead letters that were redriven or dropped by their id. `count` excludes them."""
    deaths: list[int] = array(int64, "0+", tag=1)
    """Pairs of an offset in the share partition and a time. The dead records are at or after the lowest offset.

    This release writes one pair. Its time is that of the last death, which only earlier releases read."""


def first_dead(dead_letters: Iterable[DeadLetterRange]) -> int:
    """Return the offset from which the log keeps the records of these dead letters for a redrive, or NEVER."""
    return min((offset for one in dead_letters if one.count for offset in one.deaths[::2]), default=NEVER)


class ShareProgress(Message, versions="0", flexible="0+"):
    """How far a share group has come in a partition's log.

    Each offset of the log is `accounted`, `lost_untaken` or still untaken, so the three add up to the log's end. The
    sum is higher if this log has offsets that were missing from the index of an earlier leader."""

    first_offset: int = int64("0+")
    """Every record below it is taken. Without a queue index it is the only cursor."""
    cursors: list[int] = array(int64, "0+")
    """For each lane that has moved: the lane, and the fields of its `Cursor`."""
    leader_epoch: int = int32("0+", default=-1)
    """The epoch of the leader whose log the offsets refer to."""
    accounted: int = int64("0+")
    """The offset at which the group began, plus the number of records that it has taken."""
    lost_untaken: int = int64("0+")
    """How many messages the log has lost before the group took them."""
    lost_open: int = int64("0+")
    """How many open records and dead letters their logs have lost."""
    expired: int = int64("0+")
    discarded: int = int64("0+")
    """How many records have failed in a group without a destination for dead letters."""
    series: int = int64("0+")
    """A random number that the next dead letters carry, or 0 before the first.

    It is drawn anew after a write whose outcome is not known, so that a duplicate which that write may have left
    belongs to no `DeadLetterRange`."""
    dead_letters: list[DeadLetterRange] = array(DeadLetterRange, "0+")
    has_hosted_members: bool = boolean("0+", tag=7)
    """Whether hosted members fetch from the partition, and so may have locks that are not stored yet."""
    sweeps: list[int] = array(int64, "0+", tag=0)
    """The pairs of `Skipped.sweeps`."""
    waiting_offset: int = int64("0+", tag=1)
    """At the last count, no untaken record below it was a message of the group."""
    maybe_delivered_end: int = int64("0+", tag=8)
    """All `maybe_delivered` records are below it. Data of release 0.4.0 has only this field."""
    last_failure_ms: int = int64("0+", tag=9)
    """When a record was last rejected or used up its deliveries. Like the next two, it is wall ms, or 0 for never."""
    last_expiry_ms: int = int64("0+", tag=10)
    last_loss_ms: int = int64("0+", tag=11)
    refused: int = int64("0+", tag=12)
    """How many messages the full queue has refused. It is stored only together with other changes."""
    dropped: int = int64("0+", tag=13)
    """How many it has dead-lettered or discarded to stay within its length limit."""
    maybe_delivered: list[int] = array(int64, "0+", tag=20)
    """In the form of `cursors`, the records that a consumer may have had without a counted delivery."""
    delivery_bound: list[int] = array(int64, "0+", tag=21)
    """In the same form, the records that the leader may deliver before its next write. If empty, it may deliver all."""
    purged_end: int = int64("0+", tag=30)
    """The last purge has ended at this offset. The deduplication ids of the records below it do not count."""
    discards: list[int] = array(int64, "0+", tag=40)
    """How many messages were discarded, by `DiscardReason` (data format 23)."""

    @property
    def passed(self) -> int:
        """The number of offsets that are not untaken. It includes gaps of compaction that no cursor has reached."""
        return self.accounted + self.lost_untaken


def progress_of(state: SharePartitionUpdate) -> ShareProgress:
    """Decode the progress of a stored state. Raises DecodeError."""
    return decode(ShareProgress, 0, state.progress) if state.progress else ShareProgress()


def cursors_of(fields: list[int]) -> dict[int, Cursor]:
    """Return the cursors of a field of `ShareProgress` by lane."""
    starts = range(0, len(fields), _CURSOR_FIELDS)
    return {fields[at]: Cursor(*fields[at + 1 : at + _CURSOR_FIELDS]) for at in starts}


def offsets_of(fields: list[int]) -> list[int]:
    """Return only the offsets of those cursors."""
    return fields[1::_CURSOR_FIELDS]


def flattened(cursors: dict[int, Cursor]) -> list[int]:
    """Return cursors as a field of `ShareProgress`."""
    return [field for lane, cursor in cursors.items() for field in (lane, *cursor)]


def store_skipped(skipped: Skipped, progress: ShareProgress, update: SharePartitionUpdate) -> None:
    """Add the changes of `skipped` to an update that has those of the open records."""
    progress.sweeps = [field for sweep in skipped.sweeps for field in sweep]
    for page in sorted(skipped.changed_pages):
        first = CANCELLED_BASE + page
        update.cleared += first, first + 1
        if bits := skipped.cancelled.get(page):
            update.ranges.append(ShareRange(first=first, end=first + 1, due_ms=bits))
    skipped.changed_pages.clear()
