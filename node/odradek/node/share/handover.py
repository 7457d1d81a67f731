"""Passes a share partition from a leader that still runs to its successor, with all its locks.

A leader stores the lock of a Receive stream late (`claims`). When it stops leading, it therefore sends a last write,
which has all locks and says that no stream fetches. The successor's load would fence that write, so the successor first
asks its predecessor to finish. Neither waits long: without the write, the successor does the same as after a crash.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from functools import partial
from typing import Final

from odradek.node.partition.partition import LocalPartition
from odradek.node.requests.router import after
from odradek.node.share.ports import SharePorts
from odradek.proto.kafka.messages.between_nodes import (
    ManageSharePartitionRequest,
    ShareAction,
    SharePartitionUpdate,
    UpdateShareStateRequest,
)

_TIMEOUT_S: Final = 2.0
_NEW_LEADER_S: Final = 5.0
"""After so long as the leader, a node does not ask its predecessor, whose last write has ended by then."""
_REQUESTS_MAX: Final = 32
"""The most writes in flight, and the most questions. Each needs a connection."""

_Key = tuple[str, bytes, int]
"""A group id, a topic id and a partition."""


class Handovers:
    """Both sides of the handovers of one broker."""

    def __init__(self, ports: SharePorts) -> None:
        self._ports = ports
        self._writes: dict[_Key, asyncio.Task[None]] = {}
        self._writing = asyncio.Semaphore(_REQUESTS_MAX)
        self._asking = asyncio.Semaphore(_REQUESTS_MAX)
        self._is_stopped = False

    # -- the predecessor

    def write(self, group_id: str, updates: list[SharePartitionUpdate]) -> None:
        """Begin to send the last updates of a share partition that is closed."""
        if self._is_stopped:
            return
        key = group_id, updates[0].topic_id, updates[0].partition
        request = UpdateShareStateRequest(group_id=group_id, updates=updates)
        self._writes[key] = asyncio.create_task(self._write(request))
        self._writes[key].add_done_callback(partial(self._on_written, key))

    async def _write(self, request: UpdateShareStateRequest) -> None:
        router = self._ports.router
        with suppress(TimeoutError):
            async with asyncio.timeout(_TIMEOUT_S), self._writing:
                await router.send(router.own, request, after(_TIMEOUT_S))

    def _on_written(self, key: _Key, write: asyncio.Task[None]) -> None:
        if self._writes.get(key) is write:
            del self._writes[key]

    async def written(self, group_id: str, topic_id: bytes, index: int) -> None:
        """Wait until this broker's last write of a share partition has ended, if there is one."""
        if (write := self._writes.get((group_id, topic_id, index))) is not None:
            await asyncio.wait([write])

    async def all_written(self) -> None:
        if self._writes:
            await asyncio.wait(self._writes.values())

    def stop(self) -> None:
        self._is_stopped = True
        for write in self._writes.values():
            write.cancel()

    # -- the successor

    def may_be_under_way(self, group_id: str, partition: LocalPartition) -> bool:
        """Whether a load must wait for `received`. After a new leader epoch, this broker is its own predecessor."""
        is_writing = (group_id, partition.topic_id, partition.index) in self._writes
        return is_writing or self._has_running_predecessor(partition)

    async def received(self, group_id: str, partition: LocalPartition) -> None:
        await self.written(group_id, partition.topic_id, partition.index)
        if not self._has_running_predecessor(partition):
            return
        router = self._ports.router
        request = ManageSharePartitionRequest(
            group_id=group_id,
            topic=partition.topic,
            topic_id=partition.topic_id,
            partition=partition.index,
            action=ShareAction.HAND_OVER,
        )
        with suppress(TimeoutError):
            async with asyncio.timeout(_TIMEOUT_S), self._asking:
                await router.send(router.own, request, after(_TIMEOUT_S), to=partition.replica.predecessor)

    def _has_running_predecessor(self, partition: LocalPartition) -> bool:
        replica = partition.replica
        broker = self._ports.image().brokers.get(replica.predecessor)
        if broker is None or after(0) > replica.elected_ms / 1000 + _NEW_LEADER_S:
            return False
        return broker.in_controlled_shutdown or not broker.fenced
