"""Expires the messages of queue topics, and applies their retention, on each partition's leader.

Only the coordinators know which queues read a topic, and only their loaded states what is unfinished. So the leader
first asks its own log whether a record has expired, or a segment is past its retention (`overdue_segments`): older than
`retention.ms`, or beyond the cluster's size limit. If so, it visits the partition: it counts each of its queues, which
expires what is due, and raises the log start offset as far as both retention and the queues allow. Old records that an
unfinished one still holds are left to `compaction`.

Records that have expired or are past their retention may stay in the log after a visit. The next retention checks pass
over the partition until something has changed (`idle_partitions`).

The leader stores no offset up to which replicas may delete, so every failure keeps the records. A redrive or a new
queue would first have to lower such an offset on all replicas.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from odradek.common import slices
from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import Steps
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.image import ResourceType, TopicImage
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.leader.service import ShareService
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.upkeep.compaction import QueueCompactions, Readers
from odradek.node.queues.upkeep.dead_letter_topics import DeadLetterTrimming
from odradek.node.queues.upkeep.expiry import ExpiryTracker, may_have_expired
from odradek.node.queues.upkeep.finished import StoredCount, count_stored, delete_finished, holds_log
from odradek.node.queues.upkeep.idle_partitions import IdlePartitions, LogFacts
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    ExportShardRequest,
    ExportShardResponse,
    ShardExport,
)
from odradek.proto.queue_configs import DELETING, is_queue
from odradek.storage.disk.port import DiskError
from odradek.storage.log.retention import NEVER
from odradek.storage.manager.log_schedule import LogSchedule
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.partition.upkeep import overdue_segments, retained_from

_PAUSE_S: Final = 1.0
_PAUSE_PER_COUNT_S: Final = 0.02
"""Lengthens the pause between rounds, so that many queues with expiries take only a few percent of a core."""
_PAUSE_S_MAX: Final = 30.0
_TIMEOUT_S: Final = 5.0
_VISITS_AT_ONCE: Final = 32

_Readers = dict[bytes, dict[str, set[int]]]
"""By topic id, each of its queues, with the partitions whose state a leader has loaded since its last reset."""

log = logging.getLogger(__name__)


@dataclass(slots=True)
class _LedPartition:
    """What a leader remembers of a queue topic's partition during one leader epoch."""

    partition: LocalPartition
    leader_epoch: int
    expiries: ExpiryTracker = field(default_factory=ExpiryTracker)
    start_offsets: dict[str, int] = field(default_factory=dict)
    """Those of its queues at their last count. They save visits for expiries, and never allow a deletion."""

    def is_of(self, partition: LocalPartition) -> bool:
        return partition is self.partition and partition.replica.leader_epoch == self.leader_epoch


class _Visit:
    """One visit of a partition. Retention would delete up to `overdue_end`, which is 0 if it has nothing to do."""

    def __init__(self, led: _LedPartition) -> None:
        self.led = led
        self.key = (led.partition.topic, led.partition.index)
        self.config = led.partition.log.config
        self.overdue_end = 0
        self.held_end = 0
        """Compaction may find records below it that arrived before the retention, as behind a delayed message."""
        self.counted: dict[str, StoredCount] = {}


