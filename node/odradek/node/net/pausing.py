"""Pauses a socket that has delivered data although it was paused."""

from __future__ import annotations

import asyncio


def pause_again(transport: asyncio.Transport) -> None:
    """Repeat a pause that `connection_made` has asked for.

    uvloop ignores that one. asyncio before Python 3.11.4 reads on too, but takes the transport for paused."""
    transport.resume_reading()
    transport.pause_reading()
