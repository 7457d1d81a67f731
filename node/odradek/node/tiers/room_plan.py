"""Chooses the segments of tiered logs that leave a disk which is short of room, whatever their local retention.

Stored segments go first, since they need no upload, then closed ones, and active ones last. Within each of these
stages the largest log gives up its oldest segment. So small logs keep their retention, and objects are large.
"""

from __future__ import annotations

import heapq
from collections.abc import Sequence
from enum import IntEnum
from typing import Final, NamedTuple

from odradek.common.slices import Steps
from odradek.storage.segment.sizing import SMALL_OBJECT_BYTES

UPLOADS_MAX: Final = 64
"""The most segments that one plan has uploaded. That keeps the uploads busy until the next plan."""
_KEPT_OPEN_PART: Final = 64
"""The active segments that are too small to be closed take at most this part of the volume together."""


class SegmentStage(IntEnum):
    """How far a segment is from leaving the disk."""

    BELOW_START = 0
    STORED = 1
    CLOSED = 2
    ACTIVE = 3


class LocalSegment(NamedTuple):
    """A segment with records. `end_offset` is exclusive."""

    stage: SegmentStage
    size: int
    end_offset: int


def plan_room(
    logs: Sequence[Sequence[LocalSegment]], lacking_bytes: int, volume_bytes: int
) -> Steps[dict[int, int]]:
    """Return the offsets below which logs are to be freed, by position. Each log has its oldest segment first."""
    # If other data keeps the disk short, a trickle of writes must not become an object each.
    active_bytes_min = min(SMALL_OBJECT_BYTES, volume_bytes // _KEPT_OPEN_PART // max(len(logs), 1))
    oldest: list[tuple[SegmentStage, int, int, int]] = []
    for position, segments in enumerate(logs):
        if segments:
            heapq.heappush(oldest, (segments[0].stage, -sum(one.size for one in segments), position, 0))
        yield

    ends = {}
    uploads = 0
    while oldest and lacking_bytes > 0 and uploads < UPLOADS_MAX:
        stage, negative_size, position, number = heapq.heappop(oldest)
        segments = logs[position]
        segment = segments[number]
        if stage is SegmentStage.ACTIVE and segment.size < active_bytes_min:
            break
        ends[position] = segment.end_offset
        lacking_bytes -= segment.size
        uploads += stage > SegmentStage.STORED
        if number + 1 < len(segments):
            following = segments[number + 1].stage, negative_size + segment.size, position, number + 1
            heapq.heappush(oldest, following)
        yield
    return ends
