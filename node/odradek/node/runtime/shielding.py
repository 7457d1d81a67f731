"""Waits for a task that must go on if its caller is cancelled, and whose failures are expected."""

from __future__ import annotations

import asyncio
from typing import TypeVar

T = TypeVar("T")


async def shielded(work: asyncio.Task[T]) -> T:
    """Return the task's result. If the caller is cancelled, the task goes on, and its exception is dropped.

    From Python 3.14 on, `asyncio.shield` would log that exception as unhandled."""
    work.add_done_callback(_mark_retrieved)
    await asyncio.wait([work])
    return work.result()


def _mark_retrieved(work: asyncio.Task[T]) -> None:
    if not work.cancelled():
        work.exception()
