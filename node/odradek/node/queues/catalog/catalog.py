"""Creates, changes, counts, purges and deletes declared queues, and gives access to the calls for native ones.

The requests for a declared queue go in the node's name, so callers have checked the client's permissions. All are
repeated while the cluster elects a leader, and raise QueueError in the end.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from odradek.node.calls.call import CallError, CallPorts, ClientCall
from odradek.node.controller.features import SHARE_VERSION
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.metadata.node_bound import has_ended_with_node
from odradek.node.queues.catalog.asking import PAUSE_S, TIMEOUT_S, ask, check_answer, queue_error
from odradek.node.queues.catalog.changes import MetadataChanges
from odradek.node.queues.catalog.counts import QueueCounter
from odradek.node.queues.catalog.declared_configs import TOPIC_CONFIGS, group_configs
from odradek.node.queues.catalog.lookup import offsets_by_topic, queue_exists
from odradek.node.queues.catalog.native import NativeCatalog
from odradek.node.queues.catalog.spec import WAITING_STATES
from odradek.node.queues.errors import ErrorKind, QueueError, named, not_found, refused, unavailable
from odradek.node.queues.options import options_of
from odradek.node.queues.shown_counts import ShownCounts, shown_counts
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    ManageSharePartitionRequest,
    ManageSharePartitionResponse,
    ShareAction,
    ShareCounts,
    TopologyChange,
)
from odradek.proto.kafka.messages.share import AlterShareGroupOffsetsRequest, ShareGroupDescribeRequest
from odradek.proto.kafka.schema import ZERO_UUID

_DEAD_LETTERS_S: Final = 5.0
"""How long a deletion waits for the queue's dead letters."""


