"""The consumer's position in each partition, and its buffer of fetched records.

Invariants: the records of a partition are handed out in offset order, each once, until a seek or `put_back`. Records
that arrive between a seek and its confirmation are from the old position, and are dropped. So are those of a paused
partition, which is read again from its position when it is resumed.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from odradek.client.consumer.decoding import decode_consumed
from odradek.client.records import ConsumerRecord, Position, TopicPartition

if TYPE_CHECKING:
    from odradek.v1.record_service_pb2 import PartitionRecords, Skipped


UNKNOWN: Final = -1
"""The offset of a partition whose start position the node has not resolved yet."""
_NO_GAP: Final = range(0)


class TopicPartitionState:
    """Tracks the consumer's offsets in one assigned partition. `position` is the next offset to return to the program,
    `fetched` the next one expected from the node, and `acknowledged` the one to commit (None after a start or seek)."""

    __slots__ = (
        "acknowledged",
        "fetched",
        "gap",
        "has_dropped",
        "high_watermark",
        "is_paused",
        "position",
        "reached",
        "reset",
        "seek",
        "tp",
    )

    def __init__(self, tp: TopicPartition, position: int) -> None:
        self.tp = tp
        self.position = position
        self.fetched = position
        self.acknowledged: int | None = None
        self.reached = UNKNOWN
        """The furthest offset that the program had read or committed before any of its seeks."""
        self.gap = _NO_GAP
        """The latest range of offsets that the position skipped: transaction markers, aborted or compacted records."""
        self.reset: tuple[int, int] | None = None
        """After an offset reset since the last seek: the offset that was out of range, and the one that replaced it."""
        self.high_watermark = -1
        self.is_paused = False
        self.has_dropped = False
        """Records were dropped while the partition was paused, so resuming has to seek back."""
        self.seek: tuple[int, Position] | None = None
        """The request id and position of the newest seek that the node has not confirmed."""

    @property
    def resume_position(self) -> Position | None:
        """The position from which a new stream continues this partition; None to start as for a new partition."""
        if self.seek is not None:
            return self.seek[1]
        return None if self.position == UNKNOWN else Position.at(self.position)

    def past_gap(self, offset: int) -> int:
        """Advance `offset` to the end of the latest skipped range (markers, aborted records) if it lies in it."""
        return self.gap.stop if offset in self.gap else offset

    def past_reset(self, offset: int) -> int:
        """Replace an offset that a reset has left behind. Committing it would cause a second reset, and a loss."""
        if self.reset is None:
            return offset
        out_of_range, chosen = self.reset
        is_deleted = 0 <= offset <= out_of_range < chosen
        is_truncated = max(chosen, self.position) < offset <= out_of_range
        return chosen if is_deleted or is_truncated else offset

    def skip_to(self, offset: int) -> None:
        self.gap = range(
            self.gap.start if self.gap and self.gap.stop == self.position else self.position, offset
        )
        self.position = offset

    def move_to(self, offset: int) -> None:
        self.gap = _NO_GAP
        self.position = self.fetched = offset
        self.has_dropped = False


class _Chunk:
    """The records of one partition from one response, in offset order. Those before `next` were handed out."""

    __slots__ = ("next", "progress", "records", "size_bytes", "skips_to")

    def __init__(self, progress: TopicPartitionState, records: list[ConsumerRecord], size_bytes: int) -> None:
        self.progress = progress
        self.records = records
        self.size_bytes = size_bytes
        self.next = 0
        self.skips_to = UNKNOWN

    @property
    def left(self) -> int:
        return len(self.records) - self.next


class FetchBuffer:
    """Holds fetched records in order of arrival. `size_bytes` counts a chunk until its last record is handed out."""

    def __init__(self) -> None:
        self._chunks: deque[_Chunk] = deque()
        self._count = self.size_bytes = 0

    def __len__(self) -> int:
        return self._count

    def add(self, progress: TopicPartitionState, arrived: PartitionRecords) -> int:
        """Buffer the arrived records, except stale ones and duplicates. Returns how many were dropped."""
        progress.high_watermark = arrived.high_watermark
        records = decode_consumed(arrived, *progress.tp)
        count = len(records)
        if count == 0:
            return 0
        if progress.seek is not None:
            return count
        if progress.position == UNKNOWN:
            progress.position = records[0].offset
        if progress.is_paused:
            progress.has_dropped = True
            return count
        if records[0].offset < progress.fetched:
            records = [record for record in records if record.offset >= progress.fetched]
            if not records:
                return count
        self._chunks.append(_Chunk(progress, records, arrived.size_bytes))
        self.size_bytes += arrived.size_bytes
        progress.fetched = records[-1].offset + 1
        self._count += len(records)
        return count - len(records)

    def put_back(self, progress: TopicPartitionState, records: list[ConsumerRecord]) -> None:
        """Hand out the records that were last taken of a partition once more, before all others."""
        chunk = _Chunk(progress, records, 0)
        if progress.position > records[-1].offset + 1:
            chunk.skips_to = progress.position
        self._chunks.appendleft(chunk)
        self._count += len(records)
        progress.position = records[0].offset
        progress.gap = _NO_GAP  # a commit may pass only a gap that is behind the position

    def skip(self, progress: TopicPartitionState, skipped: Skipped) -> None:
        """Advance the position over offsets without records, once the buffered records before them are taken."""
        progress.high_watermark = skipped.high_watermark
        if progress.seek is not None or not UNKNOWN < progress.fetched < skipped.offset:
            return
        if progress.is_paused:
            progress.has_dropped = True
            return
        progress.fetched = skipped.offset
        last = self._last_chunk(progress)
        if last is None:
            progress.skip_to(skipped.offset)
        else:
            last.skips_to = skipped.offset

    def drop(self, progress: TopicPartitionState) -> int:
        """Discard the buffered records of a partition, and return their number."""
        dropped = self.truncate(progress, 0)
        if dropped:
            progress.fetched = progress.position
        return dropped

    def truncate(self, progress: TopicPartitionState, offset: int) -> int:
        """Discard the buffered records of a partition from `offset` on, and count them. The caller sets `fetched`."""
        dropped = 0
        for chunk in self._chunks:
            if chunk.progress is progress:
                kept = [one for one in chunk.records[chunk.next :] if one.offset < offset]
                dropped += chunk.left - len(kept)
                chunk.records, chunk.next = kept, 0
        if dropped:
            self._chunks = deque(chunk for chunk in self._chunks if chunk.left)
            self._count -= dropped
            self.size_bytes = sum(chunk.size_bytes for chunk in self._chunks)
        return dropped

    def move(self, progress: TopicPartitionState, offset: int) -> None:
        """Apply an offset reset: new records begin at `offset`, and those already buffered are handed out first."""
        progress.fetched, progress.gap = offset, _NO_GAP
        last = self._last_chunk(progress)
        if last is None:
            progress.position = offset
        else:
            last.skips_to = offset

    def _last_chunk(self, progress: TopicPartitionState) -> _Chunk | None:
        return next((chunk for chunk in reversed(self._chunks) if chunk.progress is progress), None)

    def clear(self) -> None:
        for chunk in self._chunks:
            chunk.progress.fetched = chunk.progress.position
        self._chunks.clear()
        self._count = self.size_bytes = 0

    def peek(self, most: int) -> list[ConsumerRecord]:
        """Return up to `most` of the next records without removing them."""
        records: list[ConsumerRecord] = []
        for chunk in self._chunks:
            if len(records) == most:
                break
            records += chunk.records[chunk.next : chunk.next + most - len(records)]
        return records

    def take(self, most: int) -> tuple[TopicPartitionState, list[ConsumerRecord]] | None:
        """Remove and return up to `most` of the next records, all of one partition, and advance its position."""
        if not self._chunks:
            return None
        chunk = self._chunks[0]
        progress = chunk.progress
        records = chunk.records[chunk.next : chunk.next + most]
        chunk.next += len(records)
        self._count -= len(records)
        progress.position = records[-1].offset + 1
        if chunk.next == len(chunk.records):
            self.size_bytes -= self._chunks.popleft().size_bytes
            if chunk.skips_to != UNKNOWN:
                progress.skip_to(chunk.skips_to)
        return progress, records
