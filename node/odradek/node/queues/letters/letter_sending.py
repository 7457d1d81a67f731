"""Runs the write of a batch of dead letters in a task of its own, so that a `handover` can let it end."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any


class LetterSending:
    """The latest batch of one queue. Its `task` writes the letters, and then finishes their records."""

    def __init__(self) -> None:
        self.task: asyncio.Task[None] | None = None

    async def run(self, batch: Coroutine[Any, Any, None]) -> None:
        """Wait for a batch, which goes on if the caller is cancelled."""
        self.task = asyncio.create_task(batch)
        await asyncio.shield(self.task)

    def cancel(self) -> None:
        if self.task is not None:
            self.task.cancel()
        self.task = None
