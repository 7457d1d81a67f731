"""Sends the requests that create, count, purge and delete queues, and that change exchanges and bindings.

They go in the node's name, so callers have checked the client's permissions. All are repeated while the cluster elects
a leader, and raise QueueError in the end.
"""

from __future__ import annotations

import asyncio
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from odradek.node.amqp.messages import BODY_BYTES_MAX
from odradek.node.cluster.data_format import DataFormatUpgrade
from odradek.node.controller.features import AMQP_LEVEL, SHARE_VERSION
from odradek.node.controller.operations import ControllerError
from odradek.node.gateway.call import CallError, CallPorts, ClientCall
from odradek.node.metadata.amqp_clients import is_gone
from odradek.node.metadata.amqp_tables import AmqpQueueRecord
from odradek.node.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.node.metadata.tables import AmqpRow
from odradek.node.metadata.topic_names import AMQP_SEGMENT_BYTES
from odradek.node.queues.catalog.lookup import offsets_by_topic, queue_exists
from odradek.node.queues.errors import ErrorKind, QueueError, named, not_found, refused, unavailable
from odradek.node.queues.options import queue_options
from odradek.node.queues.state.settings import COUNTED_DELIVERIES_MAX
from odradek.node.requests.router import after
from odradek.proto.kafka.codec import encode
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    AmqpChange,
    AwaitMetadataRequest,
    ChangeAmqpRequest,
    ManageSharePartitionRequest,
    ShareAction,
    ShareCounts,
    ShareRecordState,
)
from odradek.proto.kafka.messages.share import AlterShareGroupOffsetsRequest, ShareGroupDescribeRequest
from odradek.proto.kafka.schema import ZERO_UUID, Message
from odradek.proto.queue_configs import QUEUE_MARK

_TIMEOUT_S: Final = 30.0
_ATTEMPT_S: Final = 1.0
_PAUSE_S: Final = 0.05
_LETTERS_S: Final = 5.0
_QUORUM_DELIVERY_LIMIT: Final = 20
"""RabbitMQ's default. Without a dead-letter exchange it would drop messages that nobody has acknowledged."""
_TOPIC_CONFIGS: Final = {
    "cleanup.policy": "delete",
    "file.delete.delay.ms": 1000,
    "max.message.bytes": BODY_BYTES_MAX + 1024 * 1024,
    "odradek.queue.enable": "true",
    "odradek.queue.max.delay.ms": 366 * 86_400_000,
    "retention.bytes": -1,
    "retention.ms": -1,  # `upkeep` deletes what is finished
    "segment.bytes": AMQP_SEGMENT_BYTES,
}
_GROUP_CONFIGS: Final = QUEUE_MARK | {
    "odradek.share.max.open.records": "100000",
    "share.auto.offset.reset": "earliest",
    "share.isolation.level": "read_committed",
}
_WAITING: Final = [ShareRecordState.READY, ShareRecordState.DELAYED, ShareRecordState.BACKING_OFF]


