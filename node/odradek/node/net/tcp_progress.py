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
    unacknowledged, silent_ms, unsent = tcp_info(sock, _TCP_INFO) or (0, 0, 0)
    return bool((unacknowledged or unsent) and silent_ms < 1000 * within_s)


def tcp_info(sock: socket.socket | None, fields: Struct) -> tuple[int, ...] | None:
    """Fields of the kernel's `struct tcp_info`. None where there is none."""
    if sock is None or sys.platform != "linux":
        return None
    try:
        info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, fields.size)
    except OSError:
        return None
    return fields.unpack(info.ljust(fields.size, b"\0"))
