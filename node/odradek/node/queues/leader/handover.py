"""Passes a share partition from a leader that still runs to the next leader, with the locks of its hosted members.

A leader stores such a lock only some time after the delivery (`state/reclaiming`). When it stops leading, it therefore
sends a last write, which has all these locks and says that none is left to reclaim. The next leader's load would fence
that write, so the next leader first asks the previous one to finish. Neither waits long: without the write, the next
leader does the same as after a crash.

The last write also finishes the records whose dead letters are written, or the next leader would write these again. For
that it waits a little for the dead letters that are being written. It also puts back the records of the SQS receives
that fail because of the change of leader.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.leader.request_batcher import RequestBatcher
from odradek.node.queues.leader.update_sizes import REQUEST_SIZE_MAX, size_of
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.queue import ShareQueue
from odradek.node.requests.router import after
from odradek.proto.kafka.messages.between_nodes import (
    HandedPartition,
    ManageSharePartitionRequest,
    ManageSharePartitionResponse,
    ShareAction,
    SharePartitionUpdate,
    ShareUpdateKind,
    UpdateShareStateRequest,
    UpdateShareStatesRequest,
    UpdateShareStatesResponse,
)

_DEAD_LETTERS_S: Final = 1.0
"""How long the last write waits for dead letters. The next leader waits longer for the write."""
_ASKS_MAX: Final = 200
"""The most share partitions in one request to a previous leader."""
_NEW_LEADER_S: Final = 5.0
"""After so long as the leader, a node does not ask the previous one, which may be gone by then."""

_Key = tuple[str, bytes, int]
"""A group id, a topic id and a partition."""


class _AskedNode(NamedTuple):
    """A previous leader, and a shard that it writes to. Each shard gets a request, so a slow one delays no other."""

    node_id: int
    shard_index: int


class LastWrite(NamedTuple):
    """What a closed share partition has yet to store."""

    updates: list[SharePartitionUpdate]
    queue: ShareQueue
    dead_letters: asyncio.Task[None] | None
    """Completes the write of the last batch of dead letters, and then finishes their records in `queue`."""

    async def add_dead_letters(self) -> None:
        """Wait for the dead letters that are being written, and add an update with their outcome."""
        if self.dead_letters is None:
            return
        with suppress(TimeoutError, ShareError):  # the next leader dead-letters the unfinished records
            await asyncio.wait_for(self.dead_letters, _DEAD_LETTERS_S)
        before = self.updates[-1]
        update = SharePartitionUpdate(
            kind=ShareUpdateKind.WRITE,
            topic_id=before.topic_id,
            partition=before.partition,
            owner=before.owner,
            version=before.version + 1,
        )
        self.queue.take_update(update)
        self.updates.append(update)

    def cancel_dead_letters(self) -> None:
        if self.dead_letters is not None:
            self.dead_letters.cancel()


class Handovers:
    """Both sides of the handovers of one broker."""

    def __init__(self, ports: SharePorts) -> None:
        self._ports = ports
        self._writes: dict[_Key, asyncio.Future[None]] = {}
        self._writing = RequestBatcher(partial(_send_writes, ports))
        self._asking = RequestBatcher(partial(_send_asks, ports))
        self._is_stopped = False

    # -- the previous leader

    def write(self, group_id: str, last: LastWrite) -> None:
        """Begin to send the last updates of a share partition that is closed."""
        if self._is_stopped:
            last.cancel_dead_letters()
            return
        if last.dead_letters is None:
            write = self._line_up(group_id, last.updates)
        else:
            write = asyncio.create_task(self._write_after_dead_letters(group_id, last))
            write.add_done_callback(lambda _: last.cancel_dead_letters())
        first = last.updates[0]
        key = (group_id, first.topic_id, first.partition)
        self._writes[key] = write
        write.add_done_callback(partial(self._on_written, key))

    async def _write_after_dead_letters(self, group_id: str, last: LastWrite) -> None:
        await last.add_dead_letters()
        await asyncio.wait([self._line_up(group_id, last.updates)])

    def _line_up(self, group_id: str, updates: list[SharePartitionUpdate]) -> asyncio.Future[None]:
        shard = self._ports.coordinators.shard(group_id)
        request = UpdateShareStateRequest(group_id=group_id, updates=updates)
        return self._writing.add(shard.index, request, sum(map(size_of, updates)), REQUEST_SIZE_MAX)

    def _on_written(self, key: _Key, write: asyncio.Future[None]) -> None:
        if self._writes.get(key) is write:
            del self._writes[key]

    async def written(self, keys: Iterable[_Key]) -> None:
        """Wait until this broker's last writes of these share partitions have ended, as far as there are any."""
        writes = {self._writes[key] for key in keys if key in self._writes}
        if writes:
            await asyncio.wait(writes)

    async def all_written(self) -> None:
        await self.written(self._writes)

    def stop(self) -> None:
        self._is_stopped = True
        self._writing.stop()
        self._asking.stop()
        for write in self._writes.values():
            write.cancel()

    # -- the next leader

    def may_be_under_way(self, group_id: str, partition: LocalPartition) -> bool:
        """Whether a load must wait for `received`. After a new leader epoch, the previous leader may be this broker."""
        is_writing = (group_id, partition.topic_id, partition.index) in self._writes
        return is_writing or self._has_running_predecessor(partition)

    async def received(self, group_id: str, partition: LocalPartition) -> None:
        """Wait until the previous leader has sent its last write, or the request to it has timed out."""
        await self.written([(group_id, partition.topic_id, partition.index)])
        if not self._has_running_predecessor(partition):
            return
        asked = HandedPartition(group_id=group_id, topic_id=partition.topic_id, partition=partition.index)
        source = _AskedNode(partition.replica.predecessor, self._ports.coordinators.shard(group_id).index)
        await asyncio.wait([self._asking.add(source, asked, 1, _ASKS_MAX)])

    def _has_running_predecessor(self, partition: LocalPartition) -> bool:
        replica = partition.replica
        broker = self._ports.image().brokers.get(replica.predecessor)
        if broker is None or after(0) > replica.elected_ms / 1000 + _NEW_LEADER_S:
            return False
        return broker.in_controlled_shutdown or not broker.fenced


async def _send_writes(
    ports: SharePorts, shard_index: int, groups: list[UpdateShareStateRequest], deadline: float
) -> UpdateShareStatesResponse:
    """Send last writes to the leader of their shard, which the router finds by the first group."""
    request = UpdateShareStatesRequest(groups=groups)
    return await ports.router.send(ports.router.own, request, deadline)


async def _send_asks(
    ports: SharePorts, source: _AskedNode, asked: list[HandedPartition], deadline: float
) -> ManageSharePartitionResponse:
    first = asked[0]
    request = ManageSharePartitionRequest(
        group_id=first.group_id,
        topic_id=first.topic_id,
        partition=first.partition,
        action=ShareAction.HAND_OVER,
        others=asked[1:],
    )
    return await ports.router.send(ports.router.own, request, deadline, to=source.node_id)
