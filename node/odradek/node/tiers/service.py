"""Connects the parts of tiered storage on a broker, and decides when a partition is visited.

A visit applies retention and begins uploads. It follows an election, a change of the topic's configs, a new segment, a
shortage of room and each change of the partition's row. All partitions get one at each
`log.retention.check.interval.ms`. Visits never wait for the store.
"""

from __future__ import annotations

import asyncio
import logging
from collections import OrderedDict
from collections.abc import Callable, Coroutine, Iterable
from dataclasses import replace
from itertools import zip_longest

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.image import MetadataImage, ResourceType, TopicImage
from odradek.node.partition.partition import LocalPartition
from odradek.node.tiers.cache import PartCache
from odradek.node.tiers.deletion import ObjectDeletion
from odradek.node.tiers.filling import filling_refusal
from odradek.node.tiers.lost_objects import LostObjects
from odradek.node.tiers.marked_store import MarkedStore
from odradek.node.tiers.ports import TierPorts
from odradek.node.tiers.reads import RemoteReads
from odradek.node.tiers.retention import RetentionRule, expired_end, freed_end, stored_end
from odradek.node.tiers.room import Room
from odradek.node.tiers.row_changes import RowChangeError, RowChanges
from odradek.node.tiers.search import TierSearch
from odradek.node.tiers.search_results import SearchResults
from odradek.node.tiers.stale_leaders import StaleLeaders
from odradek.node.tiers.status import leader_status
from odradek.node.tiers.store_reader import StoreReader
from odradek.node.tiers.uploads import Uploads
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.tiers import ReportTiersResponse
from odradek.proto.tier_changes import TierChange
from odradek.storage.disk.port import DiskError
from odradek.storage.partition.append_result import AppendResult

log = logging.getLogger(__name__)


