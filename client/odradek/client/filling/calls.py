"""Makes the calls of a backup, restore or migration, and repeats them while nodes fail and leaders move."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Container, Iterable
from itertools import count
from typing import Final, TypeVar

from odradek.client.connection.cluster import ClusterConnection
from odradek.client.connection.node_link import OTHER_CLUSTER
from odradek.client.connection.rpc import GrpcRequest, ResponseT, rpc_of
from odradek.client.errors import OdradekError, from_proto, from_reason
from odradek.common.addresses import format_address
from odradek.v1 import backup_service_pb2 as pb
from odradek.v1 import log_service_pb2 as log_pb
from odradek.v1.record_pb2 import ISOLATION_LEVEL_READ_UNCOMMITTED

T = TypeVar("T")
Progress = Callable[[int, int], None]
"""Is told the work that is done, and all work."""
OnUnread = Callable[[int, OdradekError, float], Awaitable[None]]
"""Is told the offset of a Fetch whose leader cannot read it, the error, and the seconds since the first attempt."""

PARALLEL_MAX: Final = 8
PATIENCE_S: Final = 60.0
"""For how long a call is repeated, unless it is only throttled."""
_SLOW_READ_FACTOR: Final = 5
"""A leader that is still reading gets so many times the patience. It allows each of two requests two minutes."""
_STILL_READING: Final = "its leader is still reading"
_ATTEMPT_MS: Final = 30_000
_LAG_S: Final = 5.0
"""For how long a leader may not know a partition that another node has named."""
_STORAGE_ERROR: Final = "KAFKA_STORAGE_ERROR"
_OF_RECORDS: Final = (_STORAGE_ERROR, "CORRUPT_MESSAGE")


class Calls:
    """Sends a request to the method of its name, at any node or at a partition's leader. Raises OdradekError.

    `on_waiting` is told once of each reason for which a call has failed for some seconds, and is still repeated."""

    def __init__(self, connection: ClusterConnection, on_waiting: Callable[[str], object]) -> None:
        self._on_waiting = on_waiting
        self._told: set[str] = set()
        self._connection = connection
        self._cluster_id = ""
        """The cluster of the first call. Work that has begun there must not continue in its replacement."""
        self._leaders: dict[str, list[int]] = {}
        self._addresses: dict[int, str] = {}
        self.snapshot_s = 0.0
        """When the last snapshot was asked for, by the clock of the event loop."""

    def tell_once(self, text: str) -> None:
        """Tell the operator of something that a step leaves out, however often the step is repeated."""
        if text not in self._told:
            self._told.add(text)
            self._on_waiting(text)

    async def snapshot(self, needed: Container[str] = ()) -> pb.ClusterSnapshot:
        """Return a snapshot in which any topics but the `needed` ones may be offline."""

        async def attempt() -> pb.ClusterSnapshot:
            self.snapshot_s = asyncio.get_running_loop().time()
            found = (await self.send(pb.GetSnapshotRequest(allow_offline=True))).snapshot
            for topic in found.offline_topics:
                if topic.name in needed:
                    raise from_reason("LEADER_NOT_AVAILABLE", f"topic {topic.name} is offline")
            return found

        return await self._repeat(attempt)

    async def send(self, request: GrpcRequest[ResponseT]) -> ResponseT:
        async def attempt() -> ResponseT:
            address = await self._connection.choose(_ATTEMPT_MS)
            self._cluster_id = self._cluster_id or self._connection.cluster_id
            try:
                return await self._connection.call_at(
                    address,
                    rpc_of(type(request)),
                    request,
                    timeout_ms=_ATTEMPT_MS,
                    cluster_id=self._cluster_id,
                )
            except OdradekError as error:
                if is_transient(error):
                    self._connection.avoid(address)
                if error.reason == "DEADLINE_EXCEEDED":
                    error.message = (
                        f"{address} has not answered in {_ATTEMPT_MS // 1000} s, as when most controllers are down:"
                        " see `odradek cluster health`"
                    )
                raise

        return await self._repeat(attempt)

    async def send_to_leader(
        self, topic: str, index: int, request: GrpcRequest[ResponseT], on_unread: OnUnread | None = None
    ) -> ResponseT:
        """Like `send`. The error of a Fetch's only partition counts as that of the call.

        A Fetch comes back empty only at the end of the log, so no caller takes a slow bucket for missing records.
        `on_unread` may end the repetitions with an exception."""
        now_s = asyncio.get_running_loop().time
        began_s = now_s()

        async def attempt() -> ResponseT:
            try:
                response = await self._call_leader(topic, index, request)
                if isinstance(request, log_pb.FetchRequest) and isinstance(response, log_pb.FetchResponse):
                    _check_fetched(request, response.partitions[0])
                return response
            except OdradekError as error:
                is_listed = self._leaders.pop(topic, None) is not None
                if error.reason == "UNKNOWN_TOPIC_OR_PARTITION":
                    error.is_retriable = is_listed and now_s() < began_s + _LAG_S
                if on_unread and isinstance(request, log_pb.FetchRequest) and error.reason in _OF_RECORDS:
                    await on_unread(request.partitions[0].offset, error, now_s() - began_s)
                error.message = f"{topic}/{index}: {error.message}"
                raise

        return await self._repeat(attempt)

    async def learn_leaders(self, topics: Iterable[str]) -> list[OdradekError]:
        """Ask in one call for the leaders that are not known yet, and return the errors of topics."""
        if not (unknown := [one for one in topics if one not in self._leaders]):
            return []
        metadata = await self.send(log_pb.MetadataRequest(topics=unknown))
        self._addresses = {one.node_id: format_address(one.host, one.port) for one in metadata.nodes}
        self._connection.learn(self._addresses.values())
        for found in metadata.topics:
            if not found.HasField("error"):
                self._leaders[found.name] = [one.leader_id for one in found.partitions]
        return [from_proto(one.error) for one in metadata.topics if one.HasField("error")]

    async def _call_leader(self, topic: str, index: int, request: GrpcRequest[ResponseT]) -> ResponseT:
        if errors := await self.learn_leaders([topic]):
            raise errors[0]
        leaders = self._leaders[topic]
        if index >= len(leaders):
            raise from_reason("UNKNOWN_TOPIC_OR_PARTITION", "the partition does not exist")
        if (address := self._addresses.get(leaders[index])) is None:
            raise from_reason("LEADER_NOT_AVAILABLE", "it has no leader with a gRPC listener")
        method = rpc_of(type(request))
        return await self._connection.call_leader(
            leaders[index], address, method, request, timeout_ms=_ATTEMPT_MS, cluster_id=self._cluster_id
        )

    async def _repeat(self, attempt: Callable[[], Awaitable[T]]) -> T:
        now_s = asyncio.get_running_loop().time
        began_s = now_s()
        give_up_s = began_s + PATIENCE_S
        for number in count():
            try:
                return await attempt()
            except OdradekError as error:
                if self._connection.is_replaced(self._cluster_id):
                    text = f"cluster {self._cluster_id} was replaced by cluster {self._connection.cluster_id}"
                    raise from_reason(OTHER_CLUSTER, f"{text}: run the command again") from None
                is_throttled = error.reason == "THROTTLING_QUOTA_EXCEEDED"
                is_slow = is_slow_read(error, now_s() - began_s)
                if is_throttled or is_slow:  # the node works, and takes the call in its turn
                    give_up_s = now_s() + PATIENCE_S
                elif not is_transient(error) or now_s() > give_up_s:
                    raise
                if now_s() > began_s + _LAG_S and error.reason not in self._told:
                    self._told.add(error.reason)
                    limit = "" if is_throttled or is_slow else " for up to a minute"
                    self._on_waiting(f"{error.message}; trying again{limit}")
            await asyncio.sleep(self._connection.backoff_ms(number) / 1000)
        raise AssertionError("unreachable")


def _check_fetched(request: log_pb.FetchRequest, fetched: log_pb.FetchedPartition) -> None:
    """Raise the error of a Fetch's only partition, or a retriable one if its records were not ready.

    A log has a batch for each offset, also where compaction has removed the records."""
    offset = request.partitions[0].offset
    advice = "if it is in tiered storage, see what `odradek doctor` says of the bucket"
    if fetched.HasField("error"):
        error = from_proto(fetched.error)
        if error.reason == _STORAGE_ERROR:
            error.message = f"its leader cannot read offset {offset} ({advice})"
        raise error
    is_committed = request.isolation_level != ISOLATION_LEVEL_READ_UNCOMMITTED
    end = fetched.last_stable_offset if is_committed else fetched.high_watermark
    if offset < end and not fetched.record_batches and not fetched.HasField("diverging"):
        raise from_reason(_STORAGE_ERROR, f"{_STILL_READING} offset {offset} ({advice})")


def is_slow_read(error: OdradekError, waited_s: float) -> bool:
    """Whether the leader of a Fetch has met no failure, and may still get the records from a slow store."""
    return _STILL_READING in error.message and waited_s < _SLOW_READ_FACTOR * PATIENCE_S


def is_transient(error: OdradekError) -> bool:
    return (
        error.is_retriable
        or error.reason == "REBALANCE_IN_PROGRESS"
        or error.status in ("UNAVAILABLE", "DEADLINE_EXCEEDED")
    )


async def for_each(
    items: Iterable[T], do: Callable[[T], Awaitable[object]], at_once: int = PARALLEL_MAX
) -> None:
    """Run `do` for a few items at a time. The first error ends the others."""
    rest = iter(items)

    async def work() -> None:
        for item in rest:
            await do(item)

    # After an error, a TaskGroup of Python 3.11 leaves its task counted as cancelled, which breaks a later Ctrl-C.
    tasks = [asyncio.create_task(work()) for _ in range(at_once)]
    try:
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
