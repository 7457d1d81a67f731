"""What the two kinds of partitions of the view, local and remote, have in common towards their readers."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final, NamedTuple

from odradek.common.slices import spawn
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.schema import Buffer

READ_BYTES_MAX: Final = 512 * 1024
"""The most bytes of one read, which may consist of thousands of small batches and is done without yielding."""


class ViewRead(NamedTuple):
    """The result of reading a partition of the view. Its records are whole batches."""

    error: ErrorCode
    end_offset: int = -1
    records: Buffer = b""


class ViewOffset(NamedTuple):
    """The result of looking up an offset in a partition of the view."""

    error: ErrorCode
    offset: int = -1
    timestamp: int = -1


class ViewWaiters:
    """The requests that wait for any partition of the view to change. Each is called once, soon after a change."""

    def __init__(self) -> None:
        self._callbacks: dict[Callable[[], None], None] = {}

    def __len__(self) -> int:
        return len(self._callbacks)

    def add(self, callback: Callable[[], None]) -> None:
        self._callbacks[callback] = None

    def discard(self, callback: Callable[[], None]) -> None:
        self._callbacks.pop(callback, None)

    def wake(self) -> None:
        if self._callbacks:
            callbacks, self._callbacks = self._callbacks, {}
            asyncio.get_running_loop().call_soon(spawn, (callback() for callback in callbacks))
