"""Finds out whether the consumers of a program can receive, for the health check of a worker.

An open stream does not prove that. Its node may be frozen or cut off from the controllers, or the topics may have no
leader. So each check also asks that node.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from odradek.client.consumer.stream import METADATA, ReconnectingStream, watched_streams
from odradek.client.errors import OdradekError
from odradek.client.rpc import Rpc
from odradek.v1 import cluster_service_pb2 as cluster_pb
from odradek.v1 import log_service_pb2 as log_pb

_GET_CLUSTER: Final = Rpc(
    "ClusterService/GetCluster", cluster_pb.GetClusterRequest, cluster_pb.GetClusterResponse
)
_TIMEOUT_MS: Final = 2_000


class ConsumerWatch:
    """Knows the open consumers of a program, whichever of its services they belong to."""

    def __init__(self) -> None:
        self._streams: set[ReconnectingStream] = set()

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Watch the consumers that are opened in the block, or by tasks that it starts."""
        token = watched_streams.set(self._streams)
        try:
            yield
        finally:
            watched_streams.reset(token)

    async def problem(self) -> str | None:
        """Return why one of the consumers cannot receive, or None if all can."""
        loop = asyncio.get_running_loop()
        # A handler's blocking client inherits the context, but runs in a thread with a loop of its own.
        streams = [one for one in self._streams.copy() if one.loop is loop]
        problems = await asyncio.gather(*map(_problem_of, streams))
        return next(filter(None, problems), None)


async def _problem_of(stream: ReconnectingStream) -> str | None:
    address = stream.answering_address
    if address is None:
        return f"{stream.reader_name} is not connected{stream.connection.explain()}"
    try:
        problem = await _ask_node(stream, address)
    except OdradekError as error:
        problem = f"the node at {address} does not answer: {error}"
    return problem and f"{stream.reader_name} gets no messages: {problem}"


async def _ask_node(stream: ReconnectingStream, address: str) -> str | None:
    connection = stream.connection
    cluster = await connection.call_at(
        address, _GET_CLUSTER, cluster_pb.GetClusterRequest(), timeout_ms=_TIMEOUT_MS
    )
    if cluster.controller_id < 0:
        return f"the node at {address} knows no active controller"
    if not stream.topics:
        return None
    request = log_pb.MetadataRequest(topics=stream.topics)
    metadata = await connection.call_at(address, METADATA, request, timeout_ms=_TIMEOUT_MS)
    # A consumer waits for a topic that does not exist yet, and one leader is enough to receive something.
    leaders = [partition.leader_id for topic in metadata.topics for partition in topic.partitions]
    if leaders and max(leaders) < 0:
        return f"no partition of {', '.join(stream.topics)} has a leader"
    return None
