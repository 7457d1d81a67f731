"""Has all replicas of a partition remove the finished messages that lie behind an unfinished one.

A round on the leader copies the state of each queue, waits until that is stored, and lists the unfinished offsets. Five
seconds later, so that a backup can copy what was unfinished at its snapshot, it sends the list to the replicas
(`replica_compaction`), and repeats it until each has applied it. Before each attempt it checks that no queue was
created or reset, and that the topic's configs are the same.

A finished message stays finished, so a list may be applied late or twice. No list is stored: a new leader makes its
own, and so does this one when a replica returns.

One message with a long delay would otherwise keep a month of traffic on disk. A second log for delays would not help
with a hung consumer or a starved priority, and appending the message again would change its offset and its order. The
cost is that an unfinished message is copied when half of its segment is finished, and that a queue keeps up to twice
its unfinished messages.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from typing import Final, NamedTuple

from odradek.common import slices
from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.deduplication.arrivals import first_spared
from odradek.node.queues.leader.service import ShareService
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.upkeep.finished import count_stored
from odradek.node.queues.upkeep.unfinished import (
    DeadOriginals,
    DelayedRecords,
    QueueSnapshot,
    delayed_records,
    stored_snapshot,
    union,
    untaken_ranges,
)
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import CompactQueueRequest
from odradek.storage.compaction.finished import holds_finished, is_worth_compacting
from odradek.storage.disk.port import DiskError
from odradek.storage.log.retention import NEVER
from odradek.storage.log_config import LogConfig
from odradek.storage.partition.upkeep import retained_from
from odradek.storage.queue.unfinished import UnfinishedOffsets

FINISHED_STAY_S: Final = 5.0
_PAUSE_S_PER_OFFSET: Final = 5e-6
"""Lengthens the pause after a long list, so that listing takes only a few percent of a core."""
_LISTED_AHEAD: Final = 65_536
"""The offsets that are listed beyond a queue's cursors. Without a worker, its delayed messages lie there."""
_TIMEOUT_S: Final = 10.0
_RETRY_S: Final = 1.0
_RETRY_S_MAX: Final = 10.0

log = logging.getLogger(__name__)
_warnings = RateLimitedLog(log)


class Readers(NamedTuple):
    """Who may need the messages of a partition."""

    queues: Callable[[], Awaitable[Collection[str]]]
    """Returns the group ids of the queues that read it now. Raises ShareError."""
    has_retention: bool = False
    """Whether the topic also keeps its finished records for `retention.ms`, for other consumers."""


class _LastRound(NamedTuple):
    """What the last round has left below `end`."""

    end: int
    has_only_delayed: bool
    """Retention keeps delayed records, whatever their queues do."""
    first_due_ms: int


class QueueCompactions:
    """Runs the rounds of the partitions that this node leads. A partition has a task only while it has work."""

    def __init__(self, shares: ShareService) -> None:
        self._shares = shares
        self._led: dict[bytes, dict[int, _PartitionCompaction]] = {}
        """By topic id and partition."""

    def request(self, partition: LocalPartition, readers: Readers) -> None:
        """Have a round begin, now or after the present one, unless the log is too small."""
        if not is_worth_compacting(partition.log):
            return
        of_topic = self._led.setdefault(partition.topic_id, {})
        known = of_topic.get(partition.index)
        if known is None or known.partition is not partition or not known.is_led():
            if known is not None:
                known.stop()
            known = _PartitionCompaction(self._shares, partition, readers)
            of_topic[partition.index] = known
        known.readers = readers
        known.request_round()

    def has_no_work(self, partition: LocalPartition, retained_from: int) -> bool:
        """Whether compaction is known to find nothing below the offset at which a topic's retention begins."""
        if not is_worth_compacting(partition.log):
            return True
        last_round = self._last_round(partition)
        if last_round is None or not last_round.has_only_delayed:
            return False
        return retained_from <= last_round.end and not self.is_delay_over(partition)

    def is_delay_over(self, partition: LocalPartition) -> bool:
        """Whether the retention of a delayed record has ended since the last round kept it."""
        last_round = self._last_round(partition)
        retained_ms = self._shares.ports.wall_ms() - partition.log.config.retention_ms
        return last_round is not None and last_round.first_due_ms <= retained_ms

    def _last_round(self, partition: LocalPartition) -> _LastRound | None:
        known = self._led.get(partition.topic_id, {}).get(partition.index)
        return known.last_round if known is not None and known.partition is partition else None

    def on_image(self, delta: MetadataDelta) -> None:
        for topic_id in (*delta.deleted_topics, *delta.changed_topics):
            self._follow(topic_id)
        if delta.changed_brokers:
            for topic_id in list(self._led):
                self._follow(topic_id)

    def _follow(self, topic_id: bytes) -> None:
        """Forget the partitions of a topic that have another leader, and resume those that wait for a replica."""
        for index, known in self._led.pop(topic_id, {}).items():
            if not known.is_led():
                known.stop()
                continue
            self._led.setdefault(topic_id, {})[index] = known
            if known.awaits_replica:
                known.request_round()

    def stop(self) -> None:
        while self._led:
            _, of_topic = self._led.popitem()
            for known in of_topic.values():
                known.stop()


