"""A `WorkQueue` whose handler does nothing. It drains a queue, and prints the time at which it got each message.

Each checkout runs this file with its own client, so it imports nothing from `tests`.
"""

import asyncio
import sys
import time

from odradek.client.patterns import WorkQueue


async def drain(address, queue, messages, concurrency):
    times = []

    async def handle(_):
        times.append(time.monotonic())
        if len(times) == messages:
            worker.stop()

    worker = WorkQueue(address, queue=queue, handler=handle, concurrency=concurrency)
    await asyncio.wait_for(worker.run(), 60)
    sys.stdout.write(" ".join(map(str, times)))


if __name__ == "__main__":
    asyncio.run(drain(*sys.argv[1:3], *map(int, sys.argv[3:])))
