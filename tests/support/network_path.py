"""A relay in front of a node, which can fall silent as a lost machine does. It needs Linux, but no privileges."""

from __future__ import annotations

import asyncio
import ctypes
import socket
import struct
from contextlib import suppress

_SO_ATTACH_FILTER = 26
_DROP_ALL = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))  # BPF: return 0


class NetworkPath:
    """Relays the connections at `address` to `port`, which a test may change. An async context manager."""

    def __init__(self, port: int) -> None:
        self.port = port
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.own_port: int = self._listener.getsockname()[1]
        self.address = f"127.0.0.1:{self.own_port}"
        self._accepted: list[asyncio.StreamWriter] = []
        self._onward: list[asyncio.StreamWriter] = []
        self._relays: list[asyncio.Task[None]] = []
        self._is_cut = False

    async def __aenter__(self) -> NetworkPath:
        self._server = await asyncio.start_server(self._accept, sock=self._listener)
        return self

    async def __aexit__(self, *exc: object) -> None:
        self._server.close()
        for writer in self._accepted + self._onward:
            writer.transport.abort()
        for relay in self._relays:
            relay.cancel()
        await asyncio.gather(*self._relays, return_exceptions=True)
        await self._server.wait_closed()

    def cut(self) -> None:
        """Make the kernel drop each packet that arrives, with neither an acknowledgement nor a reset."""
        self._is_cut = True
        program = struct.pack("HP", 1, ctypes.addressof(_DROP_ALL))
        accepted = [one.get_extra_info("socket") for one in self._accepted if not one.is_closing()]
        for one in (self._listener, *accepted):
            one.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, program)

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._accepted.append(writer)
        self._relays.append(asyncio.create_task(self._relay(reader, writer)))

    async def _relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        answers, onward = await asyncio.open_connection("127.0.0.1", self.port)
        self._onward.append(onward)
        await asyncio.gather(self._copy(reader, onward), self._copy(answers, writer))

    async def _copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError):
            while data := await reader.read(65536):
                if not self._is_cut:
                    writer.write(data)
        if not self._is_cut:
            writer.close()
