"""A node in a thread beside the test, for the command line to talk to."""

from __future__ import annotations

import asyncio
import threading
from contextlib import contextmanager

from odradek.node.config import load_config
from odradek.node.server.server import Server


@contextmanager
def running_node(data, *settings):
    """host:port of the gRPC door of a node, which runs in a thread: the command has an event loop of its own."""
    ready = threading.Event()
    found = []
    ends = []

    async def live():
        assignments = ["odradek.grpc.listener=127.0.0.1:0", *settings]
        broker = Server(load_config(data=str(data), listen="127.0.0.1:0", assignments=assignments).config)
        await broker.start()
        stop = asyncio.Event()
        loop = asyncio.get_running_loop()
        ends.append(lambda: loop.call_soon_threadsafe(stop.set))
        assert broker.grpc_address is not None
        found.append(broker.grpc_address)
        ready.set()
        await stop.wait()
        await broker.stop()

    thread = threading.Thread(target=lambda: asyncio.run(live()), name="node")
    thread.start()
    assert ready.wait(60), "the node did not start"
    try:
        yield found[0]
    finally:
        ends[0]()
        thread.join(60)
