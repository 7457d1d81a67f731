"""Tells a slow reader from one that has stopped.

The event loop cannot: Linux reports a socket as writable only when a third of its buffer is free, which may be more
than a megabyte. Source: tcp(7), and `struct tcp_info` in linux/tcp.h.
"""

from __future__ import annotations

import socket
import sys
from struct import Struct

_TCP_INFO = Struct("=24xI16xI96xI")  # tcpi_unacked, tcpi_last_data_sent, tcpi_notsent_bytes


def is_sending(sock: socket.socket | None, within_s: float) -> bool:
    """Whether the kernel has bytes for the peer, and has sent some in that time. False where that is unknown."""
    if sock is None or sys.platform != "linux":
        return False
    try:
        info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
    except OSError:
        return False
    unacknowledged, silent_ms, unsent = _TCP_INFO.unpack(info.ljust(_TCP_INFO.size, b"\0"))
    return bool((unacknowledged or unsent) and silent_ms < 1000 * within_s)
