"""A relay that delays the requests to an HTTP server, as if it were far away, and counts requests and bytes.

Bodies pass through a pipe with `splice`, so Python neither copies them nor holds the GIL meanwhile.
"""

import contextlib
import fcntl
import os
import socket
import threading
import time
from collections.abc import Callable
from typing import Self

from tests.support.processes.servers import HOST

_PIPE_BYTES = 1 << 20


class SlowLink:
    """Relays the connections at `port`. A request is what a client sends first, or after a part of a response."""

    def __init__(self, server_port: int) -> None:
        self._server_port = server_port
        self._listener = socket.create_server((HOST, 0))
        self._counting = threading.Lock()
        self.port: int = self._listener.getsockname()[1]
        self.delay_s = 0.0
        self.requests = 0
        self.received_bytes = 0

    def __enter__(self) -> Self:
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):  # the listener is closed
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._relay, args=[client], daemon=True).start()

    def _relay(self, client: socket.socket) -> None:
        is_answered = threading.Event()
        is_answered.set()

        def before_sending(size: int) -> None:
            if is_answered.is_set():
                is_answered.clear()
                with self._counting:
                    self.requests += 1
                time.sleep(self.delay_s)

        def before_receiving(size: int) -> None:
            is_answered.set()
            with self._counting:
                self.received_bytes += size

        with client, socket.create_connection((HOST, self._server_port)) as server:
            responses = threading.Thread(
                target=_pass_on, args=[server, client, before_receiving], daemon=True
            )
            responses.start()
            _pass_on(client, server, before_sending)
            responses.join()


def _pass_on(source: socket.socket, target: socket.socket, before_sending: Callable[[int], None]) -> None:
    """Copies one direction of a connection until it ends, and then ends the other."""
    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    outlet, inlet = os.pipe()
    fcntl.fcntl(inlet, fcntl.F_SETPIPE_SZ, _PIPE_BYTES)
    with contextlib.suppress(ConnectionError):
        while size := os.splice(source.fileno(), inlet, _PIPE_BYTES):
            before_sending(size)
            while size:
                size -= os.splice(outlet, target.fileno(), size)
    os.close(outlet)
    os.close(inlet)
    with contextlib.suppress(OSError):  # its peer has closed it already
        target.shutdown(socket.SHUT_RDWR)
