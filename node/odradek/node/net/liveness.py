"""Asks the kernel whether the other side of a connection is still there, and whether it still reads.

The event loop cannot detect either. It reports a close only after all earlier bytes, and not while reading is paused.
Linux reports a socket as writable only when a third of its buffer is free, which may be more than a megabyte.

Source: tcp(7), and `struct tcp_info` in linux/tcp.h."""

from __future__ import annotations

import asyncio
import socket
import sys
from collections.abc import Callable
from contextlib import suppress
from struct import Struct
from typing import Final

_RECEIVED: Final = Struct("=B51xI")  # tcpi_state, tcpi_last_data_recv
_SENT: Final = Struct("=24xI16xI96xI")  # tcpi_unacked, tcpi_last_data_sent, tcpi_notsent_bytes
_REPEATED: Final = Struct("=2xBB")  # tcpi_retransmits, tcpi_probes
_BACKED_OFF: Final = Struct("=2xB5xI")  # tcpi_retransmits, tcpi_rto
_TCP_THIN_LINEAR_TIMEOUTS: Final = 16
_TCP_RTO_MAX_MS: Final = 44
_RTO_MS_MAX: Final = 1_000
_BACKED_OFF_US: Final = 3_000_000
_ESTABLISHED: Final = 1
_KERNEL_TICK_MS: Final = 10
_SILENT_S: Final = 8


class ClientLiveness:
    """Tracks until when a client was connected, and so still waited for the responses to its requests.

    `requests/request_order` refuses a delayed request whose client left before a later change. Times are loop µs."""

    __slots__ = ("_began_us", "_seen_us", "_transport", "holders", "identity", "is_over", "on_closed")

    def __init__(self, transport: asyncio.BaseTransport | None = None) -> None:
        self._transport = transport
        self._began_us = loop_us()
        self._seen_us: int | None = None
        self.is_over = False
        """Whether the client is known to have left. Only `is_connected` asks the kernel."""
        self.identity = object()
        """Stands for this connection where its transport must not be kept alive."""
        self.on_closed: list[Callable[[], None]] | None = []
        """What to call when the connection has ended, after its last request. None from then on."""
        self.holders: list[Callable[[], bool]] = []
        """Each says whether the client holds locks that would end with the connection, which then is not idle."""

    def close(self) -> None:
        callbacks, self.on_closed = self.on_closed, None
        for callback in callbacks or ():
            callback()

    def end(self) -> None:
        """Records that the client has closed its side of the connection."""
        self.is_over = True

    def is_connected(self) -> bool:
        if not self.is_over and self._transport is not None and not is_established(self._transport):
            self.is_over = True
        return not self.is_over

    def last_seen_us(self, now_us: int) -> int:
        """Return `now_us` if the client is still connected, or else a time no later than its disconnect."""
        if self.is_connected():
            self._seen_us = now_us
        elif self._seen_us is None:
            # After a pause (SIGSTOP), this process may accept connections that their clients closed long ago.
            _, silent_ms = self._info() or (0, 0)
            if silent_ms > _KERNEL_TICK_MS:
                silent_ms += _KERNEL_TICK_MS
            self._seen_us = min(self._began_us, now_us - 1000 * silent_ms)
        return self._seen_us

    def _info(self) -> tuple[int, ...] | None:
        if self._transport is None or self._transport.is_closing():
            return None
        return tcp_info(self._transport.get_extra_info("socket"), _RECEIVED)


def loop_us() -> int:
    return int(asyncio.get_running_loop().time() * 1_000_000)


def is_established(transport: asyncio.BaseTransport) -> bool:
    """Whether neither side has closed a connection, even if the event loop has not noticed that yet."""
    if transport.is_closing():
        return False
    info = tcp_info(transport.get_extra_info("socket"), _RECEIVED)
    return info is None or info[0] == _ESTABLISHED


def break_when_silent(sock: socket.socket | None) -> None:
    """Have Linux end a connection whose other host has not answered for `_SILENT_S`. That of a paused process answers.

    TCP doubles its pauses, so after a long outage the connection would stay silent for up to as long again. On a
    lossy link the pauses could outlast a broker's session, so they are kept short as far as the kernel can."""
    if sock is not None and sys.platform == "linux":
        with suppress(OSError):  # it is closed already, or Linux is older than 6.15 and lacks the last option
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1000 * _SILENT_S)
            sock.setsockopt(socket.IPPROTO_TCP, _TCP_THIN_LINEAR_TIMEOUTS, 1)
            sock.setsockopt(socket.IPPROTO_TCP, _TCP_RTO_MAX_MS, _RTO_MS_MAX)


def is_repeating(sock: socket.socket | None) -> bool:
    """Whether a retransmission or a keepalive probe of the socket still has no acknowledgement. False if unknown."""
    return any(tcp_info(sock, _REPEATED) or ())


def has_backed_off(sock: socket.socket | None) -> bool:
    """Whether the socket waits seconds before its next retransmission, so that a new connection would be quicker."""
    retransmissions, pause_us = tcp_info(sock, _BACKED_OFF) or (0, 0)
    return retransmissions > 0 and pause_us >= _BACKED_OFF_US


def is_sending(sock: socket.socket | None, within_s: float) -> bool:
    """Whether the socket has undelivered bytes, and TCP sent some in the last `within_s`. False if unknown."""
    unacknowledged, silent_ms, unsent = tcp_info(sock, _SENT) or (0, 0, 0)
    return bool((unacknowledged or unsent) and silent_ms < 1000 * within_s)


def tcp_info(sock: socket.socket | None, fields: Struct) -> tuple[int, ...] | None:
    """Read `fields` from the kernel's `struct tcp_info` for a socket. None on an error, or if this is not Linux."""
    if sock is None or sys.platform != "linux":
        return None
    try:
        info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, fields.size)
    except OSError:
        return None
    return fields.unpack(info.ljust(fields.size, b"\0"))
