"""The way in which a handler process reaches its parent on Windows. `tests/portable` runs whole workers."""

import asyncio
import socket
import subprocess
import sys
from contextlib import ExitStack
from functools import partial

import pytest

from odradek.client.cli.processes import launching


async def test_only_a_connection_with_the_secret_is_accepted():
    with ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        listener.setblocking(False)
        for said in b"", b"guess!", b"secret":
            caller = stack.enter_context(socket.create_connection(listener.getsockname()))
            caller.sendall(said)
            caller.shutdown(socket.SHUT_WR)
        accepted = stack.enter_context(await launching._accept(listener, b"secret"))
        assert accepted.getpeername() == caller.getsockname()


async def test_a_child_that_ends_before_it_connects_is_reported(monkeypatch):
    monkeypatch.setattr(launching.windows, "IS_WINDOWS", True)
    popen = partial(subprocess.Popen, [sys.executable, "-c", "raise SystemExit(7)"])
    with ExitStack() as held, pytest.raises(ChildProcessError, match="exit code 7"):
        await launching.ChildProcess(popen, held).start()
    assert asyncio.all_tasks() == {asyncio.current_task()}
