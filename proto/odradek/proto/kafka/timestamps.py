"""The timestamps with which ListOffsets asks for an end of a log instead of a time."""

from __future__ import annotations

from typing import Final

LATEST: Final = -1
EARLIEST: Final = -2
EARLIEST_LOCAL: Final = -4
