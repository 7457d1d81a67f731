"""Has one coordinator shard store the changes of all share partitions on this broker whose groups are in it.

One request is in flight at a time. It carries the updates of all partitions that wait, so that the acknowledgements of
many queues share one entry of the Raft log and one sync. Those of a fetch that would be parked anyway linger: they
leave with the next request, when a record finds no parked fetch, or after `LINGER_MS`. Else a queue whose workers keep
up would need a sync for each message.

A request has a limited size, of which one group gets only a part before the next has its turn.
"""

from __future__ import annotations

import asyncio
import logging
from itertools import chain
from math import inf
from typing import Any, Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.coordinator.runtime import Shard
from odradek.node.groups.share.updates import write_at_once
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.leader.update_sizes import REQUEST_SIZE_MAX, size_of
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.requests.router import PAUSE_MS_MAX, PAUSE_MS_MIN, NoAnswerError
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    SharePartitionUpdate,
    ShareUpdateKind,
    UpdateShareStateRequest,
    UpdateShareStateResponse,
    UpdateShareStatesRequest,
    UpdateShareStatesResponse,
)

LINGER_MS: Final = 10
_TIMEOUT_S: Final = 5.0
"""After so long without a response, acknowledgements fail with an unknown outcome. Their write is still repeated."""
_GROUP_SIZE_MAX: Final = REQUEST_SIZE_MAX // 3
_UNPAUSED_STEPS: Final = 16
"""Fewer than usual, because a step may answer a partition's clients, or begin to load its state."""
_WRITE: Final = ShareUpdateKind.WRITE

_Partitions = dict[SharePartition, None]
"""A set that keeps its order."""

log = logging.getLogger(__name__)


