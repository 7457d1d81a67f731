"""Counts the messages of gRPC calls in the node's memory limit, and disconnects clients that have stopped reading.

gRPC hands over only whole requests, and Python cannot set a resource quota, so a request counts from its arrival. It
waits for room before it is parsed, and is refused if too many wait.
gRPC keeps a response until the client takes it, even if the server cancels or aborts the call. Only the end of the
connection frees it. gRPC has no function for that, so this module shuts the socket down.
"""

from __future__ import annotations

import asyncio
import logging
import os
import socket
import stat
from contextlib import suppress
from types import GeneratorType
from typing import Any, Final

from google.protobuf.message import DecodeError
from grpc import StatusCode

from odradek.common.slices import Steps, finish, run, spawn
from odradek.node.api.grpc.methods import RESPONSE_COPIES, GrpcCall, GrpcMethod
from odradek.node.api.grpc.refusal import StatusError, invalid, refused
from odradek.node.net.liveness import is_sending
from odradek.node.runtime.memory_limit import SMALL_BYTES, MemoryClaim, MemoryLimit
from odradek.proto.kafka.errors import ErrorCode

REQUEST_COPIES: Final = 4
"""A Publish request is in memory four times: as bytes, as a message, encoded again, and as batches."""
SHORT_BYTES: Final = 1024
"""A request up to this size is parsed in one go, without the overhead of yielding to the event loop."""
WAITING_PART: Final = 0.25
"""The fraction of the node's memory limit that unparsed requests may occupy while they wait for free memory."""

log = logging.getLogger(__name__)


class MessageMemory:
    """Accounts for the memory of the requests and responses of the gRPC server that listens on `port`."""

    def __init__(self, memory: MemoryLimit, port: int) -> None:
        self._memory = memory
        self._port = port
        self._waiting_bytes = 0
        self._stalled: set[tuple[str, int]] = set()

    async def receive(self, call: GrpcCall, method: GrpcMethod, data: bytes) -> Any:
        """Reserve memory for a request, then parse and return it. Raises StatusError."""
        if len(data) > SMALL_BYTES:
            _check_size(method, data)
            await self._reserve(method, len(data), call.claim)
        return await parse_request(call, method, data)

    async def _reserve(self, method: GrpcMethod, size: int, claim: MemoryClaim) -> None:
        has_room = asyncio.Event()
        if claim.reserve(REQUEST_COPIES * size, f"gRPC {method.name}", has_room.set):
            return
        if self._waiting_bytes + size > WAITING_PART * self._memory.limit_bytes:
            message = "this node has no memory for the request at the moment: send it again"
            raise refused(ErrorCode.THROTTLING_QUOTA_EXCEEDED, message)
        claim.hold(size)
        self._waiting_bytes += size
        try:
            await has_room.wait()
        finally:
            self._waiting_bytes -= size

    def hold(self, call: GrpcCall, data: bytes, claim: MemoryClaim) -> None:
        """Count a response against the memory limit. The caller releases `claim` when gRPC has sent the bytes."""
        size, client = max(RESPONSE_COPIES * len(data), claim.size), call.context
        if size > SMALL_BYTES:
            claim.hold(size)
            claim.watch(
                lambda: self._on_stall(client.client_host, int(client.connection_id.rpartition(":")[2]))
            )

    def _on_stall(self, host: str, port: int) -> None:
        if not self._stalled:  # one scan of the descriptors serves all clients that stall together
            asyncio.get_running_loop().call_soon(spawn, self._close_stalled())
        self._stalled.add((_plain(host), port))

    def _close_stalled(self) -> Steps[None]:
        stalled, self._stalled = self._stalled, set()
        closed = 0
        with suppress(OSError), os.scandir("/dev/fd") as descriptors:
            for entry in descriptors:
                with suppress(OSError):  # the descriptor was closed meanwhile, or has no peer
                    closed += self._close_if_among(int(entry.name), stalled)
                yield
        if closed:
            self._memory.stalls += closed
            text = "memory is short: closed %d gRPC connections whose clients have not read for %s"
            log.warning(text, closed, "odradek.connections.max.stall.ms")

    def _close_if_among(self, descriptor: int, peers: set[tuple[str, int]]) -> bool:
        if not stat.S_ISSOCK(os.fstat(descriptor).st_mode):
            return False
        # Work on a duplicate, because gRPC's threads may close the descriptor and reuse its number at any time.
        with socket.fromfd(descriptor, socket.AF_INET6, socket.SOCK_STREAM) as one:
            own, peer = one.getsockname(), one.getpeername()
            is_among = isinstance(own, tuple) and own[1] == self._port and (_plain(peer[0]), peer[1]) in peers
            if not is_among or is_sending(one, self._memory.stall_s):
                return False
            one.shutdown(socket.SHUT_RDWR)
            return True


async def parse_request(call: GrpcCall, method: GrpcMethod, data: bytes) -> Any:
    """Parse the next request of a call. Raises StatusError."""
    _check_size(method, data)
    call.request_bytes, parsing = len(data), _parse(method, data)
    return finish(parsing) if len(data) <= SHORT_BYTES else await run(parsing)


def _check_size(method: GrpcMethod, data: bytes) -> None:
    if method.bytes_max is not None and len(data) > method.bytes_max:
        message = f"the message has {len(data)} bytes; {method.name} takes at most {method.bytes_max}"
        raise StatusError(StatusCode.RESOURCE_EXHAUSTED, ErrorCode.MESSAGE_TOO_LARGE.name, message)


def _parse(method: GrpcMethod, data: bytes) -> Steps[Any]:
    try:
        request = method.parse(data)
        return (yield from request) if isinstance(request, GeneratorType) else request
    except DecodeError as error:
        raise invalid(f"the message is not a request of {method.name}: {error}") from None


def _plain(host: str) -> str:
    """Return an IP address without its zone, and without the prefix that an IPv4 address has on an IPv6 socket."""
    return host.partition("%")[0].removeprefix("::ffff:")
