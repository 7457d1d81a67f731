"""The messages with which the supervisor of `--processes` passes an accepted connection to a process.

They travel over a pair of datagram sockets, of which the supervisor keeps both ends. Each datagram has exactly one
reader, so the supervisor can take back an offer that a frozen process has not read. It also keeps its own copy of a
connection until the answer comes, and the process answers before it reads from the connection. So a connection that a
process has not answered for is untouched, and another process can serve it.
"""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Iterator
from enum import IntEnum
from typing import Final, NamedTuple

OFFERS_MAX: Final = 16
"""The unanswered offers to one process. Further clients wait in the port's backlog, which needs no descriptors."""
_LAYOUT: Final = struct.Struct("BQ")


class HandoffKind(IntEnum):
    """What a message says."""

    # From the supervisor:
    OFFER = 1
    """Serve this connection, if you are in service and have room for it."""
    LAST_OFFER = 2
    """Serve this connection, or refuse it: every process has declined, and the client must learn that."""
    PROBE = 3
    """Answer with READY. The message's number is the port."""
    DRAIN = 4
    """The host stops. Close your clients' connections, and finish what they have sent."""

    # From a process:
    OPENED = 5
    """The process has begun to read. It gets a probe, the first process only once the port listens."""
    READY = 6
    TAKEN = 7
    DECLINED = 8
    CLOSED = 9
    """The process reads no more offers."""
    DRAINED = 10
    """The process has closed, and its clients' work is done."""


class HandoffMessage(NamedTuple):
    """One datagram. An answer repeats the `number` of its offer. An offer arrives without its `connection` if the
    reader has no free file descriptor."""

    kind: HandoffKind
    number: int = 0
    connection: socket.socket | None = None


def handoff_pair() -> tuple[socket.socket, socket.socket]:
    """Return two connected ends that never block."""
    ends = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    for end in ends:
        end.setblocking(False)
    return ends


def send_handoff(end: socket.socket, message: HandoffMessage) -> bool:
    """Send a message, and return whether the system had room for it."""
    data = _LAYOUT.pack(message.kind, message.number)
    try:
        if message.connection is None:
            end.send(data)
        else:
            socket.send_fds(end, [data], [message.connection.fileno()])
    except OSError:
        return False
    return True


def received_handoffs(end: socket.socket) -> Iterator[HandoffMessage]:
    """Yield the messages that wait at `end`. The caller must close their connections."""
    while True:
        try:
            data, descriptors, _, _ = socket.recv_fds(end, _LAYOUT.size, 1)
        except OSError:  # nothing waits, or macOS has no descriptor for the connection
            return
        kind, number = _LAYOUT.unpack(data)
        connection = _as_socket(descriptors[0]) if descriptors else None
        yield HandoffMessage(HandoffKind(kind), number, connection)


def _as_socket(descriptor: int) -> socket.socket | None:
    try:
        return socket.socket(fileno=descriptor)
    except OSError:  # macOS may refuse to describe a connection that the client has reset
        os.close(descriptor)
        return None
