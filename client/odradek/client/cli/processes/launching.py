"""Starts a handler process with a socket to its parent, and makes it end with its parent. Unix and Windows differ here.

The child's standard input is its *lifeline*: a pipe that closes however the parent ends. Its first line tells the child
where the socket is. On Unix the child inherits one of a socket pair. Windows passes no descriptors, so there the child
connects to a port on loopback, and proves with a secret from that line who it is.
"""

from __future__ import annotations

import asyncio
import os
import secrets
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from typing import Any, Final

from odradek.common import windows

_LOOPBACK: Final = "127.0.0.1"
_SECRET_S: Final = 10.0
"""How long a program that has connected may take to send the secret."""
_LINE_BYTES_MAX: Final = 512

Popen = Callable[..., "subprocess.Popen[Any]"]
"""`subprocess.Popen`, with the command, directory and environment already given."""


class ChildProcess:
    """A child as its parent sees it. It ends by itself when `held` is closed."""

    def __init__(self, popen: Popen, held: ExitStack) -> None:
        self._popen = popen
        self._held = held

    async def start(self) -> socket.socket:
        """Start the process, and return the socket to it. Raises OSError."""
        if windows.IS_WINDOWS:
            return await self._start_with_port()
        ours, theirs = socket.socketpair()
        with theirs:
            try:
                self._spawn(str(theirs.fileno()), inherited=(theirs.fileno(),))
            except OSError:
                ours.close()
                raise
        return ours

    @property
    def pid(self) -> int:
        return self._process.pid

    async def wait(self) -> int:
        """Wait until the process has ended, and return its exit code."""
        return await asyncio.wrap_future(self._exit_code)

    def kill(self) -> None:
        """Kill the process, and all that it has started."""
        if windows.IS_WINDOWS:
            self._process.kill()
            return
        with suppress(ProcessLookupError, PermissionError):  # macOS raises the latter for zombies
            os.killpg(self._process.pid, signal.SIGKILL)

    def _spawn(self, first_line: str, inherited: tuple[int, ...] = ()) -> None:
        lifeline, writer = os.pipe()
        self._held.callback(os.close, writer)
        try:
            os.write(writer, f"{first_line}\n".encode())
            self._process = self._popen(stdin=lifeline, pass_fds=inherited, **windows.DETACHED)
        finally:
            os.close(lifeline)
        # Not asyncio's subprocesses: on Windows, the event loop that some libraries choose has none.
        self._exit_code: Future[int] = Future()
        self._exit_code.set_running_or_notify_cancel()
        threading.Thread(target=self._reap, name="odradek child", daemon=True).start()

    def _reap(self) -> None:
        self._exit_code.set_result(self._process.wait())

    async def _start_with_port(self) -> socket.socket:
        secret = secrets.token_hex(16)
        with socket.create_server((_LOOPBACK, 0)) as listener:
            listener.setblocking(False)
            self._spawn(f"{listener.getsockname()[1]} {secret}")
            accepted = asyncio.create_task(_accept(listener, secret.encode()))
            ended = asyncio.create_task(self.wait())
            try:
                await asyncio.wait([accepted, ended], return_when=asyncio.FIRST_COMPLETED)
            finally:
                accepted.cancel()
                ended.cancel()
                await asyncio.wait([accepted, ended])
        if accepted.cancelled():
            raise ChildProcessError(f"exit code {ended.result()} of handler process {self.pid}")
        return accepted.result()


async def _accept(listener: socket.socket, secret: bytes) -> socket.socket:
    """Return the first connection that begins with the secret."""
    loop = asyncio.get_running_loop()
    while True:
        connection, _ = await loop.sock_accept(listener)
        with ExitStack() as unless_proven, suppress(OSError):
            unless_proven.enter_context(connection)
            said = b""
            async with asyncio.timeout(_SECRET_S):
                while missing := len(secret) - len(said):
                    if not (part := await loop.sock_recv(connection, missing)):
                        break
                    said += part
            if secrets.compare_digest(said, secret):
                unless_proven.pop_all()
                return connection


def join_parent() -> socket.socket:
    """In the child: return the socket to the parent, and from now on end when the parent does."""
    lifeline = os.dup(0)
    nothing = os.open(os.devnull, os.O_RDONLY)
    os.dup2(nothing, 0)
    os.close(nothing)
    words = os.read(lifeline, _LINE_BYTES_MAX).split()
    _end_with_parent(lifeline)
    if windows.IS_WINDOWS:
        port, secret = words
        channel = socket.create_connection((_LOOPBACK, int(port)))
        channel.sendall(secret)
        return channel
    channel = socket.socket(fileno=int(words[0]))
    channel.set_inheritable(False)
    return channel


def _end_with_parent(lifeline: int) -> None:
    """Kill this process, and all that it has started, when the parent's end of the lifeline closes."""
    if sys.platform == "linux":  # the kernel does it, even while a handler holds the GIL
        import fcntl

        fcntl.fcntl(lifeline, fcntl.F_SETOWN, -os.getpid())
        fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)
    if windows.HAS_API and not windows.end_descendants_with_this_process():
        sys.stderr.write(
            "odradek: Windows refuses a job object: programs that a handler starts may outlive it\n"
        )

    def watch() -> None:
        os.read(lifeline, 1)
        if windows.IS_WINDOWS:
            os._exit(1)
        os.killpg(os.getpid(), signal.SIGKILL)

    threading.Thread(target=watch, name="odradek lifeline", daemon=True).start()
