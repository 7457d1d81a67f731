"""Asks the leaders for high watermarks and last stable offsets, which tell the final reads when to start and stop."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Collection, Iterable, Mapping

from odradek.jepsen.db.cluster import ServerCluster
from odradek.jepsen.workloads.spec import split_key
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse

_LATEST, _VERSION = -1, 4
_AGAIN_S = 0.1


def await_stable(
    cluster: ServerCluster, keys: Collection[str], within_s: float
) -> tuple[Mapping[str, int], Mapping[str, int]]:
    """Return the last stable offsets and high watermarks once they are equal or the time is up. Raises as `latest`."""
    deadline = time.monotonic() + within_s
    while True:
        stable, high = latest(cluster, keys, read_committed=True), latest(cluster, keys)
        if stable == high or time.monotonic() > deadline:
            return stable, high
        time.sleep(5 * _AGAIN_S)


def latest(
    cluster: ServerCluster, keys: Iterable[str], timeout_s: float = 30.0, *, read_committed: bool = False
) -> Mapping[str, int]:
    """Return each key's high watermark or last stable offset. Raises TimeoutError, naming the unanswered keys."""
    deadline = time.monotonic() + timeout_s
    left = set(keys)
    found: dict[str, int] = {}
    while left:
        for key in sorted(left):
            offset = _latest(cluster, key, read_committed)
            if offset is not None:
                found[key] = offset
                left.discard(key)
        if left:
            if time.monotonic() > deadline:
                raise TimeoutError(f"no leader returned the high watermark of {', '.join(sorted(left))}")
            time.sleep(_AGAIN_S)
    return found


def _latest(cluster: ServerCluster, key: str, read_committed: bool) -> int | None:
    leader = cluster.leader_of(key)
    if leader is None:
        return None
    with contextlib.suppress(OSError):
        answer = cluster.ask(leader, request(key, read_committed), _VERSION, ListOffsetsResponse)
        partition = answer.topics[0].partitions[0]
        if partition.error_code == ErrorCode.NONE:
            return partition.offset
    return None


def request(key: str, read_committed: bool = False) -> ListOffsetsRequest:
    """Build a ListOffsets request for the latest offset that consumers may read."""
    topic, partition = split_key(key)
    asked = ListOffsetsRequest.ListOffsetsPartition(partition_index=partition, timestamp=_LATEST)
    named = ListOffsetsRequest.ListOffsetsTopic(name=topic, partitions=[asked])
    return ListOffsetsRequest(replica_id=-1, isolation_level=int(read_committed), topics=[named])
