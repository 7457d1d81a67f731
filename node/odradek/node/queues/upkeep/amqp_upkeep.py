"""Does on a queue's leader what an AMQP queue needs while no client asks.

It expires messages when they are due, frees the disk of finished ones, and deletes a queue that has lost its purpose:
by `x-expires`, or because its owner or its last consumer has ended with its node.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from typing import Final

from odradek.common import slices
from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.amqp.revocations.held_tasks import HeldTaskPorts, HeldTasks
from odradek.node.metadata.amqp_clients import is_gone
from odradek.node.metadata.amqp_tables import AmqpQueueRecord
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.image import TopicImage
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.waiters import APPENDED, START_MOVED
from odradek.node.queues.catalog.catalog import QueueCatalog
from odradek.node.queues.errors import QueueError
from odradek.node.queues.leader.service import ShareService
from odradek.node.queues.management.actions import manage
from odradek.node.queues.options import queue_options
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.upkeep.expiry_watch import ExpiryWatch
from odradek.node.requests.router import after
from odradek.proto.kafka.messages.between_nodes import ManageSharePartitionRequest, ShareAction
from odradek.storage.disk.port import DiskError
from odradek.storage.log.retention import NEVER

_SOON_MS: Final = 50
_LETTERS_MS: Final = 250
_RETRY_MS: Final = 1_000
_TRIM_MS: Final = 5_000
_AUTO_DELETE_MS: Final = 30_000
"""A consumer of an auto-delete queue tells the leader when it leaves. The leader also looks at this interval, for one
that has lost its node and not come back."""
_VISITS_AT_ONCE: Final = 32

log = logging.getLogger(__name__)
_warnings = RateLimitedLog(log)


class AmqpUpkeep:
    """Keeps a `_LedQueue` for each queue that this node leads."""

    def __init__(self, shares: ShareService, queues: QueueCatalog, task_ports: HeldTaskPorts) -> None:
        self.shares = shares
        self.task_ports = task_ports
        self.queues = queues
        self.visits = asyncio.Semaphore(_VISITS_AT_ONCE)
        self._led: dict[str, _LedQueue] = {}

    def on_image(self, delta: MetadataDelta) -> None:
        image = self.shares.ports.image()
        for topic in delta.deleted_topics.values():
            self._follow(topic.name, None)
        names = [one.name for one in delta.changed_topics.values()]
        # A restore adds queues for topics that exist.
        for name in image.amqp_queues if delta.restored_topics else names:
            self._follow(name, image.topic(name) if image.amqp_queue_of(name) else None)
        if delta.changed_brokers:
            for led in self._led.values():
                led.wait_for_consumers()
            self.visit_all()

    def visit_all(self) -> None:
        for led in self._led.values():
            led.visit_in(0)

    def held_tasks(self) -> list[HeldTasks]:
        return [led.held_tasks for led in self._led.values()]

    def _follow(self, name: str, topic: TopicImage | None) -> None:
        if topic is not None and topic.partitions[0].leader != self.shares.ports.replicas.node_id:
            topic = None
        if (known := self._led.get(name)) is not None:
            if topic is not None and known.leader_epoch == topic.partitions[0].leader_epoch:
                return
            self._led.pop(name).end()
        if topic is not None:
            self._led[name] = _LedQueue(self, topic)

    async def on_use(self, name: str, *, has_left: bool) -> None:
        if (led := self._led.get(name)) is not None:
            await led.on_use(has_left=has_left)

    def stop(self) -> None:
        while self._led:
            self._led.popitem()[1].end()


class _LedQueue:
    """One queue during one leader epoch. Each *visit* does what is due, and says when the next is needed."""

    def __init__(self, upkeep: AmqpUpkeep, topic: TopicImage) -> None:
        self.leader_epoch = topic.partitions[0].leader_epoch
        queue = upkeep.shares.ports.image().amqp_queues[topic.name]
        self.held_tasks = HeldTasks(upkeep.task_ports, topic.name, queue.vhost)
        self._upkeep = upkeep
        self._ports = upkeep.shares.ports
        self._name, self._key = topic.name, (topic.topic_id, 0)
        self._timer = self._ports.new_timer(self._on_due)
        self._task: asyncio.Task[None] | None = None
        self._partition: LocalPartition | None = None
        self._expiries = ExpiryWatch()
        self._must_count = True
        self._has_stuck_letters = False
        self._counted: object = None
        """The stored state of the share partition at the last count."""
        self._start_offset = self._trim_offset = self._trim_ms = 0
        self._deciding = asyncio.Lock()
        """Held from the look at the consumers until the deletion. A use comes before that, or finds the queue gone."""
        self._is_ended = False
        self.wait_for_consumers()
        self.visit_in(_SOON_MS)

    def end(self) -> None:
        self._is_ended = True
        self._timer.cancel()
        del self._timer  # it refers to this object
        self.held_tasks.end()
        if self._task is not None:
            self._task.cancel()
        if self._partition is not None:
            self._ports.replicas.watchers.remove(self, self._partition)

    def wait_for_consumers(self) -> None:
        """Put off a deletion, because the consumers may have lost their node, and need time to find another."""
        self._used_ms = int(after(0) * 1000)
        self._consumers_ms = self._used_ms + _AUTO_DELETE_MS

    async def on_use(self, *, has_left: bool) -> None:
        async with self._deciding:
            self._used_ms = int(after(0) * 1000)
        if has_left and (queue := self._ports.image().amqp_queue_of(self._name)) is not None:
            with suppress(QueueError):  # a later visit repeats it
                await self._delete_if_unused(queue, has_left=True)

    def on_change(self, partition: LocalPartition, change: int) -> bool:
        if change & ~(APPENDED | START_MOVED):
            self.visit_in(_SOON_MS)
        return False

    def wake(self) -> None:
        """`on_change` never asks for it."""

    def visit_in(self, wait_ms: int) -> None:
        if not self._is_ended:
            self._timer.schedule(self._timer.monotonic_ms() + wait_ms)

    def _on_due(self, now_ms: int) -> int | None:
        if self._task is not None:
            return now_ms + _SOON_MS
        self._task = asyncio.create_task(self._visit())
        return None

    async def _visit(self) -> None:
        wait_ms = _RETRY_MS
        try:
            async with self._upkeep.visits:
                queue = self._ports.image().amqp_queue_of(self._name)
                is_restored = self._ports.image().is_being_restored(self._name)
                if queue is not None and self._ports.lease.is_held() and not is_restored:
                    wait_ms = min(await self._keep_log(queue), await self._delete_if_unused(queue))
        except (ShareError, QueueError, DiskError) as failure:
            _warnings.warn("upkeep", "the upkeep of the AMQP queue %r is put off: %r", self._name, failure)
        finally:
            self._task = None
        if wait_ms < NEVER:
            self.visit_in(max(wait_ms, _SOON_MS))

    async def _keep_log(self, queue: AmqpQueueRecord) -> int:
        """Expire and delete messages. Returns the ms until that may be needed again."""
        replicas, now_ms = self._ports.replicas, self._timer.monotonic_ms()
        await slices.run(replicas.prepare(self._name, 0))
        if not isinstance(partition := replicas.find(self._name, 0), LocalPartition):
            return _RETRY_MS
        if partition is not self._partition:
            if self._partition is not None:
                replicas.watchers.remove(self, self._partition)
            replicas.watchers.add(self, partition)
            self._partition = partition
        self.held_tasks.look()
        offsets, index = partition.log.offsets, partition.log.queue
        if offsets.log_start >= offsets.high_watermark or index is None:
            return NEVER
        await slices.run(index.catch_up())
        runs = [run for run in index.runs if run.end > self._start_offset]
        wall_ms = self._ports.wall_ms()
        self._must_count |= await slices.run(self._expiries.advance(runs, offsets.high_watermark, wall_ms))
        is_trim_due = now_ms >= self._trim_ms
        if self._must_count or (is_trim_due and self._stored_state() not in (None, self._counted)):
            await self._count(queue)
        if is_trim_due:
            self._trim_ms = now_ms + _TRIM_MS
            # A round late, so that a backup can copy what was unfinished at its snapshot.
            end, self._trim_offset = min(self._trim_offset, self._start_offset), self._start_offset
            if end > offsets.log_start and self._ports.lease.is_held():
                replicas.delete_before(partition, end)
        wait_ms = min(self._trim_ms - now_ms, self._expiries.next_ms - wall_ms)
        if self._must_count:
            return min(wait_ms, _RETRY_MS if self._has_stuck_letters else _LETTERS_MS)
        return wait_ms

    def _stored_state(self) -> object:
        share = self._upkeep.shares.loaded(self._name, self._key)
        return None if share is None else (id(share), share.version)

    async def _count(self, queue: AmqpQueueRecord) -> None:
        """Expire what is due, and note the oldest offset that is not finished for good. Raises ShareError."""
        request = ManageSharePartitionRequest(
            group_id=self._name, topic_id=self._key[0], partition=0, action=ShareAction.DESCRIBE
        )
        if self._stored_state() is None:
            await self._upkeep.queues.count(queue)  # which creates a missing group
        counted = self._stored_state()
        counts = (await manage(self._upkeep.shares, request)).counts
        share = self._upkeep.shares.loaded(self._name, self._key)
        # The count may include an accept that is still being written.
        if share is not None and not await share.stored().wait() and share.queue is not None:
            redriven = [span.first for span in share.queue.open.spans[:1]]
            self._start_offset, self._counted = min([counts.start_offset, *redriven]), counted
            self._must_count = counts.archiving > 0
            self._has_stuck_letters = bool(counts.problem)

    async def _delete_if_unused(self, queue: AmqpQueueRecord, *, has_left: bool = False) -> int:
        """Returns the ms until the queue may be unused."""
        queues, expires_ms = self._upkeep.queues, queue_options(queue.arguments).expires_ms
        async with self._deciding:
            now_ms = int(after(0) * 1000)
            is_expired = expires_ms is not None and now_ms - self._used_ms >= expires_ms
            is_doubtful = is_expired or (queue.was_consumed and (has_left or now_ms >= self._consumers_ms))
            if is_gone(self._ports.image(), queue.owner) or (
                is_doubtful and not await queues.consumers(queue)
            ):
                # A queue for delays expires soon after its messages, whose destination may be down just then.
                is_temporary = queue.owner or queue.was_consumed
                if queue.has_dead_letters and not is_temporary and (await queues.count(queue)).archiving:
                    return _RETRY_MS
                await queues.delete(queue, self._key[0])
            elif is_doubtful:
                self.wait_for_consumers()
        until_expiry_ms = NEVER if expires_ms is None else self._used_ms + expires_ms - now_ms
        until_look_ms = self._consumers_ms - now_ms if now_ms < self._consumers_ms else _AUTO_DELETE_MS
        return min(until_expiry_ms, until_look_ms if queue.is_auto_delete else NEVER)
