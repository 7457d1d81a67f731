"""The list of a log's segments, and the rule for when the active segment must roll.

Invariants: there is always an active segment, the last; base offsets grow; every closed segment ends at or
before the next one's base. At most `MAX_LOADED` closed segments keep indexes and a file open. Source:
Kafka's LogSegments and LogSegment.shouldRoll.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from operator import attrgetter
from typing import Final

from odradek.common.slices import Steps
from odradek.proto.kafka.schema import Buffer
from odradek.storage.disk.port import Disk
from odradek.storage.log_config import LogConfig
from odradek.storage.segment.offset_index import ENTRY_SIZE as OFFSET_ENTRY_SIZE
from odradek.storage.segment.segment import MAX_RELATIVE_OFFSET, Segment
from odradek.storage.segment.time_index import ENTRY_SIZE as TIME_ENTRY_SIZE

MAX_LOADED: Final = 4
_base_offset = attrgetter("base_offset")


def must_roll(
    segment: Segment,
    config: LogConfig,
    bytes_max: int,
    size: int,
    last_offset: int,
    max_timestamp: int,
    now_ms: int,
    jitter_ms: int = 0,
) -> bool:
    """Whether the active segment must roll before an append of `size` bytes that ends at `last_offset`.

    `bytes_max` is its size limit (see `sizing`), and `max_timestamp` (ms) is that of the appended batches.
    """
    used = segment.size
    if not used:
        return False
    if used + size > bytes_max or last_offset - segment.base_offset > MAX_RELATIVE_OFFSET:
        return True
    # An index can only have become full with its newest entry.
    if segment.is_just_indexed and _has_full_index(segment, config.segment_index_bytes):
        return True
    return age_ms(segment, max_timestamp, now_ms) + jitter_ms > config.max_segment_ms


def age_ms(segment: Segment, timestamp: int, now_ms: int) -> int:
    """Return `timestamp` minus that of the segment's first batch. Without timestamps, wall-clock time counts.

    A batch that has its arrival counts with that. Raises DiskError.
    """
    first = segment.first_timestamp or segment.look_up_first_timestamp()
    if first >= 0 and timestamp >= 0:
        return timestamp - first
    segment.created_ms = segment.created_ms or now_ms  # a segment that was loaded has none
    return now_ms - segment.created_ms


def room_of(segment: Segment, config: LogConfig, bytes_max: int, jitter_ms: int) -> tuple[int, int]:
    """Return how many bytes and offsets, and up to which timestamp, can be appended before `must_roll` may hold."""
    first = segment.first_timestamp
    if first is None or first < 0:
        return 0, 0
    entries = max(len(segment.offsets), len(segment.times))
    entries_left = config.segment_index_bytes // TIME_ENTRY_SIZE - entries
    room = min(
        bytes_max - segment.size,
        MAX_RELATIVE_OFFSET - segment.next_offset + segment.base_offset,
        (entries_left - 2) * config.index_interval_bytes,
    )
    return room, first + config.max_segment_ms - jitter_ms


def roll_jitter_ms(topic: str, partition: int, config: LogConfig) -> int:
    """Return what is added to a segment's age, so that logs created together do not roll together.

    It is less than the age at which a segment rolls, so a segment that has just begun is never old enough.
    """
    jitter = min(config.segment_jitter_ms, config.max_segment_ms)
    # Any fixed number per partition spreads the rolls; no random generator is needed.
    return (partition * 0x9E3779B1 + len(topic)) % jitter if jitter > 0 else 0


def _has_full_index(segment: Segment, index_bytes: int) -> bool:
    """Whether an index has reached `segment.index.bytes`. One entry is allowed even if the limit is smaller."""
    if len(segment.offsets) >= (index_bytes // OFFSET_ENTRY_SIZE or 1):
        return True
    entries = len(segment.times)
    return entries > 0 and entries >= index_bytes // TIME_ENTRY_SIZE - 1


class Segments:
    """The segments of one log, oldest first, with lookup by offset and removal from either end."""

    __slots__ = ("_closed_bytes", "_list", "_loaded", "active", "directory", "disk", "generation")

    def __init__(self, disk: Disk, directory: str, segments: list[Segment]) -> None:
        assert segments, f"{directory}: a log without a segment"
        self.disk = disk
        self.directory = directory
        self._list = segments
        self._loaded: list[Segment] = []
        self._closed_bytes: int | None = None
        """The size of the closed segments, or None until `size` adds it up again."""
        self.active = segments[-1]
        self.generation = 0
        """Incremented when the log is truncated or unloaded, so that reads and syncs begun earlier can be discarded."""

    def __len__(self) -> int:
        return len(self._list)

    def __iter__(self) -> Iterator[Segment]:
        return iter(self._list)

    def __getitem__(self, index: int) -> Segment:
        return self._list[index]

    @property
    def size(self) -> int:
        """The bytes in all segments. Raises DiskError."""
        if self._closed_bytes is None:
            self._closed_bytes = sum(segment.size for segment in self._list[:-1])
        return self._closed_bytes + self.active.size

    def all(self) -> list[Segment]:
        """Return a copy of the list of segments, oldest first."""
        return list(self._list)

    def number_of(self, offset: int) -> int:
        """Return the list index of the segment that holds `offset`, or 0 if the offset lies before all."""
        return max(0, bisect_right(self._list, offset, key=_base_offset) - 1)

    def base_of(self, offset: int) -> int:
        """Where the segment that holds `offset` begins; `offset` itself if it lies before all."""
        return min(offset, self._list[self.number_of(offset)].base_offset)

    def read(
        self,
        offset: int,
        max_bytes: int,
        end_offset: int,
        min_one_batch: bool,
        may_block: bool = True,
        copied_max: int | None = None,
        skips_empty: bool = False,
        verifies: bool = True,
    ) -> Buffer | range:
        segment = self.active
        if offset < segment.base_offset:
            segment = self._list[self.number_of(offset)]
            self.use(segment)
        return segment.read(
            offset, max_bytes, end_offset, min_one_batch, may_block, copied_max, skips_empty, verifies
        )

    def use(self, segment: Segment) -> None:
        """Count a closed segment as loaded, and unload the one loaded longest ago if there are too many."""
        if segment is self.active or segment.is_loaded or segment in self._loaded:
            return
        self._loaded.append(segment)
        if len(self._loaded) > MAX_LOADED:
            oldest = self._loaded.pop(0)
            if oldest is not self.active:
                oldest.unload()

    def forget_trust(self) -> None:
        """Have all batches verified again at their next read."""
        for segment in self._list:
            segment.trusted.forget()

    def check_age(self, segment: Segment) -> Steps[None]:
        """Check a segment's largest timestamp against its batches, unless that was done. Raises DiskError."""
        if not segment.is_max_checked:
            self.use(segment)
            yield from segment.check_max_timestamp()

    def roll(self, base_offset: int, now_ms: int) -> Segment:
        """Begin a new active segment; the old one stays loaded for readers just behind the end."""
        old = self.active
        old.next_offset = base_offset
        self._closed_bytes = None
        self._loaded.append(old)
        if len(self._loaded) > MAX_LOADED:
            self._loaded.pop(0).unload()
        self.active = Segment.create(self.disk, self.directory, base_offset, now_ms)
        self._list.append(self.active)
        return self.active

    def take_oldest(self, count: int) -> list[Segment]:
        """Remove the oldest `count` from the log; their files are still there, and closed."""
        assert count < len(self._list), f"{self.directory}: taking {count} of {len(self._list)} segments"
        taken = self._list[:count]
        del self._list[:count]
        self._forget(taken)
        return taken

    def take_from(self, offset: int) -> list[Segment]:
        """Remove the segments that begin after `offset`, except the first; their files are closed."""
        keep = max(1, bisect_right(self._list, offset, key=_base_offset))
        taken = self._list[keep:]
        del self._list[keep:]
        self._forget(taken)
        self.active = self._list[-1]
        if self.active in self._loaded:
            self._loaded.remove(self.active)
        return taken

    def replace(self, cleaned: Segment) -> list[Segment]:
        """Replace the segments that a compacted segment covers by it. Returns the old ones, with their files closed."""
        place = slice(self.number_of(cleaned.base_offset), self.number_of(cleaned.next_offset))
        taken = self._list[place]
        self._list[place] = [cleaned]
        self._forget(taken)
        return taken

    def replace_all(self, base_offset: int, now_ms: int) -> list[Segment]:
        """Start over with one empty segment. Returns the removed segments, with their files closed."""
        taken = self._list
        self._forget(taken)
        self.active = Segment.create(self.disk, self.directory, base_offset, now_ms)
        self._list = [self.active]
        return taken

    def _forget(self, segments: list[Segment]) -> None:
        self._closed_bytes = None
        for segment in segments:
            if segment in self._loaded:
                self._loaded.remove(segment)
            segment.unload()

    def close(self) -> None:
        for segment in self._list:
            segment.unload()
        self._loaded.clear()
