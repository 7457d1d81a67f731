"""Frees the disk of the dead letters that were redriven or dropped, on each partition's leader.

A dead-letter topic has no retention unless a user sets one. Instead, its records go once they are older than the
cluster's retention, up to the first one that is still needed:

* A queue needs its dead letters, which its stored state lists.
* A consumer group needs those that the group `TOPIC.redrive` has not passed.
* A queue that reads the topic needs what it has not finished, and the originals of its own dead letters.

A topic that has neither of the first two keeps everything, because nothing says which of its records are done.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.metadata.image import MetadataImage, ResourceType
from odradek.node.metadata.inherited_retention import RETENTION_MS, chosen_configs
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.state.progress import first_dead, progress_of
from odradek.node.requests import one_partition
from odradek.node.requests.router import after
from odradek.proto.kafka.messages.between_nodes import ExportShardRequest, ExportShardResponse, ShardExport
from odradek.proto.queue_configs import DEAD_LETTER_TOPIC, REDRIVE_SUFFIX, keeps_dead_letters

_TIMEOUT_S: Final = 10.0
_INTERVAL_MS_MIN: Final = 2_000
"""A round may read the states of all groups."""

log = logging.getLogger(__name__)


@dataclass(slots=True)
class _OldRecords:
    """The records at the start of a partition that may go, as far as a round knows."""

    partition: LocalPartition
    leader_epoch: int
    end: int
    is_tracked: bool = False
    """Whether a group knows which of the topic's dead letters are done."""

    def keep_from(self, offset: int) -> None:
        self.end = min(self.end, offset)


class DeadLetterTrimming:
    """Checks the dead-letter partitions that this broker leads, as often as retention. A failure keeps the records."""

    def __init__(self, ports: SharePorts) -> None:
        self._ports = ports
        self._timer = ports.new_timer(self._on_due)
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._timer.schedule(self._timer.monotonic_ms() + self._interval_ms())

    def stop(self) -> None:
        self._timer.cancel()
        if self._task is not None:
            self._task.cancel()

    def _interval_ms(self) -> int:
        return max(self._ports.config().log_retention_check_interval_ms, _INTERVAL_MS_MIN)

    def _on_due(self, now_ms: int) -> int:
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._trim())
        return now_ms + self._interval_ms()

    async def _trim(self) -> None:
        ports = self._ports
        retention_ms = ports.config().topic_defaults.retention_ms
        if retention_ms < 0:
            return
        found = []
        for partition in await slices.run(self._led_partitions()):
            old = await self._older_than(partition, ports.wall_ms() - retention_ms)
            if old.end > partition.log.offsets.log_start:
                found.append(old)
        # The states are read after the logs, so they know of each of these dead letters.
        if not found or (groups := await self._all_groups()) is None:
            return
        await slices.run(_keep_needed(ports.image(), groups, found))
        await slices.run(slices.collect(map(self._delete, found)))

    def _is_trimmed(self, topic: str) -> bool:
        image = self._ports.image()
        own = chosen_configs(image, topic)
        if not keeps_dead_letters(topic, own) or RETENTION_MS in own or image.is_being_restored(topic):
            return False
        return self._ports.log_config(topic).is_deleted

    def _led_partitions(self) -> Steps[list[LocalPartition]]:
        """Return those that have records."""
        replicas = self._ports.replicas
        led = []
        for topic in self._ports.image().topics_by_id.values():
            for index, image in enumerate(topic.partitions if self._is_trimmed(topic.name) else ()):
                stored = replicas.find_log(topic.name, index) if image.leader == replicas.node_id else None
                if stored is None or stored.is_blank or not stored.log_dir.responds:
                    continue
                yield from replicas.prepare(topic.name, index)
                found = replicas.find(topic.name, index)
                if (
                    isinstance(found, LocalPartition)
                    and found.log.offsets.log_start < found.log.offsets.high_watermark
                ):
                    led.append(found)
            yield
        return led

    async def _older_than(self, partition: LocalPartition, time_ms: int) -> _OldRecords:
        old = _OldRecords(partition, partition.replica.leader_epoch, partition.log.offsets.high_watermark)
        router = self._ports.router
        request = one_partition.list_offset(partition.topic, partition.index, max(time_ms, 0))
        first_young = (await router.send(router.own, request, after(_TIMEOUT_S))).topics[0].partitions[0]
        if first_young.error_code:
            old.keep_from(0)
        elif first_young.offset >= 0:
            old.keep_from(first_young.offset)
        return old

    async def _all_groups(self) -> list[ExportShardResponse.Group] | None:
        """Return the stored states and offsets of all groups, or None if a coordinator does not respond."""
        router = self._ports.router
        groups = []
        for shard in range(self._ports.coordinators.shard_count):
            request = ExportShardRequest(shard=shard, part=ShardExport.GROUPS)
            response = await router.send(router.own, request, after(_TIMEOUT_S))
            if response.error_code:
                return None
            groups += response.groups
        return groups if await router.catch_up() else None  # with the configs of those groups

    def _delete(self, old: _OldRecords) -> None:
        partition = old.partition
        replicas = self._ports.replicas
        is_same = replicas.find(partition.topic, partition.index) is partition
        is_led = (
            is_same and partition.replica.leader_epoch == old.leader_epoch and self._ports.lease.is_held()
        )
        if not (is_led and old.is_tracked and self._is_trimmed(partition.topic)):
            return
        if old.end > partition.log.offsets.log_start and not replicas.delete_before(partition, old.end):
            log.info("%s: the finished dead letters below offset %d are deleted", partition.log.path, old.end)


def _keep_needed(
    image: MetadataImage, groups: Iterable[ExportShardResponse.Group], found: Sequence[_OldRecords]
) -> Steps[None]:
    """Lower the end of each partition's old records to the first one that a group needs."""
    by_key = {(one.partition.topic_id, one.partition.index): one for one in found}
    by_topic: dict[str, list[_OldRecords]] = {}
    for one in found:
        by_topic.setdefault(one.partition.topic, []).append(one)
    for group in groups:
        name = image.config(ResourceType.GROUP, group.group_id).get(DEAD_LETTER_TOPIC, "").strip()
        for state in group.states:
            # A dead letter is written after its record's death is stored, and before the state lists it.
            is_writing = any(one.reason for one in state.ranges)
            for old in by_topic.get(name, ()):
                old.is_tracked = True
                if is_writing:
                    old.keep_from(0)
            dead_letters = progress_of(state).dead_letters
            for dead_range in dead_letters:
                if dead_range.count and (written := by_key.get((dead_range.topic_id, dead_range.partition))):
                    written.keep_from(dead_range.first)
            if read := by_key.get((state.topic_id, state.partition)):
                read.keep_from(min(state.start_offset, first_dead(dead_letters)))
            yield
        for offset in group.offsets if group.group_id.endswith(REDRIVE_SUFFIX) else ():
            redriven = by_key.get((offset.topic_id, offset.partition))
            if redriven and group.group_id == redriven.partition.topic + REDRIVE_SUFFIX:
                redriven.is_tracked = True
                redriven.keep_from(offset.offset)
        yield
