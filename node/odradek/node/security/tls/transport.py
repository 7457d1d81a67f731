"""An asyncio transport that does TLS for listeners and for connections to other nodes.

The event loops' own TLS keeps 256 KB for each connection, and tells the protocol of a connection only after the
handshake, which is too late for connection limits. Here each listener has a thread for its handshakes, so that a flood
of them delays only other handshakes of that listener.

OpenSSL still encrypts the records. A record layer of our own on a faster AES would be cryptography to maintain.
"""

from __future__ import annotations

import asyncio
import ssl
import threading
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import cache
from typing import TYPE_CHECKING, Any, Final, cast

from odradek.common.addresses import format_address
from odradek.node.net import names
from odradek.node.net.pausing import pause_again
from odradek.node.security.tls.certificates import Certificates

if TYPE_CHECKING:
    from odradek.node.security.tls.contexts import TlsContexts

HANDSHAKE_TIMEOUT_S = 30
_RECORD_BYTES: Final = 16 * 1024
_ENCRYPTED_RECORD_BYTES_MAX: Final = _RECORD_BYTES + 2048 + 5
_PIECE_BYTES: Final = 2 * _RECORD_BYTES
"""Bytes pass through a MemoryBIO in pieces, because it never gives memory back."""
_RECEIVE_BUFFER_BYTES: Final = 1024 * 1024
_HANDSHAKE_RECORD: Final = 0x16


@cache
def _handshake_thread(listener: str) -> ThreadPoolExecutor:
    return ThreadPoolExecutor(1, f"handshakes of {listener}")


class _PerThread(threading.local):
    """Holds the receive buffer that all TLS connections of one thread share."""

    buffer: memoryview | None = None


_received = _PerThread()


def serve(certificates: Certificates, listener: str, connection: Any) -> asyncio.BaseProtocol:
    """Wraps a Kafka or AMQP connection in TLS. Without SASL, the handshake sets `connection.principal`."""
    tls = certificates.of(listener)

    def on_handshake(certificate: bytes | None) -> None:
        if not tls.uses_sasl:
            connection.principal = tls.principal(certificate)

    def on_failure(reason: str) -> None:
        certificates.on_failed_handshake(
            listener, format_address(connection.peer_host, connection.peer_port), reason
        )

    return TlsTransport(tls, None, connection, on_handshake, on_failure)


async def connect(
    certificates: Certificates, listener: str, protocol: asyncio.BaseProtocol, host: str, port: int
) -> None:
    """Connects `protocol` over TLS to a listener of another node. Raises OSError."""
    loop = asyncio.get_running_loop()
    failure: asyncio.Future[str] = loop.create_future()

    def finish(reason: str) -> None:
        if not failure.done():
            failure.set_result(reason)

    transport = TlsTransport(certificates.of(listener), host, protocol, lambda _: finish(""), finish)
    try:
        await names.connect(lambda: transport, (host, port))
    except BaseException:
        transport.end_handshake()  # uvloop closes the socket of a cancelled call, and does not tell its protocol
        raise
    try:
        if reason := await failure:
            raise ConnectionError(f"the TLS handshake failed: {reason}")
    except BaseException:
        transport.abort()
        raise


