"""Sends an upload that may take minutes on a slow link, and yet repeats it within a minute if it gets no answer.

obstore shows no progress of a PUT: its read timeout runs from the request's start to the response's first byte. So
silence cannot be told from a slow link. The first attempt therefore gets the time that a slow link needs, and a short
attempt is made beside it now and then. There are never more than two, and the one that succeeds cancels the other.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import TypeVar

T = TypeVar("T")


async def first_answer(
    patient: Callable[[], Awaitable[T]],
    brief: Callable[[], Awaitable[T]],
    interval_s: float,
    before_repeat: Callable[[], None],
) -> T:
    """Return the first success. Only an error of `patient` or of `before_repeat` ends the upload."""
    first = asyncio.ensure_future(patient())
    beside: asyncio.Future[T] | None = None
    now_s = asyncio.get_running_loop().time
    repeat_s = now_s() + interval_s
    try:
        while True:
            running = [first] if beside is None else [first, beside]
            await asyncio.wait(running, timeout=repeat_s - now_s(), return_when=asyncio.FIRST_COMPLETED)
            if beside is not None and beside.done():
                with suppress(Exception):
                    return beside.result()
                beside = None
            if first.done():
                return first.result()
            if now_s() >= repeat_s:
                before_repeat()
                if beside is not None:
                    beside.cancel()
                beside = asyncio.ensure_future(brief())
                repeat_s = now_s() + interval_s
    finally:
        first.cancel()
        if beside is not None:
            beside.cancel()
        await asyncio.sleep(0)  # a future tells obstore of its cancellation in a callback
