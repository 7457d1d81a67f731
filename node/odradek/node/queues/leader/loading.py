"""Builds the queue of a share partition from the state that the group's coordinator has stored."""

from __future__ import annotations

import re
from typing import Final

from odradek.common.slices import Steps
from odradek.node.metadata.awaited_topics import awaited_by
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.progress import CANCELLED_BASE, ShareProgress, progress_of
from odradek.node.queues.state.queue import ShareQueue
from odradek.node.queues.state.settings import ShareSettings
from odradek.proto.kafka.codec import DecodeError
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import SharePartitionUpdate
from odradek.storage.partition.timestamps import search_timestamp

_DURATION: Final = re.compile(r"([\d.]+)([DHMS])")
_UNIT_MS: Final = {"D": 86_400_000, "H": 3_600_000, "M": 60_000, "S": 1_000}


def restore_queue(
    ports: SharePorts,
    group_id: str,
    partition: LocalPartition,
    settings: ShareSettings,
    state: SharePartitionUpdate,
) -> Steps[ShareQueue]:
    """Return the queue as its last leader has stored it, or as it begins. Raises ShareError."""
    try:
        progress = progress_of(state)
    except DecodeError as error:
        raise ShareError(ErrorCode.CORRUPT_MESSAGE, str(error)) from None
    if state.is_reset or not state.progress:
        start = state.start_offset
        if start < 0:
            start = yield from _initial_offset(ports, group_id, partition, settings.offset_reset.strip())
        _start_at(progress, start)
    queue = ShareQueue(partition.topic, progress, settings, ports.random)
    if state.start_offset < 0:  # the next leader would choose another
        queue.has_progressed = True
    for stored in state.ranges:
        if stored.first >= CANCELLED_BASE:
            queue.skipped.cancelled[stored.first - CANCELLED_BASE] = stored.due_ms
        else:
            queue.open.restore(stored)
        yield
    return queue


def fit_to_log(queue: ShareQueue, partition: LocalPartition) -> None:
    """Make a restored queue this leader's. After an unclean election, its log lacks records that were taken."""
    progress = queue.progress
    known_end = -1
    if progress.leader_epoch >= 0:
        _, known_end = partition.end_of_epoch(progress.leader_epoch)
    kept_end = known_end if known_end >= 0 else partition.replica.log_end_offset
    queue.truncate(kept_end)
    progress.purged_end = min(progress.purged_end, kept_end)
    progress.leader_epoch = partition.replica.leader_epoch
    if queue.open.archiving:  # the last owner may have written their letters
        progress.series = 0


def _start_at(progress: ShareProgress, offset: int) -> None:
    """Forget what was taken. The counters and the places of the dead letters stay."""
    progress.first_offset = offset
    progress.accounted = offset - progress.lost_untaken
    progress.cursors = []
    progress.leader_epoch = -1
    progress.sweeps = []
    progress.waiting_offset = 0


def _initial_offset(ports: SharePorts, group_id: str, partition: LocalPartition, reset: str) -> Steps[int]:
    """Apply `share.auto.offset.reset`. Raises ShareError."""
    offsets = partition.replica.offsets
    if reset == "earliest" or partition.topic in awaited_by(ports.image(), group_id):
        return offsets.log_start
    # A new leader's high watermark may be behind records that were committed long ago.
    end = max(offsets.high_watermark, partition.replica.epoch_start_offset)
    if not reset.startswith("by_duration:"):
        return end
    age_ms = sum(float(number) * _UNIT_MS[unit] for number, unit in _DURATION.findall(reset))
    found = yield from search_timestamp(partition.log, int(max(0, ports.wall_ms() - age_ms)))
    if isinstance(found, ErrorCode):
        raise ShareError(found)
    return end if found is None else min(found.offset, end)
