"""Copies bytes between two sockets, because the gRPC library cannot take over a socket that the node has opened."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import cast


class RelaySocket(asyncio.BufferedProtocol):
    """One of two sockets between which a relay copies bytes. It buffers its input until it is paired with the other."""

    def __init__(
        self, buffer: memoryview, on_early: Callable[[RelaySocket], None] = lambda end: None
    ) -> None:
        self._buffer = buffer
        self._on_early = on_early
        self.early = b""
        self.other: RelaySocket | None = None
        self.transport: asyncio.Transport
        self.on_lost: Callable[[], object] = lambda: None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def connection_lost(self, exc: Exception | None) -> None:
        other, self.other = self.other, None
        if other is not None:
            other.transport.abort()
        self.on_lost()

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        if self.other is None:
            self.early += self._buffer[:nbytes]
            self._on_early(self)
        elif not self.other.transport.is_closing():
            self.other.transport.write(bytes(self._buffer[:nbytes]))

    def pause_writing(self) -> None:
        if self.other is not None and not self.other.transport.is_closing():
            self.other.transport.pause_reading()

    def resume_writing(self) -> None:
        if self.other is not None and not self.other.transport.is_closing():
            self.other.transport.resume_reading()

    def join(self, other: RelaySocket) -> None:
        if self.transport.is_closing() or other.transport.is_closing():
            self.transport.abort()
            other.transport.abort()
            return
        self.other, other.other = other, self
        for source, target in ((self, other), (other, self)):
            source.transport.resume_reading()
            target.transport.write(source.early)
            source.early = b""