class RetentionUpkeep:
    """Visits the partitions of queue topics that this broker leads, when the maintenance of their logs finds work."""

    def __init__(self, shares: ShareService, schedule: LogSchedule, compactions: QueueCompactions) -> None:
        self.idle = IdlePartitions()
        self._shares = shares
        self._ports = shares.ports
        self._schedule = schedule
        self._compactions = compactions
        self._dead_letters = DeadLetterTrimming(shares.ports)
        self._led: dict[tuple[str, int], _LedPartition] = {}
        self._pending: dict[tuple[str, int], bool] = {}
        """The partitions for the next round, each with whether its retention is to be checked."""
        self._task: asyncio.Task[None] | None = None
        self._is_running = False
        self._warnings = RateLimitedLog(log)

    def start(self) -> None:
        self._is_running = True
        self._dead_letters.start()
        self._schedule.on_queue_log = self._on_maintained
        slices.spawn(self._add_topics(self._ports.image().topics_by_id.values()))

    def stop(self) -> None:
        self._is_running = False
        self._schedule.on_queue_log = None
        self._dead_letters.stop()
        if self._task is not None:
            self._task.cancel()

    def on_image(self, delta: MetadataDelta) -> None:
        image = self._ports.image()
        for kind, name in delta.changed_configs:
            is_declared = image.declared_queue_of(name) or delta.before.declared_queue_of(name)
            if kind == ResourceType.GROUP and not is_declared:
                self.idle.end_all()  # only the coordinators know which topics a new queue reads
        if self._is_running and (delta.changed_topics or delta.deleted_topics):
            slices.spawn(self._add_topics([*delta.changed_topics.values(), *delta.deleted_topics.values()]))

    def _add_topics(self, topics: Iterable[TopicImage]) -> Steps[None]:
        for topic in topics:
            if self._is_concerned(topic):
                for index in range(len(topic.partitions)):
                    self._add(topic.name, index, is_check=False)
                    yield
            yield

    def _is_concerned(self, topic: TopicImage) -> bool:
        image = self._ports.image()
        if topic.topic_id not in image.topics_by_id:
            return bool(self._led)  # the next round forgets its partitions
        return not image.declared_queue_of(topic.name) and self._ports.log_config(topic.name).queue_enable

    def _on_maintained(self, maintained: PartitionLog, is_check: bool) -> None:
        self._add(maintained.topic, maintained.partition, is_check)

    def _add(self, topic: str, index: int, is_check: bool) -> None:
        if self._ports.image().declared_queue_of(topic):
            return  # `declared` visits it, and needs no round of the coordinators
        self._pending[topic, index] = is_check or self._pending.get((topic, index), False)
        if self._task is None and self._is_running:
            self._task = asyncio.create_task(self._run())

    async def _run(self) -> None:
        try:
            while self._pending:
                visits = await slices.run(self._plan_round())
                for at in range(0, len(visits), _VISITS_AT_ONCE):
                    try:
                        await self._visit(visits[at : at + _VISITS_AT_ONCE])
                    except ShareError as failure:
                        self._postpone(visits[at:], failure)
                        break
                counts = sum(len(one.counted) for one in visits)
                await asyncio.sleep(min(_PAUSE_S + counts * _PAUSE_PER_COUNT_S, _PAUSE_S_MAX))
        finally:
            self._task = None

    def _postpone(self, visits: Sequence[_Visit], failure: ShareError) -> None:
        text = "expiry and retention of %s wait for the state of its queues: %s"
        self._warnings.warn("state", text, visits[0].led.partition, failure.error.name)
        for visit in visits:
            self._repeat(visit)

    def _repeat(self, visit: _Visit) -> None:
        self.idle.end(visit.key)
        self._add(*visit.key, is_check=True)

    # -- what the log knows

    def _plan_round(self) -> Steps[list[_Visit]]:
        pending = self._pending
        self._pending = {}
        visits = []
        for (topic, index), is_check in pending.items():
            if (led := (yield from self._find(topic, index))) is not None:
                visit = _Visit(led)
                try:
                    if (yield from self._has_work(visit, is_check)):
                        visits.append(visit)
                except DiskError as error:
                    led.partition.log.log_dir.on_error(error)
                    self.idle.end(visit.key)
                    visits.append(visit)  # a count builds a lost index again
            else:
                self.idle.end((topic, index))
            yield
        return visits

    def _find(self, topic: str, index: int) -> Steps[_LedPartition | None]:
        """Return a partition if it is led here and has records. That loads its log, for the expiries in it."""
        replicas = self._ports.replicas
        known = self._led.pop((topic, index), None)
        image = self._ports.image().partition(topic, index)
        found = replicas.find_log(topic, index) if image and image.leader == replicas.node_id else None
        # A restore brings the queues after the records.
        if found is None or found.is_blank or found.config.restore_id or not found.log_dir.responds:
            return None
        yield from replicas.prepare(topic, index)
        if not isinstance(partition := replicas.find(topic, index), LocalPartition):
            return None
        if known is None or not known.is_of(partition):
            known = _LedPartition(partition, partition.replica.leader_epoch)
            self.idle.end((topic, index))
            partition.log.request_maintenance()  # which builds the index
        self._led[topic, index] = known
        return known

    def _has_work(self, visit: _Visit, is_check: bool) -> Steps[bool]:
        led = visit.led
        records = led.partition.log
        now_ms = self._ports.wall_ms()
        overdue = (yield from overdue_segments(records, now_ms)) if is_check else []
        if overdue and overdue[-1].end_offset > records.offsets.log_start:
            visit.overdue_end = overdue[-1].end_offset
        if is_check:
            end = yield from retained_from(records, now_ms)
            visit.held_end = 0 if self._compactions.has_no_work(led.partition, end) else end
        runs = records.queue.runs if records.queue else ()
        has_expired = yield from led.expiries.advance(runs, records.offsets.high_watermark, now_ms)
        self._schedule.add(records, led.expiries.next_ms)
        offsets = records.offsets
        facts = LogFacts(
            visit.config, offsets.log_start, offsets.high_watermark, visit.overdue_end, visit.held_end
        )
        if not (has_expired or (is_check and self._needs_check(visit, facts, now_ms))):
            return False
        self.idle.prepare(visit.key, facts)
        return True

    def _needs_check(self, visit: _Visit, facts: LogFacts, now_ms: int) -> bool:
        """Whether the log has expired records or some past their retention, and its queues may have changed."""
        partition = visit.led.partition
        is_held = facts.held_end > facts.log_start
        if is_held and self._compactions.is_delay_over(partition):
            return True
        if self.idle.is_idle(visit.key, facts, now_ms):
            return False
        # A new queue or a reset brings back records whose expiry was reported before.
        return is_held or facts.overdue_end > 0 or may_have_expired(partition.log, facts.log_start, now_ms)

    # -- what the queues know

    async def _visit(self, visits: Sequence[_Visit]) -> None:
        """Count the queues of some partitions, and apply retention. Raises ShareError without the coordinators."""
        readers = await self._readers(visits)
        await asyncio.gather(*(self._count_queues(one, readers) for one in visits))
        if overdue := [one for one in visits if one.overdue_end]:
            readers = await self._readers(overdue)  # a queue may have been created or reset meanwhile
            await slices.run(self._apply_retention(overdue, readers))
        for visit in visits:
            self._compact_held(visit)
            self.idle.begin(visit.key, self._ports.wall_ms(), self._idle_until_ms(visit))

    def _idle_until_ms(self, visit: _Visit) -> int:
        """Return until when a further visit would find the same, if no change is reported."""
        image = self._ports.image()
        if any(DELETING in image.config(ResourceType.GROUP, name) for name in visit.led.start_offsets):
            return 0  # the group goes after that mark, without a change of the metadata
        counts = visit.counted.values()
        if any(one.counts.problem for one in counts):
            return 0
        if not visit.overdue_end or any(holds_log(visit.led.partition, one) for one in counts):
            return NEVER
        return 0

    def _apply_retention(self, visits: Sequence[_Visit], readers: _Readers) -> Steps[None]:
        for visit in visits:
            self._delete_finished(visit, readers)
            yield

    def _compact_held(self, visit: _Visit) -> None:
        partition = visit.led.partition
        if visit.held_end <= partition.log.offsets.log_start:
            return
        self._compactions.request(partition, Readers(partial(self._queues_of, visit), has_retention=True))

    async def _queues_of(self, visit: _Visit) -> Collection[str]:
        partition = visit.led.partition
        return (await self._readers([visit]))[partition.topic_id].keys()

    async def _readers(self, visits: Sequence[_Visit]) -> _Readers:
        """Ask all coordinators for the queues of these partitions' topics. Raises ShareError."""
        router = self._ports.router
        topic_ids = list(dict.fromkeys(one.led.partition.topic_id for one in visits))
        requests = [
            ExportShardRequest(shard=shard, part=ShardExport.GROUPS, topic_ids=topic_ids)
            for shard in range(self._ports.coordinators.shard_count)
        ]
        responses = await asyncio.gather(
            *(router.send(router.own, one, after(_TIMEOUT_S)) for one in requests)
        )
        if not await router.catch_up():  # the configs that make a group a queue
            raise ShareError(ErrorCode.REQUEST_TIMED_OUT)
        return await slices.run(self._queues_in(responses, topic_ids))

    def _queues_in(
        self, responses: Iterable[ExportShardResponse], topic_ids: Collection[bytes]
    ) -> Steps[_Readers]:
        readers: _Readers = {topic_id: {} for topic_id in topic_ids}
        for response in responses:
            if response.error_code:
                raise ShareError(ErrorCode(response.error_code))
            for group in response.groups:
                yield
                if not is_queue(self._ports.image().config(ResourceType.GROUP, group.group_id)):
                    continue
                for state in group.states:
                    loaded = readers.get(state.topic_id, {}).setdefault(group.group_id, set())
                    if state.owner:
                        loaded.add(state.partition)
        return readers

    async def _count_queues(self, visit: _Visit, readers: _Readers) -> None:
        led = visit.led
        partition = led.partition
        queues = readers[partition.topic_id]
        self.idle.watch(visit.key, queues)
        led.start_offsets = {
            name: led.start_offsets.get(name, 0) if partition.index in loaded else 0
            for name, loaded in queues.items()
        }
        for name in queues:
            start_offset = led.start_offsets[name]
            if visit.overdue_end or may_have_expired(partition.log, start_offset, self._ports.wall_ms()):
                try:
                    await self._count(visit, name)
                except ShareError as failure:
                    self._postpone([visit], failure)

    async def _count(self, visit: _Visit, name: str) -> None:
        """Expire what is due in one queue, and note its oldest unfinished offset. Raises ShareError."""
        partition = visit.led.partition
        visit.counted[name] = await count_stored(self._shares, name, partition)
        counts = visit.counted[name].counts
        visit.led.start_offsets[name] = counts.start_offset
        # A message cannot expire while a worker has it, or while dead letters fill the queue's room.
        is_moving = counts.acquired or (counts.archiving and not counts.problem)
        if is_moving and may_have_expired(partition.log, counts.start_offset, self._ports.wall_ms()):
            self._repeat(visit)

    def _delete_finished(self, visit: _Visit, readers: _Readers) -> None:
        """Raise the log start offset, unless something has changed that the counts relied on."""
        partition = visit.led.partition
        if not visit.led.is_of(partition) or partition.log.config != visit.config:
            return
        if not self._ports.lease.is_held():  # the next check of retention may be far away
            self._repeat(visit)
            return
        counts = []
        for name, loaded in readers[partition.topic_id].items():
            if name not in visit.counted or partition.index not in loaded:
                return  # the queue is new, or was reset
            counts.append(visit.counted[name])
        if delete_finished(self._shares, partition, counts, visit.overdue_end):
            log.info(
                "%s: records below offset %d are deleted", partition.log.path, partition.log.offsets.log_start
            )