class _PartitionCompaction:
    """The rounds of one partition during one leader epoch."""

    def __init__(self, shares: ShareService, partition: LocalPartition, readers: Readers) -> None:
        self.partition = partition
        self.readers = readers
        self.awaits_replica = False
        """Whether the last round has left out a replica that is down."""
        self.last_round: _LastRound | None = None
        self._shares = shares
        self._ports = shares.ports
        self._leader_epoch = partition.replica.leader_epoch
        self._originals = DeadOriginals()
        self._sent = UnfinishedOffsets([0])
        self._done: set[int] = set()
        """The replicas that have applied the list `_sent`."""
        self._needs_round = False
        self._task: asyncio.Task[None] | None = None

    def is_led(self) -> bool:
        topic = self._ports.image().topics_by_id.get(self.partition.topic_id)
        if topic is None or self.partition.is_closed:
            return False
        return topic.partitions[self.partition.index].leader_epoch == self._leader_epoch

    def request_round(self) -> None:
        self.awaits_replica = False
        self._needs_round = True
        if self._task is None:
            self._task = asyncio.create_task(self._run())

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def _run(self) -> None:
        try:
            while self._needs_round and self.is_led() and self.partition.log.config.queue_enable:
                self._needs_round = False
                await self._try_round()
        finally:
            self._task = None

    async def _try_round(self) -> None:
        try:
            await self._run_round()
            return
        except DiskError as error:
            self.partition.log.log_dir.on_error(error)
        except ShareError as failure:
            text = "the compaction of finished messages in %s is put off: %s"
            _warnings.warn("compaction", text, self.partition, failure.error.name)
        self._needs_round = True
        await asyncio.sleep(FINISHED_STAY_S)

    async def _run_round(self) -> None:
        """List the unfinished offsets, and have the replicas apply that. Raises ShareError and DiskError."""
        config = self.partition.log.config
        snapshots = {name: await self._snapshot(name) for name in await self.readers.queues()}
        end = await self._listed_end(snapshots.values())
        delayed = await self._delayed(end)
        unfinished = await self._list(snapshots.values(), delayed, end)
        if holds_finished(self.partition.log, unfinished):
            await asyncio.sleep(FINISHED_STAY_S)
            if not await self._send_to_replicas(
                unfinished, partial(self._is_still_held, snapshots, config, unfinished)
            ):
                return
        count = unfinished.count(0, end)
        has_only_delayed = count == sum(stop - first for first, stop in delayed.ranges)
        self.last_round = _LastRound(end, has_only_delayed, delayed.first_due_ms)
        await asyncio.sleep(count * _PAUSE_S_PER_OFFSET)

    # -- the list

    async def _snapshot(self, group_id: str) -> QueueSnapshot:
        key = self.partition.topic_id, self.partition.index
        share = self._shares.loaded(group_id, key)
        if share is None or share.queue is None:
            await count_stored(self._shares, group_id, self.partition)  # which loads the state
            share = self._shares.loaded(group_id, key)
        if share is None:
            raise ShareError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        return await stored_snapshot(share)

    async def _listed_end(self, snapshots: Collection[QueueSnapshot]) -> int:
        """Return the offset from which all records stay. Raises ShareError and DiskError."""
        records = self.partition.log
        assert records.queue is not None, records.name
        if self.partition.replica.is_catching_up:  # an idle queue would get no further round
            raise ShareError(ErrorCode.OFFSET_NOT_AVAILABLE, "The new leader's high watermark is behind.")
        await slices.run(records.queue.catch_up())
        ends = [records.queue.end_offset, records.offsets.last_stable]
        ends.append(await slices.run_if_long(first_spared(self._ports, self.partition)))
        # A queue without bindings needs all that follows its cursors, so its backlog is not worth listing.
        ahead = _LISTED_AHEAD if self.readers.has_retention else 0
        ends += [one.taken_end + ahead for one in snapshots if one.selection.bindings is None]
        if self.readers.has_retention:
            ends.append(await slices.run(retained_from(records, self._ports.wall_ms())))
        return min(ends)

    async def _delayed(self, end: int) -> DelayedRecords:
        """Return the records that retention keeps below `end`, because a delayed one's begins when it is due."""
        records = self.partition.log
        if records.queue is None or not self.readers.has_retention:
            return DelayedRecords([], NEVER)
        retained_ms = self._ports.wall_ms() - records.config.retention_ms
        return await slices.run(delayed_records(records.queue, records.offsets.log_start, end, retained_ms))

    async def _list(
        self, snapshots: Collection[QueueSnapshot], delayed: DelayedRecords, end: int
    ) -> UnfinishedOffsets:
        index = self.partition.log.queue
        assert index is not None, self.partition
        first = self.partition.log.offsets.log_start
        lists = [delayed.ranges]
        for snapshot in snapshots:
            lists.append(snapshot.open)
            lists.append(await slices.run(untaken_ranges(index, snapshot.selection, first, end)))
        lists.append(await self._originals.ranges(snapshots))
        return await slices.run(union(lists, end))

    async def _is_still_held(
        self, snapshots: dict[str, QueueSnapshot], config: LogConfig, unfinished: UnfinishedOffsets
    ) -> bool:
        """Whether the list is still of use. Raises ShareError if it is outdated."""
        for name in await self.readers.queues():
            count = await count_stored(self._shares, name, self.partition)
            if name not in snapshots or not snapshots[name].is_of(count.state):
                raise ShareError(ErrorCode.STALE_MEMBER_EPOCH, "A queue was created, reset or changed.")
            if not self.readers.has_retention and _is_passed(unfinished, count.counts.start_offset):
                return False  # trimming deletes all of that, without a copy
        if self.partition.log.config != config:
            self._needs_round = True
            return False
        return not _is_passed(unfinished, self.partition.log.offsets.log_start)

    # -- the replicas

    async def _send_to_replicas(
        self, unfinished: UnfinishedOffsets, is_of_use: Callable[[], Awaitable[bool]]
    ) -> bool:
        """Send a list until each live replica has applied it. False if it is outdated before. Raises ShareError."""
        if unfinished.borders != self._sent.borders:
            self._sent = unfinished
            self._done = set()
        retry_s = _RETRY_S
        while lacking := [one for one in self._live_replicas() if one not in self._done]:
            if not await is_of_use():
                return False
            errors = await asyncio.gather(*(self._send(unfinished, one) for one in lacking))
            self._done.update(one for one, error in zip(lacking, errors, strict=True) if not error)
            if not any(errors):
                break
            if self._needs_round:
                return False
            await asyncio.sleep(retry_s)
            retry_s = min(2 * retry_s, _RETRY_S_MAX)
        return True

    def _live_replicas(self) -> list[int]:
        image = self._ports.image()
        if not self.is_led():
            return []
        replicas = image.topics_by_id[self.partition.topic_id].partitions[self.partition.index].replicas
        live = [one for one in replicas if one in image.brokers and not image.brokers[one].fenced]
        self.awaits_replica = len(live) < len(replicas)
        return live

    async def _send(self, unfinished: UnfinishedOffsets, node_id: int) -> int:
        partition = self.partition
        request = CompactQueueRequest(
            topic_id=partition.topic_id,
            partition=partition.index,
            leader_epoch=self._leader_epoch,
            epochs=[number for entry in partition.log.epochs.cache.entries for number in entry],
            unfinished=unfinished.borders,
        )
        router = self._ports.router
        response = await router.send(router.own, request, after(_TIMEOUT_S), to=node_id)
        return int(response.error_code)


def _is_passed(unfinished: UnfinishedOffsets, start_offset: int) -> bool:
    """Whether the start of a queue or a log has moved on, and has left all the list's finished messages behind."""
    return start_offset > unfinished.first and start_offset >= unfinished.end
