"""Finds what would expire unread right after a promotion, without reading the records that groups have finished.

Retention deletes from the oldest record on, so one batch of a partition tells whether it reaches an unread record. Only
the waiting messages of queues are all read, as each may have a ttl.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing, suppress
from typing import Final

from odradek.client.backup.location.archive import CHUNKS_AT_ONCE, BackupError
from odradek.client.backup.restoring.expiry import TopicExpiry
from odradek.client.backup.restoring.plan import PartitionPlan, RestorePlan
from odradek.client.errors import OdradekError
from odradek.client.filling.calls import Calls, for_each
from odradek.client.filling.partition import FillingPartition
from odradek.client.filling.restore_id import restore_id_of
from odradek.client.standby.staging import StagedArchive
from odradek.client.standby.state import StandbyState, origin_of
from odradek.proto.kafka.record_batch import BatchHeader, iter_headers

_SAMPLE_BYTES: Final = 4096
_SCAN_BYTES: Final = 1024 * 1024


class ExpirySearch:
    """Reads a plan's records from the standby's copies, and from the archive those that they lack."""

    def __init__(self, calls: Calls, archive: StagedArchive, plan: RestorePlan, state: StandbyState) -> None:
        self._calls = calls
        self._archive = archive
        self._plan = plan
        names = {one.topic_id: one.name for one in plan.topics}
        self._copies = {
            one.name: one
            for one in state.copies
            if (origin := origin_of(one)) and names.get(origin.topic_id) == one.name
        }

    async def run(self, expiries: Mapping[str, TopicExpiry]) -> None:
        """Tell the expiries of their topics' records. Raises OdradekError and OSError."""

        async def search(partition: PartitionPlan) -> None:
            expiry = expiries[partition.topic]
            expiry.sample_size(partition)
            async with aclosing(
                self._batches(partition, expiry.first_aging(partition), _SAMPLE_BYTES)
            ) as aging:
                if first := await anext(aging, None):
                    expiry.sample_age(first[1])
            async for batch, header in self._batches(partition, expiry.first_waiting(partition), _SCAN_BYTES):
                expiry.add_waiting(partition, batch, header)

        await for_each(self._plan.partitions.values(), search, CHUNKS_AT_ONCE)

    async def _batches(
        self, partition: PartitionPlan, offset: int, size_bytes: int
    ) -> AsyncGenerator[tuple[bytes, BatchHeader]]:
        """Yield the batches with applications' records from an offset on."""
        while offset < partition.cut_offset:
            data = await self._read_copy(partition, offset, size_bytes)
            data = data or await self._read_archive(partition, offset)
            if not data:
                return
            for position, header in iter_headers(data):
                is_wanted = offset <= header.last_offset and header.base_offset < partition.cut_offset
                if is_wanted and header.record_count and not header.is_control:
                    yield data[position : position + header.size], header
                offset = max(offset, header.last_offset + 1)

    async def _read_copy(self, partition: PartitionPlan, offset: int, size_bytes: int) -> bytes:
        copy = self._copies.get(partition.topic)
        if copy is None or partition.index >= len(copy.partitions):
            return b""
        if offset >= copy.partitions[partition.index].high_watermark:
            return b""
        restore_id = restore_id_of(copy.configs)
        assert restore_id is not None
        try:
            return await FillingPartition(self._calls, copy.name, partition.index, restore_id).read(
                offset, size_bytes
            )
        except OdradekError as error:
            if error.reason not in ("OFFSET_OUT_OF_RANGE", "UNKNOWN_TOPIC_OR_PARTITION"):
                raise
            return b""  # the follower has gone on to a later backup

    async def _read_archive(self, partition: PartitionPlan, offset: int) -> bytes:
        """Return the first intact chunk that reaches an offset. The promotion itself asks for consent to damage."""
        for chunk in partition.chunks:
            if chunk.end_offset > offset and chunk.sha256:
                with suppress(BackupError):
                    return await self._archive.read_chunk(chunk)
        return b""
