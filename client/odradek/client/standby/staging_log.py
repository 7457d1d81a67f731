"""The hidden topic in which a standby keeps the parts of a backup that are not in its copies.

Its records are encrypted, because they have password hashes and the records of all topics, and gRPC clients can read a
hidden topic. The key is in a note, which only GetSnapshot returns.

The log has chunks, and after those of each backup an *index*, which makes them count. The key of every record says
where the newest complete index is, so a reader needs only the last record to find it.

The topic has the restore id of a copy whose source has no id. So a promotion fences it like any copy.
"""

from __future__ import annotations

import asyncio
import math
import secrets
import struct
from collections import deque
from contextlib import suppress
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from odradek.client.backup.location.archive import BackupError
from odradek.client.errors import OdradekError, UnknownTopicError
from odradek.client.filling.calls import Calls
from odradek.client.filling.cluster import set_notes
from odradek.client.filling.partition import FillingPartition
from odradek.client.filling.restore_id import RESTORE_ID, Follower, RestoreId, TopicOrigin, restore_id_of
from odradek.client.filling.settings import filling_settings
from odradek.client.filling.topics import create_topic, host_count
from odradek.client.standby.state import StandbyState
from odradek.proto.kafka.record_batch import Record, build_batch, iter_records, parse_header
from odradek.proto.standby import STAGING_KEY, STAGING_TOPIC
from odradek.v1.topic_service_pb2 import CreateTopicRequest, DeleteRecordsRequest, DeleteTopicRequest

_RECORD_BYTES: Final = 1024 * 1024
_RECENT_BATCHES: Final = 8
_KEY_BYTES: Final = 32
_NONCE_BYTES: Final = 12
_REPLICAS: Final = 3
_SETTINGS: Final = {"segment.bytes": str(16 * 1024 * 1024), "segment.ms": "600000"}
"""Trimming frees only whole segments."""
_INDEX_OFFSETS: Final = struct.Struct(">qq")
"""The key of a record: the first offset and the end of the newest complete index."""


class UnreadableStagingError(BackupError):
    """A record of the staging topic is gone, or was written with another key."""


class OvertakenError(BackupError):
    """Another command has written to the staging topic since this one has opened it."""

    def __init__(self) -> None:
        super().__init__("another `odradek standby follow` fills this standby")


