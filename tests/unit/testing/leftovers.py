"""Finds the descriptors, threads and tasks that a broker has left in this process."""

import asyncio
import gc
import os
import threading
import time

WAIT_S = 20
LOOK_S = 0.05
NOTHING = (0, set(), set())


def held():
    """Descriptors, threads and tasks of this process."""
    gc.collect()
    return len(os.listdir("/proc/self/fd")), set(threading.enumerate()), asyncio.all_tasks()


async def held_at_rest():
    """When two looks are equal: gRPC closes its sockets in threads of its own, after `close` has returned."""
    last, now = None, held()
    while now != last:
        await asyncio.sleep(LOOK_S)
        last, now = now, held()
    return now


async def left_since(before):
    """What is held beyond that: as soon as nothing is, or after `WAIT_S`."""
    deadline = time.monotonic() + WAIT_S
    while True:
        count, threads, tasks = held()
        left = max(0, count - before[0]), threads - before[1], tasks - before[2]
        if left == NOTHING or time.monotonic() > deadline:
            return left
        await asyncio.sleep(LOOK_S)
