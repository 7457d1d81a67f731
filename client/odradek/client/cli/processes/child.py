"""A handler process: loads the program as its parent did, and handles one record at a time."""

from __future__ import annotations

import asyncio
import pickle
import signal
import socket
import sys
from contextlib import AsyncExitStack, suppress

from odradek.client import tracing
from odradek.client.cli.processes.channel import (
    SIZE_BYTES,
    ChildSetup,
    HandlerReport,
    PackedError,
    framed,
    receive,
)
from odradek.client.cli.processes.launching import join_parent
from odradek.client.cli.processes.main_thread import MainThread
from odradek.client.cli.worker_target import STOP_SIGNALS, LoadedTarget, services_of
from odradek.client.patterns.worker.work_queue import SplitWorkQueue, WorkQueue


def main() -> None:
    # A supervisor may signal all processes of the worker, and the parent decides when this one ends. Not SIG_IGN, which
    # the programs that a handler starts would inherit.
    for number in STOP_SIGNALS:
        signal.signal(number, lambda *_: None)
    with join_parent() as channel:
        with channel.makefile("rb") as file:
            setup: ChildSetup = pickle.loads(file.read(int.from_bytes(file.read(SIZE_BYTES))))
        sys.argv = setup.argv
        asyncio.set_event_loop(asyncio.new_event_loop())  # for the module and its plain handler
        loaded = setup.load()
        with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
            thread = MainThread(runner.get_loop())
            thread.run(_serve(setup, loaded, channel, thread))


async def _serve(setup: ChildSetup, loaded: LoadedTarget, channel: socket.socket, thread: MainThread) -> None:
    async with AsyncExitStack() as stack:
        services = await services_of(loaded, stack)
        queues = [SplitWorkQueue(one) for one in services if isinstance(one, WorkQueue)]
        if (names := [one.name for one in queues]) != setup.queues:
            sys.exit(
                f"odradek: {setup.target} gives {names} in this process, and {setup.queues} in its parent"
            )
        queues[setup.position].runner.submit = thread.submit
        reader, writer = await asyncio.open_connection(sock=channel)
        stack.callback(writer.close)
        writer.write(framed(None))
        with suppress(EOFError, ConnectionError):
            while True:
                job = await receive(reader, lambda: writer.write(framed(None)))
                try:
                    unreadable = await queues[setup.position].handle(*job)
                    error = None if unreadable is None else PackedError.of(unreadable)
                except Exception as raised:
                    unreadable, error = None, PackedError.of(raised)
                tracing.flush_after_job()
                stopped = [position for position, one in enumerate(queues) if one.is_stopping]
                writer.write(framed(HandlerReport(error, unreadable is not None, stopped)))