class StagingLog:
    """The staging topic as `open` has found it. Its methods raise BackupError and OdradekError.

    A write fails if another command has written since, so two followers never mix their backups."""

    def __init__(self, log: FillingPartition, key: bytes, time_ms: int) -> None:
        self._log = log
        self._cipher = AESGCM(key)
        self._time_ms = time_ms
        self._index = range(0)
        """The offsets of the newest complete index."""
        self.end_offset = 0
        self._unsent: list[Record] = []
        self._unsent_bytes = 0
        self._writing = asyncio.Lock()
        self._recent: deque[list[Record]] = deque(maxlen=_RECENT_BATCHES)
        self._reading = asyncio.Lock()

    @classmethod
    async def open(cls, calls: Calls, state: StandbyState) -> StagingLog | None:
        """Return None if the standby has no staging topic, or no key for it."""
        key = state.snapshot.migration_notes.get(STAGING_KEY)
        if state.staging is None or not key:
            return None
        restore_id = restore_id_of(state.staging.configs)
        assert restore_id is not None
        partition = FillingPartition(calls, STAGING_TOPIC, 0, restore_id)
        log = cls(partition, bytes.fromhex(key), state.snapshot.time_ms)
        log.end_offset = (await partition.end_once_known()).offset
        if log.end_offset:
            with suppress(UnreadableStagingError):  # an operator has trimmed it
                last = await log._fetch(log.end_offset - 1)
                log._index = range(*_INDEX_OFFSETS.unpack_from(last.key or b""))
        return log

    @property
    def has_pending(self) -> bool:
        """Whether there are records after the newest index, as an interrupted command leaves them."""
        return self.end_offset > self._index.stop

    async def read_index(self) -> bytes:
        """Return the newest index, which is empty if there is none."""
        return await self.read(self._index)

    async def read(self, offsets: range) -> bytes:
        return b"".join([self._decrypt(await self._fetch(offset)) for offset in offsets])

    async def _fetch(self, offset: int) -> Record:
        async with self._reading:  # the chunks of a batch are asked for at the same time
            for batch in self._recent:
                if batch[0].offset <= offset <= batch[-1].offset:
                    return batch[offset - batch[0].offset]
            batch = await self._fetch_batch(offset)
            self._recent.append(batch)
            return batch[offset - batch[0].offset]

    async def _fetch_batch(self, offset: int) -> list[Record]:
        data = await self._read_batch(offset)
        if not data:
            await self._log.end()  # which waits for the high watermark, as that of a new leader may lag
            data = await self._read_batch(offset)
        records = list(iter_records(data)) if data else []
        if not records or records[0].offset > offset:
            raise UnreadableStagingError(f"topic {STAGING_TOPIC} no longer has offset {offset}")
        return records

    async def _read_batch(self, offset: int) -> bytes:
        """Return the first batch that ends at an offset or later, or nothing."""
        try:
            data = await self._log.read(offset, 1)
        except OdradekError as error:
            if error.reason != "OFFSET_OUT_OF_RANGE":
                raise
            return b""
        return data[: parse_header(data).size] if data else b""

    def _decrypt(self, record: Record) -> bytes:
        value = record.value or b""
        nonce = value[:_NONCE_BYTES]
        try:
            return self._cipher.decrypt(nonce, value[_NONCE_BYTES:], _associated_data(record.offset))
        except InvalidTag:
            raise UnreadableStagingError(f"topic {STAGING_TOPIC} was written with another key") from None

    async def add_chunk(self, data: bytes) -> range:
        """Return the offsets that a chunk gets. It is stored with the next index at the latest."""
        async with self._writing:
            offsets = self._offsets_for(data)
            await self._add(data, self._index)
            return offsets

    async def add_index(self, data: bytes, first_offset: int) -> None:
        """Store an index, and delete the records before `first_offset`, which it does not need."""
        await self._add(data, self._offsets_for(data))
        await self._send()
        await self.trim(first_offset)

    async def trim(self, first_offset: int) -> None:
        request = DeleteRecordsRequest(restore_id=str(self._log.restore_id))
        request.before.add(topic=STAGING_TOPIC, partition=0, offset=first_offset)
        # Unlike `send`, this does not wait a minute for a topic that a promotion has deleted.
        await self._log.calls.send_to_leader(STAGING_TOPIC, 0, request)

    def _offsets_for(self, data: bytes) -> range:
        record_count = math.ceil(len(data) / _RECORD_BYTES)
        return range(self.end_offset, self.end_offset + record_count)

    async def _add(self, data: bytes, index: range) -> None:
        """`index` counts as the newest one from the last record of the data on."""
        for position in range(0, len(data), _RECORD_BYTES):
            if position + _RECORD_BYTES >= len(data):
                self._index = index
            nonce = secrets.token_bytes(_NONCE_BYTES)
            part = data[position : position + _RECORD_BYTES]
            value = nonce + self._cipher.encrypt(nonce, part, _associated_data(self.end_offset))
            key = _INDEX_OFFSETS.pack(self._index.start, self._index.stop)
            self._unsent.append(Record(self.end_offset, self._time_ms, key, value))
            self._unsent_bytes += len(value)
            self.end_offset += 1
            if self._unsent_bytes >= _RECORD_BYTES:
                await self._send()

    async def _send(self) -> None:
        """Append the unsent records as one batch, which a node takes only if it begins at the log's end."""
        records = self._unsent
        if not records:
            return
        self._unsent = []
        self._unsent_bytes = 0
        try:
            await self._log.append([build_batch(records)])
        except OdradekError as error:
            if error.reason != "INVALID_RECORD":  # as for a batch that begins before the log's end
                raise
            raise OvertakenError from None
        # A node skips a batch whose offsets it has without an error, whoever wrote those.
        if (await self._fetch(records[0].offset)).value != records[0].value:
            raise OvertakenError


def _associated_data(offset: int) -> bytes:
    """Return what binds an encrypted record to its offset."""
    return b"%d" % offset


async def create_staging(calls: Calls, state: StandbyState) -> None:
    """Give a standby the staging topic and its key, as far as it lacks them. Raises OdradekError."""
    following = state.following
    assert following is not None
    if state.staging is None:
        origin = TopicOrigin(Follower.STANDBY, following.source_cluster_id, b"")
        request = CreateTopicRequest(
            name=STAGING_TOPIC,
            partition_count=1,
            replication_factor=following.replicas or min(_REPLICAS, await host_count(calls)),
            configs=filling_settings(_SETTINGS, RestoreId(origin, following.first_producer_id)),
        )
        await create_topic(calls, request, 0)
    if STAGING_KEY not in state.snapshot.migration_notes:
        await set_notes(calls, {STAGING_KEY: secrets.token_hex(_KEY_BYTES)})


async def delete_staging(calls: Calls, state: StandbyState) -> None:
    """Delete the staging topic and its key, as far as the cluster has them. Raises OdradekError."""
    if state.staging is not None:
        request = DeleteTopicRequest(name=STAGING_TOPIC, restore_id=state.staging.configs[RESTORE_ID])
        with suppress(UnknownTopicError):  # by an attempt without an answer
            await calls.send(request)
    if STAGING_KEY in state.snapshot.migration_notes:
        await set_notes(calls, {STAGING_KEY: ""})
