"""Decides how many records a consumer fetches in advance.

Each grant of credit costs two gRPC messages, so a fast program needs a large window. A slow one needs a small window,
because a new record of a quiet partition waits behind all that are buffered. So the window follows the program's pace.
"""

from __future__ import annotations

from typing import Final

FAST_MS: Final = 250
"""The window doubles if the program takes half of it within this time."""
SLOW_MS: Final = 1_000
"""The window is halved if that takes longer than this."""


class CreditWindow:
    """The number of records that may be buffered or on their way, between `least` and `most`."""

    def __init__(self, least: int, most: int) -> None:
        self._least, self._most = min(least, most), most
        self._granted_ms: int | None = None
        self._resize(self._least)

    def _resize(self, size: int) -> None:
        self.size = size
        self.step = max(1, size // 2)
        """More credit is due once so many records have left the buffer."""

    def adapt(self, now_ms: int) -> int:
        """Note that a `step` of records has left the buffer. Returns by how much the window has grown or shrunk."""
        last_ms, self._granted_ms = self._granted_ms, now_ms
        before = self.size
        if last_ms is not None and now_ms - last_ms <= FAST_MS:
            self._resize(min(self._most, 2 * before))
        elif last_ms is not None and now_ms - last_ms > SLOW_MS:
            self._resize(max(self._least, before // 2))
        return self.size - before
