"""Gives the client's sockets a TCP timeout that is shorter than the wait for a ping. Only Linux has such a timeout.

gRPC has one option for both. It copies `keepalive_timeout_ms` to TCP_USER_TIMEOUT, and its transport PH2 also ends a
connection whose ping has no answer in that time. A short value would therefore cut off a node that only pauses. So the
option gets a long value, and this module shortens the timeout on the socket.

gRPC hides its sockets. They are found among the descriptors of the process by the odd values of their timeouts.
"""

from __future__ import annotations

import _socket
import asyncio
import os
import socket
import sys
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

TCP_TIMEOUT_MS: Final = 1_501
"""Leaves time for three retransmissions."""
PATIENT_TCP_TIMEOUT_MS: Final = 4_001
"""The TCP timeout on a path that is slow or loses packets."""
OPTION_MS: Final = {TCP_TIMEOUT_MS: 6_001, PATIENT_TCP_TIMEOUT_MS: 6_003}
"""For each TCP timeout, the `keepalive_timeout_ms` that asks for it. None is below the timeout of a ping."""
_WANTED_MS: Final = {option_ms: wanted_ms for wanted_ms, option_ms in OPTION_MS.items()}
_DELAY_S: Final = 0.5
"""The kernel first looks at the timeout of a connection attempt after a second. Until then, one search of the
descriptors can serve many new connections."""

_searches = 0


class TimeoutShortener:
    """Shortens the TCP timeouts of the sockets that gRPC opens during a `with` block, which attempts to connect."""

    def __enter__(self) -> None:
        self._is_connecting = True
        self._plan_search()

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        self._is_connecting = False
        self._timer.cancel()
        if error_type is None:
            self._plan_search()

    def _plan_search(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(_DELAY_S, self._search, _searches)

    def _search(self, searches_before: int) -> None:
        if _searches == searches_before:  # otherwise the search for another connection has covered this one
            _shorten_all()
        if self._is_connecting:
            self._plan_search()


def client_sockets() -> Iterator[tuple[int, int]]:
    """Yield the descriptor and the TCP timeout of each socket that a client of this process has. Raises OSError."""
    if sys.platform != "linux":
        return
    for descriptor in map(int, os.listdir("/proc/self/fd")):
        try:
            timeout_ms = _timeout_ms(descriptor)
        except OSError:  # it is no TCP socket
            continue
        if timeout_ms in OPTION_MS or timeout_ms in _WANTED_MS:
            yield descriptor, timeout_ms


def _shorten_all() -> None:
    global _searches
    _searches += 1
    with suppress(OSError):  # without /proc, a lost machine is noticed as late as a frozen process
        for descriptor, timeout_ms in client_sockets():
            if timeout_ms in _WANTED_MS:
                _shorten(descriptor)


def _shorten(descriptor: int) -> None:
    # gRPC may have closed the socket since the search, and another file may have its number. So the timeout is read
    # again just before it is set. A duplicate would be no safer: closing it releases the process's locks on a file.
    with suppress(OSError):
        one = _borrow(descriptor)
        try:
            if wanted_ms := _WANTED_MS.get(one.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT)):
                one.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, wanted_ms)
        finally:
            one.detach()


def _timeout_ms(descriptor: int) -> int:
    one = _borrow(descriptor)
    try:
        return one.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT)
    finally:
        one.detach()


def _borrow(descriptor: int) -> _socket.socket:
    """Return an object for a socket of any owner. The caller must `detach` it, or it would close the socket.

    The socket's blocking mode must stay. gevent's class would change it, and so would a default timeout without
    SOCK_NONBLOCK."""
    return _socket.socket(_socket.AF_INET, _socket.SOCK_STREAM | _socket.SOCK_NONBLOCK, 0, descriptor)
