"""The proxy's process, `python -m odradek.jepsen.proxy ADDRESS`. It reads the commands of `service` from stdin."""

from __future__ import annotations

import asyncio
import signal
import sys

import uvloop

from odradek.jepsen.proxy.service import Service


async def serve(address: str) -> None:
    """Answer commands from standard input until it ends."""
    loop = asyncio.get_running_loop()
    reader = asyncio.StreamReader(limit=1 << 20)
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    service = Service(address)
    sys.stdout.write("ready\n")
    sys.stdout.flush()
    while line := await reader.readline():
        sys.stdout.write(await service.answer(line.decode()) + "\n")
        sys.stdout.flush()
    await service.close()


def main(arguments: list[str]) -> int:
    if len(arguments) != 1:
        sys.stderr.write("usage: python -m odradek.jepsen.proxy ADDRESS\n")
        return 2
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # on Ctrl-C, the run ends the proxy by closing its input
    uvloop.run(serve(arguments[0]))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
