"""Windows' default event loop on Linux: asyncio's own `BaseProactorEventLoop`, with `poll` for the completion port.

Like the real one it cannot watch sockets or signals, and its transports deliver bytes even to a paused protocol.
"""

from __future__ import annotations

import asyncio
import os
import select
import socket
from asyncio.proactor_events import BaseProactorEventLoop
from collections.abc import Callable
from typing import Any, NamedTuple

TICK_S = 1 / 64
"""The step of Windows' clocks."""


class _Operation(NamedTuple):
    sock: socket.socket
    event: int
    attempt: Callable[[], Any]
    future: asyncio.Future[Any]


class _Proactor:
    def __init__(self) -> None:
        self._operations: list[_Operation] = []

    def set_loop(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop

    def select(self, timeout: float | None = None) -> list[Any]:
        self._operations = [
            one for one in self._operations if not one.future.done() and one.sock.fileno() >= 0
        ]
        wanted: dict[int, int] = {}
        for one in self._operations:
            wanted[one.sock.fileno()] = wanted.get(one.sock.fileno(), 0) | one.event
        poll = select.poll()
        for descriptor, events in wanted.items():
            poll.register(descriptor, events)
        ready = dict(poll.poll(None if timeout is None else timeout * 1000))
        for one in self._operations:
            if one.sock.fileno() in ready:
                _try(one)
        return []

    def recv(self, sock: socket.socket, size: int) -> asyncio.Future[bytes]:
        return self._begin(sock, select.POLLIN, lambda: sock.recv(size))

    def recv_into(self, sock: socket.socket, buffer: bytearray) -> asyncio.Future[int]:
        return self._begin(sock, select.POLLIN, lambda: sock.recv_into(buffer))

    def send(self, sock: socket.socket, data: bytes) -> asyncio.Future[int]:
        left = memoryview(data)

        def attempt() -> int:
            nonlocal left
            while left:
                left = left[sock.send(left) :]
            return len(data)

        operation = self._begin(sock, select.POLLOUT, attempt)
        _try(self._operations[-1])
        return operation

    def accept(self, listener: socket.socket) -> asyncio.Future[Any]:
        return self._begin(listener, select.POLLIN, listener.accept)

    def connect(self, sock: socket.socket, address: Any) -> asyncio.Future[socket.socket]:
        def attempt() -> socket.socket:
            if code := sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                raise OSError(code, os.strerror(code))
            return sock

        sock.connect_ex(address)
        return self._begin(sock, select.POLLOUT, attempt)

    def _stop_serving(self, listener: socket.socket) -> None:
        pass

    def close(self) -> None:
        self._operations.clear()

    def _begin(self, sock: socket.socket, event: int, attempt: Callable[[], Any]) -> asyncio.Future[Any]:
        sock.setblocking(False)
        future = self._loop.create_future()
        self._operations.append(_Operation(sock, event, attempt, future))
        return future


def _try(operation: _Operation) -> None:
    try:
        operation.future.set_result(operation.attempt())
    except BlockingIOError:
        pass
    except OSError as error:
        operation.future.set_exception(error)


class ProactorLoop(BaseProactorEventLoop):
    def __init__(self) -> None:
        super().__init__(_Proactor())
        self._clock_resolution = TICK_S
        self.call_soon(self._loop_self_reading)

    def time(self) -> float:
        return super().time() // TICK_S * TICK_S
