"""Retries background work with exponential backoff until all of it is done.

An exception counts as a failed attempt. If it ended the task, the work would stay undone as long as the node runs.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable

log = logging.getLogger(__name__)


async def attempt_until_done(
    is_left: Callable[[], object],
    attempt: Callable[[], Awaitable[bool]],
    what: str,
    pause_ms_min: int,
    pause_ms_max: int,
) -> None:
    """Call `attempt` as long as `is_left` returns true, with exponential backoff after it returns False or raises."""
    pause_ms = pause_ms_min
    while is_left():
        try:
            if await attempt():
                pause_ms = pause_ms_min
                continue
        except Exception:  # a bug must not end the task
            log.exception("%s failed and will be retried", what)
        await asyncio.sleep(pause_ms / 1000)
        pause_ms = min(2 * pause_ms, pause_ms_max)