class QueueCatalog:
    """A node's calls on queues as a whole.

    `change` and `spread` are those of `MetadataChanges`, and `count_many` is `QueueCounter.count`."""

    def __init__(self, ports: CallPorts, node_id: int, *, is_bulk: bool = False) -> None:
        self._ports = ports
        self._router = ports.router
        self._node_id = node_id
        self._asked_leader = -1 if is_bulk else node_id
        self._changes = MetadataChanges(ports, node_id, spreads=not is_bulk)
        self.change = self._changes.change
        self.spread = self._changes.spread
        self.count_many = QueueCounter(ports, node_id, self.count, self.consumers, self.topics_of).count

    def for_bulk(self) -> QueueCatalog:
        """Return a catalog for many declarations at once. Call this catalog's `spread` after the last of them.

        Its calls wait only for this node to know a change, and its queues get the least loaded leaders."""
        return QueueCatalog(self._ports, self._node_id, is_bulk=True)

    def native(self, call: ClientCall) -> NativeCatalog:
        return NativeCatalog(call)

    # -- the metadata

    async def create(self, queue: DeclaredQueueRecord, *, is_name_fresh: bool = False) -> None:
        """Create a queue, unless another client has just done so. No group can have a name that `is_name_fresh`."""
        if not self._ports.image().features.get(SHARE_VERSION):
            raise refused(f"queues need the feature {SHARE_VERSION}: run `odradek cluster features upgrade`")
        if not (queue.target_topic or is_name_fresh):
            await self._check_group(queue)
        await self.change(
            TopologyChange.CREATE_QUEUE,
            queue,
            topic_configs=[f"{name}={value}" for name, value in TOPIC_CONFIGS.items()],
            group_configs=[f"{name}={value}" for name, value in group_configs(queue).items()],
            leader_id=self._asked_leader if options_of(queue).kind.is_led_where_declared else -1,
            spreads_connections=self._ports.config().spreads_connections,
        )
        # Most exclusive queues get a consumer at once, whose join creates the group. For the others, upkeep does.
        if not (queue.target_topic or queue.owner):
            await self._create_group(queue.key, is_new=True)

    async def _check_group(self, queue: DeclaredQueueRecord) -> None:
        """Refuse a new queue whose name a client's own group has."""
        is_share_group = await self._is_share_group(queue.key)  # which refuses a group of another type
        if (
            is_share_group
            and options_of(queue).kind.refuses_used_group
            and set(await self._topics_read_by(queue.key)) - {queue.key}
        ):
            raise refused(f"a share group that is no {queue.protocol} queue has the name '{queue.key}'")

    async def _create_group(self, name: str, *, is_new: bool) -> None:
        asked = AlterShareGroupOffsetsRequest(group_id=name, only_missing=True)
        if is_new:  # else it begins where its log does
            partitions = [asked.AlterShareGroupOffsetsRequestPartition(partition_index=0, start_offset=0)]
            asked.topics = [asked.AlterShareGroupOffsetsRequestTopic(topic_name=name, partitions=partitions)]
        check_answer(await ask(self._router, asked, lambda whole: whole), f"the group '{name}'")

    async def update(
        self, queue: DeclaredQueueRecord, revised: Callable[[DeclaredQueueRecord], DeclaredQueueRecord]
    ) -> None:
        """Replace a queue's row with its next revision. If another client comes first, `revised` gets the new row."""
        topic_id = self.topic_id(queue)
        deadline = after(TIMEOUT_S)
        while after(0) < deadline:
            if not self.exists(queue, topic_id):
                raise not_found(queue)
            row = revised(self.as_declared_now(queue))
            try:
                await self.change(TopologyChange.UPDATE_QUEUE, row, topic_id=topic_id)
                return
            except QueueError as failure:
                if failure.kind is not ErrorKind.NOT_FOUND:
                    raise
            await self._router.catch_up()
        raise unavailable(f"other clients keep changing {named(queue)}")

    def topic_id(self, queue: DeclaredQueueRecord) -> bytes:
        """Return what tells a queue from a later one of its name."""
        topic = self._ports.image().topic(queue.key)
        return ZERO_UUID if topic is None or queue.target_topic else topic.topic_id

    def exists(self, queue: DeclaredQueueRecord, topic_id: bytes) -> bool:
        """Whether a queue is still there, and is no later one of its name."""
        now = self._ports.image().declared_queues.get(queue.key)
        return now is not None and (now.group, self.topic_id(now)) == (queue.group, topic_id)

    def as_declared_now(self, queue: DeclaredQueueRecord) -> DeclaredQueueRecord:
        """Return the row of a queue that may have been declared anew while a client waited. Raises QueueError.

        The client's access was checked for the old row, so the new one needs the same topic, group and owner."""
        now = self._ports.image().declared_queues.get(queue.key)
        if now is None or (now.topic, now.group, now.owner) != (queue.topic, queue.group, queue.owner):
            raise not_found(queue)
        return now

    async def delete(self, queue: DeclaredQueueRecord, topic_id: bytes) -> None:
        """Delete a queue, but first let it write the dead letters that are due."""
        deadline = after(_DEAD_LETTERS_S)
        with suppress(QueueError):  # it may be gone already
            while queue.has_dead_letters and after(0) < deadline:
                if not (counts := await self.count(queue)).archiving or counts.problem:
                    break
                await asyncio.sleep(PAUSE_S)
        await self.change(TopologyChange.DELETE_QUEUE, queue, topic_id=topic_id)

    # -- the coordinator

    async def _is_share_group(self, name: str) -> bool:
        try:
            return await queue_exists(ClientCall(self._ports, self._router.own, None), name)
        except CallError as failure:
            raise queue_error(failure.error, str(failure)) from None

    async def topics_of(self, group_id: str) -> list[str]:
        """Return the topics of a native queue."""
        if found := await self._topics_read_by(group_id):
            return found
        raise QueueError(ErrorKind.NOT_FOUND, f"no queue '{group_id}': run `odradek queue create {group_id}`")

    async def _topics_read_by(self, group_id: str) -> list[str]:
        try:
            call = ClientCall(self._ports, self._router.own, None)
            exists = await queue_exists(call, group_id)
            found = await offsets_by_topic(call, group_id, as_node=True, only_stored=True) if exists else []
        except CallError as failure:
            raise queue_error(failure.error, str(failure)) from None
        return [one.topic_name for one in found]

    async def consumers(self, queue: DeclaredQueueRecord) -> list[str]:
        """Return the member ids of a queue's consumers at all nodes."""
        if not queue.group:
            return []
        request = ShareGroupDescribeRequest(group_ids=[queue.group])
        (group,) = (await ask(self._router, request, lambda response: response.groups[0])).groups
        if group.error_code != ErrorCode.GROUP_ID_NOT_FOUND:
            check_answer(group, f"the group '{queue.group}'")
        return [
            one.member_id
            for one in group.members
            if not has_ended_with_node(self._ports.image(), one.member_id)
        ]

    # -- the leaders

    async def count(
        self, queue: DeclaredQueueRecord, *, is_use: bool = False, has_left: bool = False
    ) -> ShownCounts:
        """Count the messages of a queue, after its leader has expired those that are due."""
        total = ShareCounts()
        for one in await self._manage(queue, action=ShareAction.DESCRIBE, is_use=is_use, has_left=has_left):
            total.ready += one.counts.ready
            total.acquired += one.counts.acquired
            total.backing_off += one.counts.backing_off
            total.delayed += one.counts.delayed
            total.archiving += one.counts.archiving
            total.problem = total.problem or one.counts.problem
        return shown_counts(queue, total)

    async def count_refused(self, queue: DeclaredQueueRecord, count: int) -> None:
        """Tell the leader of a queue's first partition that the queue has missed so many copies."""
        topic = self._ports.image().topic(queue.topic)
        if topic is None:
            raise not_found(queue)
        request = ManageSharePartitionRequest(
            group_id=queue.group,
            topic=topic.name,
            topic_id=topic.topic_id,
            action=ShareAction.COUNT_REFUSED,
            refused=count,
        )
        await self._manage_partition(queue, request)

    async def report_leave(self, queue: DeclaredQueueRecord, topic_id: bytes, is_sent_away: bool) -> bool:
        """Tell the leader of an auto-delete queue that a consumer has left. False if that must be repeated.

        The leader checks for consumers only when it is told, or when brokers change. If a consumer's node has sent it
        away, the leader gives it some time to come back."""
        try:
            if self.exists(queue, topic_id):
                await self.count(queue, is_use=True, has_left=not is_sent_away)
        except QueueError as failure:
            return failure.kind is not ErrorKind.UNAVAILABLE
        return True

    async def take_over(self, queue: DeclaredQueueRecord) -> None:
        """Prepare the leader for a new single active consumer."""
        await self._manage(queue, action=ShareAction.TAKE_OVER)

    async def purge(self, queue: DeclaredQueueRecord) -> int:
        return sum(
            one.changed
            for one in await self._manage(queue, action=ShareAction.PURGE, states=list(WAITING_STATES))
        )

    async def _manage(self, queue: DeclaredQueueRecord, **fields: Any) -> list[ManageSharePartitionResponse]:
        names = [queue.group] if queue.group else []
        if queue.target_group:
            names = await self.topics_of(queue.group)
        elif names:
            # The topic of this name may be another connection's exclusive queue by now.
            now = self.as_declared_now(queue)
            if self._ports.image().topic(now.key) is None:
                raise not_found(queue)
        requests = [
            ManageSharePartitionRequest(
                group_id=queue.group, topic=topic.name, topic_id=topic.topic_id, partition=index, **fields
            )
            for topic in filter(None, map(self._ports.image().topic, names))
            for index in range(len(topic.partitions))
        ]
        return await asyncio.gather(*(self._manage_partition(queue, one) for one in requests))

    async def _manage_partition(
        self, queue: DeclaredQueueRecord, request: ManageSharePartitionRequest
    ) -> ManageSharePartitionResponse:
        def part(response: ManageSharePartitionResponse) -> ManageSharePartitionResponse:
            if request.topic_id not in self._ports.image().topics_by_id:
                raise not_found(queue)
            return response

        response = await ask(self._router, request, part)
        if response.error_code == ErrorCode.GROUP_ID_NOT_FOUND and not queue.target_group:
            await self._create_group(queue.key, is_new=False)  # its declaration has left that out
            response = await ask(self._router, request, part)
        check_answer(response, named(queue))
        return response