class TierService:
    """The tiered storage of one broker."""

    def __init__(self, ports: TierPorts) -> None:
        self.store = ports.store
        """Whatever store the URL leads to. Only its test uses this, and all else uses the marked one."""
        self._rows = RowChanges(ports)
        self._marked_store = MarkedStore(ports, self._rows)
        self._watching: asyncio.Task[None] | None = None
        self._ports = ports = replace(ports, store=self._marked_store)
        self._replicas = ports.replicas
        self.reader = StoreReader(ports)
        self.cache = PartCache(ports, self.reader)
        self.reads = RemoteReads(ports.replicas, self.cache)
        self._search_results = SearchResults(self.cache.bytes_max)
        self.uploads = Uploads(ports, self._rows)
        self.room = Room(ports, self.on_roll)
        self.stale_leaders = StaleLeaders(ports)
        self.deletion = ObjectDeletion(ports, self._rows)
        self._lost = LostObjects(ports, self.reader, self.cache)
        self._due: OrderedDict[tuple[str, int], None] = OrderedDict()
        self._has_due = asyncio.Event()
        self._tasks: dict[asyncio.Task[None], None] = {}
        self._visits = asyncio.create_task(self._visit_all_due())
        self._timer = ports.new_timer(self._on_check)

    def stop(self) -> None:
        self._timer.cancel()
        for task in self._visits, *self._tasks:
            task.cancel()
        self.uploads.stop()
        self.room.stop()
        self.stale_leaders.stop()
        self.deletion.stop()
        self._lost.stop()
        self._search_results.stop()
        self.cache.stop()
        self.store.close()

    # -- for requests

    @property
    def read_problem(self) -> str:
        """Why this broker cannot read the store, or empty."""
        return self._marked_store.problem or self.reader.problem

    def search(self, partition: LocalPartition) -> TierSearch:
        return TierSearch(partition, self._replicas, self.cache, self._search_results)

    def report(self, topic_ids: set[bytes]) -> Steps[ReportTiersResponse]:
        """Describe the partitions of these topics that are led here, and the lost objects that are known here."""
        lost = yield from self._lost.report()
        response = ReportTiersResponse(lost=[one for one in lost if one.topic_id in topic_ids])
        topics = self._ports.image().topics_by_id
        for topic in filter(None, map(topics.get, sorted(topic_ids))):
            for index, placed in enumerate(topic.partitions):
                yield
                if placed.leader != self._ports.config.node_id:
                    continue
                yield from self._replicas.prepare(topic.name, index)
                partition = self._replicas.find(topic.name, index)
                if isinstance(partition, ErrorCode) or not self._replicas.leads_tiered(partition):
                    continue
                tier = self._replicas.tier_of(partition)
                status = yield from leader_status(partition, tier, self.uploads, self._ports.wall_ms())
                response.partitions.append(status)
        return response

    def filling_refusal(self, partition: LocalPartition) -> AppendResult | None:
        """Return why a tiered partition that is being restored takes no batches now, or None."""
        if partition not in self.uploads.waiting:
            return None
        problem = self.uploads.problem_of(partition)
        return filling_refusal(partition, self._replicas.tier_of(partition), problem)

    def trim_then(self, partition: LocalPartition, offset: int, on_end: Callable[[ErrorCode], None]) -> None:
        """Raise the first offset of a partition that is led here. Without an error, `on_end` raises the local start."""
        leader_epoch = partition.replica.leader_epoch

        async def trim() -> None:
            error = await self._trim(partition, leader_epoch, offset)
            if not error and not self._still_leads(partition, leader_epoch):
                error = ErrorCode.NOT_LEADER_OR_FOLLOWER
            on_end(error)

        self._begin(trim())

    def _begin(self, work: Coroutine[None, None, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work)
        self._tasks[task] = None
        task.add_done_callback(self._tasks.pop)
        return task

    def _still_leads(self, partition: LocalPartition, leader_epoch: int) -> bool:
        return self._replicas.leads_tiered(partition) and partition.replica.leader_epoch == leader_epoch

    async def _trim(self, partition: LocalPartition, leader_epoch: int, offset: int) -> ErrorCode:
        if offset <= self._replicas.first_offset(partition):
            return ErrorCode.NONE
        key = partition.topic_id, partition.index
        try:
            await self._rows.make(key, TierChange.TRIM, leader_epoch=leader_epoch, offset=offset)
        except RowChangeError as failure:
            log.info("%s: the first offset stays below %d: %s", partition, offset, failure)
            is_unanswered = failure.error in (ErrorCode.REQUEST_TIMED_OUT, ErrorCode.NOT_CONTROLLER)
            return ErrorCode.REQUEST_TIMED_OUT if is_unanswered else ErrorCode.NOT_LEADER_OR_FOLLOWER
        return ErrorCode.NONE

    # -- events

    def on_start(self) -> None:
        """Begin to check the store. That runs in the background, because an outage must not keep the broker down."""
        self._watching = self._begin(self._marked_store.watch())

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        # The checks begin with the first image. Until then the node's metadata may be long outdated.
        self._timer.schedule(self._timer.monotonic_ms() + self._ports.config.log_retention_check_interval_ms)
        self._rows.on_image()
        self.stale_leaders.on_image(image)
        if not image.remote_storage_url:
            return
        if delta.has_new_store and self._watching is not None:
            self._watching.cancel()
            self.on_start()
        if not delta.is_replayed or delta.changes_broker_configs:
            self._check_all()
            return
        for topic in delta.changed_topics.values():
            before = delta.before.topics_by_id.get(topic.topic_id)
            if before is not None and image.is_tiered(topic.name):
                pairs = enumerate(zip_longest(before.partitions, topic.partitions))
                self._add_led(topic, (index for index, (old, new) in pairs if old is not new))
        for kind, name in delta.changed_configs:
            changed = image.topic(name) if kind == ResourceType.TOPIC else None
            if changed is not None and image.is_tiered(name):
                self._add_led(changed, range(len(changed.partitions)))
        for topic_id, index in delta.changed_tiers:
            if (changed := image.topics_by_id.get(topic_id)) is not None:
                self._add_led(changed, [index])

    def on_roll(self, name: str) -> None:
        """Visit the partition of the log `topic-index`, which has begun a new segment."""
        topic_name, _, index = name.rpartition("-")
        image = self._ports.image()
        topic = image.topic(topic_name)
        if topic is not None and image.is_tiered(topic_name) and int(index) < len(topic.partitions):
            self._add_led(topic, [int(index)])

    def _on_check(self, now_ms: int) -> int:
        self._check_all()
        if self._ports.image().remote_storage_url:
            self._lost.check()
        return now_ms + self._ports.config.log_retention_check_interval_ms

    def _check_all(self) -> None:
        if self._ports.image().remote_storage_url:
            slices.later(self._add_all())
            self.deletion.check()

    def _add_all(self) -> Steps[None]:
        image = self._ports.image()
        for topic in image.topics_by_id.values():
            if image.is_tiered(topic.name):
                self._add_led(topic, range(len(topic.partitions)))
            yield

    def _add_led(self, topic: TopicImage, indexes: Iterable[int]) -> None:
        for index in indexes:
            if topic.partitions[index].leader == self._ports.config.node_id:
                self._due[topic.name, index] = None
                self._has_due.set()

    # -- visits

    async def _visit_all_due(self) -> None:
        while True:
            await self._has_due.wait()
            topic, index = self._due.popitem(last=False)[0]
            if not self._due:
                self._has_due.clear()
            try:
                partition = await slices.run(self._open(topic, index))
                if partition is not None:
                    await self._visit(partition)
            except Exception:  # the other partitions still need their visits
                log.exception("bug: the retention of %s-%d failed", topic, index)
            await asyncio.sleep(0)

    def _open(self, topic: str, index: int) -> Steps[LocalPartition | None]:
        """Return a tiered partition that this broker leads, unless it has never had records."""
        stored_log = self._replicas.find_log(topic, index)
        if stored_log is None:
            return None
        if stored_log.is_blank and (stored_log.topic_id, index) not in self._ports.image().tiers:
            return None
        yield from self._replicas.prepare(topic, index)
        partition = self._replicas.find(topic, index)
        if isinstance(partition, ErrorCode):
            self._ports.apply_role(stored_log.topic_id, index)  # it may be a stale leader
            return None
        return partition if self._replicas.leads_tiered(partition) else None

    async def _visit(self, partition: LocalPartition) -> None:
        """Apply the retention of both tiers, then the local one, and upload what is left."""
        leader_epoch = partition.replica.leader_epoch
        self._lost.consider((partition.topic_id, partition.index), leader_epoch)
        expired = await slices.run(self._compute(partition, expired_end))
        await self._trim(partition, leader_epoch, expired)
        freed = await slices.run(self._compute(partition, freed_end))
        if not self._still_leads(partition, leader_epoch):
            return
        # A new leader's high watermark may still be below the first offset that its predecessor has set.
        first_offset = min(self._replicas.first_offset(partition), partition.replica.high_watermark)
        stored = stored_end(partition.log.offsets, self._replicas.tier_of(partition))
        start = max(freed, first_offset, min(partition.unwanted_end, stored))
        if start > partition.log.offsets.log_start:
            self._replicas.delete_before(partition, start)
        self.uploads.consider(partition)

    def _compute(self, partition: LocalPartition, rule: RetentionRule) -> Steps[int]:
        """Return the offset that a rule of retention gives, or 0 if the log or its leader changes meanwhile."""
        stored_log = partition.log
        local = stored_log.local
        leader_epoch = partition.replica.leader_epoch
        if local is None:
            return 0

        def is_current() -> bool:
            return self._still_leads(partition, leader_epoch) and partition.log.local is local

        steps = rule(local, stored_log.config, self._replicas.tier_of(partition), self._ports.wall_ms())
        try:
            offset = yield from slices.as_long_as(is_current, local.unless_changed(steps, None))
        except DiskError as error:
            stored_log.log_dir.on_error(error)
            return 0
        if offset is None:
            self.on_roll(stored_log.name)
        return offset or 0
