"""Serves a partition of the view at a broker that is the proxy of its coordinator (`requests/coordinator_proxy`).

A client's Fetch may have other partitions too, so it is not passed on. The broker sends a Fetch of its own for each
offset that is read, and keeps the response for a moment. At the end offset, it waits at the coordinator.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from odradek.node.coordinator.runtime import Shard
from odradek.node.metadata.topic_names import CONSUMER_OFFSETS
from odradek.node.offsets_view.readers import READ_BYTES_MAX, ViewOffset, ViewRead, ViewWaiters
from odradek.node.requests import one_partition
from odradek.node.requests.router import Router, after
from odradek.proto.kafka.errors import ErrorCode

_WAIT_MS: Final = 500
_TIMEOUT_S: Final = 5.0
_LOOK_UP_TIMEOUT_S: Final = 20.0
_KEPT_S: Final = 0.1
"""How long a response without records is kept, and so how old an end offset can be."""
_RECORDS_KEPT_S: Final = 2.0
_FETCHES_MAX: Final = 8
"""The most requests in flight, and the most responses kept."""
_PASSED_ON: Final = (ErrorCode.NONE, ErrorCode.OFFSET_OUT_OF_RANGE)
"""Any other error becomes NOT_LEADER_OR_FOLLOWER, after which all clients try again."""


class RemoteView:
    """Reads one partition of the view from the controller that leads its shard. It has the methods of `ShardView`."""

    def __init__(self, shard: Shard, waiters: ViewWaiters, router: Router) -> None:
        self._shard = shard
        self._waiters = waiters
        self._router = router
        self._fetches: dict[int, asyncio.Task[None]] = {}
        self._reads: dict[int, tuple[ViewRead, asyncio.TimerHandle]] = {}

    def read(self, offset: int, bytes_max: int, on_ready: Callable[[], None]) -> ViewRead | None:
        read = self._reads[offset][0] if offset in self._reads else None
        if read is not None and (read.error or read.records):
            return read
        if offset not in self._fetches and len(self._fetches) < _FETCHES_MAX:
            if read is not None:
                self._reads[offset][1].cancel()  # it holds until the coordinator says otherwise
            self._fetches[offset] = asyncio.create_task(self._fetch(offset, 0 if read is None else _WAIT_MS))
        if read is None:
            awaited = self._fetches.get(offset) or next(iter(self._fetches.values()))
            awaited.add_done_callback(lambda _: on_ready())
        return read

    async def _fetch(self, offset: int, wait_ms: int) -> None:
        request = one_partition.fetch(CONSUMER_OFFSETS, self._shard.index, offset, READ_BYTES_MAX, wait_ms)
        read = ViewRead(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        try:
            if (leader := self._shard.leader_id) is not None:
                response = await self._router.send(self._router.own, request, after(_TIMEOUT_S), to=leader)
                for one in (one for topic in response.responses for one in topic.partitions):
                    if one.error_code in _PASSED_ON:
                        read = ViewRead(ErrorCode(one.error_code), one.high_watermark, one.records or b"")
        finally:
            del self._fetches[offset]
        self._forget(offset if offset in self._reads or len(self._reads) < _FETCHES_MAX else min(self._reads))
        kept_s = _RECORDS_KEPT_S if read.records else _KEPT_S
        self._reads[offset] = read, asyncio.get_running_loop().call_later(kept_s, self._forget, offset)
        self._waiters.wake()

    def _forget(self, offset: int) -> None:
        if (kept := self._reads.pop(offset, None)) is not None:
            kept[1].cancel()

    async def look_up(self, timestamp: int) -> ViewOffset:
        if (leader := self._shard.leader_id) is not None:
            request = one_partition.list_offset(CONSUMER_OFFSETS, self._shard.index, timestamp)
            response = await self._router.send(
                self._router.own, request, after(_LOOK_UP_TIMEOUT_S), to=leader
            )
            if not (found := response.topics[0].partitions[0]).error_code:
                return ViewOffset(ErrorCode.NONE, found.offset, found.timestamp)
        return ViewOffset(ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def close(self) -> None:
        for fetch in self._fetches.values():
            fetch.cancel()
        for offset in list(self._reads):
            self._forget(offset)
