"""Defines the copies of messages, and the batches in which they wait for their partition. Pure."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import Entry, build_new_batch

BATCH_BYTES_MAX: Final = 1024 * 1024
"""A batch takes no further copy beyond this size."""
LARGE_BATCH_BYTES: Final = 256 * 1024
"""A larger batch needs room in the `budget`, and shares no request."""

OnWritten = Callable[[list[int], int, str], None]
"""Takes the numbers of messages of which a copy has ended, the size of these copies, and why they failed, or ""."""


@dataclass(frozen=True, slots=True)
class CopyTarget:
    """The partition that stores a queue's copy of a message."""

    topic: str
    partition: int
    max_message_bytes: int
    is_alias: bool
    """Whether the queue only stands for the topic, which is then not deleted with it."""
    is_optional: bool
    """Whether a copy that the topic's settings refuse is left out, instead of failing its message."""


@dataclass(slots=True)
class RecordCopy:
    """A message as the record for one queue, with a size that is at least the record's."""

    to: CopyTarget
    entry: Entry
    size: int


class BatchPart:
    """What one publisher has in a batch: the numbers of its messages, and the size of their copies."""

    __slots__ = ("numbers", "size")

    def __init__(self) -> None:
        self.numbers: list[int] = []
        self.size = 0


class CopyBatch:
    """Copies for one partition, which are stored or fail together. Times are those of the event loop, in seconds."""

    __slots__ = (
        "came_s",
        "deadline_s",
        "entries",
        "error",
        "failed_attempts",
        "is_dead",
        "parts",
        "producer",
        "reason",
        "room",
        "silent_leader",
        "size",
        "stored_before_s",
        "to",
    )

    def __init__(self, to: CopyTarget, is_dead: bool) -> None:
        self.to = to
        self.is_dead = is_dead
        """Whether the copies are dead letters."""
        self.entries: list[Entry] = []
        self.parts: dict[OnWritten, BatchPart] = {}
        self.size = 0
        self.room = min(to.max_message_bytes, BATCH_BYTES_MAX)
        """How many more bytes the batch takes."""
        self.came_s = 0.0
        """When the last copy was added."""
        self.stored_before_s = 0.0
        """When a batch that this one waited behind was last stored."""
        self.producer: tuple[int, int, int] | None = None
        """The producer id, epoch and sequence of all attempts. None until the batch is sealed."""
        self.deadline_s = 0.0
        self.failed_attempts = 0
        self.error = ErrorCode.NONE
        """Why the last attempt has failed. `reason` may say more."""
        self.reason = ""
        self.silent_leader: int | None = None
        """The leader that has left the last request with this batch unanswered."""

    def add(self, copy: RecordCopy, on_written: OnWritten, number: int, now_s: float) -> None:
        assert self.producer is None, "a leader would take a batch that has changed for a new one"
        part = self.parts.get(on_written)
        if part is None:
            part = BatchPart()
            self.parts[on_written] = part
        part.numbers.append(number)
        part.size += copy.size
        self.entries.append(copy.entry)
        self.size += copy.size
        self.room -= copy.size
        self.came_s = now_s

    def seal(self, producer: tuple[int, int, int], timeout_s: float) -> None:
        """End the collecting. The timeout does not count the wait behind batches that were stored."""
        self.producer = producer
        self.room = 0
        self.deadline_s = max(self.came_s, self.stored_before_s) + timeout_s

    def encode(self) -> bytearray:
        """Return the record batch for one attempt. Each needs its own, because a log sets the offsets in place."""
        assert self.producer is not None
        producer_id, epoch, sequence = self.producer
        return build_new_batch(
            self.entries, producer_id=producer_id, producer_epoch=epoch, base_sequence=sequence
        )


OnAnswer = Callable[[CopyBatch, ErrorCode, str], None]
"""Takes the result of one attempt: an error and its reason, or NONE once each in-sync replica has synced it."""
