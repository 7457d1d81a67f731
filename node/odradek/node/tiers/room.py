"""Moves the records of tiered topics off a disk that is short of room, before their local retention is over.

That loses nothing, while a full disk would refuse the writes of all topics. The broker with the short disk chooses the
segments (`room_plan`), and closes its own. Their leader, which may be another broker, closes and uploads them, and
raises the log start as usual. So all replicas of a partition keep what fits on the smallest disk.

A *round* follows each measurement that finds the disk short. It repeats whatever is not done yet, so a lost request or
a new leader needs no handling.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final, NamedTuple

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.partition.partition import LocalPartition
from odradek.node.requests.router import NoAnswerError, after
from odradek.node.tiers.ports import TierPorts
from odradek.node.tiers.retention import stored_end
from odradek.node.tiers.room_plan import LocalSegment, SegmentStage, plan_room
from odradek.proto.kafka.messages.tiers import ReportTiersRequest, UnwantedRecords
from odradek.storage.directory.log_dir import LogDirectory
from odradek.storage.disk.port import DiskError
from odradek.storage.partition.upkeep import close_for_upload

log = logging.getLogger(__name__)

PATIENCE_S: Final = 5.0
"""After this long, a round no longer counts on records that have not left, as behind an open transaction."""
_PAUSE_S: Final = 0.02
_PAUSE_PER_PARTITION_S: Final = 0.0001
"""A round looks at every open partition, and other data may keep a disk short for ever."""
_REQUEST_TIMEOUT_S: Final = 2.0
_NOTICE_S: Final = 3600.0


class _Awaited(NamedTuple):
    """The earliest records of a partition that were to leave the disk, and have not."""

    end_offset: int
    patience_end: float


class Room:
    """Makes room on the disks of one broker. `visit` has the partition of a log, given by its name, visited."""

    def __init__(self, ports: TierPorts, visit: Callable[[str], None]) -> None:
        self._ports = ports
        self._replicas = ports.replicas
        self._visit = visit
        self._short: dict[LogDirectory, None] = {}
        self._has_short = asyncio.Event()
        self._awaited: dict[LogDirectory, dict[str, _Awaited]] = defaultdict(dict)
        """By the name of the log."""
        self._requests: dict[int, asyncio.Task[None]] = {}
        """The latest request to each leader."""
        self._next_notice = 0.0
        self._rounds = asyncio.create_task(self._run_rounds())

    def stop(self) -> None:
        for task in self._rounds, *self._requests.values():
            task.cancel()

    # -- on the broker that is short of room

    def on_short(self, log_dir: LogDirectory) -> None:
        self._short[log_dir] = None
        self._has_short.set()

    async def _run_rounds(self) -> None:
        while True:
            await self._has_short.wait()
            self._has_short.clear()
            short = self._short
            self._short = {}
            for log_dir in short:
                try:
                    await slices.run(log_dir.while_it_responds(self._make_room(log_dir)))
                except DiskError as error:
                    log_dir.on_error(error)
                except Exception:  # the next round may succeed
                    log.exception("bug: making room in %s failed", log_dir.path)
            await asyncio.sleep(_PAUSE_S + _PAUSE_PER_PARTITION_S * len(self._replicas.opened()))

    def _make_room(self, log_dir: LogDirectory) -> Steps[None]:
        """Run one round. Raises DiskError."""
        ends = yield from self._choose(log_dir)
        if ends and after(0) >= self._next_notice:
            self._next_notice = after(_NOTICE_S)
            log.warning("%s is short of room, so tiered records leave it before their time", log_dir.path)

        by_leader: dict[int, list[UnwantedRecords]] = defaultdict(list)
        for partition, end in ends.items():
            if partition.replica.is_leader:
                yield from self._free_as_leader(partition, end)
            elif partition.image is not None and partition.image.leader >= 0:
                yield from self._close_below(partition, end)
                unwanted = UnwantedRecords(
                    topic_id=partition.topic_id, partition=partition.index, end_offset=end
                )
                by_leader[partition.image.leader].append(unwanted)
            yield
        for leader, records in by_leader.items():
            if leader not in self._requests or self._requests[leader].done():
                self._requests[leader] = asyncio.create_task(self._ask(leader, records))

    def _choose(self, log_dir: LogDirectory) -> Steps[dict[LocalPartition, int]]:
        """Return the offsets below which partitions are to be freed, and note them as awaited. Raises DiskError."""
        earlier = self._awaited[log_dir]
        awaited = {}
        ends = {}
        movable = []
        segments = []
        for partition in list(self._replicas.opened().values()):
            yield
            if partition.log.log_dir is not log_dir or not _is_uploaded(partition):
                continue
            name = partition.log.name
            offsets = partition.log.offsets
            if name in earlier and offsets.log_start < earlier[name].end_offset <= offsets.log_end:
                awaited[name] = earlier[name]
            if name in awaited and awaited[name].patience_end <= after(0):
                ends[partition] = awaited[name].end_offset
            else:
                movable.append(partition)
                segments.append(self._segments_of(partition))

        space = log_dir.writability
        planned = yield from plan_room(segments, space.lacking_bytes, space.volume_bytes)
        for position, end in planned.items():
            ends[movable[position]] = end
            awaited.setdefault(movable[position].log.name, _Awaited(end, after(PATIENCE_S)))
        self._awaited[log_dir] = awaited
        return ends

    def _segments_of(self, partition: LocalPartition) -> list[LocalSegment]:
        local = partition.log.local
        assert local is not None, f"{partition} is not loaded"
        stored = stored_end(local.offsets, self._replicas.tier_of(partition))
        found = []
        for segment in local.segments:
            if segment.next_offset <= local.offsets.log_start:
                stage = SegmentStage.BELOW_START
            elif segment.next_offset <= stored:
                stage = SegmentStage.STORED
            else:
                stage = SegmentStage.ACTIVE if segment is local.active else SegmentStage.CLOSED
            if segment.size:
                found.append(LocalSegment(stage, segment.size, segment.next_offset))
        return found

    async def _ask(self, leader: int, unwanted: list[UnwantedRecords]) -> None:
        router = self._ports.router
        with suppress(NoAnswerError):
            request = ReportTiersRequest(unwanted=unwanted)
            await router.attempt(router.own, request, after(_REQUEST_TIMEOUT_S), to=leader)

    # -- on the leader

    def take_requests(self, unwanted: Iterable[UnwantedRecords]) -> Steps[None]:
        """Begin to free what a follower has no room for, in the partitions that are led here."""
        for records in unwanted:
            partition = self._replicas.by_key.get((records.topic_id, records.partition))
            if partition is not None and partition.replica.is_leader:
                yield from self._free_as_leader(partition, records.end_offset)
            yield

    def _free_as_leader(self, partition: LocalPartition, end: int) -> Steps[None]:
        offsets = partition.log.offsets
        if _is_uploaded(partition) and offsets.log_start < end <= offsets.log_end:
            partition.unwanted_end = max(partition.unwanted_end, end)
            yield from self._close_below(partition, end)
            self._visit(partition.log.name)

    # -- on both

    def _close_below(self, partition: LocalPartition, end: int) -> Steps[None]:
        """Close a replica's active segment if it has records below `end`."""
        local = partition.log.local
        if local is None or end <= local.active.base_offset or not local.log_dir.responds:
            return
        closing = close_for_upload(partition.log, local, self._ports.wall_ms())
        try:
            yield from local.unless_changed(closing, None)
        except DiskError as error:
            local.log_dir.on_error(error)


def _is_uploaded(partition: LocalPartition) -> bool:
    """Whether a partition has a loaded log, whose closed segments its leader uploads."""
    config = partition.log.config
    is_usable = not partition.is_closed and partition.log.is_loaded and not partition.log.is_offline
    return is_usable and config.remote_storage_enable and not config.remote_log_copy_disable
