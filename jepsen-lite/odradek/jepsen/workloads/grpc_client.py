"""Helpers for the gRPC workers: error names for `outcomes`, an interruptible sleep, and a time limit."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Coroutine
from typing import Any, Final

from odradek.client.errors import ClosedError, DeliveryTimeoutError, OdradekError

_LOOK_S: Final = 0.1


def error_name(error: BaseException) -> str:
    """Return the name of an error for the history: its reason or status, or its class if it is not the client's."""
    if isinstance(error, DeliveryTimeoutError):
        return "DELIVERY_TIMEOUT" if error.is_unknown else "DELIVERY_TIMEOUT_NOT_WRITTEN"
    if isinstance(error, ClosedError):
        return "CLOSED"
    return error.reason if isinstance(error, OdradekError) else type(error).__name__


async def sleep(seconds: float, stopping: threading.Event) -> None:
    """Sleep for `seconds`, or until shortly after `stopping` is set."""
    while seconds > 0 and not stopping.is_set():
        await asyncio.sleep(min(seconds, _LOOK_S))
        seconds -= _LOOK_S


async def within(seconds: float, work: Coroutine[Any, Any, Any]) -> None:
    """Await `work` for at most `seconds`. Client errors are ignored, because this is used to close clients."""
    try:
        async with asyncio.timeout(seconds):
            await work
    except (TimeoutError, OdradekError):
        pass
