"""Serves an operator's requests for one share partition: count, peek, purge, redrive and cancel."""

from __future__ import annotations

from typing import Final

from odradek.common import slices
from odradek.node.queues.admin.cancelling import cancel
from odradek.node.queues.admin.counting import describe
from odradek.node.queues.admin.peeking import Peek
from odradek.node.queues.admin.purging import purge
from odradek.node.queues.admin.reading import current_view, require_whole_log
from odradek.node.queues.admin.redrive import Redrive, drop_deleted_dead_letters, remove_dead_letter
from odradek.node.queues.dead_letters.stuck import redrive_stuck, remove_stuck
from odradek.node.queues.leader import locks
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.leader.service import ShareService
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.queue import ShareQueue
from odradek.node.queues.state.unbinding import count_changes
from odradek.proto.discards import DiscardReason
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    ManageSharePartitionRequest,
    ManageSharePartitionResponse,
    ShareAction,
)
from odradek.proto.routes import Bindings
from odradek.storage.disk.port import DiskError

_LOADS_MAX: Final = 2
"""The state in memory may turn out to be from before a reset, and is then loaded again."""


async def manage(shares: ShareService, request: ManageSharePartitionRequest) -> ManageSharePartitionResponse:
    """Load the share partition if necessary, and carry out the request. Raises ShareError."""
    key = request.topic_id, request.partition
    for _ in range(_LOADS_MAX):
        share = await slices.run(shares.find(request.group_id, key))
        if (error := await share.stored().wait()) is not ErrorCode.NOT_LEADER_OR_FOLLOWER:
            break
    queue = share.queue
    if error or queue is None:
        raise ShareError(error or ErrorCode.NOT_LEADER_OR_FOLLOWER)
    if request.action == ShareAction.TAKE_OVER:
        await _take_over(share)
        return ManageSharePartitionResponse()
    try:
        response = await _carry_out(share, queue, request)
    except DiskError as failure:
        raise ShareError(share.partition.log.log_dir.on_error(failure), str(failure)) from None
    error = await share.stored().wait() if queue.is_changed else ErrorCode.NONE
    if error or share.queue is not queue:
        raise ShareError(error or ErrorCode.NOT_LEADER_OR_FOLLOWER)
    return response


async def _take_over(share: SharePartition) -> None:
    """Let a new active consumer begin with the oldest message, if the previous one was lost. Raises ShareError."""
    if not await share.ports.router.catch_up():  # the coordinator may have learnt of a lost node first
        raise ShareError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    locks.release_gone(share)


async def _carry_out(
    share: SharePartition, queue: ShareQueue, request: ManageSharePartitionRequest
) -> ManageSharePartitionResponse:
    response = ManageSharePartitionResponse()
    if (index := share.partition.log.queue) is not None:
        share.log.index_error = await slices.run(index.catch_up())
    if share.queue is not queue:  # it has closed meanwhile
        raise ShareError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    match request.action:
        case ShareAction.DESCRIBE:
            response.counts = await describe(share, queue, for_consumer=request.is_use)
        case ShareAction.COUNT_UNBOUND:
            view = await slices.run(current_view(share, queue))
            require_whole_log(share, queue, view)
            bindings = Bindings(map(str.encode, request.patterns))
            response.unbound, response.added = await slices.run(count_changes(queue, view, bindings))
        case ShareAction.DROP_UNBOUND:
            pass
        case ShareAction.COUNT_REFUSED:
            queue.count_discarded(DiscardReason.REFUSED, request.refused)
        case ShareAction.CANCEL_ONE:
            view = await slices.run(current_view(share, queue))
            await slices.run(cancel(share, queue, view, request.offset))
            response.changed = 1
        case _:
            async with share.dead_letters.lock:
                return await _with_dead_letters(share, queue, request)
    return response


async def _with_dead_letters(
    share: SharePartition, queue: ShareQueue, request: ManageSharePartitionRequest
) -> ManageSharePartitionResponse:
    """Carry out a request that may read or remove dead letters. The caller has their lock."""
    await drop_deleted_dead_letters(share, queue)
    match request.action:
        case ShareAction.REDRIVE if share.queue is queue and share.dead_letters.stuck:
            return await slices.run(redrive_stuck(share, queue, request.limit))
        case ShareAction.REDRIVE:
            return await Redrive(share, queue, request).run()
        case ShareAction.REDRIVE_ONE | ShareAction.DROP_ONE:
            redrives = request.action == ShareAction.REDRIVE_ONE
            if not remove_stuck(share, queue, request.offset, redrives=redrives):
                await remove_dead_letter(
                    share, queue, request.offset, redrives=redrives, copies=request.copies
                )
            return ManageSharePartitionResponse(changed=1)
        case ShareAction.PURGE:
            return ManageSharePartitionResponse(changed=await slices.run(purge(share, queue, request.states)))
        case _:
            entries = await Peek(share, queue, request.limit).run(request.states)
            return ManageSharePartitionResponse(entries=entries)
