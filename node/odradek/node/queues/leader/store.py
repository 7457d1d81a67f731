"""Holds the share partitions of one group on this broker, and connects each to the writer of the group's shard."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.leader.handover import Handovers, LastWrite
from odradek.node.queues.leader.ownership import PartitionId
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.leader.shard_writer import ShardWriter
from odradek.node.queues.state.settings import share_settings


class GroupStore:
    """The loaded share partitions of one group, by topic id and partition. `on_empty` is called when none is left."""

    __slots__ = (
        "_group_id",
        "_handovers",
        "_on_empty",
        "_ports",
        "_receiving",
        "_writer",
        "partitions",
        "settings",
    )

    def __init__(
        self,
        ports: SharePorts,
        group_id: str,
        writer: ShardWriter,
        handovers: Handovers,
        on_empty: Callable[[str], object],
    ) -> None:
        self.partitions: dict[PartitionId, SharePartition] = {}
        self.settings = share_settings(ports.config(), ports.image(), group_id)
        self._ports = ports
        self._group_id = group_id
        self._writer = writer
        self._handovers = handovers
        self._on_empty = on_empty
        self._receiving: dict[SharePartition, asyncio.Task[None]] = {}
        """The partitions that wait for the last write of their previous leader before they load."""

    def open(self, partition: LocalPartition) -> SharePartition:
        """Begin to load the group's state in a partition."""
        writer = self._writer
        opened = SharePartition(
            self._ports, self._group_id, partition, self.settings, writer.add, writer.linger, self._remove
        )
        self.partitions[opened.key] = opened
        if self._handovers.may_be_under_way(self._group_id, partition):
            writer.hold(opened)
            self._receiving[opened] = asyncio.create_task(self._load_after_handover(opened))
        writer.add(opened)
        return opened

    def configure(self) -> None:
        """Read the group's settings again."""
        self.settings = share_settings(self._ports.config(), self._ports.image(), self._group_id)
        for one in self.partitions.values():
            one.configure(self.settings)

    async def _load_after_handover(self, opened: SharePartition) -> None:
        await self._handovers.received(self._group_id, opened.partition)
        del self._receiving[opened]
        self._writer.release(opened)

    def _remove(self, closed: SharePartition, last_write: LastWrite | None) -> None:
        if last_write is not None:
            self._handovers.write(self._group_id, last_write)
        if (receiving := self._receiving.pop(closed, None)) is not None:
            receiving.cancel()
        self._writer.remove(closed)
        del self.partitions[closed.key]
        if not self.partitions:
            self._on_empty(self._group_id)