class TlsTransport(asyncio.Transport, asyncio.BufferedProtocol):
    """Encrypts one connection: it is the asyncio protocol of the socket, and the transport of `protocol`.

    `protocol` must not write before the handshake ends. `host` is None on the server's side. `on_handshake` gets the
    peer's certificate, and may raise ValueError."""

    _socket: asyncio.Transport
    _ssl: ssl.SSLObject
    sends_alerts = True
    """Whether the peer is told why its handshake has failed."""

    def __init__(
        self,
        tls: TlsContexts,
        host: str | None,
        protocol: asyncio.BaseProtocol,
        on_handshake: Callable[[bytes | None], None],
        on_failure: Callable[[str], None],
    ) -> None:
        self._tls = tls
        self._host = host
        self._protocol: Any = protocol
        self._callbacks: tuple[Callable[[bytes | None], None], Callable[[str], None]] | None
        self._callbacks = on_handshake, on_failure  # until the handshake ends
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._timer: asyncio.TimerHandle | None = None
        self._step: asyncio.Future[None] | None = None  # while it is set, the handshake thread owns `_ssl`
        self._has_begun = False
        self._is_established = False
        self._is_paused = False
        self._is_closing = False
        self._has_close_notify = False
        self._is_at_eof = False
        self._error: Exception | None = None

    # -- the socket's side

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._socket = cast(asyncio.Transport, transport)
        reason = f"it has not ended after {HANDSHAKE_TIMEOUT_S} s"
        self._timer = asyncio.get_running_loop().call_later(HANDSHAKE_TIMEOUT_S, self._fail, reason)
        self._protocol.connection_made(self)
        if self._host is not None:
            self._continue_handshake(b"")

    def connection_lost(self, exc: Exception | None) -> None:
        # A peer that has sent nothing is a health check.
        if self._callbacks is not None and self._has_begun and (self._host or not self._is_closing):
            self._callbacks[1]("the peer has closed the connection; its log may say why")
        self.end_handshake()
        self._is_closing, self._is_established = True, False
        protocol, self._protocol = self._protocol, None
        protocol.connection_lost(self._error or exc)

    def get_buffer(self, sizehint: int) -> memoryview:
        buffer = _received.buffer
        if buffer is None:
            buffer = _received.buffer = memoryview(bytearray(_RECEIVE_BUFFER_BYTES))
        if not self._is_established:
            return buffer[:_RECORD_BYTES]
        # Read little more than the protocol takes, because no memory limit counts the bytes that wait here.
        return buffer[: len(self._plain_buffer()) + _RECORD_BYTES]

    def buffer_updated(self, nbytes: int) -> None:
        assert _received.buffer is not None
        if self._is_established:
            self._decrypt(_received.buffer[:nbytes])
        elif self._has_begun or _received.buffer[0] == _HANDSHAKE_RECORD:
            self._continue_handshake(_received.buffer[:nbytes])
        elif bytes(_received.buffer[:4]) == b"AMQP":
            self._fail("the client uses plain text: begin its URL with amqps://")
        elif bytes(_received.buffer[:4]) == b"POST":
            self._fail("the client uses plain text: begin its URL with https://")
        else:
            self._fail("the client uses plain text: set security.protocol to SSL or SASL_SSL in it")

    def eof_received(self) -> bool:
        if self._is_established and not self._is_at_eof:
            self._is_at_eof = True
            if not self._protocol.eof_received():
                self.close()
        return self._is_established

    def pause_writing(self) -> None:
        self._protocol.pause_writing()

    def resume_writing(self) -> None:
        self._protocol.resume_writing()

    # -- the protocol's side

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if len(data) > _PIECE_BYTES:
            self.writelines([data])
        elif data and not self._is_closing:
            self._ssl.write(data)
            self._socket.write(self._outgoing.read())

    def writelines(self, list_of_data: Iterable[bytes | bytearray | memoryview]) -> None:
        if self._is_closing:
            return
        encrypt, take = self._ssl.write, self._outgoing.read
        pieces, small = [], bytearray()  # small parts share a record
        for part in list_of_data:
            is_large = len(part) > _RECORD_BYTES
            if small and (is_large or len(small) > _RECORD_BYTES):
                encrypt(small)
                pieces.append(take())
                small.clear()
            if not is_large:
                small += part
                continue
            view = memoryview(part)
            for start in range(0, len(view), _PIECE_BYTES):
                encrypt(view[start : start + _PIECE_BYTES])
                pieces.append(take())
        if small:
            encrypt(small)
            pieces.append(take())
        if type(self._socket).__module__.startswith("uvloop"):  # see `KafkaConnection.connection_made`
            self._socket.writelines(pieces)
        else:
            self._socket.write(b"".join(pieces))

    def pause_reading(self) -> None:
        self._is_paused = True
        self._socket.pause_reading()

    def resume_reading(self) -> None:
        self._is_paused = False
        if self._is_established and (self._incoming.pending or self._ssl.pending() or self._has_close_notify):
            asyncio.get_running_loop().call_soon(self._catch_up)
        elif self._step is None:
            self._socket.resume_reading()

    def is_reading(self) -> bool:
        return not (self._is_paused or self._is_closing)

    def close(self) -> None:
        if not self.is_closing() and self._is_established:
            with suppress(ssl.SSLError):  # unwrap wants to wait for the peer's close_notify
                self._ssl.unwrap()
            self._socket.write(self._outgoing.read())
        self._is_closing = True
        self._socket.close()

    def abort(self) -> None:
        self._is_closing = True
        if self._protocol is not None:
            self._socket.abort()

    def is_closing(self) -> bool:
        return self._is_closing or self._socket.is_closing()

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol

    def get_protocol(self) -> asyncio.BaseProtocol:
        return cast(asyncio.BaseProtocol, self._protocol)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        if name == "ssl_object" and self._is_established:
            return self._ssl
        return self._socket.get_extra_info(name, default)

    def get_write_buffer_size(self) -> int:
        return self._socket.get_write_buffer_size()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._socket.set_write_buffer_limits(high, low)

    # -- the handshake

    def _continue_handshake(self, received: bytes | memoryview) -> None:
        if not self._has_begun:
            self._has_begun = True
            context = self._tls.server_context if self._host is None else self._tls.client_context
            self._ssl = context.wrap_bio(self._incoming, self._outgoing, self._host is None, self._host)
        self._incoming.write(received)
        pause_again(self._socket)  # the connection may be muted from its start
        thread = _handshake_thread(self._tls.listener)
        self._step = asyncio.get_running_loop().run_in_executor(thread, self._ssl.do_handshake)
        self._step.add_done_callback(self._on_step)

    def _on_step(self, step: asyncio.Future[None]) -> None:
        self._step = None
        if step.cancelled():
            return
        error = step.exception()
        if self.is_closing() or self._callbacks is None:
            return
        if error is None or isinstance(error, ssl.SSLWantReadError) or self.sends_alerts:
            self._socket.write(self._outgoing.read())
        if error is None:
            try:
                suite = (self._ssl.cipher() or "?")[0]
                if suite not in self._tls.cipher_suites:
                    raise ValueError(f"{suite} is not in ssl.cipher.suites")
                self._callbacks[0](self._ssl.getpeercert(binary_form=True))
            except ValueError as refusal:
                self._fail(str(refusal))
                return
            self.end_handshake()
            self._is_established = True
        elif not isinstance(error, ssl.SSLWantReadError):
            self._fail(self._tls.reason(error))
            return
        if not self._is_paused:
            self.resume_reading()

    def _fail(self, reason: str) -> None:
        if self._callbacks is not None:
            self._callbacks[1](reason)
        self.end_handshake()
        self.close()  # not abort, so that the TLS alert is still sent

    def end_handshake(self) -> None:
        self._callbacks = None
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._step is not None:
            self._step.cancel()

    # -- receiving

    def _plain_buffer(self) -> memoryview:
        if isinstance(self._protocol, asyncio.BufferedProtocol):
            return memoryview(self._protocol.get_buffer(-1))
        return memoryview(bytearray(_PIECE_BYTES))

    def _catch_up(self) -> None:
        """Delivers the bytes that arrived before a pause, ahead of the socket's next bytes and of its end."""
        self._decrypt(memoryview(b""))
        if not (self._is_paused or self.is_closing()):
            self._socket.resume_reading()

    def _decrypt(self, received: memoryview) -> None:
        """Decrypts received bytes and passes them to the protocol, in full buffers so that reads are few and large."""
        incoming, is_full = self._incoming, True
        while is_full and not (self._is_paused or self._is_closing):
            buffer, read = self._plain_buffer(), self._ssl.read
            size, filled = len(buffer), 0
            try:
                while filled < size:
                    if received and incoming.pending < _ENCRYPTED_RECORD_BYTES_MAX:
                        incoming.write(received[:_PIECE_BYTES])
                        received = received[_PIECE_BYTES:]
                    elif filled and not incoming.pending:
                        break  # cheaper than SSLWantReadError
                    count = cast(int, read(size - filled, buffer[filled:]))
                    if not count:
                        self._has_close_notify = True
                        break
                    filled += count
            except ssl.SSLWantReadError:
                pass
            except ssl.SSLError as error:
                self._error = ConnectionError(f"TLS: {self._tls.reason(error)}")
                self.abort()
                return
            if filled and isinstance(self._protocol, asyncio.BufferedProtocol):
                self._protocol.buffer_updated(filled)
            elif filled:
                self._protocol.data_received(bytes(buffer[:filled]))
            if self._has_close_notify:
                if not self._is_paused:
                    self.eof_received()
                return
            is_full = filled == size or bool(received)
        incoming.write(received)
        if self._outgoing.pending and not self.is_closing():  # such as the refusal of a renegotiation
            self._socket.write(self._outgoing.read())
