"""Holds the share partitions of one group on this broker, and has the group's coordinator store their changes.

One request is in flight at a time. It carries the changes of all partitions that wait, so that many acknowledgements
share one entry of the Raft log and one sync. Those of a fetch that would be parked anyway *linger*: they leave with
the next request, when a record finds no parked fetch, or after `LINGER_MS`. Else a queue whose workers keep up would
need a sync for each message.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from math import inf
from typing import Any, Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.groups.share.updates import write_at_once
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.leader.handover import Handovers, LastWrite
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.settings import share_settings
from odradek.node.requests.router import PAUSE_MS_MAX, PAUSE_MS_MIN, NoAnswerError
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    ShareUpdateKind,
    UpdateShareStateRequest,
    UpdateShareStateResponse,
)

LINGER_MS: Final = 10
_TIMEOUT_S: Final = 5.0
"""After so long without an answer, acknowledgements fail with an unknown outcome. Their write is still repeated."""
_REQUEST_SIZE_MAX: Final = 20_000
"""A request takes no further partition once it has about so many ranges. An entry of the log has at most 8 MiB."""
_SIZE_OF_PARTITION: Final = 300
_SIZE_OF_LOAD: Final = 4_000
"""A LOAD is small, but its answer has all open records of a partition."""
_UNPAUSED_STEPS: Final = 16
_FINAL: Final = (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.UNSUPPORTED_VERSION)

log = logging.getLogger(__name__)


class GroupStore:
    """The loaded share partitions of one group, by topic id and partition. `on_empty` is called when none is left."""

    def __init__(
        self, ports: SharePorts, group_id: str, handovers: Handovers, on_empty: Callable[[str], object]
    ) -> None:
        self.partitions: dict[tuple[bytes, int], SharePartition] = {}
        self.settings = share_settings(ports.config(), ports.image(), group_id)
        self._ports = ports
        self._group_id = group_id
        self._handovers = handovers
        self._on_empty = on_empty
        self._receiving: dict[SharePartition, asyncio.Task[None]] = {}
        """The partitions that wait for the last write of their previous leader before they load."""
        self._pending: dict[SharePartition, None] = {}
        self._lingering: dict[SharePartition, None] = {}
        self._linger_timer: asyncio.TimerHandle | None = None
        self._loop = asyncio.get_running_loop()
        self._sent: list[SharePartition] = []  # those of the request in flight
        self._is_busy = False  # from the first pending partition until all have their outcome
        self._work: asyncio.Future[Any] | None = None  # awaits a response, or loads its partitions
        self._pause_ms = PAUSE_MS_MIN
        self._stalls_at = inf
        self._stall_timer: asyncio.TimerHandle | None = None

    def open(self, partition: LocalPartition) -> SharePartition:
        """Begin to load the group's state in a partition."""
        opened = SharePartition(
            self._ports, self._group_id, partition, self.settings, self._add, self._linger, self._remove
        )
        self.partitions[partition.topic_id, partition.index] = opened
        if self._handovers.may_be_under_way(self._group_id, partition):
            self._receiving[opened] = asyncio.create_task(self._load_after_handover(opened))
        self._add(opened)
        return opened

    async def _load_after_handover(self, opened: SharePartition) -> None:
        await self._handovers.received(self._group_id, opened.partition)
        del self._receiving[opened]
        self._add(opened)

    def configure(self) -> None:
        """Read the group's settings again."""
        self.settings = share_settings(self._ports.config(), self._ports.image(), self._group_id)
        for one in self.partitions.values():
            one.configure(self.settings)

    def _add(self, partition: SharePartition) -> None:
        if partition in self._receiving:
            return
        self._pending[partition] = None
        if not self._is_busy:
            self._is_busy = True
            self._loop.call_soon(self._send)

    def _linger(self, partition: SharePartition) -> None:
        if partition in self._pending:
            return
        self._lingering[partition] = None
        if self._linger_timer is None:
            self._linger_timer = self._loop.call_later(LINGER_MS / 1000, self._end_linger)

    def _end_linger(self) -> None:
        if self._linger_timer is not None:
            self._linger_timer.cancel()
            for partition in self._lingering:
                if not partition.error:
                    self._add(partition)
            self._lingering, self._linger_timer = {}, None

    def _remove(self, closed: SharePartition, last_write: LastWrite | None) -> None:
        if last_write is not None:
            self._handovers.write(self._group_id, last_write)
        if (receiving := self._receiving.pop(closed, None)) is not None:
            receiving.cancel()
        del self.partitions[closed.partition.topic_id, closed.partition.index]
        self._pending.pop(closed, None)
        if not self.partitions:
            self._on_empty(self._group_id)
            for waiting in self._work, self._stall_timer:
                if waiting is not None:
                    waiting.cancel()
            self._work = self._stall_timer = None

    def _send(self) -> None:
        """Send the updates that wait to the coordinator."""
        if self._lingering:
            self._end_linger()
        if not self._pending:
            self._is_busy, self._stalls_at = False, inf
            return
        deadline = self._loop.time() + _TIMEOUT_S
        self._stalls_at = min(self._stalls_at, deadline)
        if self._stall_timer is None:
            self._stall_timer = self._loop.call_at(self._stalls_at, self._check_stall)
        shard, router = self._ports.coordinators.shard(self._group_id), self._ports.router
        try:
            request = self._next_request()
            if not write_at_once(shard, request, self._on_response):
                self._work = asyncio.create_task(router.attempt(router.own, request, deadline))
                self._work.add_done_callback(self._on_awaited)
        except Exception as bug:
            self._on_bug(bug)
        for partition in self._sent:
            self._loop.call_soon(partition.on_sent)  # after Raft's turn, which begins the sync

    def _next_request(self) -> UpdateShareStateRequest:
        request, size = UpdateShareStateRequest(group_id=self._group_id), 0
        while self._pending and size < _REQUEST_SIZE_MAX:
            del self._pending[partition := next(iter(self._pending))]
            self._sent.append(partition)
            request.updates.append(update := partition.next_update())
            if update.kind == ShareUpdateKind.WRITE:
                self._ports.on_state_written(self._group_id)
            size += len(update.cleared) + (_SIZE_OF_LOAD if partition.queue is None else _SIZE_OF_PARTITION)
            for one in update.ranges:
                size += 1 + len(one.reason) // 8
        return request

    def _on_awaited(self, work: asyncio.Future[UpdateShareStateResponse]) -> None:
        if work.cancelled():
            self._sent = []
        elif isinstance(failure := work.exception(), NoAnswerError):
            self._on_response(UpdateShareStateResponse(error_code=failure.error))
        elif failure is not None:
            self._on_bug(failure)
        else:
            self._on_response(work.result())

    def _on_response(self, response: UpdateShareStateResponse) -> None:
        sent, self._sent, self._work = self._sent, [], None
        if response.error_code and response.error_code not in _FINAL:
            self._pending = {one: None for one in sent if not one.error} | self._pending
            self._loop.call_later(self._pause_ms / 1000, self._send)
            self._pause_ms = min(2 * self._pause_ms, PAUSE_MS_MAX)
        else:
            self._pause_ms, self._stalls_at = PAUSE_MS_MIN, inf
            self._work = slices.begin(self._settle(sent, response), _UNPAUSED_STEPS)

    def _settle(self, sent: list[SharePartition], response: UpdateShareStateResponse) -> Steps[None]:
        """Give each partition its outcome, and go on with the next request."""
        for number, partition in enumerate(sent):
            try:
                if partition.error or response.error_code:
                    partition.close(ErrorCode(response.error_code))
                elif not (outcome := response.outcomes[number]).is_owner:
                    partition.on_fenced()
                elif outcome.state is None:
                    partition.on_stored()
                else:
                    yield from partition.load(outcome.state)
            except ShareError as error:
                partition.close(error.error)
            except Exception as bug:
                self._on_bug(bug)
        self._is_busy = bool(self._pending)
        if self._is_busy:
            self._loop.call_soon(self._send)  # those just answered may acknowledge again by then

    def _check_stall(self) -> None:
        """Fail what waits for a silent coordinator. One timer serves many requests, so it is usually early."""
        left_s, self._stall_timer = self._stalls_at - self._loop.time(), None
        if left_s < inf:
            self._stall_timer = self._loop.call_later(max(left_s, PAUSE_MS_MAX / 1000), self._check_stall)
        if left_s <= 0:
            for partition in [*self._sent, *self._pending]:
                partition.on_stalled()

    def _on_bug(self, bug: BaseException) -> None:
        log.error("bug: the state of share group %r could not be stored", self._group_id, exc_info=bug)
        for partition in list(self.partitions.values()):
            partition.close(ErrorCode.UNKNOWN_SERVER_ERROR)
