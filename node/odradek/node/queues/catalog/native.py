"""Serves one client's calls on native queues. Its requests go with the client's permissions, and raise CallError."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from odradek.common.slices import Steps, run
from odradek.node.calls.call import CallError, ClientCall, check
from odradek.node.queues.catalog import bindings, creation, deletion, lookup
from odradek.node.queues.catalog.spec import (
    BindingChange,
    ChangedBindings,
    QueueCreation,
    QueueSpec,
    RedriveCounts,
)
from odradek.node.requests.api import Operation
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    ManageSharePartitionRequest,
    ManageSharePartitionResponse,
    ShareAction,
)
from odradek.proto.kafka.messages.share import DescribeShareGroupOffsetsResponse

_REQUEST_LIMIT_MAX: Final = (1 << 31) - 1
"""The largest limit that a request to a leader can name."""
_WITHOUT_LEADER: Final = (
    ErrorCode.LEADER_NOT_AVAILABLE,
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.REQUEST_TIMED_OUT,
)


class NativeCatalog:
    """The native queues, as one client may use them.

    Protocols get it from `node.queues.catalog.native`, after they have checked the ACLs of the queue's group."""

    def __init__(self, call: ClientCall) -> None:
        self._call = call

    async def exists(self, name: str) -> bool:
        return await lookup.queue_exists(self._call, name)

    async def create(self, spec: QueueSpec) -> QueueCreation:
        return await creation.create_queue(self._call, spec)

    async def bind(self, change: BindingChange) -> ChangedBindings:
        return await bindings.bind_queue(self._call, change)

    async def delete(self, name: str) -> None:
        await deletion.delete_queue(self._call, name)

    async def partitions(
        self, name: str, method: str, operations: Sequence[Operation], *, only_stored: bool = False
    ) -> list[ManageSharePartitionRequest]:
        """Begin a request for each partition of a queue, if the client may do these operations to its topics."""
        topics = await lookup.offsets_by_topic(
            self._call, name, as_node=True, include_counts=True, only_stored=only_stored
        )
        for topic in topics:
            for operation in operations:
                self._call.require(method, operation, topic.topic_name)
        return await run(_requests(name, topics))

    async def manage(self, asked: ManageSharePartitionRequest) -> ManageSharePartitionResponse:
        """Send one of the requests of `partitions` to its leader."""
        response: ManageSharePartitionResponse = await self._call.send_as_node(asked)
        details = {"queue": asked.group_id, "topic": asked.topic, "partition": str(asked.partition)}
        check(response.error_code, response.error_message, **details)
        return response

    async def purge(self, partitions: Sequence[ManageSharePartitionRequest], states: list[int]) -> int:
        """Remove the messages that are in these states, and return their number.

        Every leader must respond before the first message goes. The error of a later failure says what is gone."""
        purged = 0
        for asked in partitions if len(partitions) > 1 else ():
            asked.action = ShareAction.DESCRIBE
            if (error := ErrorCode((await self._call.send_as_node(asked)).error_code)) in _WITHOUT_LEADER:
                raise _purge_failure(asked, CallError(error), "nothing was dropped")
        for asked in partitions:
            asked.action = ShareAction.PURGE
            asked.states = states
            try:
                purged += (await self.manage(asked)).changed
            except CallError as failure:
                # The leader may have acted, and only its response be lost.
                done = f"the purge has dropped {purged} from other partitions, and may have dropped some from this one"
                raise _purge_failure(asked, failure, done) from None
        return purged

    async def redrive(
        self, partitions: Sequence[ManageSharePartitionRequest], limit: int, *, copies: bool
    ) -> RedriveCounts:
        """Make up to `limit` dead messages ready again, or all if that is 0.

        A large redrive ends well before the call's deadline, so that the client learns how far it has come."""
        call = self._call
        late_s = (call.now_s() + call.give_up_s) / 2
        redriven = 0
        missing = 0
        remaining = 0
        for asked in partitions:
            if redriven and (redriven == limit or call.now_s() > late_s):
                asked.action = ShareAction.DESCRIBE
                remaining += (await self.manage(asked)).counts.dead
                continue
            left_ms = int((call.give_up_s - call.now_s()) * 1000)
            asked.action = ShareAction.REDRIVE
            asked.copies = copies
            asked.limit = min(max(limit - redriven, 0), _REQUEST_LIMIT_MAX)
            asked.time_ms = max(left_ms // 2, 1)
            done = await self.manage(asked)
            redriven += done.changed
            missing += done.gone
            remaining += done.remaining
        return RedriveCounts(redriven, missing, remaining)


def _purge_failure(asked: ManageSharePartitionRequest, failure: CallError, done: str) -> CallError:
    state = f"cannot be purged ({failure.message or failure.error.name})"
    if failure.error in _WITHOUT_LEADER:
        state = "has no leader"
    message = f"partition {asked.partition} of topic '{asked.topic}' {state}: {done}"
    return CallError(
        failure.error, message, queue=asked.group_id, topic=asked.topic, partition=str(asked.partition)
    )


def _requests(
    name: str, topics: Sequence[DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseTopic]
) -> Steps[list[ManageSharePartitionRequest]]:
    found = []
    for topic in topics:
        for one in sorted(topic.partitions, key=lambda one: one.partition_index):
            # A request for a partition without a state would create one.
            if one.start_offset >= 0 or one.error_code:
                request = ManageSharePartitionRequest(
                    group_id=name,
                    topic=topic.topic_name,
                    topic_id=topic.topic_id,
                    partition=one.partition_index,
                )
                found.append(request)
            yield
    return found
