"""Loads the trailers and blocks of objects, and keeps them in memory for all readers of a broker.

A load goes on even if its reader has left, and its result is *pinned* until it is read or has waited some seconds. So a
reader that asks again always makes progress, however slow the store and however many the other readers. `cache_room`
decides what gives way to a load, and `load_plan` which loads a Fetch begins.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import chain
from typing import Final, NamedTuple

from odradek.common import slices
from odradek.common.slices import Wait
from odradek.node.metadata.remote_objects import RemoteObject
from odradek.node.metadata.tiers import TierKey
from odradek.node.runtime.memory_limit import MemoryClaim
from odradek.node.tiers.cache_room import CacheRoom
from odradek.node.tiers.object_format import (
    Block,
    BlockPlace,
    CorruptObjectError,
    Trailer,
    read_block,
    read_trailer,
)
from odradek.node.tiers.ports import TierPorts
from odradek.node.tiers.store_reader import StoreReader
from odradek.proto.kafka.errors import ErrorCode

log = logging.getLogger(__name__)

_BYTES_MAX: Final = 256 << 20
_MEMORY_SHARE: Final = 4
"""The cache takes at most a quarter of the memory limit."""
_ENTRY_BYTES: Final = 16 * 1024
"""What each block counts besides its data, for its Python objects. This also limits the number of blocks."""
_TRAILER_ENTRY_BYTES: Final = 1024
_TRAILER_GROWTH: Final = 9
"""A trailer takes so many times its size once it is decoded."""
_PINNED_MS: Final = 10_000
_READING_MS: Final = 1_000
"""For so long a trailer stays pinned, and a block once a consumer has read a part of it."""
_SLOW_MS: Final = 2_000
_FAILED_MS: Final = 1_000
"""For so long readers get the error of a failed load, before the next attempt."""
_SWEEP_MS: Final = 500
_IDLE_SWEEP_MS: Final = 10_000


class ObjectPart(NamedTuple):
    """Names a block of an object, or with no `place` its trailer."""

    key: TierKey
    remote: RemoteObject
    place: BlockPlace | None = None

    @property
    def cached_size(self) -> int:
        if self.place is None:
            return _TRAILER_ENTRY_BYTES + _TRAILER_GROWTH * self.remote.trailer_size
        return _ENTRY_BYTES + self.place.size


@dataclass(slots=True, eq=False)
class _CachedPart:
    """A part that is being loaded, or the result of its load."""

    began_ms: int
    is_ahead: bool
    """Whether its reader has other parts to read first."""
    loaded: Wait = field(default_factory=Wait)
    result: Trailer | Block | ErrorCode | None = None


class PartCache:
    """The cache of one broker."""

    def __init__(self, ports: TierPorts, reader: StoreReader) -> None:
        self._reader = reader
        self.on_lost: Callable[[ObjectPart, FileNotFoundError | CorruptObjectError], None] = lambda *_: None
        self.bytes_max = min(_BYTES_MAX, ports.memory.limit_bytes // _MEMORY_SHARE)
        self.room = CacheRoom[ObjectPart](self.bytes_max)
        self._store = ports.store
        self._failing: set[TierKey] = set()
        """The partitions whose latest load has failed."""
        self._claim = MemoryClaim(ports.memory)
        self._entries: dict[ObjectPart, _CachedPart] = {}
        self._trailers: dict[RemoteObject, Trailer] = {}
        """It stays while any part of its object is here, because a reader needs it to find a block."""
        self._parts_of: Counter[RemoteObject] = Counter()
        self._has_room: Wait | None = None
        self._loads: dict[asyncio.Task[None], None] = {}
        self._timer = ports.new_timer(self._sweep)

    def stop(self) -> None:
        self._timer.cancel()
        for load in self._loads:
            load.cancel()

    # -- for a search, which needs a part once

    def trailer(self, key: TierKey, remote: RemoteObject) -> Trailer | ErrorCode | Wait:
        """Return an object's trailer, the error of its load, or what to wait for before asking again."""
        found = self.known_trailer(key, remote) or self._get(ObjectPart(key, remote))
        assert not isinstance(found, Block), remote
        return found

    def block(self, key: TierKey, remote: RemoteObject, place: BlockPlace) -> Block | ErrorCode | Wait:
        """Return a block, the error of its load, or what to wait for before asking again."""
        part = ObjectPart(key, remote, place)
        found = self._get(part)
        assert not isinstance(found, tuple), place
        if isinstance(found, Block) and self.room.is_pinned(part):
            self.release(part)
        return found

    def _get(self, part: ObjectPart) -> Trailer | Block | ErrorCode | Wait:
        found = self.peek(part)
        return self.load(part) if found is None else found

    # -- for a consumer

    def known_trailer(self, key: TierKey, remote: RemoteObject) -> Trailer | None:
        """Return an object's trailer if it is in memory."""
        trailer = self._trailers.get(remote)
        part = ObjectPart(key, remote)
        if trailer is not None and part in self._entries:
            self._on_unpinning(part)
            self.room.keep_trailer(part, self._timer.monotonic_ms())
        return trailer

    def peek(self, part: ObjectPart) -> Trailer | Block | ErrorCode | Wait | None:
        """Return a part, the error of its load, or the end of its load. None if it is not here."""
        entry = self._entries.get(part)
        if entry is None:
            return None
        return entry.loaded if entry.result is None else entry.result

    def is_failing(self, key: TierKey) -> bool:
        """Whether a partition's loads fail, and are not just slow. A bucket repeats a refused read for a minute."""
        return key in self._failing or self._store.refuses_reads

    def is_slow(self, part: ObjectPart) -> bool:
        """Whether a load has been running for much longer than a store usually takes."""
        return self._timer.monotonic_ms() - self._entries[part].began_ms >= _SLOW_MS

    def load(self, part: ObjectPart, *, is_ahead: bool = False) -> Wait:
        """Load a part unless it is here, and return the load's end. If too much is pinned, return when to ask again."""
        if part in self._entries:
            return self._entries[part].loaded
        pinned_bytes = self.room.pinned_bytes
        if pinned_bytes and pinned_bytes + part.cached_size > self.bytes_max:
            self._has_room = self._has_room or Wait()
            return self._has_room
        entry = self._entries[part] = _CachedPart(self._timer.monotonic_ms(), is_ahead)
        self._parts_of[part.remote] += 1
        self.room.add(part, part.cached_size)
        for evicted in self.room.evict():
            self._forget(evicted)
        self._claim.hold(self.room.used_bytes)
        load = asyncio.create_task(self._load(part, entry))
        self._loads[load] = None
        load.add_done_callback(self._loads.pop)
        return entry.loaded

    def keep(self, part: ObjectPart) -> None:
        """Note that a consumer has yet to finish a block."""
        if not self.room.is_pinned(part):
            self.room.keep_unread(part, self._timer.monotonic_ms())

    def on_partly_read(self, part: ObjectPart) -> None:
        """Shorten a block's pin. Its reader may have wanted only a look, and must not keep others waiting."""
        if self.room.is_pinned(part):
            self.room.end_pin_by(part, self._timer.monotonic_ms() + _READING_MS)

    def release(self, part: ObjectPart) -> None:
        """Note that a block's reader has finished it."""
        self._on_unpinning(part)
        self.room.keep_spare(part, self._timer.monotonic_ms())

    # -- loading and forgetting

    async def _load(self, part: ObjectPart, entry: _CachedPart) -> None:
        try:
            entry.result = await self.read_uncached(part)
        except (FileNotFoundError, CorruptObjectError) as error:
            entry.result = ErrorCode.CORRUPT_MESSAGE
            self.on_lost(part, error)
        except OSError:
            entry.result = ErrorCode.KAFKA_STORAGE_ERROR
        except Exception:
            entry.result = ErrorCode.KAFKA_STORAGE_ERROR
            log.exception("bug: a read of %s failed", part.remote.name(*part.key))
        self._on_loaded(part, entry)

    def _on_loaded(self, part: ObjectPart, entry: _CachedPart) -> None:
        now_ms = self._timer.monotonic_ms()
        if isinstance(entry.result, ErrorCode):
            self._failing.add(part.key)
            self.room.end_pin_by(part, now_ms + _FAILED_MS)
        else:
            self._failing.discard(part.key)
            self.room.end_pin_by(part, now_ms + (_READING_MS if part.place is None else _PINNED_MS))
        if isinstance(entry.result, tuple):
            self._trailers[part.remote] = entry.result
            if entry.is_ahead:  # in a small cache, its pin would keep out the block that the reader waits for
                self._on_unpinning(part)
                self.room.keep_trailer(part, now_ms)
        self._timer.schedule(now_ms + _SWEEP_MS)
        entry.loaded.end()

    async def read_uncached(self, part: ObjectPart) -> Trailer | Block:
        """Read and verify a part. Raises OSError or CorruptObjectError."""
        remote = part.remote
        if part.place is None:
            position = remote.size - remote.trailer_size
            data = await self._reader.read(part.key, remote, position, remote.trailer_size)
            return read_trailer(data, remote.trailer_crc)
        data = await self._reader.read(part.key, remote, part.place.position, part.place.size)
        return await slices.run(read_block(data, part.place))

    def _on_unpinning(self, part: ObjectPart) -> None:
        if self._has_room is not None and self.room.is_pinned(part):
            asyncio.get_running_loop().call_soon(self._has_room.end)
            self._has_room = None

    def _forget(self, part: ObjectPart) -> None:
        del self._entries[part]
        self._parts_of[part.remote] -= 1
        if not self._parts_of[part.remote]:
            del self._parts_of[part.remote]
            self._trailers.pop(part.remote, None)

    def _sweep(self, now_ms: int) -> int | None:
        """Unpin what no reader has come for, forget failures, and free what has not been used for long."""
        for part in self.room.ended_pins(now_ms):
            self._on_unpinning(part)
            if isinstance(self._entries[part].result, ErrorCode):
                self.room.remove(part)
                self._forget(part)
            elif part.place is None:
                self.room.keep_trailer(part, now_ms)
            else:
                self.room.keep_unread(part, now_ms)
        # A block that is larger than the cache must not stay, since it counts towards the node's memory limit.
        for part in chain(self.room.expire(now_ms), self.room.evict()):
            self._forget(part)
        self._claim.hold(self.room.used_bytes)
        if not self._entries:
            return None
        return now_ms + (_SWEEP_MS if self.room.pinned_bytes else _IDLE_SWEEP_MS)
