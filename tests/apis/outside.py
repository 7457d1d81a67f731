"""A node in a process of its own: `outside.py DATA SETTING...`; says where it listens, and stops at SIGTERM."""

from __future__ import annotations

import asyncio
import signal
import sys

import uvloop

from odradek.node.config import load_config
from odradek.node.runtime.garbage import GarbageCollector
from odradek.node.server.server import Server


async def main(data: str, *settings: str) -> None:
    broker = Server(load_config(data=data, listen="127.0.0.1:0", assignments=settings).config)
    await broker.start()
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    sys.stdout.write(f"{broker.addresses[0]} {broker.grpc_address}\n")
    sys.stdout.flush()
    with GarbageCollector(asyncio.get_running_loop()) as collector:
        collector.on_started()
        await stopping.wait()
    await broker.stop()


if __name__ == "__main__":
    uvloop.install()
    asyncio.run(main(*sys.argv[1:]))
