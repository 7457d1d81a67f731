"""A timeout for code that runs in the application's tasks."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager


@asynccontextmanager
async def time_limit(seconds: float | None) -> AsyncIterator[None]:
    """Work like `asyncio.timeout`, also in a task that was cancelled before or had a TaskGroup fail.

    In such a task, Python before 3.11.3 raises CancelledError in place of TimeoutError (gh-102780)."""
    task = asyncio.current_task()
    assert task is not None
    earlier_cancellations = task.cancelling()
    limit = asyncio.timeout(seconds)
    try:
        async with limit:
            yield
    except asyncio.CancelledError as cancelled:
        if limit.expired() and task.cancelling() <= earlier_cancellations:
            raise TimeoutError from cancelled
        raise