class ShardWriter:
    """Sends the updates of share partitions to one shard's leader, and gives each partition its outcome."""

    def __init__(self, ports: SharePorts, shard: Shard) -> None:
        self._ports = ports
        self._shard = shard
        self._loop = asyncio.get_running_loop()
        self._pending: dict[str, _Partitions] = {}
        """The partitions that wait for the next request, by group id. No group is empty."""
        self._lingering: _Partitions = {}
        self._linger_timer: asyncio.TimerHandle | None = None
        self._held: dict[SharePartition, bool] = {}
        """The partitions that must send nothing now, each with whether it has asked to."""
        self._sent: list[list[SharePartition]] = []
        """The partitions of the request in flight, in the order of its groups and their updates."""
        self._is_oversized = False
        """Whether the last update in flight is alone larger than a request should be."""
        self._is_busy = False
        """True from the first pending partition until all have their outcome."""
        self._asking: asyncio.Future[Any] | None = None
        self._pause_ms = PAUSE_MS_MIN
        self._stalls_at = inf
        self._stall_timer: asyncio.TimerHandle | None = None

    def add(self, partition: SharePartition) -> None:
        """Have the partition's next update sent soon."""
        if partition in self._held:
            self._held[partition] = True
            return
        self._pending.setdefault(partition.group_id, {})[partition] = None
        if not self._is_busy:
            self._is_busy = True
            self._loop.call_soon(self._send)

    def linger(self, partition: SharePartition) -> None:
        """Have the partition's next update sent with the next request, or else after `LINGER_MS`."""
        if partition in self._pending.get(partition.group_id, ()):
            return
        self._lingering[partition] = None
        if self._linger_timer is None:
            self._linger_timer = self._loop.call_later(LINGER_MS / 1000, self._end_linger)

    def hold(self, partition: SharePartition) -> None:
        """Send nothing for the partition until `release`."""
        self._held[partition] = self._take_out(partition)

    def release(self, partition: SharePartition) -> None:
        if self._held.pop(partition, False):
            self.add(partition)

    def remove(self, closed: SharePartition) -> None:
        self._held.pop(closed, None)
        self._lingering.pop(closed, None)
        self._take_out(closed)

    def stop(self) -> None:
        """Give up the request in flight. All partitions must be closed."""
        for waiting in (self._asking, self._stall_timer, self._linger_timer):
            if waiting is not None:
                waiting.cancel()
        self._asking = None
        self._stall_timer = None
        self._linger_timer = None

    def _take_out(self, partition: SharePartition) -> bool:
        """Remove a partition from the pending ones, and return whether it was among them."""
        of_group = self._pending.get(partition.group_id, {})
        if partition not in of_group:
            return False
        del of_group[partition]
        if not of_group:
            del self._pending[partition.group_id]
        return True

    def _end_linger(self) -> None:
        if self._linger_timer is not None:
            self._linger_timer.cancel()
            self._linger_timer = None
        for partition in self._lingering:
            self.add(partition)
        self._lingering = {}

    # -- the request

    def _send(self) -> None:
        if self._lingering:
            self._end_linger()
        requests = self._next_requests()
        if not requests:
            self._is_busy = False
            self._stalls_at = inf
            return
        deadline = self._loop.time() + _TIMEOUT_S
        self._stalls_at = min(self._stalls_at, deadline)
        if self._stall_timer is None:
            self._stall_timer = self._loop.call_at(self._stalls_at, self._check_stall)
        sent = self._sent
        try:
            if not write_at_once(self._shard, requests, self._on_response):
                router = self._ports.router
                asking = router.attempt(router.own, UpdateShareStatesRequest(groups=requests), deadline)
                self._asking = asyncio.create_task(asking)
                self._asking.add_done_callback(self._on_asked)
        except Exception as bug:
            self._on_bug(bug)
        for partition in chain(*sent):
            self._loop.call_soon(partition.on_sent)  # after Raft's callback, which begins the sync

    def _next_requests(self) -> list[UpdateShareStateRequest]:
        """Take updates from the groups in turn. A group with more than its part goes to the end of the line."""
        requests: list[UpdateShareStateRequest] = []
        room = REQUEST_SIZE_MAX
        for _ in range(len(self._pending)):
            if room <= 0 or not self._pending:
                break
            group_id = next(iter(self._pending))
            waiting = self._pending.pop(group_id)
            request = UpdateShareStateRequest(group_id=group_id)
            requests.append(request)
            room -= self._fill(request, waiting)
            if waiting:
                self._pending[group_id] = waiting
        self._is_oversized = room < -REQUEST_SIZE_MAX
        return requests

    def _fill(self, request: UpdateShareStateRequest, waiting: _Partitions) -> int:
        """Move updates of one group's waiting partitions into its request, and return their size."""
        taken: list[SharePartition] = []
        self._sent.append(taken)
        size = 0
        while waiting and size < _GROUP_SIZE_MAX:
            partition = next(iter(waiting))
            del waiting[partition]
            try:
                update = partition.next_update()
            except Exception as bug:
                _close_for_bug(partition, bug)
                continue
            taken.append(partition)
            request.updates.append(update)
            size += size_of(update)
            if update.kind == _WRITE:
                self._ports.on_state_written(request.group_id)
        return size

    def _on_asked(self, asking: asyncio.Future[UpdateShareStatesResponse]) -> None:
        self._asking = None
        if asking.cancelled():
            return
        failure = asking.exception()
        if failure is None:
            self._on_response(asking.result())
        elif isinstance(failure, NoAnswerError):
            self._on_response(UpdateShareStatesResponse(error_code=failure.error))
        else:
            self._on_bug(failure)

    # -- the response

    def _on_response(self, response: UpdateShareStatesResponse) -> None:
        sent = self._sent
        self._sent = []
        if response.error_code:
            self._repeat(list(chain(*sent)), ErrorCode(response.error_code))
            return
        self._pause_ms = PAUSE_MS_MIN
        self._stalls_at = inf
        slices.begin(self._apply_outcomes(sent, response.groups), _UNPAUSED_STEPS)

    def _repeat(self, sent: list[SharePartition], error: ErrorCode) -> None:
        """Send the updates of a failed request again after a pause."""
        if error is ErrorCode.UNKNOWN_SERVER_ERROR and self._is_oversized:
            sent[-1].close(error)  # the log never takes its update, which must not block the others
        for partition in sent:
            if not partition.error:
                self.add(partition)
        self._loop.call_later(self._pause_ms / 1000, self._send)
        self._pause_ms = min(2 * self._pause_ms, PAUSE_MS_MAX)

    def _apply_outcomes(
        self, sent: list[list[SharePartition]], groups: list[UpdateShareStateResponse]
    ) -> Steps[None]:
        """Give each partition its outcome, and go on with the next request."""
        for partitions, group in zip(sent, groups, strict=True):
            for at, partition in enumerate(partitions):
                try:
                    if partition.error:
                        pass  # it was closed meanwhile
                    elif group.error_code == ErrorCode.GROUP_ID_NOT_FOUND:
                        partition.on_group_missing()
                    elif group.error_code:
                        partition.close(ErrorCode(group.error_code))
                    elif not (outcome := group.outcomes[at]).is_owner:
                        partition.on_fenced()
                    elif outcome.state is None:
                        partition.on_stored()
                    else:
                        self.hold(partition)
                        slices.spawn(self._load(partition, outcome.state))
                except ShareError as error:
                    partition.close(error.error)
                except Exception as bug:
                    _close_for_bug(partition, bug)
                yield
        self._is_busy = bool(self._pending)
        if self._is_busy:
            self._loop.call_soon(self._send)  # the members just answered may have acknowledged again by then

    def _load(self, partition: SharePartition, state: SharePartitionUpdate) -> Steps[None]:
        """Build a partition's queue beside the other partitions' requests, because it may wait for the disk."""
        try:
            yield from slices.as_long_as(lambda: not partition.error, partition.load(state))
        except ShareError as error:
            partition.close(error.error)
        except Exception as bug:
            _close_for_bug(partition, bug)
        self.release(partition)

    def _check_stall(self) -> None:
        """Fail what waits for a silent coordinator. One timer serves many requests, so it is usually early."""
        left_s = self._stalls_at - self._loop.time()
        self._stall_timer = None
        if left_s < inf:
            self._stall_timer = self._loop.call_later(max(left_s, PAUSE_MS_MAX / 1000), self._check_stall)
        if left_s <= 0:
            for partition in list(chain(*self._sent, *self._pending.values())):
                partition.on_stalled()

    def _on_bug(self, bug: BaseException) -> None:
        log.error(
            "bug: the state of share groups in shard %d could not be stored", self._shard.index, exc_info=bug
        )
        for partition in chain(*self._sent):
            partition.close(ErrorCode.UNKNOWN_SERVER_ERROR)
        self._sent = []
        self._on_response(UpdateShareStatesResponse())


def _close_for_bug(partition: SharePartition, bug: Exception) -> None:
    log.error("bug: the state of share group %r could not be stored", partition.group_id, exc_info=bug)
    partition.close(ErrorCode.UNKNOWN_SERVER_ERROR)