class QueueCatalog:
    """One for each node."""

    def __init__(self, ports: CallPorts, node_id: int, data_format: DataFormatUpgrade) -> None:
        self._ports = ports
        self._data_format = data_format
        self._router = ports.router
        self._node_id = node_id
        self._spread = _weak_tables(EMPTY_IMAGE)
        """The AMQP tables that all brokers are known to have."""

    # -- the metadata

    async def change(self, kind: AmqpChange, row: AmqpRow, **fields: Any) -> None:
        """Have the controller make a change, and wait until each node that serves clients knows it."""
        try:  # a controller of an earlier release would not answer
            await self._data_format.require_level(AMQP_LEVEL)
        except ControllerError as refusal:
            raise refused(str(refusal)) from None
        request = ChangeAmqpRequest(change=kind, row=b"".join(encode(row, 0)), **fields)
        response = await self._ask(request)
        if response.error_code:
            is_missing = response.error_code == ErrorCode.RESOURCE_NOT_FOUND
            error_kind = ErrorKind.NOT_FOUND if is_missing else ErrorKind.REFUSED
            raise QueueError(error_kind, response.error_message or ErrorCode(response.error_code).name)
        await self._await_index(self._node_id, response.index)
        await self.spread()

    async def spread(self) -> None:
        """Wait until all live brokers know the queues, exchanges and bindings that this node knows.

        A client may declare a queue here, and have the reply to its next request published at any other node."""
        image = self._ports.image()
        tables = _weak_tables(image)
        if any(table() is not known() for table, known in zip(tables, self._spread, strict=True)):
            others = (one.broker_id for one in image.live_brokers if one.broker_id != self._node_id)
            await asyncio.gather(*(self._await_index(one, image.applied_index) for one in others))
            self._spread = tables

    async def _await_index(self, node_id: int, index: int) -> None:
        deadline = after(_TIMEOUT_S)
        while (broker := self._ports.image().brokers.get(node_id)) is not None and not broker.fenced:
            request = AwaitMetadataRequest(index=index)
            if not (
                await self._router.send(self._router.own, request, after(_ATTEMPT_S), to=node_id)
            ).error_code:
                return
            if after(0) >= deadline:
                raise unavailable(f"node {node_id} does not confirm the declaration")
            await asyncio.sleep(_PAUSE_S)

    async def create(self, queue: AmqpQueueRecord) -> None:
        """Create a queue, unless another client has just done so."""
        if not self._ports.image().features.get(SHARE_VERSION):
            raise refused(f"queues need the feature {SHARE_VERSION}: run `odradek cluster features upgrade`")
        options, group_configs = queue_options(queue.arguments), dict(_GROUP_CONFIGS)
        if (limit := options.delivery_limit) is None and options.is_quorum and queue.has_dead_letters:
            limit = _QUORUM_DELIVERY_LIMIT
        if limit is not None and limit >= 0:
            group_configs["odradek.share.max.deliveries"] = str(min(limit + 1, COUNTED_DELIVERIES_MAX))
        if not queue.target_topic:
            await self._is_share_group(queue.key)  # which refuses a group of another type
        await self.change(
            AmqpChange.CREATE_QUEUE,
            queue,
            topic_configs=[f"{name}={value}" for name, value in _TOPIC_CONFIGS.items()],
            group_configs=[f"{name}={value}" for name, value in group_configs.items()],
        )
        if not queue.target_topic:
            await self._create_group(queue.key, is_new=True)

    async def _create_group(self, name: str, *, is_new: bool) -> None:
        asked = AlterShareGroupOffsetsRequest(group_id=name, only_missing=True)
        if is_new:  # else it begins where its log does
            partitions = [asked.AlterShareGroupOffsetsRequestPartition(partition_index=0, start_offset=0)]
            asked.topics = [asked.AlterShareGroupOffsetsRequestTopic(topic_name=name, partitions=partitions)]
        _check(await self._ask(asked), f"the group '{name}'")

    def topic_id(self, queue: AmqpQueueRecord) -> bytes:
        """Return what tells a queue from a later one of its name."""
        topic = self._ports.image().topic(queue.key)
        return ZERO_UUID if topic is None or queue.target_topic else topic.topic_id

    def exists(self, queue: AmqpQueueRecord, topic_id: bytes) -> bool:
        """Whether a queue is still there, and is no later one of its name."""
        now = self._ports.image().amqp_queues.get(queue.key)
        return now is not None and (now.group, self.topic_id(now)) == (queue.group, topic_id)

    async def delete(self, queue: AmqpQueueRecord, topic_id: bytes) -> None:
        """Delete a queue, but first let it write the dead letters that are due."""
        deadline = after(_LETTERS_S)
        with suppress(QueueError):  # it may be gone already
            while queue.has_dead_letters and after(0) < deadline:
                if not (counts := await self.count(queue)).archiving or counts.problem:
                    break
                await asyncio.sleep(_PAUSE_S)
        await self.change(AmqpChange.DELETE_QUEUE, queue, topic_id=topic_id)

    # -- the coordinator

    async def _is_share_group(self, name: str) -> bool:
        try:
            return await queue_exists(ClientCall(self._ports, self._router.own, None), name)
        except CallError as failure:
            raise _refusal(failure.error, str(failure)) from None

    async def topics_of(self, group_id: str) -> list[str]:
        """Return the topics of a queue that `odradek queue create` has made."""
        try:
            call = ClientCall(self._ports, self._router.own, None)
            exists = await queue_exists(call, group_id)
            found = await offsets_by_topic(call, group_id, as_node=True, only_stored=True) if exists else []
        except CallError as failure:
            raise _refusal(failure.error, str(failure)) from None
        if not found:
            raise QueueError(
                ErrorKind.NOT_FOUND, f"no queue '{group_id}': run `odradek queue create {group_id}`"
            )
        return [one.topic_name for one in found]

    async def consumers(self, queue: AmqpQueueRecord) -> list[str]:
        """Return the member ids of a queue's consumers at all nodes."""
        if not queue.group:
            return []
        request = ShareGroupDescribeRequest(group_ids=[queue.group])
        (group,) = (await self._ask(request, lambda response: response.groups[0])).groups
        if group.error_code != ErrorCode.GROUP_ID_NOT_FOUND:
            _check(group, f"the group '{queue.group}'")
        return [one.member_id for one in group.members if not is_gone(self._ports.image(), one.member_id)]

    # -- the leaders

    async def count(
        self, queue: AmqpQueueRecord, *, is_use: bool = False, has_left: bool = False
    ) -> ShareCounts:
        """Count the messages of a queue, after its leader has expired those that are due.

        `ready` includes `backing_off`, because RabbitMQ's clients expect a requeued message there."""
        total = ShareCounts()
        for one in await self._manage(queue, action=ShareAction.DESCRIBE, is_use=is_use, has_left=has_left):
            total.ready += one.counts.ready
            total.delayed += one.counts.delayed
            if queue.target_group:
                total.delayed += one.counts.backing_off
            else:
                total.ready += one.counts.backing_off
                total.backing_off += one.counts.backing_off
            total.archiving += one.counts.archiving
            total.problem = total.problem or one.counts.problem
        return total

    async def purge(self, queue: AmqpQueueRecord) -> int:
        return sum(
            one.changed for one in await self._manage(queue, action=ShareAction.PURGE, states=_WAITING)
        )

    async def _manage(self, queue: AmqpQueueRecord, **fields: Any) -> list[Any]:
        names = [queue.group] if queue.group else []
        if queue.target_group:
            names = await self.topics_of(queue.group)
        elif names and self._ports.image().topic(queue.key) is None:
            raise not_found(queue)
        requests = [
            ManageSharePartitionRequest(
                group_id=queue.group, topic=topic.name, topic_id=topic.topic_id, partition=index, **fields
            )
            for topic in filter(None, map(self._ports.image().topic, names))
            for index in range(len(topic.partitions))
        ]
        return await asyncio.gather(*(self._manage_partition(queue, one) for one in requests))

    async def _manage_partition(self, queue: AmqpQueueRecord, request: ManageSharePartitionRequest) -> Any:
        def part(response: Any) -> Any:
            if request.topic_id not in self._ports.image().topics_by_id:
                raise not_found(queue)
            return response

        response = await self._ask(request, part)
        if response.error_code == ErrorCode.GROUP_ID_NOT_FOUND and not queue.target_group:
            await self._create_group(queue.key, is_new=False)  # its declaration was cut short
            response = await self._ask(request, part)
        _check(response, named(queue))
        return response

    async def _ask(self, request: Message, part: Callable[[Any], Any] = lambda response: response) -> Any:
        """Return the first response without a passing error. `part` finds the error in it."""
        deadline = after(_TIMEOUT_S)
        while True:
            response = await self._router.send(self._router.own, request, deadline)
            if not (error := ErrorCode(part(response).error_code)) or not error.retriable:
                return response
            if after(_PAUSE_S) >= deadline:
                raise unavailable(f"the cluster answers {error.name}: {part(response).error_message or ''}")
            await asyncio.sleep(_PAUSE_S)


def _weak_tables(image: MetadataImage) -> list[weakref.ref[object]]:
    """Return references to the AMQP tables that do not keep an outdated table in memory."""
    return [weakref.ref(table) for table in (image.amqp_queues, image.amqp_exchanges, image.amqp_bindings)]


def _check(response: Any, what: str) -> None:
    if error := ErrorCode(response.error_code):
        raise _refusal(error, f"{what} answers {error.name}: {response.error_message or ''}".rstrip(": "))


def _refusal(error: ErrorCode, text: str) -> QueueError:
    return unavailable(text) if error.retriable else refused(text)
